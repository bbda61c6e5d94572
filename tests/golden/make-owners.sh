#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-owners.sh NAME BIN: like make.sh, for a log with a schedule that was altered and taken over.
#
#     killed.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl users add ann --admin --no-password
drmqctl schedules add nightly jobs --every 1h --value old
drmqctl schedules pause nightly
drmqctl schedules alter nightly --cron @daily --value new
drmqctl schedules take-over nightly --owner ann
save KILL killed
