#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# ApiVersions and Metadata against one node.

load ../lib/drmq
load ../lib/tls
load kafka

setup_file() { start_kafka_node; }
teardown_file() {
        stop_drmqd
        for name in placed golden; do [ ! -d "$(drmqd_dir "$name")" ] || stop_drmqd "$name"; done
}

config() { KAFKA=$(cat "$(drmqd_dir "$1")/address") py_case admin print_broker_config "$2"; }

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

@test "DescribeConfigs reports the bound ports, the advertised addresses and the rack" {
        tls_setup
        # shellcheck disable=SC2154 # set by tls_setup
        start_drmqd_as placed "${tls_options[@]}" --advertise localhost:1 --set tls.advertise=localhost:2 --set node.rack=east
        config placed listeners | tr , '\n' | grep -Fx "PLAINTEXT://$(cat "$(drmqd_dir placed)/address")"
        config placed listeners | grep 'SSL://[^,]*:[1-9]'
        [ "$(config placed advertised.listeners)" = PLAINTEXT://localhost:1,SSL://localhost:2 ]
        [ "$(config placed broker.rack)" = east ]
}

@test "the golden data directory has its two throttle rates" {
        mkdir -p "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/throttle-rates/stopped.tar.gz"
        start_drmqd_as golden
        [ "$(config golden leader.replication.throttled.rate)" = 1000000 ]
        [ "$(config golden follower.replication.throttled.rate)" = 2000000 ]
}
