#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What HTTP and SQS clients see after a switch to a standby that has other shards.

load gateway
load ../lib/mirror

setup_file() {
        start_sides
        a drmqctl shards add
        b drmqctl shards add
        b drmqctl shards add
        DRMQ_BROKERS=$B start_gateway_as standby
        DRMQ_BROKERS=$A start_gateway
}
teardown_file() {
        stop_gateway standby
        stop_gateway
        stop_sides
}
setup() { cd "$BATS_TEST_TMPDIR"; }
teardown() { stop_followers; }

use_standby() { url=$(<"$BATS_FILE_TMPDIR/standby/url"); }
sqs() { # ACTION [FIELDS]
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                -d "$(jq -cn "{${2:-}} | if .QueueName then . else .QueueUrl = \"$url/000000000000/$topic\" end")"
}
send() { http POST "/topics/$topic/produce" -H 'Idempotency-Key: k' -d "$(jq -cn '[range(1; 6) | {value: "v", partition: .}]')"; }

@test "a repeated request gets its first response, and a new dead-letter topic is promoted too" {
        local first

        a drmqctl topics create "$topic" --partitions 6
        follow
        wait_until grep -q 'Caught up' log
        send
        replies 200
        first=$body
        a drmq-recv "$topic" -g workers -n 1 --tries 1 --exec false || true
        wait_until a drmqctl dlq show workers "$topic"
        use_standby
        http POST "/mirrors/$topic/promote"
        replies 200 .confirmed
        has_state promoted "dlq.workers.$topic"
        send
        [ "$body" = "$first" ]
}

@test "a queue keeps its tags, and a received message stays invisible" {
        sqs CreateQueue "QueueName: \"$topic\", tags: {team: \"blue\", old: \"x\"}"
        replies 200
        sqs SendMessage 'MessageBody: "held"'
        sqs ReceiveMessage 'VisibilityTimeout: 3600, WaitTimeSeconds: 20'
        replies 200 '.Messages[0].Body == "held"'
        sqs SendMessage 'MessageBody: "free"'
        mirror -e
        sqs UntagQueue 'TagKeys: ["old"]'
        mirror --promote
        expect 0
        use_standby
        sqs ListQueueTags
        replies 200 '.Tags == {team: "blue"}'
        sqs ReceiveMessage 'MaxNumberOfMessages: 10, WaitTimeSeconds: 20'
        replies 200 '[.Messages[].Body] == ["free"]'
}
