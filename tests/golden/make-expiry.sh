#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-expiry.sh NAME BIN: like make.sh, for a checkpoint with expiry times. Of three jobs, the second has expired.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs
drmq-recv jobs -g g -e
drmq-send jobs first
drmq-send jobs --ttl 1s second
drmq-send jobs third
await 'drmqctl groups describe g --json | jq -e ".lag == 2"'
save TERM stopped
