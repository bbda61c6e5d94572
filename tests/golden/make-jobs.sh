#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-jobs.sh NAME BIN: like make.sh, for jobs that were cancelled, made due, retried and deleted.
#
#     stopped.tar.gz      the directory "data"
. "$(dirname "$0")/prelude.bash"

start

drmq-send mail retried deleted
drmq-recv mail -g send -e --exec 'exit 100' || [ $? = 1 ]
await 'drmqctl dlq show send mail | grep -q deleted'
drmq-send mail cancelled
drmq-send mail --delay 18250d early
drmq-send mail plain
drmqctl jobs cancel mail 2
drmqctl jobs run send mail 3
drmqctl dlq retry send mail 0
drmqctl dlq delete send mail 1
save TERM stopped
