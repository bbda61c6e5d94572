#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Nodes of a cluster are killed and paused under load, over and over: what was acknowledged is there, once, in order, on
# every node, and the cluster is healthy again by itself.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume
topic=numbers

setup_file() { export ROUNDS=${ROUNDS:-$(volume 4 15)}; }
setup() {
        cluster_setup
        cluster_start 3
        drmqctl topics create "$topic"
}
teardown() {
        cluster_load_kill
        cluster_teardown
}

# The end of each test: all that was acknowledged, from everybody.
settle() {
        cluster_wait_healthy 60
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)"
        cluster_sum "$topic"
}

@test "kill -9 of the leader, over and over" {
        cluster_load_start "$topic" --rate 30000
        for ((i = 0; i < ROUNDS; i++)); do
                cluster_wait_acked $((RANDOM % 8000 + 1))
                leader=$(cluster_leader 1)
                cluster_kill "$leader"
                cluster_wait_acked 1000
                cluster_node_start "$leader"
                cluster_wait_healthy 60
        done
        settle
}

@test "kill -9 of a follower, over and over" {
        cluster_load_start "$topic" --rate 30000
        for ((i = 0; i < ROUNDS; i++)); do
                cluster_wait_acked $((RANDOM % 8000 + 1))
                follower=$(cluster_follower 1)
                cluster_kill "$follower"
                cluster_wait_acked 1000
                cluster_node_start "$follower"
                cluster_wait_healthy 60
        done
        settle
}

@test "kill -9 of everybody, over and over" {
        cluster_load_start "$topic" --rate 30000
        for ((i = 0; i < ROUNDS; i++)); do
                cluster_wait_acked $((RANDOM % 8000 + 1))
                for node in 1 2 3; do kill -KILL "$(cluster_pid "$node")"; done
                for node in 1 2 3; do cluster_kill "$node"; done
                for node in 1 2 3; do cluster_node_start "$node"; done
                cluster_wait_healthy 60
        done
        settle
}

@test "SIGSTOP of the leader for longer than the election timeout" {
        cluster_load_start "$topic" --rate 30000
        for ((i = 0; i < ROUNDS; i++)); do
                cluster_wait_acked $((RANDOM % 8000 + 1))
                leader=$(cluster_leader 1)
                cluster_pause "$leader"
                cluster_wait_leader 1 "$leader"
                cluster_wait_acked 1000
                cluster_continue "$leader"
                cluster_wait_healthy 60
        done
        settle
}

@test "SIGSTOP of a follower disturbs nobody" {
        cluster_keep_leaders 1
        cluster_load_start "$topic" --rate 30000
        leader=$(cluster_leader 1)
        term=$(drmqctl leader 1 --json | jq .term)
        for ((i = 0; i < ROUNDS; i++)); do
                follower=$(cluster_follower 1)
                cluster_pause "$follower"
                cluster_wait_acked 30000 # a second, and more
                cluster_continue "$follower"
        done
        settle
        [ "$(drmqctl leader 1 --json | jq -c '[.leader, .term]')" = "[$leader,$term]" ]
}

# A minority of five is two.
@test "five nodes: two are killed at a time" {
        cluster_teardown
        rm -rf "${cluster:?}"/[0-9]*
        cluster_start 5
        drmqctl topics create "$topic"
        cluster_load_start "$topic" --rate 20000
        for ((i = 0; i < (ROUNDS + 2) / 3; i++)); do
                cluster_wait_acked $((RANDOM % 8000 + 1))
                mapfile -t victims < <(shuf -n 2 -e 1 2 3 4 5)
                for node in "${victims[@]}"; do cluster_kill "$node"; done
                cluster_wait_acked 1000
                for node in "${victims[@]}"; do cluster_node_start "$node"; done
                cluster_wait_healthy 60
        done
        settle
}
