#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Names: lists of topics on stdin, and the rule that every tool states when it rejects a name.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

n_topics() { drmqctl topics list | grep -c "^$topic-" || true; }
has_topics() { [ "$(n_topics)" = "$1" ]; }

@test "topics create - reads a file that was written on Windows" {
        run_timeout drmqctl topics create - <"$BATS_TEST_DIRNAME/../../cases/topics-windows.txt"
        expect 0
        silent
        [ "$(drmqctl topics list | cut -f 1 | grep -v '^t[0-9]' | sort | xargs)" = 'billing orders' ]
}

@test "topics create - warns if its input is empty" {
        run_timeout drmqctl topics create - </dev/null
        expect 0
        says 'stdin contains no names'
}

@test "topics create - rejects an endless line, and says how far it got" {
        run_timeout drmqctl topics create - < <(
                seq -f "$topic-%g" 1000
                tr '\0' x </dev/zero
        )
        expect 7
        says "Line 1001: 'x{80}\.\.\.' is not a valid topic name: use 1 to 249 "
        says '1000 topics were created; the rest of the input was skipped'
        has_topics 1000
}

@test "topics create - does not take a read error for the end of its input" {
        run_timeout drmqctl topics create - <"$BATS_TEST_TMPDIR"
        expect 1
        says 'Cannot read line 1 of stdin: Is a directory'
        run_timeout sh -c 'drmqctl topics create - <&-'
        expect 1
        says 'Cannot read line 1 of stdin: Bad file descriptor'
}

@test "topics create - does not take a signal for the end of its input" {
        local code=0

        mkfifo "$BATS_TEST_TMPDIR/names"
        drmqctl topics create - <"$BATS_TEST_TMPDIR/names" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        pid=$!
        exec 5>"$BATS_TEST_TMPDIR/names"
        seq -f "$topic-%g" 1000 >&5
        printf '%s' "$topic-partial" >&5
        wait_until has_topics 1000
        kill -TERM "$pid"
        exec 5>&-
        wait "$pid" || code=$?
        [ "$code" = 143 ]
        has_topics 1000
}

# rejects RULE — each line on stdin is a shell command that fails and states the rule.
rejects() {
        local command commands

        mapfile -t commands
        for command in "${commands[@]}"; do
                echo "$command"
                run_timeout sh -c "$command" </dev/null
                [ "$status" -ne 0 ]
                says "$1"
        done
}

@test "a rejected topic name states the rule" {
        rejects "not a valid topic name: use 1 to 249 ASCII letters, digits, '.', '_' or '-' \(but not just" <<'END'
drmq-send a/b
echo '{"topic":"a/b","value":"x"}' | drmq-send t --json
drmq-recv a/b
drmq-recv t -g g --exec cat --to a/b
drmqctl topics create ..
drmqctl topics create "$(printf %03000d 0)"
drmqctl topics create t --with a/b
drmqctl topics describe "$(printf %03000d 0)"
drmqctl topics delete a/b --yes
drmqctl topics alter a/b --partitions 2
drmqctl offsets a/b
drmqctl dlq show g a/b
drmqctl groups commit g a/b 0 --partition 0
echo send a/b x | drmqctl shell
echo subscribe a/b | drmqctl shell
echo subscribe a/b in g | drmqctl shell
END
}

@test "a rejected group name states the rule" {
        drmqctl topics create "$topic"
        export topic
        rejects "not a valid group name: use 1 to 249 ASCII letters, digits, '.', '_' or '-'" <<'END'
drmq-recv "$topic" -g a:b
drmqctl groups describe a:b
drmqctl groups pause a:b
drmqctl groups delete a:b --yes
drmqctl groups commit a:b "$topic" 0
drmqctl groups reset a:b "$topic" --to end
drmqctl groups why a:b "$topic" 0
drmqctl dlq list a:b
drmqctl dlq redrive a:b "$topic"
echo subscribe "$topic" in a:b | drmqctl shell
END
}

@test "a rejected snapshot or node name states the rule" {
        rejects "not a valid snapshot name: use 1 to 64 ASCII letters, digits, '.', '_' or '-' \(but no '.' at" <<'END'
drmq-snapshot create --name .hidden
drmq-snapshot delete "$(printf %065d 0)"
END
        rejects 'up to 249 .*letters, digits, dots, dashes and underscores' <<'END'
drmqd --check-config --node a/b
drmqd --check-config --node ..
END
}
