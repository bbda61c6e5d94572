#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Priorities and the limit per key when the leader of a shard dies.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() { cluster_teardown; }

receive() { timeout 60 drmq-recv jobs -g g "$@" | xargs; }

@test "a new leader keeps blocked keys and priorities, and admits new messages" {
        cluster_start 3
        drmqctl topics create jobs --partitions 1
        drmq-send jobs --key a a1 a2
        drmq-send jobs --key b --priority 2 b1
        [ "$(receive --per-key 1 -n 1)" = b1 ]
        [ "$(receive --no-commit --lease 1h -n 1)" = a1 ]

        cluster_kill "$(cluster_leader 1)"
        drmq-send jobs --key a --priority 3 a3
        drmq-send jobs --key c c1
        [ "$(receive -n 1)" = c1 ]
        [ "$(drmqctl groups why g jobs 3 --json | jq -c '[.priority, .blocking_offset]')" = '[3,0]' ]
}
