#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold-shared.sh NAME BIN: like make.sh, for cold data across a split. "data" was restored from a parent
# that is older than its child, and "older" from before the split. The latter has linked an object of the child.
#
#     stopped.tar.gz     the directories "data", "older" and "bucket"
. "$(dirname "$0")/prelude.bash"

mkdir "$work/bucket"
url=file://$work/bucket
start_with --set "cold.url=$url"
drmqctl topics create stays moves --local-retention 36500d
seq 100 | drmq-send stays
seq 101 200 | drmq-send moves
drmqctl cold flush --wait
stop TERM
cp -a "$work/data" "$work/before"

start_with --set "cold.url=$url"
drmqctl shards split 1 moves
await "grep -q 'split of shard 1 .* is complete' $work/log"
drmqctl cold flush --wait
stop TERM
rm -r "$work"/data/shard-[01]
cp -a "$work"/before/shard-[01] "$work/data"
drmq-snapshot create --dir "$work/data" --to "$work/mixed.tar" --bucket "$url"
drmq-snapshot create --dir "$work/before" --to "$work/before.tar" --bucket "$url"

rm -r "$work/data"
drmq-snapshot restore "$work/before.tar" --data-dir "$work/data" --bucket "$url"
start_with --set "cold.url=$url"
await "[ \$(drmqctl log dump $work/data | grep -o 'link cold object' | wc -l) -ge 2 ]"
stop TERM
mv "$work/data" "$work/older"

drmq-snapshot restore "$work/mixed.tar" --data-dir "$work/data" --bucket "$url"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data older bucket | gzip -n9 >"$out/stopped.tar.gz"
