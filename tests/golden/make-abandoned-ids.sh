#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-abandoned-ids.sh NAME BIN: like make.sh, for a queue whose jobs are all deleted. One was cancelled,
# one has expired, and one is done. Each has the id that says so.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --partitions 1 --cleanup acked --group g
drmq-send jobs --id cancelled old
drmq-send jobs --id expired --ttl 1ms old
drmq-send jobs --id 'done' old
drmqctl jobs cancel jobs cancelled
drmq-recv jobs -g g -e
drmqctl topics purge jobs --yes
save TERM stopped
