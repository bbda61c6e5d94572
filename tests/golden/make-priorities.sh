#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-priorities.sh NAME BIN: like make.sh, for priorities and a limit per key.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-priorities.sh NAME BIN}
bin=$(realpath "${2:?usage: make-priorities.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --listen "unix:$work/socket" --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
timeout 60 bash -c "until drmqctl leader; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1

drmqctl topics create jobs --partitions 1
drmq-send jobs --key a a1 a2
drmq-send jobs --key b b1
drmq-send jobs --key c --priority 1 c1
drmq-send jobs --key d --priority 3 --ttl 1ms x x x
drmq-send jobs --key d --priority 3 d1 d2
drmq-recv jobs -g workers --per-key 1 -n 1 >/dev/null
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
