#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl shell: on a terminal, and as a script.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        export XDG_STATE_HOME=$BATS_TEST_TMPDIR/state HOME=$BATS_TEST_TMPDIR
}

# on_terminal STEP... — the shell on a terminal, from its first prompt on (lib/terminal.pl).
on_terminal() {
        printf '%s\n' 'see drmq> ' "$@" | timeout 60 "$BATS_TEST_DIRNAME/../../lib/terminal.pl" drmqctl shell
}

# script LINE... — the shell, without a terminal; its status and streams are those of the last run.
script() {
        printf '%s\n' "$@" >"$BATS_TEST_TMPDIR/script"
        run_timeout drmqctl shell <"$BATS_TEST_TMPDIR/script"
}

left_to_do() { # GROUP — what nobody has acknowledged, and how much of it somebody has
        drmqctl groups describe "$1" --json | jq -r '"\(.lag) \(.leased)"'
}
has_left() { [ "$(left_to_do "$1")" = "$2" ]; }
has_no_leases() { [[ $(left_to_do "$1") == *' 0' ]]; }

# ---- On a terminal ----

@test "send, subscribe, poll, quit: each message with its place" {
        on_terminal "type send $topic {\"a\": [1, 2]}\\r" "see $topic/0 0" \
                "type subscribe $topic\\r" 'see drmq> ' \
                'type poll\r' "see $topic/0 0: \\{\"a\": \\[1, 2\\]\\}" \
                'type poll 1 10ms\r' 'see No messages' 'type quit\r' 'end 0'
        [ "$(all_of "$topic")" = '{"a": [1, 2]}' ]
}

@test "what fails is told, and the shell goes on" {
        on_terminal 'type bogus\r' "see Unknown command 'bogus'" 'see drmq> ' \
                "type subscribe $topic-none\\r" 'see there is no such topic' 'see drmq> ' \
                'type poll\r' 'see Not subscribed to any topic' 'see drmq> ' 'type \x04' 'end 0'
}

@test "TAB completes commands, topics and groups" {
        drmqctl topics create "$topic-unicorns" "$topic-universe"
        echo x | drmq-send "$topic-unicorns"
        drmq-recv "$topic-unicorns" -g "herd$BATS_TEST_NUMBER" -n 1
        on_terminal 'type uns\t' 'see unsubscribe $' 'type \x03' 'see drmq> ' \
                'type s\t' 'see send +subscribe +stream +seek +status' 'type \x03' 'see drmq> ' \
                "type sub\\t$topic-un\\t" "see subscribe $topic-uni\$" "type c\\tin herd$BATS_TEST_NUMBER\\t\\r" 'see drmq> ' \
                'type status\r' "see Group: herd$BATS_TEST_NUMBER\\n" "see $topic-unicorns" 'type quit\r' 'end 0'
}

@test "TAB completes groups that read alone, in single mode" {
        echo x | drmq-send "$topic"
        drmqctl groups commit "hermit$BATS_TEST_NUMBER" "$topic" 0
        on_terminal 'type mode single\r' 'see drmq> ' "type subscribe $topic in hermit\\t\\r" 'see drmq> ' \
                'type status\r' "see Group: hermit$BATS_TEST_NUMBER\\n" 'type quit\r' 'end 0'
}

@test "the history is there again, but for what began with a blank" {
        on_terminal "type send $topic one\\r" "see $topic/0 0" "type  send $topic secret\\r" "see $topic/0 1" 'type quit\r' 'end 0'
        diff - "$XDG_STATE_HOME/drmq/history" <<<"send $topic one"$'\nquit'
        [ "$(stat -c %a "$XDG_STATE_HOME/drmq/history")" = 600 ]
        on_terminal 'type \e[A\e[A' "see send $topic one" 'type \r' "see $topic/0 2" 'see drmq> ' 'type \x04' 'end 0'
        [ "$(all_of "$topic" | paste -sd,)" = one,secret,one ]
}

@test "without XDG_STATE_HOME it is in ~/.local/state; where it cannot be kept that is said once" {
        unset XDG_STATE_HOME
        on_terminal 'type help\r' 'see quit +exit the shell' 'type quit\r' 'end 0'
        [ -s ~/.local/state/drmq/history ]
        rm -r ~/.local
        touch ~/.local
        on_terminal 'type help quit\r' 'see Cannot save the history' 'see drmq> ' 'type quit\r' 'end 0'
}

@test "Ctrl-C ends a stream, a poll and a line, not the shell" {
        seq 3 | drmq-send "$topic"
        on_terminal "type subscribe $topic\\r" 'see drmq> ' 'type stream\r' "see $topic/0 2: 3" 'type \x03' 'see drmq> ' \
                'type poll 5 1h\r' 'see poll 5 1h' 'type \x03' 'see drmq> ' \
                'type half a line\x03' 'see drmq> ' 'type status\r' 'see Received: +3' 'signal INT' 'see drmq> ' 'type quit\r' 'end 0'
}

@test "SIGTERM ends it, and so does a terminal that is closed: what was held goes to others" {
        seq 3 | drmq-send "$topic"
        on_terminal 'type autocommit off\r' 'see drmq> ' "type subscribe $topic in g$BATS_TEST_NUMBER\\r" 'see drmq> ' \
                'type poll 2\r' "see $topic/0 1: 2" 'see drmq> ' 'signal TERM' 'end 0'
        wait_until has_left "g$BATS_TEST_NUMBER" '3 0'
        on_terminal "type subscribe $topic in g$BATS_TEST_NUMBER\\r" 'see drmq> ' 'type stream\r' "see $topic/0 2: 3" 'hang up' 'end 129'
        # What was printed may have been acknowledged by then, or not.
        wait_until has_no_leases "g$BATS_TEST_NUMBER"
}

@test "Ctrl-Z stops it with the terminal as it was, and the line is there again" {
        timeout 60 env PS1='$ ' "$BATS_TEST_DIRNAME/../../lib/terminal.pl" bash --norc -i <<'END'
                see \$ $
                type drmqctl shell\r
                see drmq> $
                type sta\x1a
                see Stopped
                see \$ $
                type stty -a | grep -c ' icanon'\r
                see \n1\n
                see \$ $
                type fg\r
                see drmq> sta$
                type tus\r
                see Held: +0
                type quit\r
                see \$ $
                type exit\r
                end 0
END
}

@test "a message cannot change the terminal" {
        printf 'a\e[2Jb\xc2\x9b2J\xc2\xa7\n' | drmq-send "$topic"
        on_terminal "type subscribe $topic\\r" 'see drmq> ' 'type poll\r' 'see a\\x1b\[2Jb\\xc2\\x9b2J§' 'type quit\r' 'end 0'
}

@test "a long line on a terminal" {
        { printf 'send %s ' "$topic" && head -c 100000 /dev/zero | tr '\0' x && printf '\r'; } >"$BATS_TEST_TMPDIR/typed"
        on_terminal "type $BATS_TEST_TMPDIR/typed <" "see $topic/0 0" 'type quit\r' 'end 0'
        [ "$(all_of "$topic" | wc -c)" = 100001 ]
}

# ---- As a script ----

@test "a script: messages are all that is on stdout, and nothing is said" {
        script '# how it goes' '' "send $topic one" "send $topic  two " "subscribe $topic" 'poll 2' 'seek '"$topic"' -1' poll
        expect 0
        prints $'one\n two \n two '
        silent
}

@test "a script ends at the first line that fails, with its status, and goes on behind a dash" {
        script "send $topic 1" bogus "send $topic 2"
        expect 2
        says "Unknown command 'bogus'"
        says 'stopped at line 2'
        script "-subscribe $topic-none" "subscribe $topic-none" "send $topic 3"
        expect 1
        says 'stopped at line 2'
        [ "$(all_of "$topic")" = 1 ]
}

@test "wrong words: 2, and what is meant" {
        wrong() { # LINE PATTERN
                script "$1"
                expect 2
                says "$2"
        }
        wrong "send $topic" "'send' needs TOPIC MESSAGE"
        wrong 'send a/b x' "'a/b' is not a valid topic name"
        wrong 'subscribe' "'subscribe' needs TOPIC"
        wrong "subscribe $topic in a:b" "'a:b' is not a valid group name"
        wrong 'poll x' "Unexpected argument 'x': poll takes a message count"
        wrong 'poll 5s 5' "poll takes a message count"
        wrong 'seek x 1 2' "unexpected argument '2'"
        wrong 'seek x soon' "'soon' is not one of: beginning"
        wrong 'seek x/y 1' "'y' is not a partition number"
        wrong 'mode both' 'neither group nor single'
        wrong 'autocommit maybe' 'neither on nor off'
        wrong 'help bogus' "no command 'bogus'"
        wrong "$(head -c 1000000 /dev/zero | tr '\0' x)" 'Unknown command'
}

@test "a line of a megabyte is a message; one that can be none is refused, not gathered" {
        { printf 'send %s ' "$topic" && head -c 1000000 /dev/zero | tr '\0' x; } >"$BATS_TEST_TMPDIR/line"
        run_timeout drmqctl shell <"$BATS_TEST_TMPDIR/line"
        expect 0
        [ "$(all_of "$topic" | wc -c)" = 1000001 ]
        run_timeout bash -c "{ printf 'send $topic '; head -c 8388609 /dev/zero | tr '\\0' x; } | drmqctl shell"
        expect 1
        says 'Cannot send'
        run_timeout bash -c "tr '\\0' x </dev/zero | drmqctl shell"
        expect 1
        says 'Line 1 exceeds the maximum message size'
}

@test "nobody there: 5; stdin is closed: 1; who reads has gone: 0" {
        run_timeout drmqctl -b "unix:$BATS_TEST_TMPDIR/none" shell <<<"send $topic x"
        expect 5
        run_timeout bash -c 'drmqctl shell <&-'
        expect 1
        says 'Cannot read input'
        seq 100000 | drmq-send "$topic"
        run_timeout bash -c "set -o pipefail; printf '%s\n' 'subscribe $topic' stream | drmqctl shell | head -n 1"
        expect 0
        prints 1
}

@test "a group: printed is acknowledged, in order, and what is left is for others at once" {
        seq 100 | drmq-send "$topic"
        script "subscribe $topic in g$BATS_TEST_NUMBER" poll 'poll 3' status
        expect 0
        prints $'1\n2\n3\n4'
        says '^Group'$'\t'"g$BATS_TEST_NUMBER\$"
        [ "$(drmq-recv "$topic" -g "g$BATS_TEST_NUMBER" -n 96 | paste -sd,)" = "$(seq 5 100 | paste -sd,)" ]
        [ "$(drmqctl groups describe "g$BATS_TEST_NUMBER" --json | jq .redelivered)" = 0 ]
}

@test "autocommit off: commit, ack and nack say what becomes of messages" {
        local group=g$BATS_TEST_NUMBER
        seq 6 | drmq-send "$topic"
        script "subscribe $topic in $group" 'autocommit off' 'poll 5' 'ack 1 3' "nack $topic/0 0 10ms" 'ack 7'
        expect 1
        prints "$(seq 5)"
        says 'No held message has offset 7'
        wait_until has_left "$group" '4 0'
        script "subscribe $topic in $group" 'autocommit off' 'poll 4' ack
        expect 0
        [ "$(sort <<<"$output" | paste -sd,)" = 1,3,5,6 ]
        [ "$(left_to_do "$group")" = '0 0' ]
        script "subscribe $topic in $group" 'autocommit off' "send $topic 7" poll commit "seek $topic 0"
        expect 1
        prints 7
        says 'groups reset'
        [ "$(left_to_do "$group")" = '0 0' ]
}

@test "a group that is paused: why nothing comes" {
        local group=g$BATS_TEST_NUMBER
        seq 2 | drmq-send "$topic"
        timeout 30 drmq-recv "$topic" -g "$group" -n 1
        drmqctl groups pause "$group"
        script "subscribe $topic in $group" 'poll 1s' 'poll 100ms'
        expect 0
        prints ''
        says "Group $group is paused on $topic \\(by a person\\).*drmqctl groups resume $group $topic"
        [ "$(grep -c paused <<<"$stderr")" = 1 ]
}

@test "a stream goes on beside what is held" {
        seq 60 | drmq-send "$topic"
        run_timeout bash -c "set -o pipefail
                printf '%s\n' 'subscribe $topic in g$BATS_TEST_NUMBER' 'autocommit off' 'poll 20' 'autocommit on' stream |
                drmqctl shell | head -n 60"
        expect 0
        prints "$(seq 60)"
}

@test "single mode: a position that is kept, and committed by hand" {
        local group=s$BATS_TEST_NUMBER
        seq 9 | drmq-send "$topic"
        script 'mode single' "subscribe $topic in $group" 'poll 2' 'autocommit off' poll
        expect 0
        prints $'1\n2\n3'
        script 'mode single' "subscribe $topic in $group" 'autocommit off' 'poll 2' commit poll
        prints $'3\n4\n5'
        script 'mode single' "subscribe $topic in $group" poll "commit $topic 8" "unsubscribe $topic" "subscribe $topic in $group" poll
        prints $'5\n9'
        script 'mode single' "subscribe $topic in $group" ack
        expect 1
        script "subscribe $topic in $group"
        expect 1
        says 'Cannot subscribe'
        script "subscribe $topic" 'mode single'
        expect 1
        says 'unsubscribe first'
}

@test "JSON, as drmq-recv has it" {
        echo x | drmq-send "$topic" -k key -H a=b
        run_timeout drmqctl shell --json <<<"subscribe $topic in g$BATS_TEST_NUMBER"$'\nautocommit off\npoll'
        expect 0
        jq -e '.value == "x" and .key == "key" and .headers.a == "b" and .delivery == 1 and (.lease | type == "string")' <<<"$output"
}

@test "SIGINT ends a stream, and the script goes on; what is held keeps its lease while it waits for a line" {
        local group=g$BATS_TEST_NUMBER
        seq 2 | drmq-send "$topic"
        mkfifo "$BATS_TEST_TMPDIR/in"
        drmqctl shell <"$BATS_TEST_TMPDIR/in" >"$BATS_TEST_TMPDIR/out" 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        local pid=$!
        exec 5>"$BATS_TEST_TMPDIR/in"
        printf '%s\n' "subscribe $topic in $group" 'autocommit off' stream >&5
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 2
        kill -INT $pid
        printf '%s\n' 'ack 0' status >&5
        wait_until grep -q '^Held' "$BATS_TEST_TMPDIR/err"
        [ "$(left_to_do "$group")" = '1 1' ]
        kill -INT $pid
        exec 5>&-
        wait $pid || status=$?
        [ "$status" = 130 ]
        grep -q 'script was interrupted at line' "$BATS_TEST_TMPDIR/err"
        wait_until has_left "$group" '1 0'
}

@test "its line editor is linked by drmqctl alone" {
        ldd "$DRMQ_BUILD/bin/drmqctl" | grep -q libedit
        for file in "$DRMQ_BUILD"/bin/drmq{d,-send,-recv,-snapshot} "$DRMQ_BUILD/lib/libdrmq.so.0"; do
                run ! grep -q libedit < <(ldd "$file")
        done
}
