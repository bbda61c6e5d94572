#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # cluster.bash sets $cluster
#
# Kafka consumer groups against three nodes.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume
load kafka

setup() {
        cluster_setup
        clients=()
        cluster_start 3
        export KAFKA=$DRMQ_BROKERS
}
teardown() {
        kill "${clients[@]}" 2>/dev/null || true
        cluster_teardown
}

has_committed() { [ "$(cat "$cluster/$1")" -ge "$2" ]; }
send_and_wait() { # FIRST LAST
        for topic in confluent python; do seq "$1" "$2" | drmq-send "$topic"; done
        for topic in confluent python; do cluster_until 90 has_committed "$topic" $(($2 + 1)); done
}

@test "consumers keep their offsets and continue through leader changes" {
        for topic in confluent python; do
                drmq-send "$topic" 0
                echo 0 >"$cluster/$topic"
                PYTHONPATH=$BATS_TEST_DIRNAME /usr/bin/python3 -B -c \
                        'import sys, group_clients; group_clients.follow(*sys.argv[1:])' "$topic" "$cluster" 3>&- &
                clients+=($!)
        done
        send_and_wait 1 9
        for round in $(seq "$(volume 2 100)"); do
                cluster_wait_healthy
                leader=$(cluster_leader $((round % 2)))
                cluster_kill "$leader" KILL
                send_and_wait "${round}0" "${round}9"
                cluster_node_start "$leader"
        done
        touch "$cluster/stop"
        for pid in "${clients[@]}"; do wait "$pid"; done
}

@test "generations and assignments survive the coordinator" {
        drmqctl topics create classic --partitions 2
        drmqctl topics create consumer --partitions 2
        cluster_keep_leaders 0
        py_case group_protocol failover classic consumer "$(cluster_pid "$(cluster_leader 0)")"
}

@test "offsets reach a shard that the coordinator lacks, and are an error while it is down" {
        drmqctl shards add --replicas 1
        cluster_keep_leaders 2
        other=$(cluster_leader 2)
        for shard in 0 1; do drmqctl transfer-leader "$shard" --to $((other % 3 + 1)); done
        drmqctl topics create t --partitions 2
        py_case group_protocol commit_everywhere t
        cluster_kill "$other" KILL
        py_case group_protocol unavailable_shard t
}
