#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-splits.sh NAME BIN: like make.sh, with one split that has ended, and one whose child does not exist yet.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmqctl balance pause
seq 100 | drmq-send first
seq 101 200 | drmq-send second
drmqctl topics create twin --with second
drmqctl shards split 1 first
await "grep -q 'split of shard 1 .* is complete' $work/log"

# A node does not create a child that it has had before.
touch "$work/data/left-3"
drmqctl shards split 1 second
await "drmqctl log dump $work/data --shard 1 | grep -q 'off to shard 3'"
stop TERM
rm "$work/data/left-3"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/stopped.tar.gz"
