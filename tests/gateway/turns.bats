#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Fair turns for receives over HTTP and SQS, on two data shards.
# shellcheck disable=SC2154 # $reply and $url come from gateway.bash

load gateway

setup_file() {
        start_drmqd
        drmqctl shards add >/dev/null
        start_gateway
}
teardown_file() { stop_gateway && stop_drmqd; }
setup() { url=$(cat "$BATS_FILE_TMPDIR/gateway/url"); }

@test "a job that a receive returns as surplus is not passed over again" {
        drmqctl topics create jobs --partitions 2
        for partition in 0 1; do
                seq 100 | drmq-send jobs --partition $partition --key import
                drmq-send jobs --partition $partition --key other quiet
        done
        drmqctl groups alter g --fair
        for _ in {1..20}; do
                http POST /consumer-groups/g/topics/jobs/receive -d '{"max_messages":4,"wait_ms":30000,"lease_ms":3600000}'
                cat "$reply" >>"$BATS_TEST_TMPDIR/replies"
        done
        jq -se '[.[].messages[] | select(.offset == 100)] | length == 2' "$BATS_TEST_TMPDIR/replies"
}

sqs() { # ACTION FIELDS
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "{$2}" && replies 200
}

@test "the message groups of a standard queue take turns" {
        local queue=\"QueueUrl\":\"$url/000000000000/tenants\"

        receives_quiet() { sqs ReceiveMessage "$queue" && grep -q quiet "$reply"; }

        sqs CreateQueue '"QueueName":"tenants"'
        seq 100000 | drmq-send tenants
        sqs SendMessage "$queue"',"MessageBody":"quiet","MessageGroupId":"other"'
        wait_until receives_quiet
}
