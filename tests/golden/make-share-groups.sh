#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-share-groups.sh NAME BIN: like make.sh, for group configs and a group without a breaker.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-share-groups.sh NAME BIN}
bin=$(realpath "${2:?usage: make-share-groups.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --listen 127.0.0.1:0 --listen "unix:$work/socket" --set log.segment_size=1M \
        >"$work/log" 2>&1 &
pid=$!
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }
await 'drmqctl leader'

KAFKA=$(grep -om1 '127.0.0.1:[0-9]*' "$work/log") PYTHONPATH=$out/../../kafka \
        /usr/bin/python3 -B -c 'import share_admin; share_admin.make_golden()'
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
