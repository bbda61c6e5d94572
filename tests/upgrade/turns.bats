#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Fair turns in a cluster that has nodes of two versions, and after its feature level has risen.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() { cluster_setup; }
teardown() { cluster_teardown; }

take() { timeout 60 drmq-recv jobs -g g --take 1 -n "$1" | xargs; }
lead() { cluster_until 20 drmqctl transfer-leader 1 --to "$1"; }
takes_only_quick() { [[ $(take 4) == q*q*q*q* ]]; }
upgrade() { cluster_kill "$1" TERM && cluster_node_start "$1" && cluster_wait_healthy 60; }

@test "running jobs count only once all nodes are upgraded, also those that began before" {
        old cluster_start 3
        drmqctl topics create jobs --partitions 1
        for key in s q; do seq -f "$key%g" 1000 | drmq-send jobs --key $key; done
        timeout 60 drmq-recv jobs -g g --fair --no-commit --lease 1h --json -n 1

        upgrade 1
        lead 1
        [ "$(take 4)" = 'q1 s2 q2 s3' ]
        lead 2
        [ "$(take 4)" = 'q3 s4 q4 s5' ]
        upgrade 2
        upgrade 3
        cluster_until 60 takes_only_quick
        for node in 1 2 3; do
                lead $node
                takes_only_quick
        done
}
