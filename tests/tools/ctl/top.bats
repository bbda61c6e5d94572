#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl top: what goes through a cluster of three nodes, on a terminal and as lines. The last tests stop nodes.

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
setup() { cluster=$BATS_FILE_TMPDIR/cluster; }

# on_terminal STEP... — top on a terminal (lib/terminal.pl).
on_terminal() {
        printf '%s\n' "$@" | lines=60 timeout 60 "$BATS_TEST_DIRNAME/../../lib/terminal.pl" drmqctl top
}

# Looks, an object a line, in $looks, until stop_looking.
start_looking() {
        looks=$BATS_TEST_TMPDIR/looks
        drmqctl top --json -n 1000 --interval 200ms >"$looks" 3>&- &
        top=$!
        wait_until has_lines "$looks" 1
}
stop_looking() {
        wait_until has_lines "$looks" $(($(wc -l <"$looks") + 2))
        kill -INT "$top"
        wait "$top" || status=$?
        [ "$status" = 130 ]
}

# How many there were in all, by the rates of a topic and the time between looks; within a fifth of N.
is_about() { # N RATE
        jq -es --arg topic "$topic" --argjson n "$1" '
                def ms: (.[:19] + "Z" | fromdate) * 1000 + (.[20:23] | tonumber);
                [range(1; length) as $i | ((.[$i].time | ms) - (.[$i - 1].time | ms)) as $passed |
                        .[$i].topics[] | select(.topic == $topic) | .'"$2"' * $passed / 1000] | add |
                . > $n * 0.8 and . < $n * 1.2 or (debug | false)' "$looks"
}

@test "rates are what went through, over all nodes" {
        drmqctl topics create "$topic" --partitions 3
        start_looking
        seq 20000 | drmq-send "$topic" --rate 20000
        drmq-recv "$topic" -e | drmq-send "$topic-copy"
        stop_looking
        is_about 20000 messages_in_rate
        is_about 20000 messages_out_rate
}

@test "nodes, who leads, who lags; groups with their lag, leases and redeliveries" {
        seq 10 | drmq-send "$topic"
        drmq-recv "$topic" -g "g$BATS_TEST_NUMBER" -n 4
        run_timeout drmqctl top --json
        expect 0
        [ "${#lines[@]}" = 1 ]
        jq -e '.state == "healthy" and [.nodes[].node] == [1, 2, 3] and all(.nodes[]; .up and .messages_in_rate != null) and
                ([.nodes[].leads] | add) == 2 and ([.replicas[] | select(.role == "leader") | .shard] | sort) == [0, 1] and
                (.replicas | length) == 6 and all(.replicas[]; .lag_entries != null)' <<<"$output"
        jq -e --arg group "g$BATS_TEST_NUMBER" '.groups[] | select(.group == $group) | .lag == 6 and .leased == 0 and .members == 0 and
                .redelivered >= 0 and .paused == false' <<<"$output"
}

@test "groups that read alone are there, with their lag" {
        seq 10 | drmq-send "$topic"
        drmqctl groups commit "alone$BATS_TEST_NUMBER" "$topic" 7
        drmqctl top --json | jq -e --arg group "alone$BATS_TEST_NUMBER" --arg topic "$topic" '[.groups[] | select(.group == $group)] ==
                [{group: $group, topic: $topic, kind: "single", members: null, lag: 3, leased: null, delayed: null,
                acknowledged_rate: null, redelivered: null, dead: null, paused: null}]'
        on_terminal "see alone$BATS_TEST_NUMBER +$topic +single +- +3 " 'type q' 'end 0'
}

@test "a line that is too wide is not cut inside a word" {
        local long

        printf -v long '%s-%090d' "$topic" 7
        drmq-send "$long" 1
        on_terminal 'see \nTOPIC +>\n' 'see \n>\n' 'type q' 'end 0'
        drmqctl topics delete "$long" --yes
}

@test "without a terminal: N looks, with a line between them" {
        seq 10 | drmq-send "$topic"
        run_timeout drmqctl top -n 2 --interval 100ms
        expect 0
        [ "$(grep -c $'^State\thealthy$' <<<"$output")" = 2 ]
        [ "$(grep -cP "^$topic\t0\t0\t0\t0\$" <<<"$output")" = 2 ]
        silent
}

@test "wrong usage, nobody there, a reader who has enough" {
        for words in 'top x' 'top -n 0' 'top --interval 1ms' 'top --interval soon' 'status -n 1' 'nodes --interval 1s'; do
                # shellcheck disable=SC2086
                run_timeout drmqctl $words
                expect 2
        done
        run_timeout drmqctl -b "unix:$BATS_TEST_TMPDIR/none" top
        expect 5
        says "$BATS_TEST_TMPDIR/none"
        run_timeout bash -c 'set -o pipefail; drmqctl top -n 1000000 --interval 100ms | head -n 1'
        expect 0
        silent
}

@test "live: again and again, until q or Ctrl-C; s sorts" {
        drmqctl topics create "$topic-a" "$topic-b"
        seq 5 | drmq-send "$topic-a"
        seq 5 | drmq-send "$topic-b"
        on_terminal 'see State: healthy' 'see NODE +ADDRESS' 'see SHARD +NODE' 'see TOPIC +IN/S' 'see q: quit' \
                'see TOPIC +IN/S' "see $topic-a +0 " 'type s' 'see TOPIC +IN/S' 'type q' 'end 0'
        on_terminal 'see q: quit' 'type \x03' 'end 0'
        on_terminal 'see q: quit' 'type \x1c' 'see TOPIC +IN/S' 'type q' 'end 0'
        on_terminal 'see q: quit' 'signal TERM' 'end 0'
}

@test "live: the terminal is as it was, after q and while it is stopped" {
        timeout 60 env PS1='$ ' "$BATS_TEST_DIRNAME/../../lib/terminal.pl" bash --norc -i <<'END'
                see \$ $
                type drmqctl top\r
                see q: quit
                type \x1a
                see Stopped
                see \$ $
                type stty -a | grep -c ' icanon'\r
                see \n1\n
                see \$ $
                type fg\r
                see q: quit
                type q
                see \$ $
                type stty -a | grep -c ' icanon'\r
                see \n1\n
                type exit\r
                end 0
END
}

@test "a node that is down is seen, and then that there is no quorum; it goes on as soon as there is one" {
        local follower other
        follower=$(drmqctl nodes --json | jq -r .node | grep -vxF "$(drmqctl leader --json | jq -r .leader)" | head -n 1)
        other=$(cluster_nodes | grep -vx "$follower" | head -n 1)
        export DRMQ_BROKERS
        DRMQ_BROKERS=$(cluster_address "$(cluster_nodes | grep -vx -e "$follower" -e "$other")")
        {
                sees 'State: healthy'
                cluster_kill "$follower"
                sees "degraded: .*node $follower"
                cluster_kill "$other"
                sees 'no quorum: '
                cluster_node_start "$follower"
                cluster_node_start "$other"
                sees 'State: healthy'
                printf '%s\n' 'type q' 'end 0'
        } | timeout 100 "$BATS_TEST_DIRNAME/../../lib/terminal.pl" drmqctl top
}
sees() {
        printf '%s\n' "see $1" "touch $BATS_TEST_TMPDIR/seen"
        wait_until test -e "$BATS_TEST_TMPDIR/seen"
        rm "$BATS_TEST_TMPDIR/seen"
}
