#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold.sh NAME BIN: like make.sh, for cold data. The topic "events" has the messages 0 to 209. The first
# 200 are evicted, and the first 10 are purged. The checkpoint has the catalog, and the manifest has
# the evicted offset. "cold-claims" also has claims to the bucket; "cold" was made before they existed.
#
#     stopped.tar.gz     the directories "data" and "bucket"
. "$(dirname "$0")/prelude.bash"

mkdir "$work/bucket"
start_with --set "cold.url=file://$work/bucket"

drmqctl topics create events --local-retention 36500d
seq 0 9 | drmq-send events
seq 10 99 | drmq-send events
drmqctl cold flush --wait
seq 100 199 | drmq-send events -z zstd
drmqctl topics purge events --before 10 --yes
drmqctl cold flush --wait
seq 200 209 | drmq-send events

save TERM stopped bucket
ls -l "$out"
