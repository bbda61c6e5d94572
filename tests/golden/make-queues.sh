#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-queues.sh NAME BIN: like make.sh, for a FIFO queue of the SQS API with a redrive policy.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-gateway -b "$DRMQ_BROKERS" --listen "unix:$work/http" >"$work/gateway" 2>&1 &
pids+=($!)
await "test -S $work/http"

create() { curl -fsS --unix-socket "$work/http" http://localhost/ -H 'X-Amz-Target: AmazonSQS.CreateQueue' -d "$1" >/dev/null; }
create '{"QueueName": "dead.fifo", "Attributes": {"FifoQueue": "true"}}'
create '{"QueueName": "jobs.fifo", "tags": {"team": "mail"}, "Attributes": {"FifoQueue": "true", "VisibilityTimeout": "77",
        "RedrivePolicy": "{\"deadLetterTargetArn\": \"arn:aws:sqs:us-east-1:000000000000:dead.fifo\", \"maxReceiveCount\": 1}"}}'
drmqctl topics alter jobs.fifo --retention forever
seq 3 | drmq-send jobs.fifo -k anna
drmq-send jobs.fifo -k bert --delay 36500d late
drmq-send jobs.fifo -k bert blocked
save TERM stopped
