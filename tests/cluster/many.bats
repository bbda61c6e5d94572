#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# More than 32 real processes.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() { cluster_teardown; }

nodes_at() { drmqctl -b "$(cluster_address "$1")" nodes --json | jq -sc "$2"; }
count_up_is() { [ "$(nodes_at "$1" 'map(select(.up)) | length')" -eq "$2" ]; }
up_is() { [ "$(nodes_at "$1" "map(select(.node == $2) | .up)")" = "[$3]" ]; }
is_up_without_link() { [ "$(nodes_at "$1" "map(select(.node == $2) | [.up, .link_usec])")" = '[[true,null]]' ]; }

@test "34 nodes form a cluster, and nodes without a control link know each other's state" {
        local node ports

        cluster_start 3
        drmqctl config set cluster.auto_join yes
        mapfile -t ports < <(cluster_ports 31)
        for node in {4..34}; do
                mkdir "$cluster/$node"
                echo "${ports[node - 4]}" >"$cluster/$node/port"
                cluster_node_start "$node" --join "$DRMQ_BROKERS" --set node.roles=data
        done
        cluster_until 90 count_up_is 34 34
        seq 100 | drmq-send -b "$(cluster_address 34)" numbers
        [ "$(drmq-recv -b "$(cluster_address 33)" numbers --from beginning -e | wc -l)" -eq 100 ]

        cluster_kill 33
        cluster_until 30 up_is 34 33 false
        cluster_node_start 33
        cluster_until 30 is_up_without_link 34 33
        cluster_until 60 drmqctl status --timeout 5s
}
