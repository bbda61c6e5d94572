#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# node.rack and node.roles reach shard 0.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() { cluster_teardown; }

has_logged() { drmqctl log dump "$(cluster_data 1)" --shard 0 --json | jq -r '.what[]?' | grep -qx "$1"; }

@test "a node's rack is logged at bootstrap, at a join and after a restart" {
        cluster_start 3 --set node.rack=a
        for node in 1 2 3; do
                cluster_until 20 has_logged "node $node has rack a and roles metadata,data"
        done

        cluster_add_node 4
        drmqctl node add 4 "$(cluster_address 4)"
        cluster_node_start 4 --join "$(cluster_address 1)" --set node.rack=b --set node.roles=data
        cluster_until 20 has_logged 'node 4 has rack b and roles data'

        cluster_kill 2 TERM
        cluster_node_start 2 --peers "$(cluster_peers_of 2)" --set node.rack=none
        cluster_until 20 has_logged 'node 2 has rack - and roles metadata,data'
}
