#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# What a cluster tells of itself, against what was done to it: a follower that is stopped lags, and so much; who hears whom;
# which elections there were, and why; how long there was no quorum; what went over each link. And what whoever sends is
# told while both followers are cut off.

load ../lib/drmq
load ../lib/cluster
topic=t$BATS_TEST_NUMBER

setup() { cluster_setup; }
teardown() {
        kill ${watching:+"$watching"} 2>/dev/null || true # timeout tells the tool
        kill -KILL ${sender:+"$sender"} 2>/dev/null || true
        cluster_teardown
}

# metric NODE JQ — the sum of the samples that the filter selects; nothing where there is none.
metric() {
        timeout 10 drmqctl -b "$(cluster_address "$1")" metrics --json | jq -s "[.[] | select($2) | .value] | add // empty"
}
# Of the member of shard 1 that is node $2, as node $1 that leads it says.
member() { metric "$1" ".name == \"drmq_member_$3\" and .labels.shard == \"1\" and .labels.node == \"$2\" and ((.labels.state // \"$4\") == \"$4\")"; }
# Of the link from node $1 to node $2, of its connection $4.
link() { metric "$1" ".name == \"drmq_link_$3\" and .labels.node == \"$2\" and ((.labels.lane // \"$4\") == \"$4\")"; }
hears() { metric "$1" ".name == \"drmq_link_hears\" and .labels.node == \"$2\" and .labels.hears == \"$3\""; } # ASKED WHO WHOM

at_least() { awk -v have="$1" -v want="$2" 'BEGIN { exit !(have != "" && have >= want) }'; }
member_lags() { at_least "$(member "$1" "$2" "$3")" "$4"; } # LEADER NODE WHAT AT-LEAST

@test "a follower that is stopped lags, and everything says so, until it has caught up" {
        cluster_start 3
        cluster_keep_leaders 0 1
        drmqctl topics create "$topic"
        leader=$(cluster_leader 1)
        follower=$(cluster_follower 1)
        other=$((6 - leader - follower))
        cluster_ask "$leader"
        seq 1000 | drmq-send "$topic"
        cluster_until 10 has_all "$follower"
        [ "$(member "$leader" "$follower" active)" -eq 1 ]
        [ "$(member "$leader" "$follower" state replicate)" -eq 1 ]
        [ "$(hears "$leader" "$follower" "$leader")" -eq 1 ]
        timeout 120 drmqctl watch --json -b "$(cluster_address "$other")" >"$BATS_TEST_TMPDIR/events" 2>/dev/null 3>&- &
        watching=$!
        received=$(link "$leader" "$follower" received_bytes_total control) sent=$(link "$leader" "$follower" sent_bytes_total control)
        other_sent=$(link "$leader" "$other" sent_bytes_total control)

        cluster_pause "$follower"
        head -c 4000000 /dev/urandom | base64 -w 100 | drmq-send "$topic"
        # It was not compressed: so many bytes went to the other one, and wait for this one.
        cluster_until 10 member_lags "$leader" "$follower" lag_bytes 4000000
        member_lags "$leader" "$follower" lag_entries 1
        at_least "$(($(link "$leader" "$other" sent_bytes_total control) - other_sent))" 4000000
        [ "$(member "$leader" "$other" lag_entries)" -eq 0 ]
        cluster_until 10 member_lags "$leader" "$follower" lag_seconds 1
        before=$(member "$leader" "$follower" lag_seconds)
        cluster_until 10 member_lags "$leader" "$follower" lag_seconds "$(awk -v b="$before" 'BEGIN { print b + 1 }')"
        # What is on its way is bounded, whatever it lags. The last append can exceed the window.
        window=$(metric "$leader" '.name == "drmq_member_window_limit_bytes"')
        at_least "$((window + (1 << 20)))" "$(member "$leader" "$follower" inflight_bytes)"
        cluster_until 10 is_gone "$leader" "$follower"
        # The same in words.
        drmqctl shards --json | jq -se "any(.[]; .shard == 1 and .node == $follower and .lag_bytes >= 4000000 and .lag_entries > 0 and .lag_usec > 1000000)"
        drmqctl nodes --json | jq -se "any(.[]; .node == $follower and .up == false)"
        cluster_until 20 eval 'drmqctl status >"$BATS_TEST_TMPDIR/status"; [ $? -eq 1 ] && grep -q "node $follower" "$BATS_TEST_TMPDIR/status"'
        wait_until tells "select(.kind == \"node-down\" and .node == $follower)"
        wait_until tells "select(.kind == \"lag\" and .shard == 1 and .node == $follower)"

        cluster_continue "$follower"
        cluster_wait_healthy
        cluster_until 20 has_all "$follower"
        wait_until tells "select(.kind == \"caught-up\" and .shard == 1 and .node == $follower)"
        wait_until tells "select(.kind == \"node-up\" and .node == $follower)"
        [ "$(member "$leader" "$follower" lag_bytes)" -eq 0 ]
        [ "$(member "$leader" "$follower" lag_seconds)" = 0 ]
        [ "$(hears "$leader" "$follower" "$leader")" -eq 1 ]
        # It has been sent them, and said that it has them.
        at_least "$(($(link "$leader" "$follower" sent_bytes_total control) - sent))" 4000000
        at_least "$(link "$leader" "$follower" received_bytes_total control)" "$((received + 1))"
        # What one sent is what the other received, but for what is on its way.
        at_least "$(link "$follower" "$leader" received_bytes_total control)" 4000000
        # Nothing had to go over the other connection.
        at_least 100000 "$(link "$leader" "$follower" sent_bytes_total bulk)"
}
has_all() { # NODE
        drmqctl shards --json | jq -se "any(.[]; .shard == 1 and .node == $1 and .lag_entries == 0)"
}
is_gone() { # LEADER NODE
        [ "$(member "$1" "$2" active)" -eq 0 ] && [ "$(link "$1" "$2" up)" -eq 0 ] && [ -z "$(hears "$1" "$1" "$2")" ]
}
tells() { [ -n "$(jq -c "$1" "$BATS_TEST_TMPDIR/events")" ]; }

@test "elections are counted by what made them, and so is the time without a quorum" {
        cluster_start 3
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        timeout 120 drmqctl watch --json >"$BATS_TEST_TMPDIR/events" 2>/dev/null 3>&- &
        watching=$!

        # By transfer.
        to=$(head -n 1 <<<"$others")
        before=$(elections_of "$to" transfer)
        drmqctl transfer-leader 1 --to "$to"
        [ "$(($(elections_of "$to" transfer) - before))" -ge 1 ]
        wait_until tells "select(.kind == \"leader\" and .shard == 1 and .node == $to)"

        # Killed: its connections end, and nobody waits in silence.
        cluster_wait_healthy
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        before=$(elections_of_all 'link lost' "$others")
        cluster_kill "$leader"
        cluster_wait_leader 1 "$leader"
        [ "$(elections_of_all 'link lost' "$others")" -gt "$before" ]
        cluster_node_start "$leader"
        cluster_wait_healthy

        # Stopped: silence.
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        before=$(elections_of_all silence "$others")
        cluster_pause "$leader"
        cluster_wait_leader 1 "$leader"
        [ "$(elections_of_all silence "$others")" -gt "$before" ]
        cluster_continue "$leader"
        cluster_wait_healthy

        # Two gone: the third is without a quorum, and for longer and longer; afterwards the sum stays.
        for i in 2 3; do cluster_kill "$i"; done
        cluster_until 10 eval 'at_least "$(no_quorum 1 seconds)" 1'
        # Who is left tells of it, whomever it was that was asked until then.
        wait_until tells 'select(.kind == "no-leader" and .shard == 1)'
        run_timeout drmqctl -b "$(cluster_address 1)" status
        expect 5
        run_timeout drmqctl -b "$(cluster_address 1)" leader
        expect 5
        # What it knows it still shows.
        run_timeout drmqctl -b "$(cluster_address 1)" nodes --json
        expect 0
        [ "$(jq -s 'map(select(.up)) | length' <<<"$output")" -eq 1 ]
        for i in 2 3; do cluster_node_start "$i"; done
        cluster_wait_healthy
        [ "$(no_quorum 1 seconds)" = 0 ]
        at_least "$(no_quorum 1 seconds_total)" 1
}
elections_of() { # NODE CAUSE
        local n

        n=$(metric "$1" ".name == \"drmq_elections_total\" and .labels.shard == \"1\" and .labels.cause == \"$2\"")
        echo "${n:-0}"
}
elections_of_all() { # CAUSE NODES
        local i sum=0

        for i in $2; do sum=$((sum + $(elections_of "$i" "$1"))); done
        echo "$sum"
}
no_quorum() { metric "$1" ".name == \"drmq_no_quorum_$2\" and .labels.shard == \"1\""; }

@test "both followers cut off: --acks leader answers and --acks all waits until the leader steps down, then neither is taken" {
        # Time enough to look.
        cluster_start 3 --set cluster.election_timeout=5s --set cluster.heartbeat=500ms
        cluster_keep_leaders 0 1
        drmqctl topics create "$topic"
        drmqctl topics create "$topic-all" --with "$topic"
        leader=$(cluster_leader 1)
        others=$(cluster_live | grep -vx "$leader")
        below=$(below_majority)
        seq 10 | drmq-send "$topic" --acks leader -b "$(cluster_address "$leader")"
        for i in $others; do cluster_pause "$i"; done

        drmq-send "$topic-all" 1 2 3 --offsets --timeout 60s -b "$(cluster_brokers)" >"$BATS_TEST_TMPDIR/acked" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        sender=$!
        # The one is answered, again and again, while it leads; the other waits.
        for n in 11 12 13; do
                run_timeout drmq-send "$topic" "$n" --acks leader -b "$(cluster_address "$leader")" --timeout 2s
                expect 0
        done
        [ "$(cluster_leader 1 "$leader")" = "$leader" ]
        [ ! -s "$BATS_TEST_TMPDIR/acked" ]
        [ "$(($(below_majority) - below))" -ge 3 ]
        [ "$(metric "$leader" '.name == "drmq_below_majority_messages_total" and .labels.shard == "1"')" -eq "$(below_majority)" ]

        # It steps down by itself, within its election timeout, and says so.
        cluster_until 20 is_deposed "$leader"
        [ "$(cluster_status "$leader")" = 5 ]
        [ ! -s "$BATS_TEST_TMPDIR/acked" ]
        for acks in leader all; do
                run_timeout drmq-send "$topic" lost --acks "$acks" -b "$(cluster_address "$leader")" --timeout 1s
                [ "$status" -eq 4 ] || [ "$status" -eq 5 ]
                says 'leader|majority'
        done

        for i in $others; do cluster_continue "$i"; done
        cluster_wait_healthy
        # The one that waited is through, once; what a majority had is there, and no number twice or in disorder.
        wait "$sender"
        has_lines "$BATS_TEST_TMPDIR/acked" 3
        for i in 1 2 3; do
                [ "$(drmq-recv "$topic-all" -e -b "$(cluster_address "$i")" | tr '\n' ' ')" = '1 2 3 ' ]
                drmq-recv "$topic" -e -b "$(cluster_address "$i")" | grep -vx lost >"$BATS_TEST_TMPDIR/$i"
                [ "$(head -n 10 "$BATS_TEST_TMPDIR/$i" | tr '\n' ' ')" = '1 2 3 4 5 6 7 8 9 10 ' ]
                sort -nuc "$BATS_TEST_TMPDIR/$i"
                cmp "$BATS_TEST_TMPDIR/1" "$BATS_TEST_TMPDIR/$i"
        done
}
is_deposed() { # NODE
        local r=0

        timeout 5 drmqctl -b "$(cluster_address "$1")" leader 1 --timeout 2s || r=$?
        [ "$r" -eq 5 ]
}
# The status must not wait for a majority until its timeout.
below_majority() { timeout 25 drmqctl -b "$(cluster_address "$leader")" status --json --timeout 60s | jq -e .below_majority; }
