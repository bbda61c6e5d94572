#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-schedules.sh NAME BIN: like make.sh, for a log with every operation on schedules.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmqctl schedules add often jobs --every 1s --key k --value v --header a=b
timeout 60 drmq-recv jobs -n 2
drmqctl schedules pause often
drmqctl schedules add nightly jobs --cron '0 3 * * *' --zone Europe/Berlin --value build
drmqctl schedules pause nightly
drmqctl schedules resume nightly
drmqctl schedules add gone jobs --every 1h
drmqctl schedules run gone
drmqctl schedules remove gone
await "drmqctl log dump $work/data | grep 'forget schedule'"

save TERM stopped
