#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Clusters whose nodes are given the same list of peers, and the same secret saved by different editors.

load ../../lib/drmq
load ../../lib/cluster

setup() {
        local i ports

        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        mapfile -t ports < <(cluster_ports 3)
        for i in 1 2 3; do
                mkdir "$cluster/$i"
                echo "${ports[i - 1]}" >"$cluster/$i/port"
        done
        peers="1:$(cluster_address 1), 2:tcp://$(cluster_address 2) 3:$(cluster_address 3),"
        cluster_ask
}
teardown() { cluster_teardown; }

start_with_secret() { # NODE TEXT
        (umask 077 && printf %b "$2" >"secret-$1")
        cluster_node_start "$1" --peers "$peers" --set "cluster.secret_file=$PWD/secret-$1"
}

@test "three nodes share one line, and restart with their stored ID" {
        for i in 1 2 3; do cluster_node_start $i --peers "$peers"; done
        cluster_wait_healthy
        [ "$(drmqctl nodes | wc -l)" -eq 3 ]
        seq 10 | drmq-send t

        cluster_kill 1
        cluster_node_start 1 --peers "$peers" --node-id auto
        cluster_wait_healthy
        cluster_is_one
        cluster_check_numbers t 10
}

# Bootstrap needs a link between each pair. The node with the higher ID dials, so this has both directions.
@test "secret files link whatever surrounds their text" {
        start_with_secret 1 'a secret of the cluster\r\n'
        start_with_secret 2 'a secret of the cluster\n'
        start_with_secret 3 '\xef\xbb\xbfa secret of the cluster \r\n\r\n'
        cluster_wait_healthy

        cluster_kill 3
        start_with_secret 3 'a secret of the cluster!\r\n'
        cluster_until 20 grep -q 'its cluster secret differs' "$cluster/3/log"
}
