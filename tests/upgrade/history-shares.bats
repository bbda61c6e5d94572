#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster and upgrade.bash set them
#
# Replicas of two versions must remove the same runs from a full history.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() { cluster_teardown; }

upgrade() {
        cluster_kill "$1" KILL
        cluster_node_start "$1"
        cluster_wait_healthy 60
}

work() { # TOPIC
        drmq-send "$1"
        timeout 60 drmq-recv "$1" -g g -e --exec true
}

flood() {
        seq -f '{"task":"regular","args":[%g]}' 20 | work "$1"
        seq -f '{"task":"once%g"}' 60 | work names
}

replicas_agree() {
        for node in 3 2 1; do
                cluster_until 20 drmqctl transfer-leader 1 --to "$node"
                { old drmqctl tasks --json && old drmqctl jobs history names --json; } >"seen.$node"
                cmp seen.3 "seen.$node"
        done
}

@test "a full history is the same on old and new nodes, and gets shares when all are upgraded" {
        old cluster_start 3 --set history.max_size=16K
        drmqctl topics create names
        drmqctl topics create before --with names
        drmqctl topics create after --with names
        upgrade 1
        cluster_until 20 drmqctl transfer-leader 1 --to 1
        flood before
        replicas_agree
        upgrade 2
        upgrade 3
        cluster_until 20 grep -q "All nodes support feature level $current_level" "$cluster"/[123]/log
        flood after
        upgrade 1
        replicas_agree
        drmqctl jobs history before --json | jq -es 'length < 20'
        drmqctl jobs history after --json | jq -es 'length == 20'
}
