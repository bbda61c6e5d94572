#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-job-ids.sh NAME BIN: like make.sh, for a job with an id whose dead letter was retried, and one that waits.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-send jobs --id retried --keep-result 1h '{"task":"charge"}'
drmq-recv jobs -g billing -e --exec 'exit 100' || [ $? = 1 ]
await 'drmqctl dlq retry billing jobs retried'
drmq-recv jobs -g billing -e --exec cat
drmq-send jobs --id waits b
save TERM stopped
