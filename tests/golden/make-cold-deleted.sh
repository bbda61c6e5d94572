#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold-deleted.sh NAME BIN: like make.sh, for deleted tiered topics whose objects are still listed. Each topic has
# the message NAME-message. "first" is deleted in the checkpoint, "second" in the log after it, and "kept" stays.
#
#     killed.tar.gz     the directories "data" and "bucket"
. "$(dirname "$0")/prelude.bash"

mkdir "$work/bucket"
start_with --set "cold.url=file://$work/bucket"
for name in first kept second; do
        drmqctl topics create "$name" --partitions 1 --local-retention 36500d
        drmq-send "$name" --compress none "$name-message"
done
drmqctl cold flush --wait
mv "$work/bucket" "$work/away"
drmqctl topics delete first --yes
stop TERM

start
drmqctl topics delete second --yes
drmqctl groups commit reader kept 1
mv "$work/away" "$work/bucket"
save KILL killed bucket
ls -l "$out"
