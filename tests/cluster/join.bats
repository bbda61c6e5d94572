#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Joining without "drmqctl node add", and roles at bootstrap.

load ../gateway/gateway

setup() { cluster_setup; }
teardown() {
        stop_gateway
        cluster_teardown
}

says() { cluster_until 30 grep -q "$2" "$cluster/$1/log"; }
node_field() { drmqctl nodes --json | jq -r "select(.node == $1) | .$2"; }
node_is() { [ "$(node_field "$1" "$2")" = "$3" ]; }
voters() { drmqctl shards --json | jq -sc "map(select(.shard == $1 and .votes == \"yes\") | .node)"; }
voters_are() { [ "$(voters "$1")" = "$2" ]; }

start_without_id() { # DIRECTORY
        cluster_add_node "$1"
        cluster_node_start "$1" --join "$(cluster_address 1)" --node-id auto
}

@test "nodes without an ID are given the next free ones, once cluster.auto_join is set" {
        cluster_start 2
        seq 100 | drmq-send numbers
        start_without_id 3
        says 3 'This node cannot join the cluster: it has no ID, and cluster.auto_join is off; .* node add 3 '

        drmqctl config set cluster.auto_join yes
        says 3 'Node 3 joined an existing cluster'
        start_without_id 4
        cluster_wait_healthy
        node_is 4 address "$(cluster_address 4)"

        # It keeps its ID at another address, and at the same address with an empty disk.
        cluster_kill 4 TERM
        cluster_ports 1 >"$cluster/4/port"
        cluster_node_start 4
        cluster_until 30 node_is 4 address "$(cluster_address 4)"
        cluster_wait_healthy
        cluster_kill 4
        cluster_wipe 4
        cluster_node_start 4
        cluster_wait_healthy
        [ "$(drmqctl nodes --json | jq -sc 'map(.node)')" = '[1,2,3,4]' ]
        [ "$(drmq-recv -b "$(cluster_address 4)" numbers --from beginning -e | wc -l)" -eq 100 ]
}

@test "a removed data directory is not admitted again, but an empty one with its ID is" {
        cluster_start 2
        drmqctl config set cluster.auto_join yes
        cluster_add_node 3
        cluster_node_start 3 --join "$(cluster_address 2)"
        cluster_wait_healthy
        drmqctl node remove 3 --yes
        says 3 'no longer a member'
        cluster_kill 3

        : >"$cluster/3/log"
        cluster_node_start 3
        says 3 'no longer a member'
        cluster_kill 3
        cluster_wipe 3
        cluster_node_start 3
        cluster_wait_healthy
        node_is 3 state active
}

@test "one command line for all nodes: the listed ones bootstrap, and never a second cluster" {
        local node peers

        for node in 1 2 3 4 5; do cluster_add_node "$node"; done
        peers=1:$(cluster_address 1),2:$(cluster_address 2)
        for node in 5 4 3 2 1; do
                cluster_node_start "$node" --peers "$peers" --set cluster.auto_join=yes
        done
        cluster_ask
        says 5 'will join once the listed nodes have bootstrapped'
        cluster_wait_healthy
        cluster_until 30 voters_are 0 '[1,2,3,4,5]'

        # All listed nodes lose their disks at once.
        for node in 1 2; do
                cluster_kill "$node"
                cluster_wipe "$node"
                : >"$cluster/$node/log"
        done
        cluster_node_start 1
        cluster_node_start 2
        says 1 'cannot join the cluster\|joined an existing cluster'
        says 2 'cannot join the cluster\|joined an existing cluster'
        run ! grep 'bootstrapped a cluster' "$cluster/1/log"
        cluster_is_one
}

@test "bootstrap puts shard 0 on the metadata nodes and shard 1 on the data nodes" {
        local node roles=(- data metadata data metadata metadata)

        for node in 1 2 3 4 5; do cluster_add_node "$node"; done
        for node in 1 2 3 4 5; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" --set "node.roles=${roles[node]}"
        done
        cluster_ask
        cluster_wait_healthy
        seq 10 | drmq-send numbers
        voters_are 0 '[2,4,5]'
        voters_are 1 '[1,3]'
        run ! grep 'Shard 1 is changing' "$cluster"/*/log
}

@test "nodes join a closed cluster over encrypted links, get replicas, and are healthy with fewer voters" {
        local node options=(--set "cluster.secret_file=$BATS_TEST_TMPDIR/secret" --set log.segment_size=1M) racks=(- a a b a c)

        (umask 077 && head -c 32 /dev/urandom | base64 >"$BATS_TEST_TMPDIR/secret" && echo 'a long password' >"$BATS_TEST_TMPDIR/password")
        for node in 1 2 3; do cluster_add_node "$node"; done
        for node in 1 2 3; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" "${options[@]}" --set "node.rack=${racks[node]}"
        done
        cluster_ask
        drmqctl topics create numbers --partitions 3 --replicas 3
        seq 100 | drmq-send numbers --partition 0
        drmqctl users add ops --admin --password-file "$BATS_TEST_TMPDIR/password"
        export DRMQ_USER=ops DRMQ_PASSWORD_FILE=$BATS_TEST_TMPDIR/password
        drmqctl config set auth.anonymous none
        drmqctl config set cluster.auto_join yes

        for node in 4 5; do
                cluster_add_node "$node"
                cluster_node_start "$node" --join "$(cluster_address 1)" "${options[@]}" --set "node.rack=${racks[node]}"
        done
        # Rack a must not hold half of the voters, and rack c gets a replica of every shard.
        cluster_until 40 has_voters_and_replicas
        cluster_wait_healthy
        says 5 'over an encrypted link'
        run -6 env -u DRMQ_USER -u DRMQ_PASSWORD_FILE drmqctl -b "$(cluster_address 5)" balance pause
        drmq-recv -b "$(cluster_address 5)" numbers -e | cmp - <(seq 100)

        start_gateway
        cluster_until 30 plans_no_move
}
has_voters_and_replicas() {
        drmqctl shards --json | jq -se 'map(select(.votes == "yes")) | group_by(.shard) | all(map(.node) | length == 3 and contains([3, 5]))'
}
plans_no_move() { curl -sf --noproxy '*' -m 20 -u 'ops:a long password' "$url/admin/assignment-plan" | jq -e '.moves == []'; }
