#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-steps.sh NAME BIN: like make.sh, for a batch that no worker has seen yet, and its idempotency key.
#
#     stopped.tar.gz     the directory "data"
. "$(dirname "$0")/prelude.bash"

start
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway.log" 2>&1 &
pids+=($!)
await "grep 'Listening on' $work/gateway.log"
url=$(sed -n 's|.*Listening on \(http://.*\)/$|\1|p' "$work/gateway.log")
post() { curl -fsS --noproxy '*' "$url/consumer-groups/g/topics/jobs/$1" "${@:2}"; }

drmqctl topics create jobs --partitions 1 --cleanup acked
drmqctl shards add
drmqctl topics create next --partitions 1
part=$(post batches/parts -d '{"jobs":[{"value":"a"}]}' | jq .part)
post batches -H 'Idempotency-Key: fixture' -d '{"parts":['"$part"'],"jobs":[{"value":"b"}],"then":{"topic":"next","value":"then"}}'
save TERM stopped
