#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-group-limits.sh NAME BIN: like make.sh, for the settings and limits of a lease group.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

seq 10 | drmq-send jobs
drmqctl groups alter workers --tries 9 --rate 1000/s
drmq-recv jobs -g workers --concurrency 2 -n 3 >/dev/null
save TERM stopped
