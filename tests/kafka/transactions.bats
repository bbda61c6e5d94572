#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka transactions against one node. tests/reference compares the single requests with Kafka's.

load ../lib/drmq
load kafka

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        drmqctl topics create "$topic" --partitions 2
}

@test "each isolation level shows the right messages" {
        py_case transactions outcomes "$topic" 2
}

@test "a new producer aborts and fences the previous one" {
        py_case transactions fencing "$topic"
}

@test "after a lost response, a retry is stored once, and an abort costs the next transaction no message" {
        py_case transactions lost_responses "$topic"
}

@test "a timeout aborts the transaction, and one above the limit is rejected" {
        py_case transactions timeouts "$topic"
}

@test "offsets take effect with their transaction, and only for a member" {
        py_case transactions offsets "$topic"
}

@test "a backup of one node splits no transaction across its shards" {
        drmqctl shards add
        drmqctl shards add
        drmqctl topics create spread --partitions 2
        drmqctl topics describe spread --json | jq -e '[.partitions[].shard] | unique | length == 2'
        py_case transactions backups spread "$BATS_TEST_TMPDIR"
}
