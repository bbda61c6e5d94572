#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2317 # the loaded files set the variables, and call the functions
#
# Released clients never learn that a partition has moved to another shard, so the nodes relay their requests.

load moves

setup() { moves_setup; }
teardown() { released_teardown; }

@test "released tools notice nothing of a split" {
        tools_notice_nothing "$DRMQ_RELEASE/build/bin"
}

# Later clients connect to the new leader, and need no relay.
# bats test_tags=not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "a released worker keeps its job when the node that relays it stops" {
        drmqctl topics create jobs --partitions 2
        drmq-send jobs --partition 0 long
        mkfifo gate
        client job "$DRMQ_RELEASE/build/bin/drmq-recv" jobs -g workers -n 1 --exec 'echo ran >>runs; read -r _ <gate'
        cluster_until 60 test -s runs
        move 1 2 jobs:0
        is_connected() { drmqctl groups describe workers --json | jq -se "any(.. | objects; .connected == $1 and .leased == 1)"; }
        cluster_until 60 is_connected true

        kill -STOP "${clients[job]}" # otherwise it usually rejoins before the node has closed its connection
        cluster_kill 1 TERM
        cluster_until 20 is_connected false
        drmqctl groups why workers jobs 0 --partition 0 --json | jq -e '.state == "leased" and .deliveries == 1 and .failures == 0'
        kill -CONT "${clients[job]}"
        echo 1<>gate
        finish job
        [ "$(cat runs)" = ran ]
        drmqctl groups why workers jobs 0 --partition 0 --json | jq -e '.state == "acknowledged"'
}

# From 0.7.0 on, clients leave the old shard.
# bats test_tags=not:a4424656,not:9354c140,not:5542c23f
@test "ok-to-stop names released clients that need the old shard of a topic, until the node is drained" {
        local node

        drmqctl topics create other --partitions 12 --replicas 1
        drmqctl topics create orders --partitions 3 --replicas 1
        node=$(leader_of orders)
        client sender drmq-send orders --json --offsets < <(numbers 3>&-)
        client member "$DRMQ_RELEASE/build/bin/drmq-recv" orders -g members
        # No release notices a move without acknowledgements.
        client silent "$DRMQ_RELEASE/build/bin/drmq-send" orders --acks none --partition 0 < <(numbers 3>&-)
        advance member
        timeout 120 drmqctl topics alter orders --replicas 3 --wait
        drmqctl topics delete other --yes # it made the change split the shards, which are now empty
        is_needed() { ! drmqctl node ok-to-stop "$node" 2>reasons.err && grep -q "before version 0.7.0 .*node drain $node" reasons.err; }
        cluster_until 30 is_needed
        grep -q 'is needed by .* at 127.0.0.1' reasons.err
        run -1 drmqctl node ok-to-stop "$node" --ignore-few-replicas

        drmqctl balance resume
        drmqctl node drain "$node"
        drmqctl node ok-to-stop "$node" --wait --timeout 90s
        cluster_kill "$node" TERM
        advance member
}
