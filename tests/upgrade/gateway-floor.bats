#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The gateway in front of a cluster that is below feature level 14.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/gateway
load ../lib/access
load upgrade

teardown() {
        stop_gateway
        stop_drmqd
}

sqs() { # ACTION FIELDS
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                -d "{\"QueueUrl\":\"$url/000000000000/q\"${2:+,$2}}"
}
is_too_old() { problem 503 'below feature level 14.*Upgrade all nodes' && replies 503 .retriable; }
is_unavailable() { replies 503 '(.__type | endswith("#ServiceUnavailable")) and (.message | test("below feature level 14"))'; }
is_ready() { http GET /ready && replies 200; }

@test "the gateway asks clients to retry until the cluster has reached level 14" {
        local receive=/consumer-groups/g/topics/jobs/receive

        old start_drmqd --set cluster.feature_level=13
        old drmq-send jobs first
        old add_user ann
        old drmqctl users role ann admin
        start_gateway
        wait_until grep 'Cannot serve requests: .*below feature level 14' "$BATS_FILE_TMPDIR/gateway/log"

        for path in /ready /health /topics /session '/topics/jobs/partitions/0/consume?offset=0' /topics/jobs/partitions/0/results/0; do
                http GET "$path"
                is_too_old
        done
        http POST /topics/jobs/produce -d '{"value":"rejected"}'
        is_too_old
        http POST /topics/jobs/produce -H 'Idempotency-Key: k' -d '{"value":"rejected"}'
        is_too_old
        http POST "$receive"
        is_too_old
        # These are not failed logins, so they are not throttled.
        for _ in {1..30}; do
                http GET /topics -u 'ann:the secret of ann'
                is_too_old
        done
        http GET /topics -u ann:wrong
        problem 401
        sqs ReceiveMessage
        is_unavailable
        sqs SendMessage '"MessageBody":"rejected"'
        is_unavailable

        stop_drmqd
        start_drmqd
        wait_until is_ready
        http POST /topics/jobs/produce -u 'ann:the secret of ann' -d '{"value":"second"}'
        replies 200
        http POST /topics/jobs/produce -d '{"value":"third"}'
        replies 200
        http POST "$receive" -d '{"wait_ms":30000,"max_messages":9}'
        replies 200 '[.messages[].value] == ["first", "second", "third"]'
        http POST / -H 'X-Amz-Target: AmazonSQS.CreateQueue' -H 'Content-Type: application/x-amz-json-1.0' -d '{"QueueName":"q"}'
        replies 200
        sqs SendMessage '"MessageBody":"accepted"'
        replies 200
}
