#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv -g: messages are shared, acknowledged once they are written, and come again where they are not.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

# member NAME [OPTION]... — starts a member behind the test's back: its output is $BATS_TEST_TMPDIR/NAME, its pid $!.
member() {
        drmq-recv "$topic" -g g "${@:2}" >"$BATS_TEST_TMPDIR/$1" 2>"$BATS_TEST_TMPDIR/$1.err" 3>&- &
}

# What a member that comes now is given, until nothing came for a while.
rest_of() {
        timeout 30 drmq-recv "$topic" -g "${1:-g}" --idle 500ms "${@:2}"
}

@test "a group gets every message once, in order where it has one member" {
        seq 10000 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g g -n 10000 | cmp - <(seq 10000)
        run_timeout drmq-recv "$topic" -g g --idle 300ms --fail-if-empty
        expect 3
        silent
}

@test "members share the messages" {
        drmqctl topics create "$topic"
        member a
        member b
        seq 20000 | drmq-send "$topic"
        all_came() { [ "$(cat "$BATS_TEST_TMPDIR/a" "$BATS_TEST_TMPDIR/b" | wc -l)" -ge 20000 ]; }
        wait_until all_came
        kill %1 %2
        wait
        sort -n "$BATS_TEST_TMPDIR/a" "$BATS_TEST_TMPDIR/b" | cmp - <(seq 20000)
        [ ! -s "$BATS_TEST_TMPDIR/a.err" ]
}

@test "several groups get all each, and who reads alone is not concerned" {
        seq 100 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g one -n 100 | cmp - <(seq 100)
        timeout 30 drmq-recv "$topic" -g two -n 100 | cmp - <(seq 100)
        all_of "$topic" | cmp - <(seq 100)
}

@test "a member of a group that is paused says so once, and why, and what to do" {
        seq 2 | drmq-send "$topic"
        member a
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 2
        drmqctl groups pause g "$topic"
        wait_until has_lines "$BATS_TEST_TMPDIR/a.err" 1
        member b --idle 6s # longer than a question waits for its answer
        wait $!
        for i in a b; do
                [ "$(grep -c "Group g is paused on $topic (by a person).*drmqctl groups resume g $topic" "$BATS_TEST_TMPDIR/$i.err")" = 1 ]
                [ "$(wc -l <"$BATS_TEST_TMPDIR/$i.err")" = 1 ]
        done
        # What it names is what helps; and what is new is said anew.
        drmqctl groups resume g "$topic"
        echo 3 | drmq-send "$topic"
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 3
        drmqctl groups pause g "$topic"
        wait_until has_lines "$BATS_TEST_TMPDIR/a.err" 2
        kill %1
        wait %1
}

@test "-n takes no more: the next one begins behind it" {
        seq 100 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g g -n 30 | cmp - <(seq 30)
        timeout 30 drmq-recv "$topic" -g g -n 30 | cmp - <(seq 31 60)
        rest_of | cmp - <(seq 61 100)
}

@test "what was not written is not acknowledged: it goes to another when its member is killed" {
        mkfifo "$BATS_TEST_TMPDIR/pipe"
        yes "$(printf '%01000d' 0)" | head -n 1000 | drmq-send "$topic"
        drmq-recv "$topic" -g g --take 1000 >"$BATS_TEST_TMPDIR/pipe" 3>&- &
        exec 5<"$BATS_TEST_TMPDIR/pipe"
        read -r _ <&5 # the pipe is full, and most messages wait for it
        kill -9 $!
        wait $! || true
        n=$(($(cat <&5 | wc -l) + 1))
        exec 5<&-
        [ "$n" -lt 1000 ]
        # What was written is known to be acknowledged, or comes again: nothing is lost.
        [ $((n + $(rest_of | wc -l))) -ge 1000 ]
}

@test "SIGTERM: what was written is acknowledged, the rest goes to others, and no try is used up" {
        seq 10 | drmq-send "$topic"
        member a --take 10
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 10
        drmq-send "$topic" 11
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 11
        kill -TERM $!
        wait $!
        [ ! -s "$BATS_TEST_TMPDIR/a.err" ]
        prints_nothing rest_of
}

@test "a reader that stops reading does not hold up the second SIGTERM" {
        mkfifo "$BATS_TEST_TMPDIR/pipe"
        yes "$(printf '%01000d' 0)" | head -n 1000 | drmq-send "$topic"
        drmq-recv "$topic" -g g --take 1000 >"$BATS_TEST_TMPDIR/pipe" 3>&- &
        exec 5<"$BATS_TEST_TMPDIR/pipe"
        read -r _ <&5
        is_gone() { ! kill -TERM $! 2>/dev/null; } # one that comes before the last was seen is none
        wait_within 10 is_gone
        wait $!
        n=$(($(cat <&5 | wc -l) + 1))
        exec 5<&-
        [ $((n + $(rest_of | wc -l))) -ge 1000 ]
}

@test "an error ends no message in the middle, and what was written is acknowledged" {
        mkfifo "$BATS_TEST_TMPDIR/pipe"
        yes "$(printf '%01000d' 0)" | head -n 100 | drmq-send "$topic" # more than the pipe holds
        drmq-send "$topic-b" x
        drmq-recv "$topic-b" "$topic" -g g >"$BATS_TEST_TMPDIR/pipe" 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        exec 5<"$BATS_TEST_TMPDIR/pipe"
        read -r _ <&5
        drmqctl topics delete "$topic-b" --yes
        wait_until grep -q "$topic-b.*deleted" "$BATS_TEST_TMPDIR/err"
        cat <&5 >"$BATS_TEST_TMPDIR/out"
        exec 5<&-
        wait $! || status=$?
        [ "$status" -eq 7 ]
        [ "$(grep -vx x "$BATS_TEST_TMPDIR/out" | awk 'length != 1000' | wc -l)" -eq 0 ]
        # The line that was read first is the 100th, or it was the x.
        n=$(grep -cvx x "$BATS_TEST_TMPDIR/out")
        n=$((n + $(rest_of | wc -l)))
        [ "$n" -eq 99 ] || [ "$n" -eq 100 ]
}

@test "--idle: a reader that is busy for longer is not taken for the end" {
        mkfifo "$BATS_TEST_TMPDIR/pipe"
        yes "$(printf '%01000d' 0)" | head -n 1000 | drmq-send "$topic"
        drmq-recv "$topic" -g g --idle 500ms >"$BATS_TEST_TMPDIR/pipe" 3>&- &
        exec 5<"$BATS_TEST_TMPDIR/pipe"
        read -r _ <&5
        let_time_pass 1.5 'three times --idle'
        [ "$(cat <&5 | wc -l)" -eq 999 ]
        exec 5<&-
        wait $!
}

@test "--idle: begins when the member has joined, however long the node lets it wait" {
        start_drmqd_as still
        dir=$(drmqd_dir still)
        node=$(cat "$dir/pid")
        export DRMQ_BROKERS=unix:$dir/socket
        seq 4 | drmq-send "$topic"
        kill -STOP "$node"
        member a --idle 500ms --fail-if-empty
        let_time_pass 1.5 'three times --idle'
        kill -CONT "$node"
        wait $!
        cmp "$BATS_TEST_TMPDIR/a" <(seq 4)
        stop_drmqd still
}

@test "a reader that has enough ends it quietly" {
        seq 10 | drmq-send "$topic"
        run_timeout bash -c "set -o pipefail; drmq-recv $topic -g g | head -n 1"
        expect 0
        prints 1
        silent
}

@test "a slow reader keeps what it was given: leases are extended" {
        mkfifo "$BATS_TEST_TMPDIR/pipe"
        yes "$(printf '%01000d' 0)" | head -n 200 | drmq-send "$topic"
        drmq-recv "$topic" -g g --take 200 --lease 1s -n 200 >"$BATS_TEST_TMPDIR/pipe" 3>&- &
        exec 5<"$BATS_TEST_TMPDIR/pipe"
        read -r _ <&5
        run_timeout drmq-recv "$topic" -g g --idle 3s --fail-if-empty
        expect 3
        [ "$(cat <&5 | wc -l)" = 199 ]
        exec 5<&-
        wait $!
}

@test "-P: so many commands run at once, however few messages are handed out at a time" {
        head -c 60000000 /dev/zero | tr '\0' x | fold -w 5000000 | drmq-send "$topic" -z zstd
        run_timeout drmq-recv "$topic" -g g -P 12 -n 12 --exec "date +%s%3N >>'$BATS_TEST_TMPDIR/began'; sleep 3"
        expect 0
        # The last has not waited for one that ended.
        sort -n "$BATS_TEST_TMPDIR/began" | awk 'NR == 1 { first = $1 } END { print $1 - first; exit NR != 12 ? 1 : ($1 - first > 2500) ? 124 : 0 }'
}

@test "patterns: topics that are there, and those that come; dead letters only where they are meant" {
        drmq-send "$topic.a" 1
        drmq-send "dlq.x.$topic" dead
        drmq-recv "$topic.*" "*$topic" -g g -f '%t %v\n' >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        drmq-send "$topic.b" 2
        drmq-send "other-$topic" 3
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 3
        kill $!
        wait $!
        sort "$BATS_TEST_TMPDIR/out" | cmp - <(printf '%s\n' "other-$topic 3" "$topic.a 1" "$topic.b 2")
        [ "$(timeout 30 drmq-recv "dlq.*.$topic" -g g -n 1)" = dead ]
}

@test "patterns: a topic that is deleted ends nothing, and is there again when it is made anew" {
        mkfifo "$BATS_TEST_TMPDIR/go"
        for i in a b; do drmq-send "$topic.$i" "$i"; done
        drmq-recv "$topic.*" -g g -P 2 --exec "read -r v || true; echo \"\$v\"; [ \"\$v\" != a ] || { touch '$BATS_TEST_TMPDIR/began'; read -r _ <'$BATS_TEST_TMPDIR/go'; }" \
                >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        wait_until [ -e "$BATS_TEST_TMPDIR/began" ]
        drmqctl topics delete "$topic.a" --yes
        echo >"$BATS_TEST_TMPDIR/go" # what is said of it then is no failure
        wait_until grep -q "Continuing with the other topics: .*$topic.a.*deleted" "$BATS_TEST_TMPDIR/err"
        drmq-send "$topic.b" later
        drmq-send "$topic.a" anew
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 4
        kill $!
        wait $!
        sort "$BATS_TEST_TMPDIR/out" | cmp - <(printf '%s\n' a anew b later)
        [ "$(grep -cE 'refused|rejected' "$BATS_TEST_TMPDIR/err")" = 0 ]
}

@test "a topic that is still to come is waited for; with -n it is missed" {
        member a
        wait_until grep -q "Topic $topic does not exist; waiting for it" "$BATS_TEST_TMPDIR/a.err"
        drmq-send "$topic" x
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 1
        kill $!
        wait $!
        run_timeout drmq-recv "$topic-2" -g g -n 1
        expect 1
        says "Topic $topic-2 does not exist"
}

@test "--from: where a new group begins; one that there is goes on" {
        seq 10 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g late --from -3 -n 3 | cmp - <(seq 8 10)
        timeout 30 drmq-recv "$topic" -g exact --from 5 -n 1 | cmp - <(seq 6 6)
        timeout 30 drmq-recv "$topic" -g exact --from beginning -n 1 | cmp - <(seq 7 7)
        prints_nothing rest_of now --from end
        drmq-send "$topic" 11
        [ "$(rest_of now)" = 11 ]
}

@test "--json: the delivery, and with --no-commit the lease; what nobody acknowledges comes again" {
        drmq-send "$topic" x
        run_timeout drmq-recv "$topic" -g g --lease 1s --no-commit --json -n 1
        expect 0
        jq -e '.value == "x" and .delivery == 1 and (.lease | test("^[0-9]+(-[0-9]+){4}$"))' <<<"$output"
        run_timeout drmq-recv "$topic" -g g --json -n 1
        jq -e '.value == "x" and .delivery == 2 and (has("lease") | not)' <<<"$output"
        prints_nothing rest_of
}

@test "-f: %d the delivery, %l the lease; nothing for who reads alone" {
        drmq-send "$topic" x
        [[ $(timeout 30 drmq-recv "$topic" -g g --lease 1s --no-commit -n 1 -f '%d %l') =~ ^1\ [0-9]+(-[0-9]+){4}$ ]]
        [ "$(timeout 30 drmq-recv "$topic" -g g -n 1 -f '%d %l')" = '2 ' ]
        [ "$(all_of "$topic" -f '<%d%l>')" = '<>' ]
}

# peek [OPTION]... — what is left to group g, and how it stands.
peek() {
        timeout 30 drmq-recv "$topic" --peek -g g "$@"
}

@test "--peek: what the group has not done, as it stands, and nothing changes by it" {
        seq 20 | drmq-send "$topic"
        drmq-send "$topic" --delay 1h later
        member a --no-commit --take 6 -f '%v %l\n'
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 6
        lease_of() { sed -n "s/^$1 //p" "$BATS_TEST_TMPDIR/a"; }
        drmqctl groups ack "$(lease_of 1)" "$(lease_of 2)" "$(lease_of 4)"
        drmqctl groups nack "$(lease_of 6)" --delay 1h
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 10

        before=$(drmqctl groups describe g --json | jq -c 'del(.. | .oldest_usec?)')
        run_timeout drmq-recv "$topic" --peek -g g -n 5 -f '%v %s %d\n'
        expect 0
        silent
        prints $'3 leased 1\n5 leased 1\n6 backing-off 1\n7 leased 1\n8 leased 1'
        peek | cmp - <(printf '%s\n' 3 5 {6..20} later) # to the end, and no further
        peek -f '%v %s\n' | tail -n 11 | cmp - <(printf '%s new\n' {11..20}; echo later delayed)
        peek --json -n 1 | jq -e '.value == "3" and .state == "leased" and .delivery == 1'
        [ "$(drmqctl groups describe g --json | jq -c 'del(.. | .oldest_usec?)')" = "$before" ]
        kill $!
        wait $!
}

@test "--peek: far behind what is done, by pattern, by partition; what is missing is named" {
        drmqctl topics create "$topic" --partitions 2
        seq 50000 | drmq-send "$topic" --partition 0
        seq 5 | drmq-send "$topic" --partition 1
        member a --no-commit --take 1 -f '%l\n'
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 2 # it keeps the first of each
        timeout 30 drmq-recv "$topic" -g g -n 50000 >"$BATS_TEST_TMPDIR/b"
        peek --partition 0 | cmp - <(echo 1; seq $((50001 - $(peek --partition 0 | tail -n +2 | wc -l))) 50000)
        peek --partition 1 -n 1 | cmp - <(echo 1)
        left=$(drmqctl groups describe g --json | jq "[.partitions[] | select(.topic == \"$topic\") | .lag] | add")
        [ "$(timeout 30 drmq-recv "[t]${topic#t}" --peek -g g | wc -l)" = "$left" ]
        kill $!
        wait $!
        mapfile -t leases <"$BATS_TEST_TMPDIR/a"
        drmqctl groups ack "${leases[@]}"
        rest_of >/dev/null
        run_timeout drmq-recv "$topic" --peek -g g --fail-if-empty
        expect 3
        prints ''

        run_timeout drmq-recv "$topic" --peek -g nobody
        expect 1
        says 'there is no group nobody'
        run_timeout drmq-recv "$topic" nowhere --peek -g g
        expect 1
        says 'Group g has never consumed from nowhere'
        for wrong in '' '-g g --exec true' '-g g --no-commit' '-g g --from 1' '-g g --take 1'; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" --peek $wrong
                expect 2
        done
}

@test "drmqctl groups ack and nack take the lease while its member holds it" {
        seq 2 | drmq-send "$topic"
        member a --no-commit -f '%v %d %l\n'
        wait_until has_lines "$BATS_TEST_TMPDIR/a" 2
        lease_of() { sed -n "s/^$1 //p" "$BATS_TEST_TMPDIR/a" | tail -n 1; }
        drmqctl groups ack "$(lease_of '1 1')"
        drmqctl groups nack "$(lease_of '2 1')"
        wait_until grep -q '^2 2 ' "$BATS_TEST_TMPDIR/a"
        drmqctl groups ack "$(lease_of '2 2')"
        kill $!
        wait $!
        prints_nothing rest_of
}

@test "drmqctl groups ack and nack take the lease when its member has ended" {
        seq 3 | drmq-send "$topic"
        mapfile -t leases < <(timeout 30 drmq-recv "$topic" -g g --no-commit -n 3 -f '%l\n')
        [ "${#leases[@]}" = 3 ]
        prints_nothing rest_of
        drmqctl groups describe g --json |
                jq -e ".member_list[] | select(.topic == \"$topic\") | .leased == 3 and (.connected | not) and .name != null"
        drmqctl groups ack "${leases[0]}" "${leases[1]}"
        drmqctl groups nack "${leases[2]}" --delay 1ms
        run_timeout drmq-recv "$topic" -g g -n 1
        prints 3
        prints_nothing rest_of
}

@test "--delay: a group gets it when it is due, and others before; --ttl: what is too old never" {
        before=$(date +%s%3N)
        drmq-send "$topic" --delay 1h never
        drmq-send "$topic" --delay 1s later
        drmq-send "$topic" --ttl 1ms expired
        drmq-send "$topic" now
        timeout 30 drmq-recv "$topic" -g g -n 2 | cmp - <(printf 'now\nlater\n')
        [ $(($(date +%s%3N) - before)) -ge 1000 ]
}

@test "--single and a group of the same name refuse each other" {
        drmq-send "$topic" x
        timeout 30 drmq-recv "$topic" -g shared -n 1
        run_timeout drmq-recv "$topic" --single -g shared -n 1
        expect 1
        says 'Group shared reads this topic as a consumer group, so a standalone consumer cannot use that name'
        timeout 30 drmq-recv "$topic" --single -g alone -n 1
        run_timeout drmq-recv "$topic" -g alone -n 1
        expect 1
        says "Cannot receive from $topic"
        says 'A standalone consumer has committed offsets for this topic under this name, so a consumer group cannot use it'
}

@test "a group whose dead letters could have no name is refused before there is one" {
        long=$(printf '%0123d' 0)
        drmq-send "$long" x
        run_timeout drmq-recv "$long" -g "g$long" -n 1
        expect 1
        says 'would be longer than 249 characters; use a shorter group name'
        run_timeout drmqctl groups describe "g$long"
        expect 1
        says 'there is no group'
        [ "$(timeout 30 drmq-recv "$long" -g "${long:0:121}" -n 1)" = x ] # that has just room
}

@test "what has no meaning in a group is refused, and says what has" {
        for wrong in '-e --no-commit' '--partition 0' '--read-from leader' '--commit-interval 1s' '--take 0' '--take 65537' \
                '--tries 0' '--backoff 2s:1s' '--backoff x' '--backoff 500us' '--backoff 2d' '--lease 0' '--lease 365d' '--lease 8760h'; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" -g g $wrong
                expect 2
                says 'drmq-recv --help'
        done
        for wrong in --no-commit '--take 1' '--lease 1s' '--tries 1' '--backoff 1s' '--exec true' \
                '--single -g g --no-commit'; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" $wrong
                expect 2
                says 'needs -g, without --single'
        done
        run_timeout drmq-recv 't*'
        expect 2
        says "Topic pattern '.*' needs -g"
}
