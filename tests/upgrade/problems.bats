#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Released nodes send no list of problems, so the current tools derive one.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() { cluster_setup; }
teardown() { cluster_teardown; }

reports() { # NODE STATUS CODES
        local json status=0

        json=$(drmqctl -b "$(cluster_address "$1")" status --json) || status=$?
        jq -e --arg codes "$3" '.problems | debug | map(.code) | unique | join(" ") == $codes' <<<"$json" && [ "$status" = "$2" ]
}

@test "released and current nodes of one cluster report the same problems" {
        old cluster_start 3
        cluster_until 20 reports 1 0 ''
        cluster_kill 2 TERM
        cluster_node_start 2
        cluster_wait_healthy
        cluster_kill 3
        for node in 1 2; do cluster_until 20 reports "$node" 1 node-down; done
        cluster_kill 2
        cluster_until 20 reports 1 5 'no-leader node-down'
}

@test "a missing link between released nodes is reported" {
        cd "$BATS_TEST_TMPDIR"
        cc -shared -fPIC -D_GNU_SOURCE -o preload.so "$BATS_TEST_DIRNAME/../preload/bad-network.c"
        old cluster_start 3
        cluster_kill 3 TERM
        LD_PRELOAD=$PWD/preload.so REFUSED_PORTS=$(cluster_node_dir 2)/port old cluster_node_start 3
        for shard in 0 1; do cluster_until 20 drmqctl transfer-leader "$shard" --to 1; done
        cluster_until 20 reports 1 1 'link-down node-critical'
}
