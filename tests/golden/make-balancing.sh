#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-balancing.sh NAME BIN: like make.sh, for a paused balancer and a pinned leader.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmqctl balance pause
drmqctl transfer-leader 1 --to 1
await 'drmqctl balance | grep -q pinned'
save TERM stopped
