#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-placement.sh NAME BIN: like make.sh, for node labels and shard classes. The node is in rack r1, and
# the topic "placed" is on a rack-aware on-demand shard.
#
#     stopped.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-placement.sh NAME BIN}
bin=$(realpath "${2:?usage: make-placement.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
        --set node.rack=r1 >"$work/log" 2>&1 &
pid=$!
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
timeout 60 sh -c 'until drmqctl leader; do :; done' >/dev/null 2>&1

drmqctl topics create placed --replicas 1 --rack-aware
drmq-send placed one
kill "$pid"
wait "$pid"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
