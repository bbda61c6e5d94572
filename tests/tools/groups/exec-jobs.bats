#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --exec as a job runner that is left alone: input, outcomes, large outputs and cancellation.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() {
        touch go
        stop_workers
}

work() { run_timeout drmq-recv "$topic" -g g --backoff 1ms:1ms --exec "$@"; }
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
        values=('$(touch ran); `touch ran` "a  b" *' '-n' '' $'two\nlines\n' $'\xff' "$(printf '%131071s' x)")
        printf '%s\0' "${values[@]}" >wanted
        printf 'a\0b' >nul
        printf '%131072s' x >long
        drmq-send "$topic" --file nul long
        drmq-send "$topic" -0 <wanted
        for mode in -gg '-go --ordered'; do
                : >got
                # shellcheck disable=SC2086
                work '[ $# = 1 ] && { cat; printf "%s\0" "$1"; } >>got' --feed arg -e $mode
                expect 0
                says 'NUL byte as an argument; the message becomes a dead letter'
                cmp wanted got
        done
        [ ! -e ran ]
        wait_until has_letters 2
        drmqctl dlq show g "$topic" --json | jq -r .stderr | grep 'too long for an argument'
}

@test "--feed line ends the value with one newline" {
        drmq-send "$topic" a $'b\n' '' $'c\nd'
        work 'while read -r x; do printf "<%s>" "$x"; done' --feed line -e
        prints '<a><b><><c><d>'
}

@test "--check fails unless every job has succeeded in the end" {
        drmq-send "$topic" a b
        work '[ "$DRMQ_ATTEMPT" = 2 ]' --check -n 4
        expect 0
        work 'grep -q a' -g backing-off --backoff 1h:1h --check -e
        expect 1
        says '1 job has failed'
        work 'exit 100' -g ordered --ordered --check -e
        expect 1
        says '2 jobs have failed'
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
        start_worker "$topic" -P 2 --tries 1 --lease 1h --end-cancelled --check -n 2 \
                --exec 'trap "exit 0" TERM; tail -f /dev/null & echo $! >"pid$DRMQ_OFFSET"; wait'
        wait_until has_lines pid0 1
        wait_until has_lines pid1 1
        run_timeout drmqctl jobs cancel "$topic" 0:1
        expect 7
        says 'is cancelled too'
        [[ $stderr != *'Could not'* ]]
        wait_until is_gone "$(<pid1)"
        wait_until has_unfinished 0
        kill "$(<pid0)"
        worker_exits 0
        run ! has_state 0:0 cancelled
        has_state 0:1 cancelled
        grep 'ended because the job is cancelled' "$dir/err"
}

@test "options that cannot work are rejected" {
        for wrong in '--feed arg' --check --end-cancelled '--pause-if-broken 1s' '--exec true --feed args' \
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
