#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes as a user finds them: born together, written to and read from through any of them; one is killed, one hears
# nobody. A cluster for the whole suite; each test leaves it healthy.

load ../../lib/drmq
load ../../lib/cluster
topic=t$BATS_TEST_NUMBER

setup_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_setup
        cluster_start 3
}
teardown_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_teardown
}

setup() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_wait_healthy
}

# A test that failed leaves the others nodes that run.
teardown() {
        for i in 1 2 3; do
                if cluster_is_up "$i"; then cluster_continue "$i"; else cluster_node_start "$i"; fi
        done
}

# Each line of a JSON answer of a node, through jq.
ask() { # NODE FILTER VERB...
        timeout 10 drmqctl -b "$(cluster_address "$1")" "${@:3}" --json | jq -c "$2"
}

@test "three nodes are one cluster" {
        for i in 1 2 3; do
                [ "$(ask "$i" '[.node, .state, .up]' nodes | tr -d '\n')" = '[1,"active",true][2,"active",true][3,"active",true]' ]
                [ "$(ask "$i" .cluster_id status)" = "$(ask 1 .cluster_id status)" ]
                [ "$(ask "$i" . leader)" = "$(ask 1 . leader)" ]
        done
        # Everybody votes, and has all there is.
        [ "$(ask 1 'select(.shard == 1) | [.node, .votes]' shards | tr -d '\n')" = '[1,"yes"][2,"yes"][3,"yes"]' ]
        cluster_until 10 everybody_has_all
        cluster_until 10 everybody_hears_all
}
everybody_has_all() {
        [ "$(ask 1 .lag_entries shards | sort -u)" = 0 ]
}
everybody_hears_all() {
        [ "$(ask 2 .hears nodes | tr -d '\n')" = '"2,3""1,3""1,2"' ]
}

@test "what goes in at one node comes out at every other" {
        for i in 1 2 3; do
                seq "$i"000 | drmq-send "$topic-$i" -b "$(cluster_address "$i")"
                cluster_check_numbers "$topic-$i" "$i"000
        done
}

@test "a follower is killed: the cluster is degraded, goes on, and it catches up" {
        follower=$(cluster_follower 1)
        other=$(cluster_leader 1)
        cluster_kill "$follower"
        seq 1000 | drmq-send "$topic"
        cluster_until 10 is_degraded "$other"
        grep -q "node $follower" "$cluster/$other/status"
        cluster_node_start "$follower"
        cluster_wait_healthy
        cluster_check_numbers "$topic" 1000
}
is_degraded() { [ "$(cluster_status "$1")" -eq 1 ]; }

@test "the leader is killed under load: every number once, in order" {
        drmqctl topics create "$topic"
        leader=$(cluster_leader 1)
        seq 200000 | drmq-send "$topic" --rate 100000 --offsets >"$BATS_TEST_TMPDIR/acked" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        sender=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/acked" 20000
        cluster_kill "$leader"
        wait "$sender"
        has_lines "$BATS_TEST_TMPDIR/acked" 200000
        cluster_check_numbers "$topic" 200000
        cluster_wait_leader 1 "$leader"
        cluster_node_start "$leader"
        cluster_wait_healthy
        cluster_check_numbers "$topic" 200000
}

# tests/raft/check-quorum.txt checks how soon it does.
@test "a leader that hears nobody says so" {
        drmqctl topics create "$topic"
        seq 100 | drmq-send "$topic"
        leader=$(cluster_leader 1)
        for i in 1 2 3; do
                if [ "$i" != "$leader" ]; then cluster_pause "$i"; fi
        done
        cluster_until 30 has_no_quorum "$leader"
        knows_no_leader "$leader"
        [ "$(cluster_status "$leader")" -eq 5 ]
        # Nothing is taken, and nothing that was is given up.
        run_timeout drmq-send "$topic" 101 -b "$(cluster_address "$leader")" --timeout 1s
        [ "$status" -eq 4 ] || [ "$status" -eq 5 ]
        for i in 1 2 3; do cluster_continue "$i"; done
        cluster_wait_healthy
        cluster_check_prefix "$topic" 100
}

leader_status() { # NODE
        local r=0

        timeout 10 drmqctl -b "$(cluster_address "$1")" leader 1 >/dev/null 2>&1 || r=$?
        echo "$r"
}
has_no_quorum() { [ "$(leader_status "$1")" -eq 5 ]; }
knows_no_leader() { # NODE
        run_timeout drmqctl -b "$(cluster_address "$1")" leader 1 --json
        [ "$status" -eq 5 ] && [ "$(jq .leader <<<"$output")" = null ]
}

@test "what was acknowledged below a majority is counted" {
        # The leader steps down after an election timeout, which a busy machine can miss.
        for attempt in 1 2 3 4 5; do
                topic=below-$attempt
                drmqctl topics create "$topic"
                leader=$(cluster_leader 1)
                before=$(ask "$leader" .below_majority status)
                seq 10 | drmq-send "$topic" --acks leader -b "$(cluster_address "$leader")"
                for i in 1 2 3; do
                        if [ "$i" != "$leader" ]; then cluster_pause "$i"; fi
                done
                run_timeout drmq-send "$topic" 11 12 13 --acks leader -b "$(cluster_address "$leader")" --timeout 500ms
                for i in 1 2 3; do cluster_continue "$i"; done
                cluster_wait_healthy
                [ "$status" -eq 5 ] || break
        done
        expect 0
        [ $(($(ask "$leader" .below_majority status) - before)) -ge 3 ]
        cluster_check_prefix "$topic" 10
}

@test "a node alone has no quorum" {
        drmq-send "$topic" x
        for i in 2 3; do cluster_kill "$i"; done
        cluster_until 10 has_no_quorum 1
        run_timeout drmqctl -b "$(cluster_address 1)" leader
        expect 5
        run_timeout drmqctl -b "$(cluster_address 1)" status --json
        expect 5
        [[ $(jq -r .state <<<"$output") == 'no quorum: '* ]]
        [ "$(jq .no_quorum_usec <<<"$output")" -gt 0 ]
        # what is there is not said not to be
        run_timeout drmq-recv "$topic" -g g -n 1 --timeout 1s -b "$(cluster_address 1)"
        expect 5
        says "Cannot receive from $topic: .*no leader that can be reached"
        for i in 2 3; do cluster_node_start "$i"; done
        cluster_wait_healthy
}
has_no_quorum() { [ "$(cluster_status "$1")" -eq 5 ]; }

@test "who is to stop while nobody leads does so in time, and says what was not committed" {
        drmq-send "$topic" x
        drmq-recv "$topic" -g g --single --commit-interval 1h --timeout 1s -b "$(cluster_address 1)" \
                >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        reader=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        for i in 2 3; do cluster_kill "$i"; done
        cluster_until 10 has_no_quorum 1
        kill -TERM "$reader"
        # what hung did so for good
        timeout 20 tail --pid="$reader" -s 0.02 -f /dev/null || kill -KILL "$reader"
        code=0
        wait "$reader" || code=$?
        [ "$code" -eq 5 ]
        grep -q 'Cannot commit the offsets of group g: .*no leader that can be reached' "$BATS_TEST_TMPDIR/log"
        for i in 2 3; do cluster_node_start "$i"; done
        cluster_wait_healthy
}

@test "a topic that is waited for is waited for while nobody leads, too" {
        seq 3 | drmq-send "$topic"
        drmq-recv "$topic" "$topic-later" -g g --timeout 1s -b "$(cluster_address 1)" >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        reader=$!
        wait_until grep -q 'waiting for it' "$BATS_TEST_TMPDIR/log"
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 3
        for i in 2 3; do cluster_kill "$i"; done
        cluster_until 10 has_no_quorum 1
        # For longer than a call of the reader may take.
        run_timeout drmq-send "$topic-other" lost --timeout 4s -b "$(cluster_address 1)"
        [ "$status" -ne 0 ]
        for i in 2 3; do cluster_node_start "$i"; done
        cluster_wait_healthy
        drmq-send "$topic-later" x
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 4
        kill -TERM "$reader"
        wait "$reader"
        [ "$(sort "$BATS_TEST_TMPDIR/out" | tr '\n' ' ')" = '1 2 3 x ' ]
}

@test "transfer-leader: whom it names leads then" {
        follower=$(cluster_follower 1)
        run_timeout drmqctl transfer-leader 1 --to "$follower"
        expect 0
        [ "$(cluster_leader 1 "$follower")" = "$follower" ]
        says "Node $follower leads shard 1"
        run_timeout drmqctl transfer-leader 1
        expect 0
        says "Node [123] leads shard 1"
        run_timeout drmqctl transfer-leader 1 --to 9
        expect 1
        run_timeout drmqctl transfer-leader 77
        expect 1
}

@test "who could not be reached is not expected" {
        for address in localhost localhost:0; do
                run_timeout drmqctl node add 4 "$address"
                expect 1
                says 'is not a valid node address'
        done
        run_timeout drmqctl node add 2147483648 localhost:9092
        expect 1
        says 'between 1 and 2147483647'
        [ "$(drmqctl nodes --json | wc -l)" -eq 3 ]
}

@test "watch tells of a new leader" {
        leader=$(cluster_leader 1)
        follower=$(cluster_follower 1)
        timeout 60 drmqctl -b "$(cluster_address "$follower")" watch --json >"$BATS_TEST_TMPDIR/events" 2>/dev/null 3>&- &
        watching=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/events" 1
        cluster_kill "$leader"
        wait_until tells "select(.kind == \"node-down\" and .node == $leader)"
        wait_until tells "select(.kind == \"leader\" and .shard == 1 and .node != $leader)"
        cluster_node_start "$leader"
        wait_until tells "select(.kind == \"node-up\" and .node == $leader)"
        kill "$watching"
        wait "$watching"
        # Numbers go on.
        [ "$(jq .number "$BATS_TEST_TMPDIR/events")" = "$(seq "$(jq .number "$BATS_TEST_TMPDIR/events" | head -n 1)" \
                "$(jq .number "$BATS_TEST_TMPDIR/events" | tail -n 1)")" ]
}
tells() { [ -n "$(jq -c "$1" "$BATS_TEST_TMPDIR/events")" ]; }

@test "watch goes on when the node that it asks is killed" {
        timeout 60 drmqctl -b "$(cluster_brokers 2 3)" watch --json >"$BATS_TEST_TMPDIR/events" 2>/dev/null 3>&- &
        watching=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/events" 1
        # It asks one of them, and none tells of its own end.
        for i in 2 3; do
                cluster_kill "$i"
                wait_until tells "select(.kind == \"node-down\" and .node == $i)"
                cluster_node_start "$i"
                cluster_wait_healthy
        done
        kill "$watching"
        wait "$watching"
}

@test "metrics tell of lag, links and elections" {
        leader=$(cluster_leader 1)
        drmqctl -b "$(cluster_address "$leader")" metrics >"$BATS_TEST_TMPDIR/metrics"
        for i in 1 2 3; do
                [ "$i" = "$leader" ] || grep -q "^drmq_member_lag_entries{shard=\"1\",node=\"$i\"} " "$BATS_TEST_TMPDIR/metrics"
                [ "$i" = "$leader" ] || grep -q "^drmq_link_up{node=\"$i\"} 1$" "$BATS_TEST_TMPDIR/metrics"
        done
        grep -q '^drmq_elections_total{shard="1",cause="' "$BATS_TEST_TMPDIR/metrics"
        grep -q '^drmq_no_quorum_seconds_total{shard="1"} ' "$BATS_TEST_TMPDIR/metrics"
        "$BATS_TEST_DIRNAME/../../lib/check-metrics.pl" <"$BATS_TEST_TMPDIR/metrics"
        # metrics.bats has looked at all others.
        diff <(metric_families <"$BATS_TEST_TMPDIR/metrics" | grep -E '^drmq_(member|link|elections|no_quorum)') \
                <(metric_families_of_page | grep -E '^drmq_(member|link|elections|no_quorum)')
}
