#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# ApiVersions and Metadata against one node.

load ../lib/drmq
load kafka

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }

@test "kcat lists the node and a topic's partitions" {
        drmqctl topics create listed --partitions 3
        kc -L -J -t listed | jq -e --arg address "$KAFKA" '
                .brokers == [{ id: 1, name: $address }] and .controllerid == 1 and
                (.topics[0].partitions | map([.partition, .leader, .isrs[0].id])) == [[0, 1, 1], [1, 1, 1], [2, 1, 1]]'
}

@test "docs/kafka.md lists exactly the APIs and versions that are served" {
        py_case metadata documented "$BATS_TEST_DIRNAME/../../docs/kafka.md"
}

@test "an unknown version of ApiVersions gets the response of version 0" {
        py_case metadata versions
}

@test "Metadata tells all topics from none, and creates a topic only if asked to" {
        drmqctl topics create known
        py_case metadata topic_lists known
}

@test "a topic is not created if topics.auto_create is off" {
        start_drmqd_as strict --set topics.auto_create=no
        run_timeout kcat -b "$(cat "$(drmqd_dir strict)/address")" -L -t absent
        stop_drmqd strict
        [[ $output == *"Unknown topic"* ]]
}

@test "a malformed request closes only its connection" {
        py_case metadata malformed
}

@test "requests and errors are counted by API" {
        kc -L -t 'not valid'
        drmqctl metrics >"$BATS_TEST_TMPDIR/metrics"
        grep -E '^drmq_kafka_requests_total\{api="Metadata"\} [1-9]' "$BATS_TEST_TMPDIR/metrics"
        grep -E '^drmq_kafka_errors_total\{api="Metadata"\} [1-9]' "$BATS_TEST_TMPDIR/metrics"
}
