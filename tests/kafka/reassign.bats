#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The requests of kafka-reassign-partitions against three nodes. tests/interop/tools.bats runs the tool itself.

load ../lib/drmq
load ../lib/cluster
load kafka

setup() {
        cluster_setup
        cluster_start 3
        export KAFKA=$DRMQ_BROKERS
}
teardown() { cluster_teardown; }

@test "partitions move to exactly the nodes that a reassignment names" {
        py_case reassign exact_nodes
}

@test "a reassignment is listed until it is cancelled" {
        drmqctl balance pause
        cluster_kill 3
        cluster_ask
        cluster_until 60 eval 'drmqctl balance --json | jq -en "input | .nodes[2].state == \"down\""'
        drmqctl topics create single --replicas 1
        KAFKA=$DRMQ_BROKERS py_case reassign cancellation
}

@test "a node without a replica finds the leader while the destination of a move is down" {
        drmqctl balance pause
        py_case reassign begin_slow_move 2 1
        cluster_kill 1
        cluster_ask
        cluster_until 60 eval 'drmqctl balance --json | jq -en "input | .nodes[0].state == \"down\""'
        KAFKA=$(cluster_address 3)
        py_case reassign move_is_reported
        kc -P -t slow <<<kafka
        drmq-send -b "$KAFKA" slow native
}

@test "a group reads and commits during a move between nodes other than its coordinator" {
        local coordinator

        drmqctl balance pause
        coordinator=$(cluster_leader 0)
        py_case reassign begin_slow_move $((coordinator % 3 + 1)) $(((coordinator + 1) % 3 + 1))
        [ "$(kc -G readers -X auto.offset.reset=earliest -c 1 -q -f %o slow)" = 0 ]
        drmqctl groups describe readers --json | jq -e '.positions[0].position == 1'
        py -c 'import reassign; assert reassign.moves("slow"), "the move has ended first"'
}

@test "a throttle limits the copy, and its removal keeps the operator's own limit" {
        FIRST_DATA=$(cluster_data 1) py_case reassign throttle
}

@test "each throttle rate is set and deleted on its own, and the lower one applies" {
        py_case reassign separate_rates
}
