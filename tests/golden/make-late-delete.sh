#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-late-delete.sh NAME BIN: like make.sh, for a message that was deleted after its lease had
# ended. The node is killed, so that the deletion is in the log only.
#
#     killed.tar.gz     the directory "data"
set -euo pipefail

name=${1:?usage: make-late-delete.sh NAME BIN}
bin=$(realpath "${2:?usage: make-late-delete.sh NAME BIN}")
out=$(realpath "$(dirname "$0")")/$name
mkdir "$out"
work=$(mktemp -d)
pids=()
trap 'kill "${pids[@]}" 2>/dev/null || true; rm -rf "$work"' EXIT
export PATH=$bin:$PATH XDG_RUNTIME_DIR=$work DRMQ_BROKERS=unix:$work/socket
mkfifo "$work/pause"

await() { timeout 60 bash -c "until $1; do read -r -t 0.1 _ <>$work/pause || true; done" >/dev/null 2>&1; }
sqs() { curl -fsS --unix-socket "$work/http" -H "X-Amz-Target: AmazonSQS.$1" -d "{\"QueueUrl\":\"jobs\",$2}" http://localhost/; }

drmqd --node golden --data-dir "$work/data" --port 0 --listen "unix:$work/socket" \
        --set log.segment_size=1M >"$work/log" 2>&1 &
pids+=($!)
await 'drmqctl leader'
drmq-gateway --listen "unix:$work/http" >"$work/gateway-log" 2>&1 &
pids+=($!)
await "test -S $work/http"
printf 'deleted\nkept\n' | drmq-send jobs
handle=$(sqs ReceiveMessage '"VisibilityTimeout":0' | jq '.Messages[0].ReceiptHandle')
sqs DeleteMessage "\"ReceiptHandle\":$handle"
kill -KILL "${pids[@]}"
wait
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner -cf - data | gzip -n9 >"$out/killed.tar.gz"
