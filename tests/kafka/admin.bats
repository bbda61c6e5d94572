#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka's administrative APIs against three nodes.

load ../lib/drmq
load ../lib/cluster
load kafka

setup_file() {
        cluster_setup
        cluster_start 3 --set topics.partitions=2 --set log.max_age=30d
        cluster_keep_leaders 0 1
        drmqctl balance pause # it would move the other shards away from the pinned leader of most partitions
        export cluster DRMQ_BROKERS KAFKA=$DRMQ_BROKERS
}
teardown_file() { cluster_teardown; }

@test "confluent-kafka creates, extends, configures and deletes topics" {
        py_case admin confluent_client
}

@test "kafka-python creates, extends, configures and deletes topics" {
        py_case admin python_client
}

@test "every node changes topics, and every other node sees the change at once" {
        py_case admin any_node
}

@test "a topic that cannot be created gets its own error, and the others are created" {
        py_case admin create_errors
}

@test "a change that is rejected for one of its parts changes nothing" {
        py_case admin rejections_change_nothing
}

@test "topic configs are the settings that drmqctl shows and changes" {
        py_case admin configs
}

@test "DeleteRecords purges each partition on its own" {
        py_case admin delete_records
}

@test "each node describes its configs and the cluster" {
        py_case admin brokers
}

@test "DescribeCluster lists a node that is down only on request, as fenced" {
        cluster_kill 3 KILL
        py_case admin fenced_node
        cluster_node_start 3
}

@test "__consumer_offsets cannot be created" {
        run_timeout drmqctl topics create __consumer_offsets
        says 'is reserved'
        run_timeout drmq-send __consumer_offsets hello
        says 'is reserved'
        kc -L -t __consumer_offsets -X allow.auto.create.topics=true | grep 'Unknown topic'
}

@test "partitions get the replicas that are assigned to them" {
        cluster_wait_healthy
        py_case admin assignments
}

@test "the topic of an end-to-end probe has a partition on each node" {
        cluster_wait_healthy
        py_case admin probe 1 2 3
}
