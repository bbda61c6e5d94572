#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Reading a compacted topic over HTTP.
# shellcheck disable=SC2154 # $reply comes from gateway.bash

load gateway

setup_file() {
        start_drmqd
        start_gateway
}

teardown_file() {
        stop_gateway
        stop_drmqd
}

receives() { # QUEUE VALUE
        http POST "$1/receive" -d '{"max_messages":1,"wait_ms":30000,"lease_ms":3600000,"max_attempts":1}'
        replies 200 "[.messages[].value] == [\"$2\"]"
}

@test "readers and work queues pass over removed messages, also over one that is leased" {
        queue=/consumer-groups/workers/topics/prices
        drmqctl topics create prices --cleanup compact
        { seq -f hot:%g 2000; echo cold:middle; seq -f hot:%g 2000; echo hot:last; } | drmq-send prices -K : --linger 1s
        receives "$queue" 1
        lease=$(jq '.messages[0].lease' "$reply")
        drmqctl clean --wait

        http GET '/topics/prices/partitions/0/consume?offset=5&limit=1'
        replies 200 '[.messages[].offset] == [2000]'

        # The removed message gets no dead letter, and does not hold up that of the next one.
        http POST "$queue/nack" -d "{\"lease\":$lease}"
        replies 200
        receives "$queue" middle
        http POST "$queue/nack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply")}"
        replies 200
        receives "$queue" last
        [ "$(timeout 30 drmq-recv dlq.workers.prices -n 1)" = middle ]

        # Most of the gaps were passed over by the leader, without a lease for each offset.
        drmqctl groups describe workers --json | jq -e '.expired > 3900'
}

@test "a topic is created with its settings, or not at all" {
        for body in '{"cleanup":"soon"}' '{"timestamps":"now"}' '{"min_compaction_lag_ms":4096}'; do
                http POST /topics/rates -d "$body"
                problem 400
        done
        http POST /topics/rates -d '{"num_partitions":2,"cleanup":"compact","tombstone_retention_ms":60000}'
        replies 201
        http POST /topics/rates -d '{"cleanup":"acked"}'
        problem 409
        http GET /topics/rates/usage
        replies 200 '[.num_partitions, .cleanup, .tombstone_retention_ms] == [2, "compact", 60000]'
}

@test "a topic's limits are set and shown, and reject a message" {
        http POST /topics/small -d '{"max_message_bytes":200,"timestamps":"append"}'
        replies 201
        http GET /topics/small/usage
        replies 200 '[.max_message_bytes, .timestamps, .timestamp_after_ms] == [200, "append", null]'
        http POST /topics/small/produce -d "{\"value\":\"$(printf '%0200d' 1)\"}"
        problem 413
        http PATCH /topics/small/settings -d '{"max_message_bytes":null}'
        replies 204
        http POST /topics/small/produce -d "{\"value\":\"$(printf '%0200d' 1)\"}"
        replies 200
}
