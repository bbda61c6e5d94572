#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Unattended jobs: drmqctl jobs wait, groups check, the notice of missing workers, and where a failed job has run.
# shellcheck disable=SC2016,SC2154 # the commands of --exec expand their own variables; bats sets $stderr

load ../../lib/drmq
load ../../lib/access
load ../../lib/workers
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

teardown() {
        stop_workers
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

own_daemon() {
        start_drmqd_as "$topic" "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
        # shellcheck disable=SC2034 # for as()
        TCP=$(cat "$(drmqd_dir "$topic")/address")
}

# Each job is a shell script.
work() { timeout 60 drmq-recv "$topic" -g g -e --no-check --exec sh; } # the wait reports the failures
waits() { run_timeout drmqctl jobs wait "$topic" "${@:2}" && expect "$1"; } # STATUS [ARGUMENT]...
checks() { run_timeout drmqctl groups check "${@:2}" && expect "$1"; }      # STATUS ARGUMENT...
has_left() { [ "$(drmqctl jobs wait "$topic" --timeout 1ms --json "${@:2}" | jq .unfinished)" = "$1" ]; }

# Returns when the wait has drawn its bar into the file err, and so knows its jobs.
start_wait() {
        script -qefc "drmqctl jobs wait $topic" /dev/null >err </dev/null 3>&- &
        worker=$!
        workers+=("$worker")
        wait_until grep -q finished err
}

@test "a wait for a topic ignores later jobs, lasts through a restart, and shows its progress" {
        own_daemon
        drmqctl topics create "$topic" --cleanup acked --partitions 3
        waits 0
        drmq-send "$topic" --partition 0 true 'exit 100'
        drmq-send "$topic" --partition 2 --id last --delay 1h true
        start_wait
        drmq-send "$topic" --partition 0 'exit 100'
        drmq-send "$topic" --partition 2 --delay 1h true
        work
        wait_until grep -qE '\[#+\.+\] +66% 2 finished, 1 failed, .* left' err
        drmqctl groups pause g
        wait_until grep -q 'Group g is paused' err
        drmqctl groups resume g
        stop_drmqd "$topic" KILL
        own_daemon
        drmqctl dlq delete g "$topic" 0:1
        drmqctl jobs run g "$topic" last
        work
        worker_exits 0
}

@test "both kinds of wait can begin before the first worker of a new topic, and say that there is none" {
        printf '%s\n' a.wav 'b c.wav' | drmq-send "$topic" --keep-result 1d
        timeout 120 drmqctl jobs wait "$topic" 1 >result 2>named 3>&- &
        named=$!
        workers+=("$named")
        start_wait
        wait_until grep -q 'has no worker' err
        wait_until grep -q 'has no worker' named
        timeout 60 drmq-recv "$topic" -g encoders -e -P 8 --feed arg --exec 'echo "$1"'
        worker_exits 0
        wait "$named"
        [ "$(<result)" = 'b c.wav' ]
}

@test "a wait for a topic fails while an earlier dead letter is left, for the group that it names" {
        drmq-send "$topic" true '[ -e repaired ] || exit 100'
        work
        wait_until has_left 2 --group other
        drmq-recv "$topic" -g other -e
        waits 1
        says "1 job has failed; see drmqctl dlq show g $topic"
        waits 0 --group other
        touch repaired
        drmqctl dlq retry g "$topic"
        waits 4 --timeout 1ms
        work
        waits 0
        silent
        waits 0 --group other
        drmq-recv "$topic" --single -g alone -e
        waits 1 --group alone
        says 'by offset'
}

@test "a mistyped group does not hide the failures of a queue" {
        drmqctl topics create "$topic" --cleanup acked --group g --partitions 1
        drmq-send "$topic" --id job 'exit 100'
        work
        wait_until has_left 0 --group typo
        waits 1 --group typo
        says 'Group typo does not exist'
        waits 1 job --group typo
}

@test "a wait for a topic follows retries and replacements, also behind many ids" {
        seq 2100 | sed 's/.*/{"dedup_id":"job-&","value":""}/' | drmq-send "$topic" --json
        drmq-recv "$topic" -g g -e >/dev/null
        drmq-send "$topic" 'exit 100'
        work
        drmqctl topics alter "$topic" --cleanup acked
        drmq-send "$topic" --id next --replace --delay 1h true
        start_wait
        wait_until grep -q '1 failed' err
        drmqctl dlq retry g "$topic"
        drmq-send "$topic" --id next --replace 'exit 100'
        work
        worker_exits 1
        grep '2 jobs have failed' err
}

@test "cancelled and expired jobs need no worker to end a wait, and a deleted topic fails it" {
        drmq-send "$topic" --id cancelled a
        drmq-send "$topic" --id expired --ttl 1ms b
        drmqctl jobs cancel "$topic" cancelled
        waits 0
        says '1 job has been cancelled'
        says '1 job has expired'
        for job in cancelled expired unknown; do
                waits 1 "$job"
                says "Job $job is $job"
        done
        work
        drmq-send "$topic" a b
        drmqctl jobs cancel "$topic" 2
        wait_until has_left 1
        start_wait
        drmqctl topics delete "$topic" --yes
        worker_exits 1
        waits 1
}

@test "a wait for a topic fails if retention deletes its jobs, with a group or without, and after a replacement" {
        for options in 'delete --group g' 'acked --group g' delete; do
                topic+=x
                # shellcheck disable=SC2086
                drmqctl topics create "$topic" --partitions 2 --cleanup $options
                drmqctl topics alter "$topic" --cleanup acked # for --replace
                drmq-send "$topic" --partition 0 a b
                drmq-send "$topic" --partition 1 --id c --replace c
                rm -f err
                start_wait
                drmq-send "$topic" --id c --replace d
                drmq-send "$topic" --partition 0 later
                drmqctl topics alter "$topic" --retention 1s --cleanup "${options%% *}"
                worker_exits 1
                grep '3 jobs have been deleted unfinished by retention' err
                run ! grep cancelled err
        done
}

@test "purged, expired and cancelled jobs end a wait for a queue, which counts them" {
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --group g
        drmq-send "$topic" purged purged purged true
        drmq-send "$topic" --delay 1h cancelled cancelled
        drmq-send "$topic" --delay 1h --id late --replace replaced
        drmq-send "$topic" --ttl 1ms expired
        start_wait
        drmqctl topics purge "$topic" --before 3 --yes
        drmqctl jobs cancel "$topic" 4 5
        drmq-send "$topic" --id late --replace true
        wait_until grep -q ' 6 finished' err
        work
        worker_exits 0
        [ "$(grep -aoE '[0-9]+ jobs? ha[a-z ]+' err | xargs)" = '3 jobs have been purged 1 job has expired 2 jobs have been cancelled or skipped' ]
}

@test "an expired job is counted once, although the group leases it before it skips it" {
        drmqctl topics create "$topic" --partitions 1 --group g
        for _ in $(seq 100); do
                printf '{"value":"%s"%s}\n' true '' expired ',"ttl_ms":1'
        done | drmq-send "$topic" --json
        wait_until has_left 100
        start_wait
        timeout 60 drmq-recv "$topic" -g g -e --exec sh
        worker_exits 0
        [ "$(grep -aoE '[0-9]+ jobs? ha[a-z ]+' err)" = '100 jobs have expired' ]
}

@test "a replaced job that a queue without a group deletes is not lost" {
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --retention 1h
        drmq-send "$topic" --id a --replace false
        start_wait
        drmq-send "$topic" --id a --replace true
        is_deleted() { drmqctl topics describe "$topic" --json | jq -e '.partitions[0].first_offset == 1'; }
        wait_until is_deleted
        work
        worker_exits 0
}

@test "a wait is silent if a queue deletes jobs that were done, by a new group or by offset" {
        for mode in --tries=1 --ordered; do
                topic+=x
                drmqctl topics create "$topic" --partitions 1 --cleanup acked
                seq 50 | drmq-send "$topic"
                rm -f err
                start_wait
                drmq-recv "$topic" -g g -e "$mode" >/dev/null
                worker_exits 0
                run ! grep -E 'jobs? ha' err
        done
}

@test "a job that succeeds after its cancellation is done" {
        drmq-send "$topic" "drmqctl jobs cancel $topic 0; true"
        work
        waits 0 0
}

@test "a wait for named jobs prints their results and errors" {
        drmqctl topics create "$topic" --cleanup acked
        drmq-send "$topic" true
        drmq-send "$topic" --id replaced --replace --keep-result 1h 'echo old'
        drmq-send "$topic" --id binary --keep-result 1h 'printf "\377\0"'
        drmq-send "$topic" --id bad --keep-result 1h '[ -e repaired ] || { echo no disk >&2; exit 100; }; printf good'
        drmq-send "$topic" --id plain true
        waits 4 plain --timeout 1ms
        drmqctl jobs wait "$topic" 1 0 plain >out 2>err 3>&- &
        worker=$!
        workers+=("$worker")
        drmq-send "$topic" --id replaced --replace --keep-result 1h 'echo new'
        work
        worker_exits 0
        [ "$(cat out)" = new ]

        waits 1 bad binary 0 99 --json
        says 'Job bad failed with exit status 100: no disk'
        jq -se 'map([.name, .state, .exit_status, .error // .result_base64]) == [["bad", "dead", 100, "no disk\n"],
                ["binary", "done", 0, "/wA="], ["0", "done", 0, null], ["99", "unknown", null, null]]' <<<"$output"
        touch repaired
        drmqctl dlq retry g "$topic"
        work
        waits 0 bad replaced
        prints $'good\nnew'
}

@test "a job without an id succeeds only if the group in question has acknowledged it" {
        drmq-send "$topic" piped
        drmq-recv "$topic" -g g -e
        waits 0 0
        drmq-send "$topic" --keep-result 1h 'echo one' 'exit 100'
        work
        jobs_fail drmq-recv "$topic" -g other -e --exec 'exit 100'
        waits 0 1
        waits 1 1 --group other
        prints ''
        waits 1 2
        drmqctl dlq purge g "$topic" --yes
        waits 1 2
        drmq-send "$topic" purged
        drmqctl topics purge "$topic" --yes
        waits 1 3
}

@test "dead letters that a user may not see are never reported as success" {
        own_daemon
        drmq-send "$topic" 'exit 100'
        work
        add_user ann
        drmqctl acl add ann allow read --topic "$topic"
        run_timeout drmqctl jobs wait "$topic" -b "$TCP" --user ann --password-file "$(password_file ann)"
        expect 6
        drmqctl acl add ann allow read --group g
        login=(-b "$TCP" --user ann --password-file "$(password_file ann)")
        waits 1 "${login[@]}"
        checks 2 g --dead 0 "${login[@]}"
        drmqctl acl add ann deny all --topic "dlq.g.$topic"
        waits 6 "${login[@]}"
        checks 3 g --dead 0 "${login[@]}"
}

@test "groups check prints one line with performance data, and exits as a Nagios plugin" {
        own_daemon
        drmq-send "$topic" 'exit 100'
        work
        waits 1
        drmq-send "$topic" --delay 1h true
        checks 2 g --oldest 5min,10min --workers 1 --dead 0
        prints 'DRMQ CRITICAL - g: oldest 0s, workers 0 (below 1), dead 1 (above 0), due 0 | oldest=0.000s;300.000;600.000;0 workers=0;;1:;0 dead=1;;0;0 due=0;;;0'
        checks 1 g --dead 0,1
        drmqctl dlq retry g "$topic"
        checks 0 g --dead 0 --oldest 1h
        wait_until checks 2 g --oldest 1ms --json
        jq -e '.status == "CRITICAL" and .due == 1 and .oldest_usec > 1000' <<<"$output"

        drmqctl topics create forgotten --cleanup acked --group g
        start_worker "$topic"
        wait_until checks 0 g "$topic" --workers 1 --oldest 1ms
        checks 2 g --workers 1
        drmqctl groups pause g
        checks 1 g
        drmq-recv "$topic" --single -g alone -n 1
        checks 0 alone --oldest 1h --dead 0
        for wrong in '' nobody 'a|b' 'g none' 'g --dead '{x,'2,1','1,','1,2,3',-1} 'g --what' 'g -b ,' 'g -b unix:/none --timeout 1ms' 'alone --workers 1'; do
                # shellcheck disable=SC2086
                checks 3 $wrong
                [[ ${#lines[@]} == 1 && $output == 'DRMQ UNKNOWN - '* && $output != *'|'* ]]
        done
}

@test "groups check counts dead letters for a user whose group reads them too" {
        own_daemon
        drmq-send "$topic" 'exit 100'
        work
        waits 1
        drmq-recv "dlq.g.$topic" -g g -e
        add_user ann
        drmqctl acl allow ann read --topic "$topic" --group g
        checks 2 g --dead 0 -b "$TCP" --user ann --password-file "$(password_file ann)"
        [[ $output == *'dead 1 '* ]]
}

@test "status gives a notice for due jobs without a worker, on any topic, and for a queue without a group" {
        has_problems() { [ "$(drmqctl status --json | jq -r '.problems[].code')" = "$1" ]; }
        own_daemon --set groups.join_grace=1s
        drmqctl topics create later new --cleanup acked
        drmq-send later --delay 1h a
        drmq-send events a
        drmq-send "$topic" true
        work
        for topic_name in "$topic" new; do
                drmq-send "$topic_name" true
                wait_until has_problems group-unserved
                run_timeout drmqctl status
                expect 0
                says "Group g holds jobs of $topic_name|Queue $topic_name has jobs"
                drmq-recv "$topic_name" -g g -e
                wait_until has_problems ''
        done
}

@test "jobs list shows all states without --state, page by page, and jobs show names the journal of a failure" {
        drmq-send "$topic" --id backup-17 'exit 100'
        drmq-send "$topic" --id '$(reboot)' 'exit 100'
        drmq-send "$topic" 'exit 1' true
        start_worker "$topic" --backoff 1h --exec sh
        waits 1 0 1 3
        kill "$worker"
        worker_exits 0
        drmq-send "$topic" --delay 1h a
        drmq-send "$topic" b
        drmqctl jobs list g "$topic" >all
        [ "$(cut -f 1,2 all | xargs)" = '0:2 retrying 0:0 dead 0:1 dead 0:5 ready 0:4 delayed' ]
        [ "$(drmqctl jobs list g "$topic" --table | grep -c STATE)" = 1 ]
        cursor=
        for _ in 1 2 3 4 5; do
                cursor=$(drmqctl jobs list g "$topic" --limit 1 ${cursor:+--cursor "$cursor"} 2>&1 >>paged | sed 's/.* //')
        done
        cmp all paged
        run_timeout drmqctl jobs list g "$topic" --cursor 0-0-0
        expect 2

        hint() { drmqctl jobs show "$topic" "$1" --json | jq -r '"\(.failed_on) \(.journal_command)"'; }
        [ "$(hint 0)" = "$HOSTNAME journalctl DRMQ_TOPIC=$topic DRMQ_JOB=backup-17" ]
        [ "$(hint 1)" = "$HOSTNAME journalctl DRMQ_TOPIC=$topic DRMQ_POSITION=0:1" ]
        [ "$(hint 2)" = "$HOSTNAME journalctl DRMQ_TOPIC=$topic DRMQ_POSITION=0:2" ]
        [ "$(hint 3)" = 'null null' ]
}

# between_requests PREPARE HOOK STATUS ARGUMENT...: for each request of a wait, prepares a new topic and runs the shell
# command HOOK before that request.
between_requests() {
        local n topic

        for ((n = 1; ; n++)); do
                export topic=t$BATS_TEST_NUMBER-$n
                "$1"
                run_timeout "$BATS_TEST_DIRNAME/../../lib/between-requests.py" "${DRMQ_BROKERS#unix:}" "$n" "$2" \
                        drmqctl jobs wait "$topic" --timeout 1ms "${@:4}"
                [ "$status" != 99 ] || break
                expect "$3"
        done
        ((n > 10))
}

@test "a job that is retried between two requests of a wait is unfinished, although another group has a result" {
        fail_in_other() {
                drmq-send "$topic" --keep-result 1h true 'exit $code'
                code=0 work
                code=100 jobs_fail timeout 60 drmq-recv "$topic" -g other -e --exec sh
                waits 1 --group other
        }
        between_requests fail_in_other 'drmqctl dlq retry other "$topic"' 4 1 --group other
}

@test "a job without an id has succeeded, although another one dies between two requests of the wait" {
        succeed_unrecorded() {
                drmq-send "$topic" piped
                drmq-recv "$topic" -g g -e
                drmq-send "$topic" other
        }
        between_requests succeed_unrecorded \
                'drmq-recv "$topic" -g g -e --no-check --exec "exit 100"; ! drmqctl jobs wait "$topic"' 0 0
}
