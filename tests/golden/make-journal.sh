#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-journal.sh NAME BIN: like make.sh, for a power failure that has left messages only in the commit journal.
#
#     cut.tar.gz     the directory "data"; its segment lacks the messages of the topic "last"
. "$(dirname "$0")/prelude.bash"

start_with --set log.journal_size=1M
drmqctl topics create last
drmq-bench send load --in-flight 1 --size 16 -n 350
for message in needle-1 needle-2 needle-3; do drmq-send last "$message"; done
await "drmq-recv last -e --dir $work/data | grep needle-3"
kill -STOP "${pids[@]}"
[ -e "$work/data/journal" ]
segment=$(grep -l needle-1 "$work"/data/shard-1/*.log)
position=$(grep -abo needle-1 "$segment" | cut -d : -f 1)
dd if=/dev/zero of="$segment" bs=4096 seek=$((position / 4096)) count=4 conv=notrunc status=none
save KILL cut
