#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-cold-catalog.sh NAME BIN: like make.sh, for a node that has gone back to an older state
# and taken its bucket over. The abandoned history had purged the first 10 of the 100 messages of "events". The log has a link
# and an advance, the checkpoint has a partial extent, and the bucket has generations.
#
#     stopped.tar.gz     the directories "data" and "bucket"
. "$(dirname "$0")/prelude.bash"

mkdir "$work/bucket"
start_with --set "cold.url=file://$work/bucket"

drmqctl topics create events --local-retention 36500d
seq 0 9 | drmq-send events
seq 10 99 | drmq-send events
drmqctl cold flush --wait
stop TERM
cp -a "$work/data" "$work/old"
start_with --set "cold.url=file://$work/bucket"
drmqctl topics purge events --before 10 --yes
drmqctl cold flush --wait
stop TERM

rm -r "$work/data"
mv "$work/old" "$work/data"
start_with --set "cold.url=file://$work/bucket"
drmq-recv events --from 10 -e >/dev/null
before=$(echo "$work"/bucket/*/1/catalog-*)
drmqctl cold takeover "$(drmqctl status --json | jq -r .cluster_id)" --yes --force
await "[ \"\$(echo $work/bucket/*/1/catalog-*)\" != '$before' ]"
save TERM stopped bucket
ls -l "$out"
