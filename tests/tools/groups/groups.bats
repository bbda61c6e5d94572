#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl groups and dlq: what people see of consumer groups, and what they do about it.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
group=g$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

# group_is CONDITION — what jq says of the group's line in the list.
group_is() {
        drmqctl groups list --json | jq -se "map(select(.group == \"$group\" and .topic == \"$topic\")) | .[0] | $1" >/dev/null
}

# hold N [OPTION]... — takes N messages and keeps them, until it is killed: their leases are in $leases, the member's pid is
# $member.
hold() {
        drmq-recv "$topic" -g "$group" --no-commit --json "${@:2}" >"$BATS_TEST_TMPDIR/held" 2>"$BATS_TEST_TMPDIR/held.err" 3>&- &
        member=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/held" "$1"
        mapfile -t leases < <(jq -r .lease "$BATS_TEST_TMPDIR/held")
}

release() {
        kill "$member"
        wait "$member" || true
}

# give_up N — N messages of $topic are sent and rejected.
give_up() {
        seq "$1" | drmq-send "$topic" -H a=b
        timeout 30 drmq-recv "$topic" -g "$group" --exec 'exit 100' -n "$1" || true
        wait_until group_is ".dead == $1"
}

@test "list: members, lag, what is with whom; for people, for pipes, in JSON" {
        seq 10 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 4
        group_is '.lag == 6 and .members == 0 and .leased == 0 and .dead == 0 and .paused == false'
        drmqctl groups list | grep -qP "^$group\t$topic\tshared\t0\t6\t0\t0\t"

        hold 6
        group_is '.members == 1 and .leased == 6 and .lag == 6'
        release
}

@test "describe: partitions, the oldest message, who holds what since when" {
        drmqctl topics create "$topic" --partitions 2
        seq 3 | drmq-send "$topic" --partition 1
        hold 3
        run_timeout drmqctl groups describe "$group" --json
        expect 0
        jq -e '.members == 1 and .lag == 3 and .leased == 3 and .tries == 5 and .lease_usec == 30000000 and .paused == null' <<<"$output"
        jq -e '(.partitions | length) == 2 and .partitions[0].oldest_time == null and .partitions[1].oldest_offset == 0 and
                (.partitions[1].oldest_time | test("^20"))' <<<"$output"
        jq -e '[.member_list[] | select(.leased > 0)] | length == 1 and .[0].connected and .[0].partition == 1 and
                .[0].oldest_offset == 0 and .[0].oldest_usec < 30000000' <<<"$output"
        release

        run_timeout drmqctl groups describe nobody
        expect 1
        says 'there is no group nobody'
}

@test "nack stores a reason" {
        seq 2 | drmq-send "$topic"
        hold 2
        drmqctl groups nack "${leases[@]}" --delay 1h --reason 'card declined'
        [ "$(drmqctl jobs list "$group" "$topic" --state retrying | grep -c 'card declined')" = 2 ]
        run_timeout drmqctl groups nack "${leases[0]}" "9999-${leases[1]#*-}" --reason again
        expect 1
        says 'has ended'
        says 'does not belong to an existing group'
}

@test "nack --delay 0 replaces the back-off" {
        drmq-send "$topic" a
        drmqctl groups nack --delay 0 "$(drmq-recv "$topic" -g "$group" --backoff 1h --no-commit -n 1 -f %l)"
        run_timeout drmq-recv "$topic" -g "$group" -n 1
        prints a
}

@test "ack and nack by the lease that drmq-recv prints; one that has ended changes nothing" {
        seq 4 | drmq-send "$topic"
        hold 4
        run_timeout drmqctl groups ack "${leases[0]}" "${leases[1]}"
        expect 0
        silent
        drmqctl groups ack "${leases[0]}" # it is so
        run_timeout drmqctl groups nack "${leases[0]}" # nothing comes of it
        expect 1
        says 'has ended'
        drmqctl groups nack "${leases[2]}" --delay 1h
        group_is '.lag == 2 and .delayed == 1'

        run_timeout drmqctl groups ack "${leases[2]}"
        expect 1
        says 'has ended'
        IFS=- read -r partition id resets offset delivery <<<"${leases[3]}"
        run_timeout drmqctl groups ack "$partition-$id-$resets-$((offset + 1))-$delivery" # which was never delivered
        expect 1
        says 'has ended'
        run_timeout drmqctl groups ack "$partition-$((id + 1000))-$resets-$offset-$delivery"
        expect 1
        says 'does not belong to an existing group'
        run_timeout drmqctl groups ack "${leases[2]}" "${leases[3]}"
        expect 7
        says '1 of 2 messages were acknowledged or nacked'
        run_timeout drmqctl groups ack 1-2-3
        expect 2
        says 'is not a lease'
        group_is '.lag == 1 and .delayed == 1'
        release
}

@test "why: where a message is" {
        why() { [ "$(drmqctl groups why "$group" "$topic" "$1" --json | jq -r .state)" = "$2" ]; }
        seq 4 | drmq-send "$topic"
        hold 4
        drmqctl groups ack "${leases[0]}"
        drmqctl groups nack "${leases[1]}" --delay 1h
        why 0 acknowledged
        why 1 backing-off
        why 2 leased
        why 4 not-there
        drmqctl groups why "$group" "$topic" 2 --json | jq -e '.member_name != null and .left_usec > 0 and .deliveries == 1'
        release

        run_timeout drmqctl groups why nobody "$topic" 0
        expect 1
        run_timeout drmqctl groups why "$group" "$topic" id:
        expect 2
        says 'an id must have'
        drmqctl topics create "$topic-2" --partitions 2
        run_timeout drmqctl groups why "$group" "$topic-2" 0
        expect 2
        says 'needs --partition'
}

@test "why: what has come to one end, or can have come to one only, is told for certain" {
        why() { [ "$(drmqctl groups why "$group" "$topic" "$1" --json | jq -r .state)" = "$2" ]; }
        drmq-send "$topic" --ttl 1ms 0
        timeout 30 drmq-recv "$topic" -g "$group" --idle 200ms
        why 0 expired
        seq 2 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 2
        why 2 acknowledged # it can be read, so it has not expired
        why 0 "done"
        drmqctl groups reset "$group" "$topic" --to end
        why 2 "done"
}

@test "reset: to the beginning, the end, an offset, the last ones, a time" {
        seq 10 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 10
        for to in beginning:10 end:0 7:3 -4:4 -1h:10 2100-01-01:0; do
                drmqctl groups reset "$group" "$topic" --to "${to%:*}"
                group_is ".lag == ${to#*:}"
        done
        drmqctl groups reset "$group" "$topic" --to 8
        timeout 30 drmq-recv "$topic" -g "$group" -n 2 | cmp - <(seq 9 10)

        # The offset behind the last one is the end, and anything further is rejected.
        run_timeout drmqctl groups reset "$group" "$topic" --to 10
        expect 0
        silent
        run_timeout drmqctl groups reset "$group" "$topic" --to 11
        expect 1
        says "Offset 11 is past the end of $topic/0, which is offset 10"
        group_is ".lag == 0"

        run_timeout drmqctl groups reset "$group" "$topic"
        expect 2
        says 'needs --to'
        run_timeout drmqctl groups reset "$group" "$topic" --to never
        expect 2
        run_timeout drmqctl groups reset "$group" nowhere --to end
        expect 1
}

@test "pause and resume; delete needs --yes, and no members" {
        drmq-send "$topic" before
        hold 1
        drmqctl groups ack "${leases[0]}"
        drmqctl groups pause "$group"
        group_is .paused
        drmq-send "$topic" after
        group_is '.lag == 1 and .leased == 0'
        run_timeout drmqctl groups delete "$group" --yes
        expect 1
        says 'it has members'
        drmqctl groups resume "$group"
        wait_until has_lines "$BATS_TEST_TMPDIR/held" 2
        release

        run_timeout drmqctl groups delete "$group" </dev/null
        expect 2
        says 'needs --yes'
        drmqctl groups delete "$group" --yes
        group_is '. == null'
        run_timeout drmqctl groups pause "$group"
        expect 1
}

@test "a group of whose messages most die is paused, and the journal says so" {
        seq 700 | drmq-send "$topic"
        hold 700 --tries 1 --take 700
        drmqctl groups nack "${leases[@]:0:500}"
        wait_until group_is '.dead == 500 and .paused == false'
        drmqctl groups nack "${leases[500]}"
        wait_until group_is '.dead == 501 and .paused == true'
        drmqctl groups describe "$group" --json | jq -e '.paused | test("more than half")'
        [ "$(grep -c "Group $group was paused on $topic/0: more than half" "$(drmqd_dir)/log")" = 1 ]
        release

        drmq-send "$topic" late
        run_timeout drmq-recv "$topic" -g "$group" --idle 200ms
        prints ''
        says "Group $group is paused on $topic \(by the breaker: more than half"
        drmqctl groups resume "$group"
        [ "$(timeout 30 drmq-recv "$topic" -g "$group" -n 1)" = late ]
}

@test "a breaker is of one partition: the group goes on with the others" {
        drmqctl topics create "$topic" --partitions 2
        seq 501 | drmq-send "$topic" --partition 1
        hold 501 --tries 1 --take 501
        drmqctl groups nack "${leases[@]}"
        are_paused() { drmqctl groups describe "$group" --json | jq -e ".partitions | map(.paused) == $1" >/dev/null; }
        wait_until are_paused '[false, true]'
        release
        seq 2 | drmq-send "$topic" --partition 1
        drmq-send "$topic" --partition 0 x
        [ "$(timeout 30 drmq-recv "$topic" -g "$group" --idle 300ms)" = x ]
}

@test "commit: the position of single mode; a group that shares has none" {
        seq 10 | drmq-send "$topic"
        drmqctl groups commit "$group" "$topic" 7
        timeout 30 drmq-recv "$topic" --single -g "$group" -e | cmp - <(seq 8 10)

        timeout 30 drmq-recv "$topic" -g "$group-2" -n 1
        run_timeout drmqctl groups commit "$group-2" "$topic" 7
        expect 1
        says 'reads this topic as a consumer group'
        run_timeout drmqctl groups commit "$group" "$topic" 11
        expect 1
}

@test "the offsets of a running standalone consumer are not changed, until it has stopped" {
        drmqctl topics create "$topic" --partitions 2
        seq 3 | drmq-send "$topic" --partition 1
        drmqctl groups commit "$group" "$topic" 2 --partition 1
        drmq-recv "$topic" --single -g "$group" --partition 1 >"$BATS_TEST_TMPDIR/held" 3>&- &
        member=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/held" 1

        for words in "reset $group $topic --to beginning" "commit $group $topic 0 --partition 1" "delete $group --yes"; do
                # shellcheck disable=SC2086
                run_timeout drmqctl groups $words
                expect 1
                says 'standalone consumer is running.*stop it first'
        done
        drmqctl groups describe "$group" --json | jq -e 'all(.positions[]; .partition == 1 or .position == null)'
        drmqctl groups commit "$group" "$topic" 0 --partition 0
        drmqctl groups commit "$group-other" "$topic" 0 --partition 1

        release
        drmqctl groups reset "$group" "$topic" --to beginning
        timeout 30 drmq-recv "$topic" --single -g "$group" -e | cmp - <(seq 3)
}

@test "a group that reads alone: list, describe, why, peek" {
        drmqctl topics create "$topic" --partitions 2
        seq 10 | drmq-send "$topic" --partition 1
        drmqctl groups commit "$group" "$topic" 7 --partition 1
        group_is '.kind == "single" and .lag == 3 and .members == null and .paused == null'
        drmqctl groups describe "$group" --json | jq -e ".kind == \"single\" and .lag == 3 and
                .positions == [{topic: \"$topic\", partition: 1, lag: 3, position: 7, end_offset: 10}]"
        for at in 6:done 7:new 10:not-there; do
                [ "$(drmqctl groups why "$group" "$topic" "${at%:*}" --partition 1 --json | jq -r .state)" = "${at#*:}" ]
        done
        timeout 30 drmq-recv "$topic" --peek -g "$group" -f '%v %s\n' | cmp - <(printf '%s new\n' 8 9 10)
        group_is '.lag == 3'

        # It may share another topic.
        drmq-send "$topic-2" x
        timeout 30 drmq-recv "$topic-2" -g "$group" -n 1
        drmqctl groups describe "$group" --json | jq -e '.kind == "shared" and (.partitions | length) == 1 and .positions[0].position == 7'
}

@test "a group that reads alone: its lag is of all partitions, also where it has read nothing yet" {
        drmqctl topics create "$topic" --partitions 4
        for p in 0 1 2 3; do
                seq 10 | drmq-send "$topic" --partition "$p"
        done
        timeout 30 drmq-recv "$topic" --single -g "$group" -n 5 >/dev/null
        group_is '.lag == 35'
        timeout 30 drmq-recv "$topic" --single -g "$group" -e | wc -l | grep -qx 35

        # Where it was told to begin is where it goes on.
        timeout 30 drmq-recv "$topic" --single -g "$group-2" --from -1 -n 1 | cmp - <(echo 10)
        timeout 30 drmq-recv "$topic" --single -g "$group-2" -e | cmp - <(printf '%s\n' 10 10 10)
}

@test "a group that reads alone: reset, delete; pause and resume are refused" {
        drmqctl topics create "$topic" --partitions 2
        drmq-send "$topic" --partition 0 a b c
        drmq-send "$topic" --partition 1 d e f
        drmqctl groups commit "$group" "$topic" 1 --partition 1
        positions() { drmqctl groups describe "$group" --json | jq -c '[.positions[].position]'; }

        drmqctl groups reset "$group" "$topic" --to end # also what it has not read yet
        [ "$(positions)" = '[3,3]' ]
        drmqctl groups reset "$group" "$topic" --to -2 --partition 0
        [ "$(positions)" = '[1,3]' ]
        timeout 30 drmq-recv "$topic" --single -g "$group" -e | cmp - <(printf '%s\n' b c)
        drmqctl groups reset "$group" "$topic" --to 2 --partition 1
        [ "$(positions)" = '[3,2]' ]
        run_timeout drmqctl groups reset "$group" "$topic" --to end --partition 2
        expect 1
        says 'no partition 2'

        for verb in pause resume; do
                run_timeout drmqctl groups $verb "$group"
                expect 1
                says "the group reads topic $topic as a standalone consumer"
        done

        run_timeout drmqctl groups delete "$group" "$topic-other" --yes
        expect 1
        drmqctl groups delete "$group" --yes
        group_is '. == null'
        run_timeout drmqctl groups delete "$group" --yes
        expect 1
        says "there is no group $group"
        timeout 30 drmq-recv "$topic" --single -g "$group" -e | wc -l | grep -qx 6

        # One that reads a topic alone and shares another: both go.
        drmq-send "$topic-2" x
        timeout 30 drmq-recv "$topic-2" -g "$group" -n 1
        drmqctl groups delete "$group" --yes
        [ -z "$(drmqctl groups list --json | jq "select(.group == \"$group\")")" ]
}

@test "dlq: dead letters are listed, shown with why, and found" {
        give_up 3
        drmqctl dlq list "$group" --json | jq -e ".topic == \"$topic\" and .messages == 3 and .dead_letter_topic == \"dlq.$group.$topic\""
        drmqctl dlq show "$group" "$topic" --json | jq -se 'map(.value) == ["1", "2", "3"] and map(.source_offset) == [0, 1, 2] and
                all(.[]; .why == "rejected" and .failures == 1 and .dead_time != null)'
        [ "$(drmqctl groups why "$group" "$topic" 1 --json | jq -r .state)" = dead ]
}

@test "dead letters whose topic cannot be made wait, and that is said" {
        start_drmqd_as small --set limits.partitions=2
        DRMQ_BROKERS=unix:$(drmqd_dir small)/socket
        export DRMQ_BROKERS
        drmqctl topics create "$topic" other
        seq 2 | drmq-send "$topic"
        jobs_fail timeout 30 drmq-recv "$topic" -g "$group" --exec 'exit 100' -n 2
        is_said() { grep -q "Dead letters of group $group from topic $topic are waiting: .*dlq.$group.$topic cannot be created.*limits.partitions" "$(drmqd_dir small)/log"; }
        wait_until is_said
        describe() { drmqctl groups describe "$group" --json | jq -e "$1" >/dev/null; }
        describe '.dying == 2 and .dead == 0 and (.why_dying | test("limits.partitions"))'

        drmqctl topics delete other --yes
        wait_until group_is '.dead == 2'
        describe '.dying == 0 and .why_dying == null'
        drmq-recv "dlq.$group.$topic" -e | cmp - <(seq 2)
        [ "$(grep -c 'Dead letters of group' "$(drmqd_dir small)/log")" = 1 ]
        stop_drmqd small
}

@test "dlq: a group that is not there, or never had the topic, is named" {
        seq 2 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 2
        for verb in list show redrive 'purge --yes'; do
                # shellcheck disable=SC2086 # words
                run_timeout drmqctl dlq $verb nobody "$topic"
                expect 1
                says 'Group nobody does not exist'
                # shellcheck disable=SC2086
                run_timeout drmqctl dlq $verb "$group" nothing
                expect 1
                says "Group $group has never consumed topic nothing"
                # shellcheck disable=SC2086
                run_timeout drmqctl dlq $verb "$group" "$topic" # nothing died
                expect 0
                silent
        done
        run_timeout drmqctl dlq list nobody
        expect 1
}

@test "dlq redrive: each goes back once, as it was, also after an interruption" {
        give_up 40
        run timeout -s INT 1 drmqctl dlq redrive "$group" "$topic" --rate 20/s
        left=$(drmqctl dlq list "$group" "$topic" --json | jq .messages)
        [ "$left" -gt 0 ]
        [ "$left" -lt 40 ]
        run timeout -s KILL 1 drmqctl dlq redrive "$group" "$topic" --rate 10/s
        run_timeout drmqctl dlq redrive "$group" "$topic"
        expect 0
        [ "$(drmqctl dlq list "$group" "$topic" --json | jq .messages)" = 0 ]
        all_of "$topic" --from 40 | sort -n | cmp - <(seq 40)
        all_of "$topic" --from 40 --json | jq -se 'all(.[]; .headers == {"a": "b"})'
        prints_nothing drmqctl dlq show "$group" "$topic"
}

@test "dlq redrive: also of the longest names that a group and its topic can have" {
        group=$(printf '%044d' 0)
        topic=$(printf '%0200d' 0)
        give_up 2
        run_timeout drmqctl dlq redrive "$group" "$topic"
        expect 0
        all_of "$topic" --from 2 | cmp - <(seq 2)
}

@test "dlq purge needs --yes; what dies later is there again" {
        give_up 2
        run_timeout drmqctl dlq purge "$group" "$topic" </dev/null
        expect 2
        drmqctl dlq purge "$group" "$topic" --yes
        prints_nothing drmqctl dlq list "$group"
        [ "$(drmqctl groups why "$group" "$topic" 1 --json | jq -r .state)" = "done" ] # nobody can say how
        drmqctl dlq purge "$group" "$topic" --yes # nothing is there

        drmq-send "$topic" late
        timeout 30 drmq-recv "$topic" -g "$group" --exec 'exit 100' -n 1 || true
        wait_until group_is '.dead == 3'
        [ "$(drmqctl dlq show "$group" "$topic" --json | jq -r .value)" = late ]
}

@test "metrics: of each group and topic" {
        seq 5 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 2
        drmqctl metrics | grep -qxF "drmq_group_lag_messages{group=\"$group\",topic=\"$topic\"} 3"
}
