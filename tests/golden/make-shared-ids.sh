#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-shared-ids.sh NAME BIN: like make.sh, for a topic that shares its ids. Its only job was cancelled in
# its last attempt, which then failed.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --dedup-scope topic
drmq-send jobs --id a first
drmq-recv jobs -g g -n 1 --tries 1 --exec 'drmqctl jobs cancel jobs a; exit 1' || [ $? = 1 ]
save TERM stopped
