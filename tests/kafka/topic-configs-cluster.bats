#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Topic configs after the leaders have failed.

load ../lib/drmq
load ../lib/cluster
load kafka

setup() { cluster_setup; }
teardown() { cluster_teardown; }

@test "a new leader reports the configs and enforces them" {
        cluster_start 3
        for shard in 0 1; do
                cluster_until 20 drmqctl transfer-leader "$shard" --to 1 --timeout 5s
        done
        KAFKA=$DRMQ_BROKERS py_case topic_configs create_stored kept
        cluster_kill 1
        drmq-send kept -k key value
        KAFKA=${DRMQ_BROKERS#*,} py_case topic_configs check_stored kept
        run_timeout drmq-send kept --json <<<'{"key":"key","value":"late","timestamp":"2200-01-01T00:00:00Z"}'
        says "timestamp is outside the topic's bounds"
}
