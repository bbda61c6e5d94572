#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-job-rules.sh NAME BIN: like make.sh, for a dead letter whose id names a newer job.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set limits.dedup_ids=10
drmq-send jobs --id a --until-finished old
drmq-recv jobs -g g -e --exec 'exit 100' || [ $? = 1 ]
await 'drmqctl dlq show g jobs | grep old'
drmq-send jobs --id a --until-finished new
save TERM stopped
