#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-jobs.sh NAME BIN: like make.sh, for jobs that were cancelled, made due, retried and deleted.
#
#     stopped.tar.gz      the directory "data"
set -euo pipefail

name=${1:?usage: make-jobs.sh NAME BIN}
bin=$(realpath "${2:?usage: make-jobs.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
        >"$work/log" 2>&1 &
pid=$!
trap 'kill -KILL $pid 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }
await 'drmqctl leader'

drmq-send mail retried deleted
drmq-recv mail -g send -e --exec 'exit 100'
await 'drmqctl dlq show send mail | grep -q deleted'
drmq-send mail cancelled
drmq-send mail --delay 18250d early
drmq-send mail plain
drmqctl jobs cancel mail 2
drmqctl jobs run send mail 3
drmqctl dlq retry send mail 0
drmqctl dlq delete send mail 1
kill "$pid"
wait
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
