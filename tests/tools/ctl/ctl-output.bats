#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What drmqctl and drmq-snapshot print: --table, labels and piped keys, the order of top, warnings and write errors.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
group=g$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() { [ -z "${child:-}" ] || kill "$child" 2>/dev/null || true; }

# The keys of a record on stdin, as the man pages list them.
keys() { sed '/^$/,$d' | cut -f 1 | paste -sd , | sed 's/,/, /g'; }
is_documented() { # PAGE KEYS
        sed 's/ ([^)]*)//g' "$BATS_TEST_DIRNAME/../../../man/$1" | grep -qxF "$2."
}

@test "--table prints headers and units in a pipe" {
        head -c 3000 /dev/urandom | base64 -w 0 | drmq-send "$topic"
        drmqctl topics list --table | head -n 1 | grep -E '^TOPIC +PARTITIONS +CREATED +MESSAGES +SIZE +POLICY$'
        drmqctl topics describe "$topic" --table | grep -E '^ +Size: [0-9.]+K$'
        drmqctl topics describe "$topic" | grep -P '^Bytes\t[0-9]+$'
        drmqctl top --table --interval 100ms | grep -E '^TOPIC +IN/S'
        drmqctl log dump "$(drmqd_dir)/data" --table | head -n 1 | grep -P '^SHARD\tINDEX\t'
        drmqctl log verify "$(drmqd_dir)/data" --table | head -n 1 | grep -P '^KIND\tFILE\t'
        printf '%s\n' "subscribe $topic" poll | drmqctl shell --table | grep -q "^$topic/0 0: "
        drmq-snapshot create --name "$topic"
        drmq-snapshot list --table | head -n 1 | grep -E '^NAME +CREATED +FILES +SIZE'
        drmq-snapshot list | head -n 1 | grep -P "^$topic\t"

        drmqctl watch --table >"$BATS_TEST_TMPDIR/events" 3>&- &
        child=$!
        wait_until grep -P '^TIME +\tEVENT$' "$BATS_TEST_TMPDIR/events"
}

@test "--table is rejected where it cannot work" {
        for words in 'drmqctl nodes --json' 'drmq-snapshot list --json' 'drmqctl metrics' 'drmqctl log dump . --groups'; do
                # shellcheck disable=SC2086
                run_timeout $words --table
                expect 2
                says 'table'
        done
}

@test "labels are for people; piped keys stay as released, and are documented" {
        seq 3 | drmq-send "$topic"
        drmq-recv "$topic" -g "$group" -n 1
        drmq-snapshot create --to "$BATS_TEST_TMPDIR/a"

        found=$(drmqctl groups describe "$group" | keys)
        [[ $found == 'Group, Kind, Members, Lag, In flight, Given back, Delayed, Acknowledged, Redelivered, Dead letters, '\
'Expired, Lost, Dying, Held up by, Paused, Lease, Tries, Back-off, Up to'* ]]
        is_documented drmqctl.1 "$found"
        found=$(drmqctl groups why "$group" "$topic" 0 | keys)
        [[ $found == 'Group, Topic, Partition, Offset, State, Meaning, Deliveries, Failures, Member, For'* ]]
        is_documented drmqctl.1 "$found"
        found=$(drmq-snapshot verify "$BATS_TEST_TMPDIR/a" | keys)
        [[ $found == 'Archive, Whole, Snapshot, Created, Files, Size'* ]]
        is_documented drmq-snapshot.1 "$found"
        is_documented drmq-snapshot.1 "$(drmq-snapshot inspect "$BATS_TEST_TMPDIR/a" | keys)"
        is_documented drmqctl.1 "$(drmqctl topics describe "$topic" | keys)"

        run_timeout drmqctl groups describe "$group" --table
        [[ $output == *$'\n Awaiting redelivery: '[0-9]* ]]
        [[ $output == *$'\n        Max attempts: '* && $output != *Dying* ]]
        drmqctl groups why "$group" "$topic" 0 --table | grep 'Time left: '
        drmq-snapshot verify "$BATS_TEST_TMPDIR/a" --table | grep 'Intact: yes'
}

was_first() { # GROUP
        jq -es --arg group "$1" 'any(.groups[0].group == $group)' "$BATS_TEST_TMPDIR/reports" >/dev/null
}

@test "top puts a busy group before an idle one with more lag" {
        seq 100 | drmq-send "$topic"
        drmqctl groups commit a-idle "$topic" 0
        drmqctl groups commit z-standalone "$topic" 50
        drmq-recv "$topic" -g z-shared -n 50 >/dev/null
        drmqctl top --json -n 1000 --interval 100ms >"$BATS_TEST_TMPDIR/reports" 3>&- &
        child=$!
        wait_until was_first a-idle
        drmq-recv "$topic" -g z-shared -n 10
        wait_until was_first z-shared
        # The step is larger than that of z-shared, because one interval may contain both.
        drmqctl groups commit z-standalone "$topic" 90
        wait_until was_first z-standalone
}

@test "top says how many rows do not fit" {
        start_drmqd_as top
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/top/socket
        child=$(cat "$(drmqd_dir top)/pid")
        seq -f '{"topic":"t%g","value":"x"}' 20 | drmq-send t1 --json
        for i in {1..8}; do drmqctl groups commit "g$i" t1 0; done
        on_screen() { # LINES PATTERN
                printf '%s\n' "see $2" 'type q' 'end 0' | lines=$1 timeout 60 "$BATS_TEST_DIRNAME/../../lib/terminal.pl" drmqctl top
        }
        # Of 24 lines, 11 are rows: 1 node, 2 replicas, 3 topics, 4 groups and 1 user.
        on_screen 24 '(?s)\nt11 .*\ng4 .*\nuid:.*\nHidden: 17 topics, 4 groups +q: quit'
        on_screen 2 'Hidden: 1 node, 2 replicas, 20 topics, 8 groups, 1 user'
        on_screen 45 '(?s)\nt9 .*\ng8 .*\nq: quit'
        stop_drmqd top
}

dead_letter() {
        echo poison | drmq-send "$topic"
        drmq-recv "$topic" -g "$group" --tries 1 --exec false -n 1 || true
        wait_until has_dead_letter
}
has_dead_letter() { [ "$(drmqctl dlq list "$group" | cut -f 3)" = 1 ]; }

@test "dlq redrive needs --all-groups if other groups would get the messages again" {
        drmqctl help dlq redrive | tr '\n' ' ' | grep 'Groups that had already finished'
        dead_letter
        drmqctl topics alter "$topic" --partitions 3
        drmq-recv "$topic" -g "$group-mail" -n 1
        drmqctl groups commit "$group-audit" "$topic" 1 --partition 0
        echo x | drmq-send "$topic-other"
        drmq-recv "$topic-other" -g "$group-unrelated" -n 1

        run_timeout drmqctl dlq redrive "$group" "$topic"
        expect 1
        says "finished them: $group-mail, $group-audit\\. .*drmqctl dlq retry $group $topic.*--all-groups"
        has_dead_letter

        run_timeout drmqctl dlq redrive "$group" "$topic" --all-groups
        expect 0
        silent
        run_timeout drmq-recv "$topic" -g "$group-mail" -n 1
        prints poison
}

@test "dlq redrive shortens a long list of groups" {
        dead_letter
        for i in {1..3}; do drmqctl groups commit "$(printf %0100d "$i")" "$topic" 1; done
        run_timeout drmqctl dlq redrive "$group" "$topic"
        expect 1
        says 'finished them: 0+1, 0+2 and more\.'
}

@test "groups resume on a standalone consumer does not speak of pausing it" {
        echo x | drmq-send "$topic"
        drmqctl groups commit "$group" "$topic" 1
        run_timeout drmqctl groups resume "$group"
        expect 1
        says "Cannot resume group $group: .*standalone consumer, which has no pause to end; start the consumer"
        run_timeout drmqctl groups pause "$group"
        expect 1
        says 'cannot be paused'
}

@test "output that cannot be written is an error" {
        echo x | drmq-send "$topic"
        for command in 'drmqctl topics list' 'drmqctl metrics' 'drmqctl watch' 'drmqctl top --interval 100ms' \
                "drmqctl log dump $(drmqd_dir)/data" 'drmq-snapshot create --to -'; do
                for redirection in '>/dev/full' '>&-'; do
                        run_timeout sh -c "$command $redirection"
                        expect 1
                        says 'Cannot write to stdout: (No space left|Bad file descriptor)'
                done
        done
}
