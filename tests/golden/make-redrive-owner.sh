#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-redrive-owner.sh NAME BIN: like make.sh, for a redrive policy whose owner may no longer write.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmqctl users add ann --no-password
drmqctl acl allow ann all --topic work --topic dead --group sqs
token=$(drmqctl tokens create ann --expires 1min)
drmq-gateway -b "$DRMQ_BROKERS" --listen "unix:$work/http" >"$work/gateway" 2>&1 &
pids+=($!)
await "test -S $work/http"

create() {
        curl -fsS --unix-socket "$work/http" http://localhost/ -H 'X-Amz-Target: AmazonSQS.CreateQueue' \
                -H "X-Amz-Security-Token: $token" -d "$1" >/dev/null
}
create '{"QueueName": "dead"}'
create '{"QueueName": "work", "Attributes": {
        "RedrivePolicy": "{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead\", \"maxReceiveCount\": 1}"}}'
drmqctl acl revoke ann write --topic dead
save TERM stopped
