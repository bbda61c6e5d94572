#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold.sh NAME BIN: like make.sh, for cold data. The topic "events" has the messages 0 to 209. The first
# 200 are evicted, and the first 10 are purged. The checkpoint has the catalog, and the manifest has
# the evicted offset. "cold-claims" also has claims to the bucket; "cold" was made before they existed.
#
#     stopped.tar.gz     the directories "data" and "bucket"
set -euo pipefail

name=${1:?usage: make-cold.sh NAME BIN}
bin=$(realpath "${2:?usage: make-cold.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
trap 'kill "$pid" 2>/dev/null || true; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket

mkdir "$work/bucket"
drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" --set log.segment_size=1M \
        --set "cold.url=file://$work/bucket" >"$work/log" 2>&1 &
pid=$!
timeout 60 bash -c 'until drmqctl leader; do :; done' >/dev/null 2>&1

drmqctl topics create events --local-retention 36500d
seq 0 9 | drmq-send events
seq 10 99 | drmq-send events
drmqctl cold flush --wait
seq 100 199 | drmq-send events -z zstd
drmqctl topics purge events --before 10 --yes
drmqctl cold flush --wait
seq 200 209 | drmq-send events

kill "$pid"
wait
tar -C "$work" -czf "$out/stopped.tar.gz" data bucket
ls -l "$out"
