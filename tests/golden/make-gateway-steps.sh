#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tests/golden/make-gateway-steps.sh NAME BIN: like make.sh, for steps that a gateway has begun to carry out at feature
# level 10. BIN must be of 0.10.0 or older. The user mallory could have forged any step that sends to the topic "secret".
#
#     stopped.tar.gz     the directory "data", with these queues:
#                          jobs    a batch of which one job has succeeded, and a forged step
#                          held    a batch whose callback goes to "secret"
#                          chain   follow-ups that have reached "sent", but are too large for "small"
. "$(dirname "$0")/prelude.bash"

start_with --set cluster.feature_level=10
drmq-gateway --listen 127.0.0.1:0 >"$work/gateway.log" 2>&1 &
pids+=($!)
await "grep 'Listening on' $work/gateway.log"
url=$(sed -n 's|.*Listening on \(http://.*\)/$|\1|p' "$work/gateway.log")
post() { curl -fsS --noproxy '*' "$url/consumer-groups/g/topics/$1" -H 'Idempotency-Key: fixture' -d "$2"; }
ack() { post "$1/ack" "{\"lease\":$(post "$1/receive" '{"wait_ms":30000}' | jq '.messages[0].lease'),$2}"; }
await_batch() { await "curl -fsS --noproxy '*' $url/topics/$1/batches/0:0 | jq -e '$2'"; }

drmqctl topics create jobs held chain next secret sent --partitions 1
drmqctl topics create small --partitions 1 --max-message-bytes 1K

post jobs/batches '{"jobs":[{"value":"a"},{"value":"b"}],"then":{"topic":"next","value":"then"}}'
ack jobs '"results":[{"value":"A","keep_ms":600000}]'
await_batch jobs '.succeeded == 1'

post held/batches '{"jobs":[{"value":"a"}],"then":{"topic":"secret","value":"then"}}'
post held/receive '{"wait_ms":30000}' >"$work/reply"
post held/release "{\"lease\":$(jq '.messages[0].lease' "$work/reply")}"
await_batch held '.pending == 1'

drmq-send chain job
ack chain '"follow_ups":[{"jobs":[{"topic":"small","value":"'"$(printf '%02000d' 0)"'"},{"topic":"sent","value":"a"}]}]'
await "grep 'Follow-up jobs' $work/gateway.log"

kill "${pids[1]}"
wait "${pids[1]}"
unset 'pids[1]'
drmq-send drmq-steps.jobs -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=secret ' -H drmq-step-owner=3:root \
        '{"id":"x","sends":{"secret":[{"value":"forged"}]}}'
echo 'the secret of mallory' >"$work/password"
drmqctl users add mallory --password-file "$work/password"
drmqctl acl allow mallory write --topic '*'
drmqctl acl add mallory deny write --topic secret
save TERM stopped
