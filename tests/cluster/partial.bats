#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Nodes that hold only some of the shards: their backups, and the loss of a shard's only replica.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cluster_start 3 --set log.segment_size=1M
        drmqctl balance pause
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        kill ${creator:+"$creator"} 2>/dev/null || true
        cluster_teardown
}

has_no_replica() { [ ! -e "$(cluster_data "$1")/shard-$2" ]; }
is_led_by() { [ "$(cluster_leader "$1")" = "$2" ]; }

# Leaves the shard on one node.
shrink_to() { # SHARD NODE
        drmqctl transfer-leader "$1" --to "$2"
        cluster_until 20 is_led_by "$1" "$2"
        drmqctl shards alter "$1" --replicas 1
}

@test "after a shard has left a node, its backups report the gap and the last copy is kept" {
        local node first

        node=$(cluster_address 1)
        drmqctl shards add
        cluster_wait_healthy
        drmq-snapshot rotate --own-shards backups -b "$node" --keep 1
        first=$(echo backups/*)
        shrink_to 2 3
        cluster_until 20 has_no_replica 1 2

        for _ in 1 2; do
                run -7 drmq-snapshot rotate --own-shards backups -b "$node" --keep 1
                [[ $output == *"Keeping $first, because no newer backup here contains shard 2"* ]]
        done
        [ -e "$first" ]
        [ "$(find backups -type f | wc -l)" -eq 2 ]

        cluster_kill 1 TERM
        run -7 drmq-snapshot create --dir "$(cluster_data 1)" --to part.tar.zst
        [[ $output == *'Node 1 has no replica of shard 2'* ]]
        cluster_kill 3 TERM
        drmq-snapshot create --dir "$(cluster_data 3)" --to all.tar.zst
}

@test "a snapshot reports a shard that left the node while the request waited" {
        local node other keeper status=0

        drmqctl shards add
        drmqctl shards add --replicas 2
        cluster_wait_healthy
        read -r node other < <(drmqctl shards --json | jq -rs 'map(select(.shard == 3).node) | join(" ")')
        keeper=$((6 - node - other))

        # Shard 3 has no leader, so the node rejects the request until the other one is back.
        cluster_kill "$other" TERM
        drmq-snapshot create --own-shards -b "$(cluster_address "$node")" --to a.tar.zst --timeout 100s 2>errors 3>&- &
        creator=$!
        cluster_until 40 grep -q 'was not created' "$cluster/$node/log"
        shrink_to 2 "$keeper"
        cluster_until 30 has_no_replica "$node" 2
        cluster_node_start "$other"

        wait "$creator" || status=$?
        creator=
        [ "$status" -eq 7 ]
        grep "Node $node has no replica of shard 2" errors
}

@test "a topic with one replica is writable again after its disk is lost and the shard is recovered" {
        local node shard

        drmqctl topics create lonely --replicas 1
        drmq-send safe kept
        read -r node shard < <(drmqctl topics describe lonely --json | jq -r '.partitions[0] | "\(.leader) \(.shard)"')
        cluster_kill "$node"
        cluster_wipe "$node"

        drmqctl node replace "$node" "$(cluster_address "$node")" --yes
        cluster_node_start "$node" --join "$(cluster_address $((node % 3 + 1)))"
        [ "$(drmq-recv -b "$(cluster_address "$node")" safe -e)" = kept ]
        cluster_until 20 knows_topic "$node" lonely
        cluster_kill "$node" TERM
        drmqctl node recover --data-dir "$(cluster_data "$node")" --shard "$shard" --accept-loss -b "$(cluster_address $((node % 3 + 1)))"
        cluster_node_start "$node"
        cluster_wait_healthy
        drmq-send lonely again
        [ "$(drmq-recv lonely -e)" = again ]
}
knows_topic() { drmqctl -b "$(cluster_address "$1")" topics list --timeout 1s | grep "^$2"; }
