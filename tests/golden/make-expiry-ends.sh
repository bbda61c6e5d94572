#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-expiry-ends.sh NAME BIN: like make.sh, for a checkpoint with the ends of four jobs without an id, whose time to
# live has passed. They were purged, acknowledged, cancelled and left to expire.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set groups.join_grace=off
drmqctl topics create jobs --cleanup acked
drmq-send jobs --ttl 5s purged
drmqctl topics purge jobs --yes
drmq-send jobs --ttl 5s acknowledged
drmq-recv jobs -g g -n 1
drmq-send jobs --ttl 5s cancelled expired
drmqctl jobs cancel jobs 0:2
await 'drmqctl jobs show jobs 0:3 --json | jq -e ".state == \"expired\""'
drmq-recv jobs -g g -e
await 'drmqctl topics describe jobs --json | jq -e ".partitions[0].first_offset == 4"'
save TERM stopped
