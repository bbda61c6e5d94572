#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-standby.sh NAME BIN: like make.sh, for a mirror with a group's progress, an id and append times.
#
#     stopped.tar.gz     the directory "data"
#     appended           when the source appended the message
. "$(dirname "$0")/prelude.bash"

source=unix:$work/source.socket
drmqd --node golden-source --data-dir "$work/source" --port 0 --listen "$source" >"$work/source.log" 2>&1 &
pids+=($!)
start
await "drmqctl mirrors list && drmqctl -b $source mirrors list"

drmq-send -b "$source" jobs --id one one
drmq-recv -b "$source" jobs -g workers -n 1 --exec 'echo no luck >&2; false' || true
drmqctl -b "$source" topics describe jobs --json | jq '.partitions[0].last_append' >"$out/appended"
await "[ \$(date +%s) -ge $(($(date +%s) + 3)) ]"
drmq-mirror --from "drmq://$source" --topics jobs --groups workers -e

save TERM stopped
