#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What goes wrong where people put a cluster together, and administer it: each is told what, where and why, and what helps.

load ../../lib/drmq
load ../../lib/cluster
topic=t$BATS_TEST_NUMBER

setup_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_setup
        cluster_start 3 --set cluster.spread_after=off
}
teardown_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_teardown
}

setup() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_wait_healthy
}
teardown() {
        [ ! -e "$BATS_TEST_TMPDIR/pid" ] || stop_lone
        for i in 1 2 3; do
                if ! cluster_is_up "$i"; then cluster_node_start "$i"; fi
        done
}

# A node that belongs to none of the others; one at a time.
start_lone() { # OPTION...
        : >"$BATS_TEST_TMPDIR/log"
        XDG_RUNTIME_DIR=$BATS_TEST_TMPDIR drmqd --node "lone-${BATS_TEST_TMPDIR//\//-}" --data-dir "$BATS_TEST_TMPDIR/data" --port 0 \
                "$@" >"$BATS_TEST_TMPDIR/log" 2>&1 </dev/null 3>&- &
        echo $! >"$BATS_TEST_TMPDIR/pid"
}
stop_lone() {
        local pid

        pid=$(cat "$BATS_TEST_TMPDIR/pid")
        rm "$BATS_TEST_TMPDIR/pid"
        kill "$pid" 2>/dev/null || return 0
        wait "$pid" || true
}
lone_says() { # PATTERN
        wait_until grep -qE -- "$1" "$BATS_TEST_TMPDIR/log" || {
                cat "$BATS_TEST_TMPDIR/log" >&2
                return 124
        }
}
free_address() { echo "127.0.0.1:$(cluster_ports 1)"; }

@test "--join: who does not answer is named, and why" {
        nobody=$(free_address)
        start_lone --node-id 9 --join "$nobody,no.such.host.invalid:9092"
        lone_says "cannot contact $nobody to join the cluster: Connection refused"
        lone_says 'cannot contact no\.such\.host\.invalid:9092 to join the cluster: unknown host name'
}

@test "--join with the number of a node that is up: it is not let in, and that one goes on" {
        incarnation=$(drmqctl nodes --json | jq -r 'select(.node == 3).incarnation')
        # Who decides is another one: with its own number it would not speak.
        drmqctl transfer-leader 0 --to 1 || [ "$(cluster_leader 0)" = 1 ]
        start_lone --node-id 3 --join "$(cluster_address 1),$(cluster_address 2)"
        lone_says 'Node 3 cannot join the cluster: node 3 is already running at '
        stop_lone
        cluster_wait_healthy
        [ "$(drmqctl nodes --json | jq -r 'select(.node == 3).incarnation')" = "$incarnation" ]
}

@test "--peers: who does not answer, who does not come, and an address that is one's own" {
        nobody=$(free_address)
        start_lone --node-id 5 --peers "1:$nobody,9:$(free_address)"
        lone_says "cannot contact node 1 at $nobody: Connection refused"
        lone_says 'Node 9 has not connected to node 5 at 127\.0\.0\.1:'

        # Whoever asks for topics there is told, too.
        address=$(sed -n 's/.*Listening on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$BATS_TEST_TMPDIR/log")
        run_timeout drmqctl -b "$address" topics create "$topic" --timeout 1s
        expect 5
        says 'does not belong to a cluster'
        stop_lone

        own=$(free_address)
        start_lone --node-id 5 --listen "$own" --advertise "$own" --peers "1:$own"
        lone_says "cannot contact node 1 at $own: .* the node connected to itself"
}

@test "transfer-leader to a node that cannot lead: at once, and why" {
        cluster_keep_leaders 1
        follower=$(cluster_follower 1)
        run_timeout drmqctl transfer-leader 1 --to 77 --timeout 5s
        expect 1
        says 'There is no node 77'

        drmqctl node drain "$follower"
        run_timeout drmqctl transfer-leader 1 --to "$follower" --timeout 5s
        expect 1
        says "Node $follower is drained and cannot be a leader. First run: drmqctl node undrain $follower"
        drmqctl node undrain "$follower"

        cluster_kill "$follower"
        cluster_until 10 is_down "$follower"
        run_timeout drmqctl transfer-leader 1 --to "$follower" --timeout 5s
        expect 1
        says "Node $follower is down: it cannot lead shard 1"
}
is_down() { # NODE
        drmqctl -b "$(cluster_address "$(cluster_leader 1)")" nodes --json | jq -en "any(inputs; .node == $1 and (.up | not))"
}

@test "status names a node that is down once, before all that follows from it" {
        follower=$(cluster_follower 1)
        cluster_kill "$follower"
        drmq-send "$topic" one
        cluster_until 10 names_it_alone "$(cluster_leader 1)" "$follower"
}
names_it_alone() { # ASKED DOWN
        [ "$(drmqctl -b "$(cluster_address "$1")" status --json | jq -r .state)" = "degraded: node $2 is down" ]
}

@test "shards are added one after the other, without a pause" {
        run_timeout drmqctl shards add
        expect 0
        prints 2
        run_timeout drmqctl shards add
        expect 0
        prints 3
        # Also where who is asked has no replica of it.
        for node in 1 2 3; do
                run_timeout drmqctl -b "$(cluster_address "$node")" shards add --replicas 1
                expect 0
                prints $((3 + node))
                silent
        done
        run_timeout drmqctl shards add --replicas 8
        expect 2
        says '1 to 7'
}

@test "what is restored or salvaged of one node says what other nodes alone had" {
        shard=$(drmqctl shards add --replicas 1)
        other=$(($(cluster_leader "$shard") % 3 + 1))
        drmqctl topics create "$topic" --partitions 40
        [ "$(drmqctl -b "$(cluster_address "$other")" topics describe "$topic" --json | jq '.partitions | all(.leader)')" = true ]
        run_timeout drmq-snapshot create --own-shards -b "$(cluster_address "$other")" --to "$BATS_TEST_TMPDIR/archive"
        expect 7
        says "Node $other has no replica of shard $shard"
        run_timeout drmq-snapshot restore "$BATS_TEST_TMPDIR/archive" --data-dir "$BATS_TEST_TMPDIR/restored"
        expect 7
        says "[0-9]+ partition.s. were restored empty because their shards had no replica on node $other"
        run_timeout drmqctl log salvage "$BATS_TEST_TMPDIR/restored" --to "$BATS_TEST_TMPDIR/salvaged"
        expect 0
}

@test "node add: an address that another node has" {
        run_timeout drmqctl node add 9 "$(cluster_address 2)"
        expect 1
        says "$(cluster_address 2) is already the address of node 2"
        # By whatever name: nodes on one machine call it by its number.
        local port
        port=$(cluster_address 2)
        run_timeout drmqctl node add 9 "localhost:${port##*:}"
        expect 1
        says 'is already the address of node 2'
}

@test "node add: again, of a node that has come" {
        local port
        port=$(cluster_address 2)
        for host in 127.0.0.1 localhost; do
                run_timeout drmqctl node add 2 "$host:${port##*:}"
                expect 0
        done
}

@test "status tells a node that is expected from one that is down" {
        run_timeout drmqctl node add 9 "$(free_address)"
        expect 0
        run_timeout drmqctl status --json
        expect 1
        [[ $(jq -r .state <<<"$output") == 'degraded: node 9 has not joined yet'* ]]
        run_timeout drmqctl node remove 9 --yes
        expect 0
}

@test "a node's incarnation is the same in all answers" {
        whole=$(drmqctl -b "$(cluster_address 2)" status --json | jq -r .incarnation)
        short=$(drmqctl nodes --json | jq -r 'select(.node == 2) | .incarnation')
        [ "${whole:0:16}" = "$short" ]
}
