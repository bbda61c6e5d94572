#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --exec: a command for each message, whose exit status says what becomes of it.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() {
        stop_drmqd
        [ ! -d "$(drmqd_dir shards)" ] || stop_drmqd shards
}

# work COMMAND [OPTION]... — as a member of group g, on $topic, until nothing came for a while.
work() {
        run_timeout drmq-recv "$topic" -g g --backoff 10ms:20ms --idle 500ms --exec "$@"
}

dead_letters() {
        timeout 30 drmq-recv "dlq.g.$topic" -e 2>/dev/null
}

has_exited() { ! kill -0 "$1" 2>/dev/null; }

# stop_with_signals N PID: delivers SIGTERM exactly N times, and returns the exit status of the process.
stop_with_signals() {
        for _ in $(seq "$1"); do
                # The kernel merges a signal with one that is still pending.
                wait_until grep -qx 'ShdPnd:.0*' "/proc/$2/status" || return
                kill -TERM "$2"
        done
        wait_until has_exited "$2" || return
        wait "$2"
}

@test "the value is on stdin, the rest in the environment" {
        drmqctl topics create "$topic" --partitions 2
        drmq-send "$topic" --json <<<'{"key":"K","value":"a\nb","partition":1,"timestamp":77}'
        # shellcheck disable=SC2016
        work 'cat; echo "|$DRMQ_TOPIC $DRMQ_PARTITION $DRMQ_OFFSET $DRMQ_KEY $DRMQ_TIMESTAMP $DRMQ_DELIVERY"'
        expect 0
        prints "a
b|$topic 1 0 K 77 1"
        silent
}

@test "DRMQ_KEY is not there without a key, or with one that no variable can hold" {
        DRMQ_KEY=old drmq-send "$topic" 1
        printf 'a\0b:2\n' | drmq-send "$topic" -K :
        # shellcheck disable=SC2016
        DRMQ_KEY=old work 'echo "$(cat) ${DRMQ_KEY-none}"'
        prints $'1 none\n2 none'
}

@test "exit 0 acknowledges" {
        seq 20 | drmq-send "$topic"
        work 'cat; echo' -P 4
        expect 0
        sort -n <<<"$output" | cmp - <(seq 20)
        work 'echo again'
        prints ''
}

@test "a failure comes again, up to --tries, then it is a dead letter" {
        seq 2 | drmq-send "$topic"
        # shellcheck disable=SC2016
        work 'read -r v || true; echo "$v $DRMQ_DELIVERY"; [ "$v" = 2 ]' --tries 3
        expect 1
        [ "$(sort <<<"$output")" = $'1 1\n1 2\n1 3\n2 1' ]
        says "Message 0 of $topic/0, delivery 1: the command failed with exit status 1"
        [ "$(dead_letters)" = 1 ]
}

@test "exit 100: a dead letter at once" {
        drmq-send "$topic" x
        work 'echo once; exit 100'
        expect 1
        prints once
        [ "$(dead_letters)" = x ]
}

@test "a command that is killed has failed" {
        drmq-send "$topic" x
        # shellcheck disable=SC2016
        work '[ "$DRMQ_DELIVERY" = 2 ] || kill -9 $$; echo done'
        expect 0
        prints 'done'
        says 'killed by signal 9'
}

@test "a command that cannot be run: said once, status 1, and no try is used up" {
        seq 20 | drmq-send "$topic"
        for command in ./does-not-exist /etc/passwd; do
                work "$command" -P 8 --tries 1
                expect 1
                # shellcheck disable=SC2154 # bats sets it
                [ "$(grep -c 'The command cannot be run' <<<"$stderr")" = 1 ]
                # The shell says it, too: once, but where the first one takes so long that others begin.
                [ "$(grep -c '^sh: ' <<<"$stderr")" -le 8 ]
        done
        work 'cat; echo' --tries 1
        prints "$(seq 20)"
        [ -z "$(dead_letters)" ]
}

@test "a command that does not read: nothing happens, however large the message is" {
        head -c 8000000 /dev/zero >"$BATS_TEST_TMPDIR/large"
        drmq-send "$topic" --file "$BATS_TEST_TMPDIR/large" "$BATS_TEST_TMPDIR/large"
        # shellcheck disable=SC2016
        work '[ "$DRMQ_OFFSET" = 0 ] || wc -c'
        expect 0
        prints 8000000
        silent
}

@test "what commands print is whole, message by message" {
        seq 40 | drmq-send "$topic"
        # shellcheck disable=SC2016
        work 'for i in 1 2 3; do echo "$DRMQ_OFFSET"; done; [ $((DRMQ_OFFSET % 10)) != 0 ] || yes "$DRMQ_OFFSET" | head -n 500000' -P 8
        expect 0
        [ "$(uniq <<<"$output" | wc -l)" = 40 ]
        [ "$(wc -l <<<"$output")" = 2000120 ]
}

@test "a command that prints much needs no memory" {
        seq 3 | drmq-send "$topic"
        # shellcheck disable=SC2016
        for n in 1 3; do
                run_timeout bash -c "set -o pipefail; ulimit -v 200000; drmq-recv $topic -g g$n -P $n -n 3 \
                        --exec 'head -c 300000000 /dev/zero' | wc -c"
                expect 0
                prints 900000000
        done
}

@test "a reader that has enough ends a command that prints for ever" {
        seq 3 | drmq-send "$topic"
        run_timeout bash -c "set -o pipefail; drmq-recv $topic -g g --exec 'yes' -P 2 | head -n 1"
        expect 0
        prints y
        silent
        work 'cat; echo' --tries 1
        prints "$(seq 3)"
}

@test "what lies in one compressed batch is shared among all workers" {
        drmqctl topics create "$topic"
        workers=()
        for i in {1..8}; do
                drmq-recv "$topic" -g g --exec 'sleep 0.1; cat; echo' >"$BATS_TEST_TMPDIR/worker-$i" 2>/dev/null 3>&- &
                workers+=($!)
        done
        are_there() { drmqctl groups list --json | jq -se "any(.[]; .topic == \"$topic\" and .members == 8)" >/dev/null; }
        wait_until are_there
        seq 160 | drmq-send "$topic" -z zstd
        are_done() { [ "$(cat "$BATS_TEST_TMPDIR"/worker-* | wc -l)" -ge 160 ]; }
        wait_until are_done
        kill "${workers[@]}"
        wait "${workers[@]}"

        sort -n "$BATS_TEST_TMPDIR"/worker-* | cmp - <(seq 160)
        for i in {1..8}; do [ "$(wc -l <"$BATS_TEST_TMPDIR/worker-$i")" -ge 10 ]; done # 20, more or less
}

@test "while a command runs, its lease is extended" {
        drmq-send "$topic" x
        drmq-recv "$topic" -g g --lease 1s -n 1 --exec "echo >'$BATS_TEST_TMPDIR/began'; sleep 3; echo first" >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until [ -e "$BATS_TEST_TMPDIR/began" ]
        work 'echo second' --idle 4s
        prints ''
        wait $!
        [ "$(cat "$BATS_TEST_TMPDIR/out")" = first ]
}

@test "who waits for a command takes no processor time" {
        drmq-send "$topic" x
        TIMEFORMAT='%U %S'
        { time timeout 30 drmq-recv "$topic" -g g --idle 300ms --exec 'sleep 2'; } 2>"$BATS_TEST_TMPDIR/time"
        awk '{ print; exit $1 + $2 > 0.5 }' "$BATS_TEST_TMPDIR/time"
}

@test "a command that never ends keeps its message, and holds up no other" {
        seq 20 | drmq-send "$topic"
        # shellcheck disable=SC2016
        drmq-recv "$topic" -g g -P 2 --lease 1s --exec 'read -r v; [ "$v" != 3 ] || exec tail -f /dev/null; echo "$v"' \
                >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_within 10 has_lines "$BATS_TEST_TMPDIR/out" 19
        work 'cat; echo' --idle 2s
        prints ''
        grep -vx 3 <(seq 20) | cmp - <(sort -n "$BATS_TEST_TMPDIR/out")
        stop_with_signals 2 $!
        work 'cat; echo' --tries 1
        prints 3
}

@test "SIGTERM: takes no more, waits for what runs, and leaves" {
        mkfifo "$BATS_TEST_TMPDIR/go"
        seq 3 | drmq-send "$topic"
        drmq-recv "$topic" -g g --exec "echo begun; read -r _ <$BATS_TEST_TMPDIR/go; cat; echo" \
                >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        kill -TERM $!
        # The others have what it had taken ahead, at once.
        run_timeout drmq-recv "$topic" -g g -n 2 --exec 'cat; echo'
        prints $'2\n3'
        echo >"$BATS_TEST_TMPDIR/go"
        wait $!
        cmp "$BATS_TEST_TMPDIR/out" <(printf 'begun\n1\n')
        work 'echo again'
        prints ''
}

@test "a second signal is passed on, and the message is given back without using up a try" {
        drmq-send "$topic" x
        drmq-recv "$topic" -g g --tries 1 --exec 'echo begun; tail -f /dev/null; echo never' >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        stop_with_signals 2 $!
        cmp "$BATS_TEST_TMPDIR/out" <(echo begun)
        work 'cat; echo' --tries 1
        prints x
}

@test "a third signal kills a command that ignores the second" {
        drmq-send "$topic" x
        drmq-recv "$topic" -g g --tries 1 --exec 'trap "" TERM; echo begun; tail -f /dev/null' >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        stop_with_signals 3 $!
        work 'cat; echo' --tries 1
        prints x
}

@test "a worker that is killed: its message goes to another" {
        drmq-send "$topic" x
        drmq-recv "$topic" -g g --exec 'echo begun; exec sleep 5' >"$BATS_TEST_TMPDIR/out" 3>&- &
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 1
        kill -9 $!
        wait $! || true
        run_timeout drmq-recv "$topic" -g g -n 1 --exec 'cat; echo'
        prints x
}

@test "a job that kills its workers ends, and no job ends without having started" {
        cd "$BATS_TEST_TMPDIR"
        drmqctl topics create "$topic" --partitions 4
        drmq-send "$topic" --partition 0 poison
        for tries in 1 2; do
                group=g$tries
                : >ran
                # The good jobs arrive while the poison runs, so that the worker only fetches them.
                for ((i = 0; i < tries; i++)); do
                        drmq-recv "$topic" -g "$group" --tries "$tries" --take 4 --exec 'cat >>ran; echo >>ran; exec sleep 100' 3>&- &
                        wait_until has_lines ran $((i + 1))
                        [ "$tries" != 1 ] || for n in 1 2 3; do drmq-send "$topic" --partition "$n" "good$n"; done
                        kill -9 $!
                        wait $! || true
                done
                run_timeout drmq-recv "$topic" -g "$group" -e --exec 'cat; echo'
                expect 0
                done_here=$output
                is_complete() { [ "$({ all_of "dlq.$group.$topic" 2>/dev/null; echo "$done_here"; } | grep -c .)" = 4 ]; }
                wait_until is_complete
                run ! grep -vxFf ran <(all_of "dlq.$group.$topic" 2>/dev/null)
        done
        [ "$(all_of "dlq.g1.$topic")" = poison ]
}

@test "--to: the output is one message, without its last newline; none where there is none" {
        drmqctl topics create "$topic" --partitions 3
        drmq-send "$topic" --json <<<'{"key":"K","value":"a\nb\n","partition":2}'
        drmq-send "$topic" --partition 1 empty
        drmq-send "$topic" --partition 0 newline
        # shellcheck disable=SC2016
        work 'case $DRMQ_PARTITION in 2) cat;; 1) ;; 0) echo;; esac' --to "$topic-out"
        expect 0
        prints ''
        silent
        all_of "$topic-out" --json | jq -c '[.partition, .key, .value]' | sort | cmp - <(printf '%s\n' '[0,null,""]' '[2,"K","a\nb"]')
        work 'echo again' --to "$topic-out"
        [ "$(all_of "$topic-out" -f '%o\n' | wc -l)" = 2 ]
}

@test "--to: what a command that fails has printed is not sent" {
        drmq-send "$topic" x
        # shellcheck disable=SC2016
        work 'echo "$DRMQ_DELIVERY"; [ "$DRMQ_DELIVERY" = 3 ]' --to "$topic-out"
        expect 0
        [ "$(all_of "$topic-out")" = 3 ]
}

@test "--to: more than a message holds is a failure" {
        drmq-send "$topic" x
        work 'yes' --to "$topic-out" --tries 2
        expect 1
        says 'printed more than the 8M limit for a message'
        [ "$(dead_letters)" = x ]
}

@test "--to: a topic on another shard is named before a command has run, and nothing is taken" {
        start_drmqd_as shards
        DRMQ_BROKERS=unix:$(drmqd_dir shards)/socket
        drmqctl topics create "$topic"
        drmqctl shards add
        is_made_apart() { # once the shard is there
                drmqctl topics create "$topic-out"
                [ "$(drmqctl topics describe "$topic-out" --json | jq '.partitions[0].shard')" = 2 ] || ! drmqctl topics delete "$topic-out" --yes
        }
        wait_until is_made_apart
        seq 3 | drmq-send "$topic"
        work "touch '$BATS_TEST_TMPDIR/ran'; cat" --to "$topic-out" --tries 1
        expect 1
        says "topic $topic-out is on shard 2, but the same partition of $topic is on shard 1"
        says "drmqctl topics create TOPIC --partitions 1 --with $topic"
        [ ! -e "$BATS_TEST_TMPDIR/ran" ]
        run_timeout drmqctl groups describe g
        expect 1 # it has not even begun
        # Of what a pattern matches the others go on.
        drmqctl topics create "$topic-b" --with "$topic-out"
        echo b | drmq-send "$topic-b"
        run_timeout drmq-recv "$topic" "$topic-[b]" -g g --idle 500ms --exec cat --to "$topic-with" # which it makes where it has to be
        expect 0
        says "topic $topic-with is on shard 1, but the same partition of $topic-b is on shard 2"
        all_of "$topic-with" | cmp - <(seq 3)
        [ -z "$(dead_letters)" ]
}

@test "--to: a topic with fewer partitions is refused before a command has run" {
        drmqctl topics create "$topic" --partitions 2
        drmqctl topics create "$topic-out" --with "$topic" --partitions 1
        drmq-send "$topic" --partition 0 x
        work "touch '$BATS_TEST_TMPDIR/ran'; cat" --to "$topic-out" --tries 1
        expect 1
        says "topic $topic has 2 partitions, but $topic-out has only 1"
        [ ! -e "$BATS_TEST_TMPDIR/ran" ]
}

@test "--to: each once, though workers are killed at any time" {
        seq 300 | drmq-send "$topic"
        drmqctl topics create "$topic-out" --with "$topic"
        n_out() { all_of "$topic-out" | wc -l; }
        for ((i = 1; i <= 5; i++)); do
                drmq-recv "$topic" -g g -P 2 --exec cat --to "$topic-out" 3>&- &
                has_done() { [ "$(n_out)" -ge $((i * 20)) ]; }
                wait_until has_done
                kill -9 $!
                wait $! || true
        done
        run_timeout drmq-recv "$topic" -g g -P 4 --idle 2s --exec cat --to "$topic-out" --tries 100
        expect 0
        all_of "$topic-out" | sort -n | cmp - <(seq 300)
}

@test "usage: what does not go together" {
        for wrong in '--to x' '-P 2' '--exec true --to a/b' '--exec true -P 0' '--exec true --json' \
                '--exec true --no-commit' "--exec true --to $topic"; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" -g g $wrong
                expect 2
                says 'drmq-recv --help'
        done
}
