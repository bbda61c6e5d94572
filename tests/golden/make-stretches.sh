#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-stretches.sh NAME BIN: a store at feature level 14. It has packs of version 1, a stretch with three siblings,
# and a manifest of version 3 that notes a pack with a finished job.
#
#     stopped.tar.gz     the directory "data"
#     messages.gz        the values of the topics stream, table and jobs
. "$(dirname "$0")/prelude.bash"

export DRMQ_GROUPS_JOIN_GRACE=off

move_to_store() {
        drmq-send gone x
        drmqctl topics delete gone --yes
        drmqctl clean --wait
}

start_with --set cluster.feature_level=13
drmqctl topics create stream
drmqctl topics create table --cleanup compact
drmqctl topics create jobs --cleanup acked --group workers
seq -f %0200.0f 1 1000 | drmq-send stream
move_to_store
stop TERM

start
await "drmqctl log dump $work/data --shard 0 | grep 'level 14'"
seq -f %0200.0f 1001 2000 | drmq-send stream
drmq-send table -K : first:1 second:2
for job in finished waiting "$(printf %01000d 0)"; do drmq-send jobs "$job"; done
move_to_store
drmq-recv jobs -g workers -n 1
await "drmqctl clean status --json | grep '\"deleted_age_usec\":[1-9]'"

for topic in stream table jobs; do drmq-recv "$topic" -e; done | gzip -n9 >"$out/messages.gz"
save TERM stopped
drmqctl log dump "$work/data" --groups | grep '	pack	'
