#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets them
#
# A node whose data directory is copied, and then runs twice or goes back to the copy.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        (umask 077 && echo 'the secret of this cluster' >secret)
        cluster_start 3 --set "cluster.secret_file=$PWD/secret"
        seq 100 | drmq-send numbers
}

teardown() {
        kill -KILL ${frozen:+"$frozen"} 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
}

has_problem() { # CODE NODE
        drmqctl status --json --timeout 2s | jq -e --arg code "$1" --argjson node "$2" 'any(.problems[]; .code == $code and .node == $node)'
}

@test "a clone exits and is reported, while the original goes on under load" {
        cluster_copy 2
        cluster_load_start load --rate 1000
        cluster_wait_acked 100
        run cluster_run_copy 2
        [ "$status" -eq 78 ]
        [[ $output == *'uses a copy of the data directory'* ]]
        cluster_until 20 has_problem node-cloned 2
        cluster_is_up 2
        cluster_wait_acked 100
        cluster_load_stop
        cluster_check_numbers load "$(cluster_acked)"
}

@test "a restart is no clone, whether the old connections are closed or silent" {
        for signal in TERM KILL KILL; do
                cluster_kill 3 "$signal"
                cluster_node_start 3
                cluster_wait_healthy
        done

        # A stopped process keeps its connections open, like a pod whose network is gone.
        frozen=$(cluster_pid 3)
        cluster_pause 3
        mv "$(cluster_data 3)" old
        cp -a old "$(cluster_data 3)"
        cluster_ports 1 >"$cluster/3/port"
        cluster_node_start 3
        cluster_ask
        cluster_wait_healthy
        run ! grep 'uses a copy' "$cluster"/[123]/log
        cluster_check_numbers numbers 100
}

# A leader that loses only its last second cannot be told from one that crashed before its own write, so the victim is the
# follower. tests/unit/cluster/test-clones.c rolls back a leader.
@test "a follower that was rolled back does not elect a leader that lacks acknowledged messages" {
        cluster_copy 1
        cluster_copy 3
        cluster_kill 2
        seq 101 200 | drmq-send numbers
        cluster_until 20 eval 'cluster_leader 1 >leader'
        leader=$(<leader) victim=$((4 - leader))
        cluster_kill "$victim"
        cluster_roll_back "$victim"
        # It could catch up at once from a leader that has not stepped down yet.
        cluster_until 20 eval "! cluster_leader 1 $leader"
        cluster_node_start "$victim"
        cluster_until 20 has_problem replica-rolled-back "$victim"

        cluster_kill "$leader"
        cluster_kill "$victim" TERM
        : >"$cluster/$victim/log"
        cluster_node_start 2
        cluster_node_start "$victim"
        cluster_until 20 grep 'Node 2 .* is connected' "$cluster/$victim/log"
        run ! drmq-send numbers --timeout 3s lost

        cluster_node_start "$leader"
        cluster_wait_healthy
        cluster_check_numbers numbers 200
}
