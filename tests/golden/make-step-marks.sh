#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-step-marks.sh NAME BIN: like make.sh, for the marks of steps and a stalled group. A client has stored
# two steps for the full topic "next", to which it may not write. The first is approved, and stalls group g.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl topics create jobs drmq-steps.jobs --partitions 1
drmqctl topics create next --partitions 1 --max-partition-bytes 1K
printf '%02000d\n' 0 | drmq-send next
drmq-send jobs first second
drmq-recv jobs -g g -n 1
echo 'the secret of narrow' >"$work/password"
drmqctl users add narrow --password-file "$work/password"
drmqctl acl allow narrow all --topic jobs --topic drmq-steps.jobs
for id in a b; do
        DRMQ_USER=narrow DRMQ_PASSWORD_FILE=$work/password drmq-send drmq-steps.jobs -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=next ' \
                "{\"id\":\"$id\",\"sends\":{\"next\":[{\"value\":\"$(printf '%02000d' 1)\"}]}}"
done
await 'drmqctl batches list | grep "0:1.*its storer narrow"'
drmqctl batches approve jobs 0:0
await 'drmqctl groups describe g --json | grep "paused.:true"'
save TERM stopped
