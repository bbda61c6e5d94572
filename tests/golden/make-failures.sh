#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-failures.sh NAME BIN: like make.sh, for error texts, an id and a logged window.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-failures.sh NAME BIN}
bin=$(realpath "${2:?usage: make-failures.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
pid=
trap '[ -z "$pid" ] || kill "$pid"; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" \
        --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
await 'drmqctl leader'
drmqctl config set limits.dedup_ids 500
await 'drmqctl dedup | grep -w 500'
drmq-send mail --id order-1042 receipt
drmq-recv mail -g send -n 1 --backoff 5min --exec 'echo no such user >&2; exit 3' || true
kill "$pid"
wait "$pid"
pid=
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
