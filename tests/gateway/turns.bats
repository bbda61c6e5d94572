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

@test "a receive prefers the key with the fewest running jobs in all partitions of a shard" {
        local queue=/consumer-groups/h/topics/spread

        receive() { http POST $queue/receive -d "{\"max_messages\":$1,\"wait_ms\":30000,\"lease_ms\":3600000}"; }
        receives_quick() { receive 1 && replies 200 '.messages[0].key == "quick"'; }

        drmqctl topics create anchor --partitions 1
        drmqctl topics create spread --partitions 2 --with anchor
        drmqctl groups alter h --fair
        seq 1000 | drmq-send spread --partition 0 --key slow
        receive 20
        seq 20 | drmq-send spread --partition 1 --key quick
        wait_until receives_quick
        for _ in {1..15}; do receives_quick; done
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
