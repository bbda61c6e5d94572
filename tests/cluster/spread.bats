#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Partitions follow the cluster: the balancer splits shards, and topics change their replicas.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() {
        [ -z "${waiter:-}" ] || kill "$waiter" 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
}

# Unlike jq -e, it fails on empty input.
holds() { jq -en "input | $1"; }
balance() { drmqctl balance --json --timeout 5s | holds "$1"; }
wait_balance() { cluster_until 120 balance "$1"; }
has_replicas() { # TOPIC N
        drmqctl topics describe "$1" --json | holds "all(.partitions[]; .replicas | length == $2)"
}
count_shards() { drmqctl leader --json | wc -l; }

join() { # NODE [OPTION]...
        cluster_add_node "$1"
        drmqctl node add "$1" "$(cluster_address "$1")"
        cluster_node_start "$1" --join "$(cluster_brokers 1 2 3)" "${@:2}"
        cluster_ask
}

# About 250 messages a second, which take turns among twelve partitions.
cluster_load_numbers() {
        perl -e '$| = 1; for ($i = 1; ; $i++) {
                printf "{\"partition\":%d,\"value\":\"%d\"}\n", $i % 12, $i;
                select undef, undef, undef, 0.02 unless $i % 5 }'
}

@test "a default topic spreads over new nodes, but not during a pause" {
        cluster_start 3
        drmqctl config set cluster.spread_after 1s
        drmqctl topics create numbers --partitions 12
        cluster_load_start numbers --json
        wait_balance '.state == "balanced" and .splits == []'

        drmqctl balance pause
        for node in 4 5 6; do join "$node"; done
        wait_balance '(.nodes | length) == 6 and (.splits | map(.stage) == ["planned"])'
        cluster_wait_acked 600 # longer than cluster.spread_after
        [ "$(count_shards)" -eq 2 ]

        drmqctl balance resume
        wait_balance '.state == "balanced" and all(.nodes[]; .led_partitions == 2)'
        drmqctl topics describe numbers --json | holds '[.partitions[].replicas[]] | group_by(.) | map(length) | length == 6 and min >= 5 and max <= 7'
        cluster_load_stop
        timeout 60 drmq-recv numbers -e | sort -n | cmp - <(seq "$(cluster_acked)")
}

@test "a partition that is too large is named" {
        cluster_start 3
        drmqctl topics create huge
        perl -e 'print "x" x 9999, "\n" for 1 .. 2000' | drmq-send huge
        join 4
        wait_balance '.state == "balanced" and .uneven and (.notes | map([.kind, .topic, .partition]) == [["too-large", "huge", 0]])'
        drmqctl balance --table | grep 'Partition 0 of huge is too large'
}

@test "no shard is added that the disks could not hold at log.max_bytes" {
        cluster_start 3
        drmqctl config set cluster.spread_after 1s
        drmqctl config set log.max_bytes $(($(drmqctl balance --json | jq '[.nodes[].disk_bytes] | max') * 2 / 3))
        drmqctl topics create ring --partitions 4
        for p in 0 1 2 3; do perl -e 'print "x" x 9999, "\n" for 1 .. 500' | drmq-send ring --partition $p; done
        join 4
        wait_balance '.state == "balanced" and any(.notes[]; .text | contains("log.max_bytes"))'
        [ "$(count_shards)" -eq 2 ]
        drmqctl config unset log.max_bytes
        wait_balance 'all(.nodes[]; .replicas > 0)'
}

@test "many topics change their replicas together, and lowering must be confirmed" {
        cluster_start 3
        drmqctl topics create state-{1..40} other-{1..6} --replicas 1
        drmqctl topics create orders stays --partitions 2
        seq 100 | drmq-send state-7
        seq 100 | drmq-send orders --partition 1
        before=$(count_shards)

        drmqctl balance pause
        run -0 timeout 120 drmqctl topics alter state-{1..40} --replicas 3 --wait
        [[ $output == *"40 partitions"* ]]
        has_replicas state-1 3
        has_replicas state-40 3
        has_replicas other-1 1
        [ "$(count_shards)" -le $((before + 6)) ]

        run -2 drmqctl topics alter orders --replicas 2 </dev/null
        [[ $output == *--yes* ]]
        run ! drmqctl topics alter orders --replicas 4
        [[ $output == *"has 3"* ]]
        run ! drmqctl topics alter orders --rack-aware
        [[ $output == *racks* ]]
        run ! drmqctl topics alter other-1 missing --replicas 3
        [[ $output == *missing* ]]
        balance '.pending_partitions == 0'

        timeout 120 drmqctl topics alter orders --replicas 2 --partitions 3 --yes --wait
        has_replicas orders 2
        has_replicas stays 3
        drmq-recv orders -e | cmp - <(seq 100)

        # The node that had the only replica is no longer needed.
        cluster_kill "$(drmqctl topics describe state-7 --json | jq '.partitions[0].leader')"
        timeout 60 drmq-recv state-7 -e --timeout 50s | cmp - <(seq 100)
}

@test "a change says what holds it up, and outlasts the leader of shard 0" {
        cluster_start 3 --set cluster.spread_after=off
        drmqctl topics create state --replicas 1
        seq 100 | drmq-send state
        holder=$(drmqctl topics describe state --json | jq '.partitions[0].leader')
        drmqctl transfer-leader 0 --to $((holder % 3 + 1))
        down=$(((holder + 1) % 3 + 1))
        cluster_kill "$down"
        wait_balance 'any(.nodes[]; .state == "down")'

        drmqctl topics alter state --replicas 3 --wait --timeout 60s 2>"$cluster/waiter" 3>&- &
        waiter=$!
        cluster_until 60 grep "held up: Node $down is down" "$cluster/waiter"
        balance '.pending_partitions == 1 and any(.notes[]; .kind == "waiting")'
        cluster_kill $((holder % 3 + 1))
        cluster_node_start "$down"
        cluster_node_start $((holder % 3 + 1))
        timeout 120 tail --pid="$waiter" -s 0.1 -f /dev/null
        wait "$waiter"
        has_replicas state 3
        drmq-recv state -e | cmp - <(seq 100)
}

@test "a topic becomes rack-aware" {
        for node in 1 2 3; do cluster_add_node "$node"; done
        for node in 1 2 3; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" --set "node.rack=rack-$((node / 2))"
        done
        cluster_ask
        cluster_wait_healthy
        drmqctl topics create orders
        run ! drmqctl topics alter orders --rack-aware
        timeout 120 drmqctl topics alter orders --replicas 2 --rack-aware --yes --wait
        drmqctl topics describe orders --json | holds '.partitions[0].replicas | length == 2 and min == 1'
        run ! drmqctl topics alter orders --replicas 3
        timeout 120 drmqctl topics alter orders --replicas 3 --no-rack-aware --wait
        has_replicas orders 3
}

@test "dead letters follow their topic, and a topic that was created with another must be named" {
        cluster_start 3
        drmqctl topics create jobs pair gone --replicas 1
        drmqctl topics create twin --with pair
        drmqctl topics create drmq-steps.jobs --with jobs
        drmq-send jobs poison
        timeout 60 drmq-recv jobs -g workers --tries 1 -n 1 --exec false || true
        cluster_until 30 has_replicas dlq.workers.jobs 1

        run ! drmqctl topics alter pair --replicas 3
        [[ $output == *"must stay on one shard with partition 0 of twin"* ]]
        drmqctl topics alter gone --replicas 2
        drmqctl topics delete gone --yes
        timeout 120 drmqctl topics alter jobs pair twin --replicas 3 --wait
        for topic in jobs dlq.workers.jobs drmq-steps.jobs twin; do has_replicas "$topic" 3; done
        wait_balance '.pending_partitions == 0'

        # A lower number drops the replica of a node that is down.
        cluster_kill 3
        wait_balance '.nodes[2].state == "down"'
        timeout 120 drmqctl topics alter jobs pair twin --replicas 2 --yes --wait --timeout 60s
        drmqctl topics describe jobs --json | holds '.partitions[0].replicas | sort == [1, 2]'
}
