#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-snoozes.sh NAME BIN: like make.sh, for a snoozed job in a queue that has settings of its own.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send jobs snoozed waiting
drmqctl groups alter g --queue jobs --rate 1/d --fair=off
drmq-recv jobs -g g -n 1 --snooze-status 75:20d --exec 'exit 75'
save TERM stopped
