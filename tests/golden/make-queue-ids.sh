#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-queue-ids.sh NAME BIN: like make.sh, for a FIFO queue with one de-duplication id that belongs to the queue.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

sqs() {
        curl -fsS --unix-socket "$work/http" http://localhost/ -H "X-Amz-Target: AmazonSQS.$1" \
                -H 'Content-Type: application/x-amz-json-1.0' -d "$2"
}

start
drmq-gateway --listen "unix:$work/http" 2>"$work/gateway.log" &
pids+=($!)
await "curl -f --unix-socket $work/http http://localhost/ready"
sqs CreateQueue '{"QueueName":"q.fifo","Attributes":{"FifoQueue":"true"}}'
sqs SendMessage '{"QueueUrl":"http://localhost/000000000000/q.fifo","MessageBody":"first","MessageGroupId":"g","MessageDeduplicationId":"a"}'
save TERM stopped
