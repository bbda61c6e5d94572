#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-batch-acks.sh NAME BIN: like make.sh, for a batch of two jobs. One is acknowledged without a result,
# and then the whole group is paused.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

post() { curl -fsS --unix-socket "$work/http" -d "$2" "http://localhost/consumer-groups/workers/topics/jobs/$1" "${@:3}"; }

start
drmq-gateway --listen "unix:$work/http" >"$work/gateway-log" 2>&1 &
pids+=($!)
await "test -S $work/http"
drmqctl topics create jobs --partitions 1
post batches '{"jobs":[{"value":"a"},{"value":"b"}]}' -H 'Idempotency-Key: golden'
post ack "$(post receive '{"wait_ms":20000}' | jq '{lease: .messages[0].lease}')"
drmqctl groups pause workers
save TERM stopped
