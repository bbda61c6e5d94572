#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The Idempotency-Key header, through two gateways on a cluster of three nodes and two data shards.
# shellcheck disable=SC2154 # $body, $reply and $url come from gateway.bash

load gateway

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        drmqctl shards add >/dev/null
        cluster_wait_healthy
        start_gateway_as one
        start_gateway_as two
}

teardown_file() {
        stop_gateway one
        stop_gateway two
        cluster_teardown
}

setup() {
        topic=orders$BATS_TEST_NUMBER
        drmqctl topics create "$topic" --partitions 4 >/dev/null
        via one
}

via() { url=$(cat "$BATS_FILE_TMPDIR/$1/url"); }
send() { http POST "/topics/$topic/produce" -H "Idempotency-Key: $1" --data-binary "$2" "${@:3}"; }
stored() { drmq-recv "$topic" -e | sort -n; }

@test "a retry through another gateway gets the first response, also after the topic has grown" {
        local first=()

        for i in 0 1 2 3 4 5; do
                send "key-$i" "{\"value\":\"$i\",\"ttl_ms\":3600000}"
                replies 200 ".topic == \"$topic\""
                [ -z "$(header Idempotent-Replayed)" ]
                first+=("$body")
        done
        drmqctl topics alter "$topic" --partitions 7 >/dev/null
        via two
        for i in 0 1 2 3 4 5; do
                send "key-$i" "{\"value\":\"$i\",\"ttl_ms\":3600000}"
                [ "$body" = "${first[i]}" ]
                [ "$(header Idempotent-Replayed)" = true ]
        done
        [ "$(stored)" = "$(seq 0 5)" ]
}

@test "a key belongs to one payload and one topic" {
        send k '{"value":"1","partition":0}'
        replies 200
        for other in '{"value":"2","partition":0}' '{"value":"1","partition":1}' '{"value":"1","partition":0,"headers":{"a":"b"}}'; do
                send k "$other"
                problem 422 'already used for different messages'
        done
        send "$(printf %0256d 0)" '{"value":"3"}'
        problem 400 '1 to 255 bytes'
        send other '{"value":"3","partition":4}'
        problem 404 'no partition 4'
        [ "$(stored)" = 1 ]

        http POST "/topics/$topic.new/produce" -H 'Idempotency-Key: k' -d '{"value":"2"}'
        replies 200 '.offset == 0'
}

@test "concurrent copies of a bulk request are appended once" {
        local pids=()

        cd "$BATS_TEST_TMPDIR"
        seq 2000 | sed 's/.*/{"key":"&","value":"&"}/' >bulk
        for name in one two; do
                via "$name"
                for i in 1 2 3; do
                        curl -fsS --noproxy '*' -m 40 -H 'Idempotency-Key: bulk' -H 'Content-Type: application/x-ndjson' \
                                --data-binary @bulk -o "$name$i" "$url/topics/$topic/produce" 3>&- &
                        pids+=($!)
                done
        done
        for pid in "${pids[@]}"; do wait "$pid"; done
        [ "$(sort -u one? two? | wc -l)" = 1 ]
        diff <(jq -c '.results[] | [.partition, .offset]' one1) \
                <(drmq-recv "$topic" -e --json | jq -sc 'sort_by(.value | tonumber)[] | [.partition, .offset]')
}

@test "keys survive a killed leader" {
        local first

        send k '{"value":"1","partition":0}'
        replies 200
        first=$body
        cluster_kill "$(cluster_leader "$(drmqctl topics describe "$topic" --json | jq '[.. | .shard? // empty][0]')")" KILL
        via two
        send k '{"value":"1","partition":0}'
        [ "$body" = "$first" ]
        [ "$(stored)" = 1 ]
}
