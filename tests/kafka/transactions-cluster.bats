#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka transactions against three nodes, each of which leads one shard of the topic.

load ../lib/drmq
load ../lib/cluster
load kafka

setup() {
        cluster_setup
        cluster_start 3
        export KAFKA=$DRMQ_BROKERS
        for _ in 2 3; do cluster_until 30 drmqctl shards add --replicas 3; done
        drmqctl topics create t --partitions 3
        cluster_wait_healthy
        for shard in 1 2 3; do drmqctl transfer-leader "$shard" --to "$shard"; done
}
teardown() { cluster_teardown; }

@test "transactions span shards, and survive the loss of their coordinator" {
        py_case transactions outcomes t 3
        drmqctl topics create offsets --partitions 3
        py_case transactions offsets offsets
        drmqctl topics create failover --partitions 3
        py_case transactions failover failover 3 t "$(cluster_pid "$(cluster_leader 1)")" # the first id is at home on shard 1
}

# librdkafka's send_offsets_to_transaction() hangs if the group coordinator disappears from Metadata.
@test "a lost node stays in the Metadata of a current producer, but not in that of franz-go or an administration tool" {
        lists() { [ "$(py_case failover count_brokers "${@:2}")" = "$1" ]; }
        cluster_kill 3
        cluster_until 30 lists 2
        lists 2 t kgo
        lists 3 t
        lists 3 t confluent-kafka-go
}
