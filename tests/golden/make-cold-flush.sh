#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold-flush.sh NAME BIN: like make.sh, for an unfinished flush. The topic "events" has the messages 0 to 99,
# all local. One request for a flush is in the checkpoint, and another follows it in the log.
#
#     killed.tar.gz     the directories "data" and "bucket"
. "$(dirname "$0")/prelude.bash"

mkdir "$work/bucket"
start_with --set "cold.url=file://$work/bucket"
drmqctl topics create events --local-retention 36500d
seq 0 99 | drmq-send events
mv "$work/bucket" "$work/away"
drmqctl cold flush
stop TERM

start
drmqctl cold flush
mv "$work/away" "$work/bucket"
save KILL killed bucket
ls -l "$out"
