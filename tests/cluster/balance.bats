#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The balancer, with real nodes under load.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() {
        kill -KILL "${readers[@]}" 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
}

racks=(- a b c a b c)
balance() { drmqctl balance --json --timeout 5s | jq -e "$1"; }
wait_balance() { cluster_until 90 balance "$1"; }
metric() { # NAME: the sum over the live nodes
        local node

        for node in $(cluster_live); do
                drmqctl -b "$(cluster_address "$node")" metrics
        done | awk -v name="$1" '$1 == name { sum += $2 } END { print sum + 0 }'
}

join() { # NODE [OPTION]...
        cluster_add_node "$1"
        drmqctl node add "$1" "$(cluster_address "$1")"
        cluster_node_start "$1" --join "$(cluster_brokers 1 2 3)" "${@:2}"
        cluster_ask
}

# About 500 messages a second, which take turns among the six partitions.
cluster_load_numbers() {
        perl -e '$| = 1; for ($i = 1; ; $i++) {
                printf "{\"partition\":%d,\"value\":\"%d\"}\n", $i % 6, $i;
                select undef, undef, undef, 0.02 unless $i % 10 }'
}

has_all() { sort -n "${@:2}" "$cluster/$1" | cmp - <(seq "$(cluster_acked)"); } # FILE [-u]

# No replica is planned to move or is moving, and the nodes hold these numbers of replicas.
has_replicas() {
        wait_balance "all(.moves[]; .kind == \"leader\") and .state != \"measuring\" and [.nodes[].replicas] == $1"
        cluster_wait_acked 20
}

@test "a loaded cluster grows from 3 to 6 nodes, loses a rack and then a node, and shrinks to 3" {
        for node in 1 2 3; do cluster_add_node "$node"; done
        for node in 1 2 3; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" --set "node.rack=${racks[node]}"
        done
        cluster_ask
        cluster_wait_healthy
        for _ in 2 3 4 5 6; do drmqctl shards add --replicas 3; done
        drmqctl topics create numbers --partitions 6
        cluster_load_start numbers --json
        drmq-recv numbers --timeout 90s >"$cluster/read" 3>&- &
        readers=($!)
        drmq-recv numbers -g workers --timeout 90s >"$cluster/worked" 3>&- &
        readers+=($!)
        has_replicas '[6, 6, 6]'

        # Each new node takes half of the replicas in its rack, and nothing else is copied.
        drmqctl balance pause
        for node in 4 5 6; do join "$node" --set "node.rack=${racks[node]}"; done
        wait_balance '.state == "paused" and .replica_spread == 6 and
                ([.moves[] | select(.kind == "replica")] | length == 9 and
                 all(.state == "planned" and .reason == "replica-count" and .to == .from + 3))'
        drmqctl balance resume
        has_replicas '[3, 3, 3, 3, 3, 3]'
        wait_balance '.notes == [] and ([.nodes[] | select(.metadata_voter).rack] | group_by(.) | map(length) | sort == [1, 2, 2])'
        [ "$(metric 'drmq_balancer_moves_total{reason="replica-count"}')" -eq 9 ]

        # Rack a fails. Its replicas stay where they are, and it returns.
        cluster_kill 1
        cluster_kill 4
        wait_balance '[.nodes[] | select(.state == "down").node] == [1, 4] and (.notes | map(.kind) == [range(6) | "degraded"])'
        has_replicas '[3, 3, 3, 3, 3, 3]'
        cluster_node_start 1
        cluster_node_start 4
        cluster_wait_healthy

        # Node 2 is lost for good. The other node of its rack takes over, also in shard 0.
        drmqctl config set cluster.replace_after 2s
        cluster_kill 2
        cluster_wipe 2
        has_replicas '[3, 0, 3, 3, 6, 3]'
        wait_balance '.nodes[1].state == "dead" and [.nodes[] | select(.metadata_voter).node] == [1, 3, 4, 5, 6]'
        grep -q 'Node 2 has been unreachable for' "$cluster"/*/log
        grep -q 'from node 2 to node 5 (reason: dead-node)' "$cluster"/*/log

        drmqctl config unset cluster.replace_after
        for node in 2 1 3; do
                drmqctl node remove "$node" --yes --timeout 90s
                touch "$cluster/$node/removed"
        done
        has_replicas '[6, 6, 6]'
        wait_balance '[.nodes[].node] == [4, 5, 6] and .notes == []'

        cluster_load_stop
        cluster_until 60 has_all read
        cluster_until 60 has_all worked -u
        cluster_ask 4 5 6
        for node in 4 5 6; do
                timeout 60 drmq-recv numbers -e -b "$(cluster_address "$node")" | sort -n | cmp - <(seq "$(cluster_acked)") || {
                        echo "Not what was acknowledged: node $node" >&2
                        false
                }
        done
}

@test "a move obeys the rate limit, shows its progress, and is cancelled if its target fails" {
        cluster_start 3 --set cluster.catch_up_bytes_per_second=1M
        drmqctl shards add --replicas 3
        drmqctl topics create bulk --partitions 2
        for partition in 0 1; do
                head -c 30000000 /dev/urandom | base64 -w 10000 | drmq-send bulk --partition "$partition"
        done

        begun=$SECONDS
        join 4
        wait_balance '.state == "moving" and any(.moves[]; .state == "running" and .to == 4 and
                .reason == "replica-count" and .done_bytes > 1000000 and .done_bytes < .total_bytes)'
        run -0 drmqctl balance --table
        [[ $output =~ replica\ +[123]\ +4\ +replica-count\ +running ]]
        sent=$(metric drmq_catch_up_sent_bytes_total)
        [ "$sent" -gt 0 ]
        [ "$sent" -le $(((SECONDS - begun + 3) << 20)) ]

        cluster_kill 4
        wait_balance '.state == "balanced" and [.nodes[].replicas] == [2, 2, 2, 0]'
        grep -q 'from node 4 to node . (reason: target-down)' "$cluster"/*/log

        drmqctl config set cluster.replace_after off
        wait_balance '.replace_after_usec == null'
}

@test "transfer-leader pins, --auto unpins, and a pause and a pin survive a restart" {
        cluster_start 1
        wait_balance '.state == "balanced" and .replace_after_usec == 600000000 and .nodes[0].replicas == 1'
        drmqctl transfer-leader 1 --to 1
        drmqctl balance pause
        cluster_kill 1 TERM
        cluster_node_start 1
        wait_balance '.paused and .notes[0].kind == "pinned"'
        run -0 drmqctl balance --table
        [[ $output == *"drmqctl balance resume"* ]]

        drmqctl transfer-leader 1 --auto
        drmqctl balance resume
        balance '(.paused | not) and .notes == []'
        run -1 drmqctl transfer-leader 9 --auto
        [[ $output == *"There is no shard 9"* ]]
        run -2 drmqctl transfer-leader 1 --auto --to 1
}
