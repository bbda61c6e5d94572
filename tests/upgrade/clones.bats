#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets them
#
# Released nodes neither name their process nor answer probes at once. Upgraded nodes must still tell their clones from restarts.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() { cluster_setup; }
teardown() { cluster_teardown; }

@test "upgraded nodes reject the clone of a released node, and admit its restart" {
        old cluster_start 3
        seq 100 | drmq-send numbers
        for node in 1 2; do
                cluster_kill "$node" TERM
                cluster_node_start "$node"
                cluster_wait_healthy 60
        done
        old cluster_copy 3
        cluster_kill 3
        old cluster_node_start 3
        cluster_wait_healthy 60

        run cluster_run_copy 3
        [ "$status" -eq 78 ]
        cluster_until 20 eval 'drmqctl status --json | grep node-cloned'
        cluster_is_up 3
        cluster_check_numbers numbers 100
}
