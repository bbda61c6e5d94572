#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-erasure.sh NAME BIN: a log with the compaction of one partition, and with a purge that forgets the id and the
# error text of a job. Its manifest notes a former segment with that text. The node is killed.
#
#     killed.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set log.sort=no
drmqctl topics create jobs --retention forever
drmqctl topics create table --cleanup compact
drmqctl topics create hot --cleanup compact --max-compaction-lag 1s
drmq-send jobs --id purged-id first
drmq-send jobs --id kept-id second
# shellcheck disable=SC2016 # for the command
drmq-recv jobs -g workers -n 2 --backoff 1h --exec 'echo "$(cat)-error" >&2; exit 1' || [ $? = 1 ]
seq -f %01000.0f 500 | drmq-send jobs
drmq-send table -K : k:1
drmqctl clean --wait

# The cleaner cannot replace the manifest from here on, so the operations stay in the log.
mkdir "$work/data/shard-1/manifest.new"
drmq-send table -K : k:3
drmq-send hot -K : k:1 k:2
await "drmqctl log dump $work/data | grep 'compact the keys of'"
drmqctl topics purge jobs --before 1 --yes
kill -STOP "${pids[@]}"
rmdir "$work/data/shard-1/manifest.new"
save KILL killed
