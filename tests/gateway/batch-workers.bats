#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A job of a batch succeeds when its group acknowledges it, also by a worker that stores no result.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        next=next$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
        http POST "$queue/batches" -H 'Idempotency-Key: k' -d "{\"jobs\":[{\"value\":\"a\"},{\"value\":\"b\"}],
                \"then\":{\"topic\":\"$next\",\"value\":\"joined\"},\"on_failure\":{\"topic\":\"$next\",\"value\":\"alert\"}}"
        batch=$(jq -er .batch "$reply")
}

ends_with() { # CALLBACK SUCCEEDED
        [ "$(drmq-recv "$next" -n 1 --idle 60s)" = "$1" ]
        http GET "/topics/$topic/batches/$batch"
        replies 200 ".succeeded == $2 and .failed == 2 - $2"
}

receive() { # LEASE_MS
        http POST "$queue/receive" -d "{\"wait_ms\":30000,\"lease_ms\":$1,\"max_attempts\":1}"
        lease=$(jq -e '.messages[0].lease' "$reply")
}

@test "a pipeline works a batch off" {
        timeout 60 drmq-recv "$topic" -g g -n 2 --exec cat --to "out$topic"
        ends_with joined 2
}

@test "so does a worker that only prints" {
        timeout 60 drmq-recv "$topic" -g g -n 2
        ends_with joined 2
}

@test "another group's acknowledgements do not count" {
        # The jobs must stay after the only group so far has finished them.
        drmqctl topics alter "$topic" --cleanup delete
        timeout 60 drmq-recv "$topic" -g audit -n 2
        jobs_fail timeout 60 drmq-recv "$topic" -g g -n 2 --exec 'exit 100'
        ends_with alert 0
}

@test "over HTTP, an acknowledgement counts unless its lease has ended" {
        has_died() { drmqctl dlq show g "$topic" | grep -q .; }

        receive 1000
        wait_until has_died
        http POST "$queue/ack" -d "{\"lease\":$lease}"
        receive 600000
        http POST "$queue/ack" -d "{\"lease\":$lease}"
        replies 200
        ends_with alert 1
}

@test "a stored directory with such an acknowledgement, and with a pause of the whole group, is read" {
        local data

        data=$(drmqd_dir golden)/data
        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/batch-acks/stopped.tar.gz"
        drmqctl log dump "$data" --shard 1 | grep 'acknowledged and counted for batches'
        drmqctl log dump "$data" --shard 0 | grep 'drmq\.paused\.0'
        as_of "$data" start_drmqd_as golden
        run drmqctl -b "unix:$(drmqd_dir golden)/socket" batches list jobs --json
        stop_drmqd golden
        jq -e '.succeeded == 1 and .pending == 1' <<<"$output"
}
