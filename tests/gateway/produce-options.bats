#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The times and the partitioner of the produce route.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        produce=/topics/$topic/produce
        cd "$BATS_TEST_TMPDIR" || return
}

times_of() { drmq-recv "$1" -e --json | jq -c '[.deliver_at_ms, .expires_at_ms]'; }

@test "consume shows the times that produce sets and accepts" {
        http POST "$produce?delay_ms=60000&ttl_ms=5000" -H 'Content-Type: application/octet-stream' -d raw
        replies 200 'has("warning") | not'
        http POST "$produce?delay_ms=60000" -d '{"value":"own","delay_ms":0,"ttl_ms":60000}'
        http GET "/topics/$topic/partitions/0/consume?offset=0"
        replies 200 '.messages | .[0].expires_at_ms - .[0].deliver_at_ms == 5000 and (.[0].deliver_at_ms - .[0].timestamp - 60000 | fabs < 30000)'
        replies 200 '.messages[1] | has("expires_at_ms") and (has("deliver_at_ms") | not)'

        jq -c '.messages[]' <<<"$body" >objects
        http POST "/topics/$topic-http/produce" --data-binary @objects
        replies 200 '.count == 2'
        drmq-send "$topic-tool" --json --ignore-topic <objects
        diff <(times_of "$topic") <(times_of "$topic-http")
        diff <(times_of "$topic") <(times_of "$topic-tool")
}

@test "a time that probably has the wrong unit gets a warning" {
        http POST "$produce?delay=60000" -d '{"value":1}'
        replies 200 '.warning | test("delay=60000 has no unit .* delay_ms")'
        http POST "$produce?ttl=5" -H 'Idempotency-Key: k' -d '[{"value":1}]'
        replies 200 '.warning | test("ttl_ms")'
        http POST "$produce" -d '{"value":1,"timestamp":1700000000}'
        replies 200 '.warning | test("1970")'
        http POST "$produce?delay=1min&ttl=0" -d '{"value":1}'
        replies 200 'has("warning") | not'
        http POST "$produce?delay=1s&delay_ms=1" -d '{"value":1}'
        problem 400 together
}

@test "partitioner=crc32 places keys as drmq-send does, also with an idempotency key" {
        local rule

        drmqctl topics create "$topic" --partitions 7
        seq 20 | jq -c '{key: ., value: 1}' >objects
        for rule in murmur2 crc32; do
                for key in $(seq 20); do drmq-send "$topic" --partitioner $rule -k "$key" --offsets v; done | cut -f 2 >"placed-$rule"
                http POST "$produce?partitioner=$rule" --data-binary @objects
                jq '.results[].partition' <<<"$body" | diff "placed-$rule" -
                http POST "$produce?partitioner=$rule" -H "Idempotency-Key: $rule" --data-binary @objects
                jq '.results[].partition' <<<"$body" | diff "placed-$rule" -
        done
        [ "$(cat placed-murmur2)" != "$(cat placed-crc32)" ]

        http POST "$produce" -H 'Idempotency-Key: crc32' --data-binary @objects
        problem 422 key
        http POST "$produce?partitioner=md5" --data-binary @objects
        problem 400 'murmur2 or crc32'
}

@test "messages with their own priorities and delays need few requests to the broker" {
        n_requests() { drmqctl metrics | awk '$1 ~ /^drmq_produce_.*seconds_count/ { print $2 }'; }

        seq 2000 | jq -c '{value: tostring, priority: (. % 4), delay_ms: (1000 * .)}' >objects
        before=$(n_requests)
        http POST "$produce" --data-binary @objects
        replies 200 '.count == 2000'
        n=$(($(n_requests) - before))
        ((n > 0 && n < 500))
        drmq-recv "$topic" -e | cmp - <(seq 2000)
}
