#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-targets.sh NAME BIN: like make.sh, for a change of a topic's replicas that has not finished.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start_with --set node.rack=east

drmqctl topics create orders --replicas 1
drmqctl topics alter orders --rack-aware
save TERM stopped
! drmqctl log dump "$work/data" --shard 0 | grep 'no target of'
