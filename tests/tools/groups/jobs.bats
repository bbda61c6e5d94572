#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Control of single jobs: drmqctl jobs list, cancel and run, and dlq retry and delete.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables

load ../../lib/drmq
load ../../lib/access
load ../../lib/cluster
load ../../lib/workers
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

teardown() {
        stop_workers
        [ -z "${cluster:-}" ] || cluster_teardown
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

own_daemon() {
        start_drmqd_as "$topic"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}

# Creates the topic and these groups.
make_queue() {
        local group

        drmqctl topics create "$topic" --if-not-exists
        for group; do drmq-recv "$topic" -g "$group" -e; done
}

field() { drmqctl jobs list "${group:-g}" "$topic" --state "$1" --json --limit 5000 | jq -r "$2" | xargs; } # STATE FILTER
has_jobs() { [ "$(field "$1" .value | wc -w)" = "$2" ]; }
take() { timeout 30 drmq-recv "$topic" -g "$@" | xargs; }
results() { cut -f 1-3 <<<"$output" | xargs; }
state_of() { drmqctl groups why "$1" "$topic" "$2" --json | jq -r .state; }
lag_of() { drmqctl groups list --json | jq --arg g "$1" --arg t "$topic" 'select(.group == $g and .topic == $t) | .lag'; }

kill_all() { # N
        jobs_fail timeout 60 drmq-recv "$topic" -g g -e --exec 'echo no luck >&2; exit 100'
        wait_until has_jobs dead "$1"
}

n_requests() { drmqctl metrics | grep -F "drmq_requests_total{type=\"$1\"}" | cut -d ' ' -f 2; }

@test "the letters of named jobs are found without listing the others again" {
        own_daemon
        drmq-send "$topic" 0
        kill_all 1
        seq 2499 | drmq-send "$topic"
        drmq-recv "$topic" -g g -e >/dev/null
        # Letters for all the other jobs, in reverse order, without a command for each.
        jq -nc 'range(2499; 0; -1) | tostring |
                {value: ., headers: [{key: "drmq-dead-why", value: "failed"}, {key: "drmq-dead-offset", value: .}]}' |
                drmq-send "dlq.g.$topic" --json

        run -0 drmqctl dlq delete g "$topic" 300 --yes
        before=$(n_requests job_list)
        run -0 drmqctl dlq retry g "$topic" 2499 0 255 256 301
        [ $(($(n_requests job_list) - before)) = 1 ]
        [ "$(field ready .value | xargs -n 1 | sort -n | xargs)" = "0 255 256 301 2499" ]
        before=$(n_requests fetch)
        [ "$(state_of g 2000)" = dead ]
        [ "$(n_requests fetch)" = "$before" ]
        run -1 drmqctl dlq retry g "$topic" 300
        [[ $output = *not-dead* ]]
        has_jobs dead 2494
}

@test "each state lists its jobs, with the last error and a safe preview" {
        drmq-send "$topic" --priority 2 doomed
        kill_all 1
        drmq-send "$topic" failing
        start_worker "$topic" --backoff 1h --exec 'printf "first\nsmtp \033[31mdown\n" >&2; exit 3'
        wait_until has_jobs retrying 1
        stop_workers
        drmq-send "$topic" slow
        mkfifo go
        start_worker "$topic" --exec 'read -r _ <"$dir/go"'
        wait_until has_jobs running 1
        drmqctl groups pause g "$topic"
        drmq-send "$topic" --delay 1h later
        printf 'a\033]0;x\a\tb\0\377%0300d' 0 >odd
        drmq-send "$topic" --file odd

        [ "$(field dead '"\(.job),\(.priority),\(.attempts),\(.exit_status),\(.error)"')" = "0:0,2,1,100,no luck" ]
        [ "$(field running '"\(.job),\(.attempts),\(.value)"')" = 0:2,1,slow ]
        # A due time can be rounded up by a second.
        for state in retrying delayed; do
                drmqctl jobs list g "$topic" --state $state --json |
                        jq -e '.due_time | sub("\\..*"; "Z") | fromdate - now | . > 100 and . <= 3602'
        done
        run_timeout drmqctl jobs list g "$topic" --state retrying
        [[ $output == $'0:1\tretrying\t0\t1\t'*$'\t3\tsmtp '*$'down\t-\tfailing\t-\t-' && $output != *$'\033'* ]]
        run_timeout drmqctl jobs list g "$topic" --state ready
        [[ $output == $'0:4\tready'*$'000...\t-\t-' && $output != *[$'\033\a\377']* && ${#output} -lt 120 ]]
        [ "$(field ready '"\(.value_bytes),\(.truncated),\(.value_base64 | length)"')" = 311,true,344 ]
        timeout 30 sh -c 'echo >go'
}

@test "pages cover all partitions, each job once" {
        drmqctl topics create "$topic" --partitions 3
        make_queue g
        for p in 0 2; do seq 1200 | drmq-send "$topic" --partition $p; done
        cursor=0-0-0
        while [ -n "$cursor" ]; do
                drmqctl jobs list g "$topic" --state ready --limit 1100 --cursor "$cursor" >>all 2>err
                cursor=$(sed -n 's/.*--cursor //p' err)
        done
        cut -f 1 all | cmp - <(seq -f 0:%g 0 1199 && seq -f 2:%g 0 1199)
        [ "$(drmqctl jobs list g "$topic" --state ready | wc -l)" = 100 ]
        run_timeout drmqctl jobs cancel "$topic" 5
        expect 2
        says 'has 3 partitions, so job 5 must be named as PARTITION:5'
}

@test "a cancelled job reaches no lease group, also after a reset or a restart" {
        own_daemon
        make_queue g fast
        drmq-send "$topic" a b c
        drmq-send "$topic" --delay 1h d
        [ "$(take fast -n 1)" = a ]

        run_timeout drmqctl jobs cancel "$topic" 1 0:3
        expect 0
        [ "$(results)" = "0:1 fast cancelled 0:1 g cancelled 0:3 fast cancelled 0:3 g cancelled" ]
        for _ in 1 2; do
                run_timeout drmqctl jobs cancel "$topic" 0 9
                expect 7
                [ "$(results)" = "0:0 fast finished 0:0 g cancelled 0:9 - not-found" ]
        done
        [ "$(field ready .value)/$(field delayed .value)/$(lag_of g)/$(state_of g 1)" = c//1/cancelled ]
        drmqctl metrics | grep -qx 'drmq_job_changes_total{action="cancel"} 3'

        stop_drmqd "$topic" KILL
        own_daemon
        drmqctl groups reset fast "$topic" --to beginning --yes
        for group in g fast new; do [ "$(take $group -e)" = c ]; done
        [ "$(drmq-recv "$topic" -n 3 | xargs)" = "a b c" ]
}

@test "a running job is reported, and is not retried" {
        drmq-send "$topic" a
        mkfifo go
        start_worker "$topic" --backoff 1ms --exec 'echo run; read -r _ <"$dir/go"; exit 1'
        wait_until has_lines out 1
        run_timeout drmqctl jobs cancel "$topic" 0
        expect 0
        [ "$(results)" = "0:0 g running 0:0 - cancelled" ]
        timeout 30 sh -c 'echo >go'
        is_cancelled() { [ "$(state_of g 0)" = cancelled ]; }
        wait_until is_cancelled
        [ "$(cat out)/$(lag_of g)" = run/0 ]
}

@test "run makes one job due for one group" {
        make_queue g other
        drmq-send "$topic" --delay 1h a b c
        drmqctl jobs run g "$topic" 1
        [ "$(field ready .value)/$(field delayed .value)/$(group=other field delayed .value)" = "b/a c/a b c" ]

        start_worker "$topic" --backoff 1h --exec 'exit 1'
        wait_until has_jobs retrying 1
        stop_workers
        drmqctl jobs run g "$topic" 1
        [ "$(field ready '"\(.value),\(.attempts)"')/$(take g -n 1)" = b,1/b ]
        drmq-send "$topic" last
        [ "$(take other -n 1)/$(take new -n 1)" = last/last ]
        run_timeout drmqctl jobs run g "$topic" 1
        expect 1
        [ "$(results)" = "0:1 g finished" ]
}

@test "a retry reaches its group only, with its priority, after the original is gone" {
        make_queue g idle
        drmq-send "$topic" --priority 3 --json <<<'{"key":"k","value":"charge","headers":{"h":"1","drmq-dead-why":"own"}}'
        drmq-send "$topic" spare
        contents() { jq -c '[.timestamp, .key, .value, .headers, .priority]'; }
        drmq-recv "$topic" -n 1 --json | contents >original
        kill_all 2
        drmqctl topics purge "$topic" --yes
        drmq-send "$topic" before
        [ "$(take idle -e)" = before ]

        run_timeout drmqctl dlq retry g "$topic" 0 --json
        expect 0
        jq -e '.result == "retried" and .new_job == "0:3"' <<<"$output"
        run_timeout drmqctl dlq retry g "$topic" 0
        expect 1
        [ "$(results)" = "0:0 g not-dead" ]
        [ "$(field dead .value)/$(dead value)/$(field ready .value)/$(lag_of idle)" = "spare/spare/before charge/0" ]

        drmq-send "$topic" after
        [ "$(take idle -e)/$(take new -e)/$(take ordered --ordered -e)" = "after/before after/before after" ]
        [ "$(drmq-recv "$topic" -e | xargs)" = "before after" ]
        [ "$(drmq-recv "$topic" -e --dir "$(drmqd_dir)/data" | xargs)" = "before after" ]
        drmq-recv "$topic" -g g -n 1 --json | contents | cmp original -
}

@test "a retried job can die again, and a deleted letter is not redriven" {
        make_queue g other
        drmq-send "$topic" a b c
        kill_all 3
        drmqctl dlq delete g "$topic" 1
        drmqctl dlq retry g "$topic" 2
        kill_all 2
        [ "$(field dead '"\(.job)=\(.value)"')" = "0:0=a 0:3=c" ]
        drmqctl dlq redrive g "$topic" --all-groups
        [ "$(take g -e)" = "a c" ]
}

@test "a cancellation that is too late for every group changes nothing" {
        drmq-send "$topic" a
        [ "$(take g -e)" = a ]
        run_timeout drmqctl jobs cancel "$topic" 0
        expect 1
        [ "$(results)" = "0:0 g finished" ]
        drmqctl groups reset g "$topic" --to beginning --yes
        [ "$(take g -e)/$(take new -e)" = a/a ]
}

@test "a cancellation holds for a group that has not joined an added partition yet" {
        drmq-send "$topic" a
        [ "$(take idle -e)" = a ]
        drmqctl topics alter "$topic" --partitions 2
        drmq-send "$topic" --partition 1 b c
        [ "$(take g -e | sort | xargs)" = 'a b c' ]
        run_timeout drmqctl jobs cancel "$topic" 1:0
        [[ $(results) == *finished*cancelled* ]]
        [ "$(take idle -e)" = c ]
}

@test "dead letters of a deleted topic have ids of their own" {
        drmq-send "$topic" old
        kill_all 1
        kafka_delete_topic "$topic"
        drmq-send "$topic" new
        kill_all 2
        [ "$(field dead '"\(.job)=\(.value)"')" = "0:1000000000000000=old 0:0=new" ]
        drmqctl dlq retry g "$topic" 0
        [ "$(field dead .value)/$(take g -e)" = old/new ]
        drmqctl dlq retry g "$topic" 0:1000000000000000
        [ "$(take g -e)" = old ]
}

@test "a retried job runs once, also if it died twice and after a reset, and its old position leads to it" {
        drmq-send "$topic" charge
        kill_all 1
        drmqctl groups reset g "$topic" --to beginning --yes
        kill_all 2
        run_timeout drmqctl dlq retry g "$topic" 0
        expect 0
        [ "$(results)/$(field dead .value)" = "0:0 g retried 0:0 g already/" ]
        run_timeout drmqctl dlq retry g "$topic" 0
        expect 1
        [ "$(results)" = "0:0 g not-dead" ]
        run_timeout drmqctl jobs run g "$topic" 0
        [ "$(results)" = "0:0 g due" ]
        run_timeout drmq-recv "$topic" -g g --peek
        says '1 retried job is not shown'

        drmqctl groups reset g "$topic" --to beginning --yes
        [ "$(state_of g 0:0)/$(lag_of g)/$(take g -e)" = moved/1/charge ]
        drmqctl groups delete g --yes
        [ "$(take g -e)/$(take other -e)" = charge/charge ]
}

@test "a dead letter of a job that is already queued again is only removed" {
        drmq-send "$topic" a
        kill_all 1
        drmqctl groups reset g "$topic" --to beginning --yes
        mkfifo go
        start_worker "$topic" -n 1 --exec 'read -r _ <"$dir/go"; exit 100'
        wait_until has_jobs running 1
        drmqctl groups pause g "$topic"
        drmqctl dlq retry g "$topic" 0
        timeout 30 sh -c 'echo >go'
        wait_until has_jobs dead 1
        stop_workers
        run_timeout drmqctl dlq retry g "$topic"
        [ "$(results)/$(field dead .value)/$(field ready .job)" = "0:0 g already//0:1" ]
}

@test "groups why describes a dead job, and an offset without a job" {
        why() { drmqctl groups why g "$topic" 0:0 --json | jq -e "$1"; }
        make_queue idle
        drmq-send "$topic" a
        kill_all 1
        why '[.state, .deliveries, .failures, .last_error] == ["dead", 1, 1, "exit status 100: no luck"]'
        why '.text | test("is in the dead-letter topic")'
        drmqctl dlq delete g "$topic" 0
        why '.text | test("since retried, redriven or deleted")'

        drmq-send "$topic" b
        kill_all 1
        drmqctl dlq retry g "$topic"
        [ "$(state_of idle 1)/$(state_of idle 2)/$(state_of g 2)" = new/no-job/new ]
}

@test "with a limit per key, a retry waits for its key and a cancellation frees it" {
        own_daemon
        drmqctl groups alter g --per-key 1
        drmq-send "$topic" -K : k:dead
        kill_all 1
        drmq-send "$topic" -K : k:failing
        start_worker "$topic" --backoff 1h --exec '[ "$(cat)" != failing ]'
        wait_until has_jobs retrying 1
        stop_workers
        drmqctl dlq retry g "$topic"
        drmq-send "$topic" -K : other:free
        [ "$(take g -n 1)" = free ]
        drmqctl jobs cancel "$topic" 1
        [ "$(take g -n 1)" = dead ]
}

@test "a retry survives compaction, and replaces no value" {
        drmqctl topics create "$topic" --cleanup compact --tombstone-retention 1s
        drmq-send "$topic" -K : k:old
        kill_all 1
        drmq-send "$topic" -K : k:middle
        drmqctl dlq retry g "$topic"
        drmq-send "$topic" --json <<<'{"key":"gone","value":null}'$'\n''{"key":"k","value":"new"}'
        is_compacted() { drmqctl clean --wait && [ "$(drmq-recv "$topic" -e -f '%k\n')" = k ]; }
        wait_until is_compacted
        [ "$(drmq-recv "$topic" -e)/$(take g -e)" = "new/old new" ]
}

@test "acked cleanup and a backup keep cancelled, advanced and retried jobs" {
        own_daemon
        drmqctl topics create "$topic" --cleanup acked
        drmq-send "$topic" retried dead
        kill_all 2
        is_empty() { drmqctl clean --wait && prints_nothing drmq-recv "$topic" -e; }
        wait_until is_empty
        drmq-send "$topic" cancelled
        drmq-send "$topic" --delay 1h early
        drmqctl jobs cancel "$topic" 2
        drmqctl jobs run g "$topic" 3
        drmqctl dlq retry g "$topic" 0
        drmqctl clean --wait
        drmq-snapshot create --to backup
        stop_drmqd "$topic"

        rm -r "$(drmqd_dir "$topic")/data"
        drmq-snapshot restore backup --data-dir "$(drmqd_dir "$topic")/data"
        own_daemon
        [ "$(field dead .value)/$(take g -e)" = "dead/early retried" ]
}

@test "concurrent retries and a redrive, through a failover, send each job once" {
        cluster_setup
        cluster_start 3
        export DRMQ_BROKERS
        DRMQ_BROKERS=$(cluster_brokers)
        seq 300 | drmq-send "$topic"
        kill_all 300
        drmqctl dlq retry g "$topic" 7
        pids=()
        for verb in retry retry redrive retry; do
                timeout 60 drmqctl dlq $verb g "$topic" >>out 3>&- &
                pids+=($!)
        done
        cluster_kill "$(cluster_leader 1)"
        for pid in "${pids[@]}"; do wait "$pid" || true; done
        drmqctl dlq retry g "$topic"
        timeout 60 drmq-recv "$topic" -g g -e | sort -n | cmp - <(seq 300)
}

@test "groups that read by offset and missing groups get a clear error" {
        drmq-send "$topic" a
        jobs_fail drmq-recv "$topic" -g g --ordered -e --exec 'exit 100'
        for command in "dlq retry g $topic" "jobs run g $topic 0" "jobs list g $topic --state ready"; do
                # shellcheck disable=SC2086
                run_timeout drmqctl $command
                expect 1
                says 'reads topic .* by offset'
        done
        run_timeout drmqctl jobs cancel "$topic" 0
        expect 1
        says 'affects only lease groups'
        drmqctl dlq delete g "$topic" 0
        for command in "dlq retry nobody $topic" "jobs list nobody $topic --state "{dead,ready}; do
                # shellcheck disable=SC2086
                run_timeout drmqctl $command
                expect 1
                says 'nobody does not exist'
        done
        for job in 1:x id:; do
                run_timeout drmqctl jobs cancel "$topic" "$job"
                expect 2
        done
}

@test "a retry needs the right to write, and a cancellation hides other groups" {
        own_daemon
        # shellcheck disable=SC2034 # for as()
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        make_queue g secret
        drmq-send "$topic" a
        kill_all 1
        add_user worker
        drmqctl acl allow worker read --topic "$topic" --group g --group 'drmqctl-*'
        as worker drmqctl jobs list g "$topic" --state dead | grep -q 'no luck'
        denied worker write drmqctl dlq retry g "$topic"
        denied worker manage drmqctl dlq delete g "$topic" 0
        denied worker manage drmqctl dlq delete g "$topic" --since 1h --yes
        drmqctl acl allow worker write --topic "$topic"
        as worker drmqctl dlq retry g "$topic"
        run --separate-stderr as worker drmqctl jobs cancel "$topic" 0 1
        [ "$(results)" = "0:0 - cancelled 0:1 g cancelled 0:0 g cancelled" ]
}
