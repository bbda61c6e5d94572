#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-group-limits.sh NAME BIN: like make.sh, for the settings and limits of a lease group.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-group-limits.sh NAME BIN}
bin=$(realpath "${2:?usage: make-group-limits.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --listen "unix:$work/socket" --set log.segment_size=1M >"$work/log" 2>&1 &
pid=$!
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
mkfifo "$work/pause"
timeout 60 bash -c "until drmqctl leader; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1

seq 10 | drmq-send jobs
drmqctl groups alter workers --tries 9 --rate 1000/s
drmq-recv jobs -g workers --concurrency 2 -n 3 >/dev/null
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
