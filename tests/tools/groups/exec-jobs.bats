#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --exec as a job runner that is left alone: input, outcomes, large outputs and cancellation.
# shellcheck disable=SC2016,SC2154 # the commands of --exec expand their own variables; bats sets $stderr

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() {
        touch go
        stop_workers
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

work() { run_timeout drmq-recv "$topic" -g "${group:-g}" --backoff 1ms:1ms --exec "$@"; }
has_letters() { [ "$(drmqctl dlq list g "$topic" --json | jq .messages)" = "$1" ]; }
has_unfinished() { [ "$(drmq-recv "$topic" --peek -g g -f '%o\n' | xargs)" = "$*" ]; }
has_state() { drmqctl jobs show --group g "$topic" "$1" --json | jq -e ".state == \"$2\"" >/dev/null; }

@test "the environment has the id or position, the task, and an attempt that snoozes do not raise" {
        drmq-send "$topic" --id 'backup 17' -H drmq-task=nightly x
        work 'echo "$DRMQ_JOB/$DRMQ_TASK/$DRMQ_ATTEMPT"; exit $((3 - DRMQ_DELIVERY))' --snooze-status 2:1ms -n 3
        prints "$(printf 'backup 17/nightly/%s\n' 1 1 2)"
        drmq-send "$topic" y
        DRMQ_JOB=outer DRMQ_TASK=outer work 'echo "$DRMQ_JOB/${DRMQ_TASK-none}/$DRMQ_ATTEMPT"' -n 1
        prints 0:1/none/1
}

@test "--feed arg passes any text as one argument, and other values become dead letters" {
        values=('$(touch ran); `touch ran` "a  b" *' '-n' $'two\nlines\n' $'\xff' "$(printf '%131071s' x)")
        printf '%s\0' "${values[@]}" >wanted
        printf 'a\0b' >nul
        printf '%131072s' x >long
        drmq-send "$topic" --file nul long /dev/null
        drmq-send "$topic" --tombstone key
        drmq-send "$topic" -0 <wanted
        for mode in '' --ordered; do
                : >got
                # shellcheck disable=SC2086
                group=${mode:+o} work '[ $# = 1 ] && { cat; printf "%s\0" "$1"; } >>got' --feed arg -e $mode
                expect 1
                says '^drmq-recv: 4 jobs have failed'
                says 'the value is empty, and .1 would be too; the message becomes a dead letter'
                says 'NUL byte as an argument; the message becomes a dead letter'
                cmp wanted got
        done
        [ ! -e ran ]
        wait_until has_letters 4
        drmqctl dlq show g "$topic" --json | jq -r .stderr | grep 'too long for an argument'
}

@test "--feed line ends the value with one newline" {
        drmq-send "$topic" a $'b\n' '' $'c\nd'
        work 'while read -r x; do printf "<%s>" "$x"; done' --feed line -e
        prints '<a><b><><c><d>'
}

@test "a run that ends by itself fails unless every job has succeeded in the end" {
        drmq-send "$topic" a b
        work '[ "$DRMQ_ATTEMPT" = 2 ]' -n 4
        expect 0
        for end in -e -n2 --idle=1ms; do
                group=g${end%=*} work 'grep -q a' --backoff 1h:1h "$end"
                expect 1
                says '1 job has failed'
        done
        group=ordered work 'exit 100' --ordered -e
        expect 1
        says '2 jobs have failed'
        group=unchecked work 'exit 100' --no-check -e
        expect 0
}

@test "a worker without an end reports failed jobs in its exit status only with --check" {
        for check in '' --check; do
                drmq-send "$topic" a
                # shellcheck disable=SC2086
                start_worker "$topic" $check --exec 'exit 100'
                wait_until has_letters $((${#check} > 0 ? 2 : 1))
                kill "$worker"
                worker_exits $((${#check} > 0))
        done
}

@test "a command that asks the terminal for a password fails with that reason, and the next job runs" {
        drmq-send "$topic" 'read -r password </dev/tty' 'stty -echo </dev/tty' 'touch ran'
        run_timeout script -qec "trap '' TTIN TTOU; drmq-recv $topic -g g -e --tries 1 --exec sh" /dev/null </dev/null
        expect 1
        [ -e ran ]
        wait_until has_letters 2
        [ "$(dead stderr | grep -c 'asked the terminal for input, such as a password')" = 2 ]
}

@test "each dead letter is logged, also if the group's attempts were set elsewhere" {
        seq 12 | drmq-send "$topic"
        drmqctl groups alter g --tries 2
        work 'case $DRMQ_OFFSET in [0-3]) exit 100 ;; [4-7]) exit 1 ;; esac' -P 4 -n 16
        [ "$(sed -n 's/.*Message \([0-9]*\) .*becomes a dead letter.*/\1/p' <<<"$stderr" | sort | xargs)" = '0 1 2 3 4 5 6 7' ]
        wait_until has_letters 8
        drmqctl groups alter g --tries default
}

@test "a job that exits with 127 stops at most three workers, is overtaken, is reported, and runs after the repair" {
        drmq-send "$topic" 'seq 999 >&2; ./missing' 'touch later'
        for _ in 1 2 3; do
                work sh -e --tries 1
                expect 1
                [[ $stderr != *'left to another worker'* ]] || break
        done
        says 'left to another worker'
        drmqctl jobs show --group g "$topic" 0:0 | grep 'missing: not found'
        for _ in waiting due; do
                run_timeout drmqctl status
                expect 1
                [[ $output == *'their command cannot be run'* ]]
                says "Job 0:0 of $topic waits in group g: The command cannot be run .exit status 127.: sh: .*missing: not found"
                drmqctl jobs run g "$topic" 0:0
        done

        start_worker "$topic" --exec sh --pause-if-broken 10ms
        wait_until test -e later
        echo 'echo "$DRMQ_ATTEMPT" >attempt' | install /dev/stdin new
        mv new missing
        drmqctl jobs run g "$topic" 0:0 || true # it may be running
        wait_until has_unfinished
        [ "$(<attempt)" = 1 ]
        drmqctl status
}

@test "a missing script of an interpreter uses no attempt, also after a restart" {
        echo 'cat; echo' >job.sh
        drmq-send "$topic" a
        start_worker "$topic" --tries 1 --exec 'sh job.sh'
        wait_until grep -qs a "$dir/out"
        mv job.sh away
        drmq-send "$topic" b
        worker_exits 1
        work 'sh job.sh' -e -P 4
        expect 1
        says 'The command cannot be run .exit status 127'
        mv away job.sh
        drmqctl jobs run g "$topic" 0:1 || true # it is delayed only if it was declined
        work 'sh job.sh' -e
        expect 0
        prints b
}

@test "a command that removes its operand and fails uses an attempt" {
        echo 'rm -f "$1"; exit 1' | install /dev/stdin job.sh
        touch input.txt
        drmq-send "$topic" a
        work './job.sh input.txt' -e --tries 1
        expect 1
        says 'failed with exit status 1; the message becomes a dead letter'
}

@test "a pipeline whose program cannot be executed acknowledges nothing" {
        drmq-send "$topic" a
        group=first work './job.sh | tee -a job.log' -e --tries 1
        expect 1
        says 'The command cannot be run .exit status 127'
        [ ! -e job.log ]
        echo 'cat; echo' >job.sh
        start_worker "$topic" -P 4 --pause-if-broken 500ms --exec './job.sh 2>&1 | tee -a job.log'
        wait_until grep -qs 'Cannot execute ./job.sh: Permission denied' "$dir/err"
        chmod +x job.sh
        wait_until grep -qsx a job.log
        wait_until has_unfinished
}

verbose='seq 500000; touch printed; until [ -e go ]; do sleep 0.05; done; echo end'

@test "a job with a large output holds up no other, and its output stays in one piece" {
        mkdir spool
        drmq-send "$topic" "$verbose"
        TMPDIR=$PWD/spool start_worker "$topic" -P 4 --exec sh -n 21
        wait_within 10 test -e printed
        yes 'echo short' | head -n 20 | drmq-send "$topic"
        wait_within 10 has_unfinished 0
        [ -z "$(ls spool)" ]
        touch go
        worker_exits 0
        cmp "$dir/out" <(yes short | head -n 20; seq 500000; echo end)
}

@test "without room for a large output, nothing is lost, silent jobs continue, and the worker says why others wait" {
        drmq-send "$topic" "$verbose"
        # The file takes only the first part, as on a disk that fills up.
        { (ulimit -Sf 1500 && exec timeout 60 drmq-recv "$topic" -g g -P 4 --exec sh -n 7 2>errors) | cat >got; } 3>&- &
        wait_until test -e printed
        drmq-send "$topic" 'echo short' true true true true true
        wait_until has_unfinished 0 1
        wait_until grep -q 'Other jobs wait for message 0 .*cannot be kept' errors
        touch go
        wait $!
        cmp got <(seq 500000; echo end; echo short)
}

@test "--end-cancelled ends only the cancelled command, with its children, and makes no dead letter" {
        drmq-send "$topic" a b
        start_worker "$topic" -P 2 --tries 1 --lease 1h --end-cancelled -n 2 \
                --exec 'trap "exit 0" TERM; tail -f /dev/null & echo $! >"pid$DRMQ_OFFSET"; wait'
        wait_until has_lines pid0 1
        wait_until has_lines pid1 1
        run_timeout drmqctl jobs cancel "$topic" 0:1
        expect 0
        says 'is cancelled too'
        [[ $stderr != *'Could not'* ]]
        wait_until is_gone "$(<pid1)"
        wait_until has_unfinished 0
        kill "$(<pid0)"
        worker_exits 0
        run ! has_state 0:0 cancelled
        has_state 0:1 cancelled
        drmqctl jobs history "$topic" 0:1 | grep 'cancelled while it was running'
        grep 'ended because the job is cancelled' "$dir/err"
}

@test "options that cannot work are rejected" {
        for wrong in '--feed arg' --check --no-check '--exec true --check --no-check' --end-cancelled '--pause-if-broken 1s' '--exec true --feed args' \
                '--exec true --pause-if-broken 0' '--exec true --ordered --end-cancelled'; do
                # shellcheck disable=SC2086
                run_timeout drmq-recv "$topic" -g g $wrong
                expect 2
        done
}

@test "the examples at the top of drmq-recv(1) work" {
        echo text >'a b.log'
        drmq-send orders 17
        sed -n '/^\.Ss GETTING STARTED/,/^\.Ss [^G]/s/^\.Dl //p' "$BATS_TEST_DIRNAME/../../../man/drmq-recv.1" | sed 's/\\e/\\/g; s/\\&//g' >examples
        run_timeout sh -e examples
        expect 0
        prints $'17\nbilled 17'
        [ "$(zcat 'a b.log.gz')" = text ]
}

@test "a command that would not get the value does not start" {
        drmq-send "$topic" old
        while IFS='|' read -r message options command; do
                # shellcheck disable=SC2086
                work "$command" -e $options
                expect 2
                says "$message"
        done <<'END'
has no argument. Add --feed=arg||cd "$1" && touch ran
has no argument|--ordered|touch "ran$1"
has no argument|--feed=line|[ -z "$1" ] || touch ran
has no argument||touch ran "$@"
is not replaced. Add --feed=arg||touch ran {}
never uses it. Add|--feed=arg|touch ran
instead of \{\}|--feed=arg|touch ran {}
END
        printf '%s\n' "topic = $topic" 'group = g' 'command = touch "ran-$1" "{}"' >conf
        run_timeout drmq-recv --config conf -e
        expect 2
        says 'Add "feed = arg"'
        [ "$(echo ran*)" = 'ran*' ]

        run_timeout drmq-recv --config conf -e --feed arg
        expect 0
        silent
        [ "$(echo ran*)" = ran-old ]
}

@test "a run with an end fails for as long as a job's command cannot be run" {
        drmq-send "$topic" a
        for end in -e -e -e -e -e --idle=1ms; do
                work ./missing "$end"
                expect 1
        done
        says 'Job 0:0 .* is left, because its command cannot be run'
        group=pausing work ./missing -e --pause-if-broken 1ms
        expect 1
        drmqctl jobs run g "$topic" 0
        work false -e --backoff 1h --no-check
        expect 0
}

@test "a command whose output is too large for a result runs once, and asking for the result fails" {
        drmq-send "$topic" --id large --keep-result 1h 1048577
        drmq-send "$topic" --id fits --keep-result 1h 1048576
        timeout 60 drmq-recv "$topic" -g g -e --feed arg --exec 'echo >>runs; head -c "$1" /dev/zero' >out 2>err
        grep 'is done, but its result was too large' err
        [ "$(wc -l <runs) $(wc -c <out)" = '2 2097153' ]
        drmqctl jobs wait "$topic"
        [ "$(drmqctl jobs wait "$topic" fits | wc -c)" = 1048576 ]
        run_timeout drmqctl jobs wait "$topic" large --json
        expect 1
        says 'too large'
        jq -e '.state == "done" and .result == null and (.error | test("too large"))' <<<"$output"
        drmqctl jobs show "$topic" large --json | jq -e '.state == "done" and (.has_result | not)'
}

@test "a result that is rejected permanently makes a dead letter without another run" {
        topic=$(printf %0240d 0) # too long for the name of its results
        drmq-send "$topic" --keep-result 1h a
        work 'echo >>runs' -e
        says 'succeeded, but its result cannot be stored.*becomes a dead letter'
        [ "$(wc -l <runs)" = 1 ]
}

@test "a worker keeps a result through an outage that is longer than its timeout" {
        start_drmqd_as "$topic"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
        drmq-send "$topic" --id job --keep-result 1h a
        start_worker "$topic" --tries 1 --timeout 1s --exec 'echo >>runs; until [ -e go ]; do sleep 0.05; done; cat'
        wait_until has_lines runs 1
        stop_drmqd "$topic"
        touch go
        wait_until grep 'Waiting to store the result' err
        let_time_pass 2 'longer than the timeout'
        start_drmqd_as "$topic"
        run_timeout drmqctl jobs wait "$topic" job
        expect 0
        prints a
        [ "$(wc -l <runs)" = 1 ]
}
