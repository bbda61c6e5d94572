#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-rejected.sh NAME BIN: like make.sh, for the dead letter of an ordered group. Only its entry
# commits the group's offset.
#
#     killed.tar.gz      the directory "data"
set -euo pipefail

name=${1:?usage: make-rejected.sh NAME BIN}
bin=$(realpath "${2:?usage: make-rejected.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
        >"$work/log" 2>&1 &
pids=($!)
trap 'kill -KILL "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }
await 'drmqctl leader'

drmq-send orders bad
drmq-recv orders -g ledger --ordered --lease 1s --commit-interval 1h --exec 'exit 100' &
pids+=($!)
await "drmq-recv dlq.ledger.orders -e --dir $work/data | grep -q bad"
kill -KILL "${pids[@]}"
wait
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/killed.tar.gz"
