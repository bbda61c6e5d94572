#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-declared.sh NAME BIN: like make.sh, for a declared group that nobody has joined.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs --cleanup acked --group billing
drmq-send jobs a b c
drmq-recv jobs -g audit -e
save TERM stopped
