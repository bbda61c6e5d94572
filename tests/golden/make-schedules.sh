#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-schedules.sh NAME BIN: like make.sh, for a log with every operation on schedules.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-schedules.sh NAME BIN}
bin=$(realpath "${2:?usage: make-schedules.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill "$pid"; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
await 'drmqctl leader'

drmqctl schedules add often jobs --every 1s --key k --value v --header a=b
timeout 60 drmq-recv jobs -n 2
drmqctl schedules pause often
drmqctl schedules add nightly jobs --cron '0 3 * * *' --zone Europe/Berlin --value build
drmqctl schedules pause nightly
drmqctl schedules resume nightly
drmqctl schedules add gone jobs --every 1h
drmqctl schedules run gone
drmqctl schedules remove gone
await "drmqctl log dump $work/data | grep 'forget schedule'"

kill "$pid"
wait "$pid"
pid=
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
