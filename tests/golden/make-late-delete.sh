#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-late-delete.sh NAME BIN: like make.sh, for a message that was deleted after its lease had
# ended. The node is killed, so that the deletion is in the log only.
#
#     killed.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

sqs() { curl -fsS --unix-socket "$work/http" -H "X-Amz-Target: AmazonSQS.$1" -d "{\"QueueUrl\":\"jobs\",$2}" http://localhost/; }

start
drmq-gateway --listen "unix:$work/http" >"$work/gateway-log" 2>&1 &
pids+=($!)
await "test -S $work/http"
printf 'deleted\nkept\n' | drmq-send jobs
handle=$(sqs ReceiveMessage '"VisibilityTimeout":0' | jq '.Messages[0].ReceiptHandle')
sqs DeleteMessage "\"ReceiptHandle\":$handle"
save KILL killed
