#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A job keeps its id: drmqctl jobs show, ids in the other verbs, retries, and drmq-send --until-finished.
# shellcheck disable=SC2016,SC2154 # the commands of --exec expand their own variables, and run sets $stderr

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

shows() { drmqctl jobs show "$topic" "$1" --json "${@:3}" | tee /dev/stderr | jq -en "input | $2"; } # JOB FILTER [OPTION]...
take() { timeout 60 drmq-recv "$topic" -g g -e "$@"; }
kill_job() { # JOB
        jobs_fail take --exec 'echo no luck >&2; exit 100'
        wait_until shows "$1" '.state == "dead"'
}
with_ids() { seq "$@" | sed 's/.*/{"dedup_id":"job-&","value":"&"}/'; }

@test "a job is found by its id in every state, also after its message and its de-duplication id are gone" {
        own_daemon --set limits.dedup_ids=10
        drmq-send "$topic" --id 'invoice 47/11' --keep-result 1h --delay 1h a
        with_ids 200 | drmq-send other --json
        id='invoice 47/11'
        shows "$id" '.state == "delayed" and .job == "0:0" and .attempts == 0 and .sent_time < .due_time and .worker == null'
        take
        drmqctl jobs run g "$topic" "$id"
        shows "$id" '.state == "ready" and .due_time == null'
        [ "$(drmqctl groups why g "$topic" "$id" --json | jq .offset)" = 0 ]

        mkfifo go
        start_worker "$topic" --backoff 1h --exec 'read -r _ <"$dir/go"; echo smtp down >&2; exit 3'
        wait_until shows "$id" '.state == "running" and .attempts == 1 and .worker != null and .start_time != null and .end_time == null'
        echo >go
        wait_until shows "$id" '.state == "retrying" and .attempts == 1 and (.error | test("smtp down")) and .due_time > .end_time'
        stop_workers
        drmqctl jobs run g "$topic" "$id"
        take --exec cat
        drmqctl topics purge "$topic" --yes
        stop_drmqd "$topic"
        own_daemon --set limits.dedup_ids=10
        shows "$id" '.state == "done" and .attempts == 2 and .has_result and .worker != null and .end_time >= .start_time'

        run_timeout drmqctl jobs show "$topic" invoice
        expect 1
        says 'no job with the id "invoice"'
}

@test "a retried or redriven dead letter is the same job, under its id and all of its positions" {
        drmq-send "$topic" --id 4711 --keep-result 1h a
        kill_job id:4711
        shows id:4711 '.exit_status == 100 and .error == "no luck\n" and .worker != null'
        drmqctl topics purge "$topic" --yes
        drmqctl dlq retry g "$topic" id:4711
        shows 0 '.state == "ready" and .job == "0:1" and .first_job == "0:0" and .retries == 1'
        kill_job 0
        [ "$(drmqctl dlq retry g "$topic" 0 --json | jq -r '.job + " " + .new_job')" = "0:0 0:2" ]
        kill_job 1
        drmqctl dlq redrive g "$topic"
        take --exec cat
        for job in id:4711 0 1 2 3; do
                shows $job '.state == "done" and .job == "0:3" and .retries == 3 and .has_result'
        done
}

@test "the retry of another group does not take a job's result, and cancelling follows it" {
        drmq-send "$topic" --id a --keep-result 1h --result-group billing a
        drmq-recv "$topic" -g billing -e --exec cat
        jobs_fail take --exec 'exit 100'
        wait_until shows a '.state == "done"'
        wait_until drmqctl dlq retry g "$topic" a
        shows a '.state == "done" and .group == "billing" and .job == "0:0"'
        shows a '.state == "ready" and .job == "0:1"' --group g
        run_timeout drmqctl jobs cancel "$topic" a unknown
        expect 7
        says 'no job with the id "unknown"'
        [ "$(take)" = "" ]
        # Without a known job, the command must not retry all dead letters.
        drmq-send "$topic" --id b b
        jobs_fail take --exec 'exit 100'
        wait_until shows b '.state == "dead"' --group g
        run_timeout drmqctl dlq retry g "$topic" unknown
        expect 1
        shows b '.state == "dead"' --group g
}

@test "an id can last only until its job has finished, also on other shards than its home" {
        own_daemon
        drmqctl shards add
        drmqctl topics create "$topic" --partitions 4
        send() { with_ids 40 | drmq-send "$topic" --json --until-finished; }
        send
        send
        drmq-send "$topic" --id job-1 --until-finished --partition 3 again
        [ "$(take | wc -l)" = 40 ]
        send
        send
        shows job-7 '.state == "ready"'
        drmqctl jobs cancel "$topic" job-7
        drmq-send "$topic" --id job-7 --until-finished new
        [ "$(take | sort -n | xargs)" = "new $(seq 40 | grep -vx 7 | xargs)" ]
        drmq-send "$topic" --id job-7 once
        [ "$(take)" = "" ]

        drmq-send "$topic" --id dies --until-finished a
        kill_job dies
        drmqctl dlq retry g "$topic" dies
        drmq-send "$topic" --id dies --until-finished b
        [ "$(take)" = a ]
        run_timeout drmq-send "$topic" --id c --until-finished --ttl 1s c
        [ "$status" != 0 ]
        says 'cannot have a time to live'
}

shard_of() { drmqctl topics describe "$topic" --json | jq ".partitions[$1].shard"; }
# Partitions 0 and 2 are on one shard, and partition 1 is on another.
two_shards() {
        own_daemon "$@"
        drmqctl shards add
        drmqctl topics create "$topic" --partitions 3
        [ "$(shard_of 0)" != "$(shard_of 1)" ]
        [ "$(shard_of 0)" = "$(shard_of 2)" ]
        take
}
unique() { drmq-send "$topic" --id a --until-finished --offsets --partition "$@" | cut -f 2,3 | tr '\t' :; }
forget_ids() { with_ids "${1}01" "${1}20" | drmq-send "$topic" --json --partition "$1" && take >/dev/null; }

@test "a dead letter is kept while its id names another job, and then takes the id back" {
        two_shards
        for verb in retry redrive; do
                for pair in '0 0' '0 2' '0 1' '1 0'; do
                        read -r old new <<<"$pair"
                        first=$(unique "$old" old)
                        kill_job a
                        [[ $(unique "$new" new) == $new:* ]]
                        run_timeout drmqctl dlq $verb g "$topic"
                        expect "$([ $verb = retry ] && echo 1 || echo 7)"
                        [[ $output$stderr == *'names another unfinished job'* ]]
                        [ "$(take)" = new ]
                        drmqctl dlq $verb g "$topic"
                        [ "$(unique "$new" third)" = "$first" ]
                        shows a ".first_job == \"$first\" and .state == \"ready\""
                        [ "$(take)" = old ]
                done
        done
}

@test "of several dead letters with one id, one returns at a time, also after a restart" {
        two_shards
        for verb in retry redrive; do
                for partition in 0 0 1; do
                        unique $partition dead
                        kill_job a
                done
                stop_drmqd "$topic"
                own_daemon
                for wanted in 7 7 0; do
                        run_timeout drmqctl dlq $verb g "$topic"
                        expect $wanted
                        [ "$(take)" = dead ]
                done
        done
}

@test "a reused id goes to its own partition, and of simultaneous sends one is stored" {
        two_shards
        for round in 1 2 3 4 5; do
                pids=()
                for partition in 0 1 2 1; do
                        unique $partition x >>"positions$round" &
                        pids+=($!)
                done
                for pid in "${pids[@]}"; do wait "$pid"; done
                [ "$(sort -u "positions$round" | wc -l) $(wc -l <"positions$round")" = "1 4" ]
                [ "$(take)" = x ]
        done
        for partition in 1 0 1 2; do
                [[ $(unique $partition x) == $partition:* ]]
                [ "$(take)" = x ]
        done
}

@test "an unfinished job keeps its id beyond the window, after added partitions and a split" {
        two_shards --set limits.dedup_ids=10
        drmq-send "$topic" --id a --partition 1 --delay 1h first
        drmq-send "$topic" --id b --partition 2 --delay 1h first
        forget_ids 0
        forget_ids 1
        drmqctl topics alter "$topic" --partitions 5
        drmqctl shards split "$(shard_of 2)" "$topic:2"
        has_split() { [ "$(shard_of 2)" != "$(shard_of 0)" ]; }
        wait_until has_split
        for partition in 0 1 2 3 4; do
                [ "$(unique $partition again)" = 1:0 ]
                drmq-send "$topic" --id a --partition $partition again
                drmq-send "$topic" --id b --partition $partition again
        done
        [ "$(take)" = "" ]
        drmqctl jobs cancel "$topic" b
        drmq-send "$topic" --id b new
        [ "$(take)" = new ]
}

@test "ids keep their rules after a restore and after a salvage" {
        local data

        data=$(drmqd_dir "$topic")/data
        two_shards
        for way in restore salvage; do
                first=$(unique 0 old)
                kill_job a
                drmqctl dlq retry g "$topic"
                kill_job a
                second=$(unique 1 new)
                [ $way != restore ] || drmq-snapshot create --to backup
                stop_drmqd "$topic" KILL
                mv "$data" "before-$way"
                if [ $way = restore ]; then
                        drmq-snapshot restore backup --data-dir "$data"
                else
                        drmqctl log salvage "before-$way" --to "$data"
                fi
                own_daemon

                [ "$(unique 2 again)" = "$second" ]
                run_timeout drmqctl dlq retry g "$topic"
                expect 1
                [[ $output == *id-in-use* ]]
                [ "$(take)" = new ]
                drmqctl dlq retry g "$topic"
                [ "$(unique 1 again)" = "$first" ]
                shows a ".first_job == \"$first\" and .retries == 2"
                [ "$(take)" = old ]
        done
}

@test "a waiting job keeps its id, however often another group retries it" {
        drmq-send "$topic" --id a --until-finished first
        drmq-recv "$topic" -g workers -n 1 --no-commit --lease 1h
        for _ in {1..20}; do
                jobs_fail take --exec 'exit 100'
                wait_until drmqctl dlq retry g "$topic" a
        done
        drmq-send "$topic" --id a --until-finished second
        [ "$(take)" = first ]
}

@test "an id that begins with drmq- can last until its job has finished" {
        for value in first second; do
                drmq-send "$topic" --id drmq-nightly --until-finished $value
                drmq-send "$topic" --id drmq-nightly --until-finished duplicate
                shows drmq-nightly '.attempts == 0'
                [ "$(take)" = $value ]
        done
}

@test "drmq-send warns of the options that it cannot apply to a message" {
        for option in --replace --until-finished; do
                run_timeout drmq-send "$topic" --json $option <<<'{"value":"a","dedup_id":"a"} {"value":"b"} {"value":"c"}'
                expect 7
                says "$option needs a \"dedup_id\" in every object"
        done
        for option in --acks=leader --acks=none --linger=1s --batch=1K; do
                run_timeout drmq-send "$topic" --id=$option $option a
                expect 0
                says "have no effect on messages with an id"
        done
        run_timeout drmq-send "$topic" --json --until-finished --acks=all <<<'{"value":"d","dedup_id":"d"}'
        silent
}

@test "a send whose response is lost stores its job once, although that has finished meanwhile" {
        own_daemon
        "$BATS_TEST_DIRNAME/../../lib/lose-response.py" "$TCP" payload "drmq-recv $topic -g g -n 1 >ran" \
                drmq-send "$topic" --id a --until-finished payload
        [ "$(cat ran)$(take)" = payload ]
}

@test "a job that has ended before its first attempt frees its id, also after its deletion and a restart" {
        own_daemon
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --group g
        for id in cancelled tried purged; do drmq-send "$topic" --id $id --delay 1h old; done
        drmq-send "$topic" --id expired --ttl 1ms old
        drmqctl jobs run g "$topic" tried
        take --backoff 1h --exec false || true
        drmqctl jobs cancel "$topic" cancelled tried
        drmqctl topics purge "$topic" --yes
        stop_drmqd "$topic"
        own_daemon
        for id in cancelled tried purged expired cancelled expired; do drmq-send "$topic" --id $id $id; done
        [ "$(take | xargs)" = "cancelled expired" ]
}

@test "at level 14 a cancelled job keeps its id" {
        own_daemon --set cluster.feature_level=14
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --group g
        drmq-send "$topic" --id a old
        drmqctl jobs cancel "$topic" a
        drmq-send "$topic" --id a new
        [ "$(take)" = "" ]
}

@test "the evicted id of a finished job is a duplicate while the job can be shown" {
        own_daemon --set limits.dedup_ids=10
        drmq-send "$topic" --id a --keep-result 1h first
        take --exec cat
        with_ids 40 | drmq-send "$topic" --json
        take >/dev/null
        drmq-send "$topic" --id a second
        [ "$(take)" = "" ]
}

@test "a new queue shares its ids unless it is told not to, and a stream does not" {
        scope() { drmqctl topics describe "$1" --json | jq -rs '.[0].dedup_scope // "user"'; }
        drmqctl topics create "$topic" --cleanup acked
        drmqctl topics create "$topic-own" --cleanup acked --dedup-scope user
        drmqctl topics create "$topic-stream"
        [ "$(for t in "" -own -stream; do scope "$topic$t"; done | xargs)" = "topic user user" ]
        own_daemon
        printf '[topic a]\ncleanup = acked\n[topic b]\ncleanup = acked\ndedup-scope = user\n' >wanted.conf
        for _ in 1 2; do drmqctl apply wanted.conf --prune --yes; done
        [ "$(scope a) $(scope b)" = "topic user" ]
        [ "$(drmqctl export | grep dedup-scope)" = "dedup-scope = user" ]
}

@test "a position that is also the id of another job is rejected" {
        for id in 2 0:0 1 3; do drmq-send "$topic" --id $id --delay 1h "$id"; done
        take
        for command in "jobs show $topic 1" "groups why g $topic 0:0" "jobs run g $topic 2" "dlq retry g $topic 1" \
                "dlq delete g $topic 1" "jobs wait $topic 1" "jobs history $topic 1" "jobs cancel $topic 3 1"; do
                # shellcheck disable=SC2086
                run_timeout drmqctl $command </dev/null
                expect 2
                says 'is also the id of job'
        done
        shows 3 '.state == "delayed"'
        shows 00:0 '.id == "2"'
        drmqctl jobs cancel "$topic" 3 0:1
        shows 0:1 '.state == "cancelled"'
}

@test "any reader finds a job, a sender finds its own first, and a full shard says so" {
        own_daemon --set limits.dedup_ids=10
        drmqctl topics create "$topic" --cleanup acked --dedup-scope user
        for user in anna bert reader; do add_user $user; done
        drmqctl acl allow anna write --topic "$topic"
        drmqctl acl allow bert write --topic "$topic"
        drmqctl acl allow reader read --topic "$topic"
        as anna drmq-send "$topic" --id same --until-finished a
        as bert drmq-send "$topic" --id same --until-finished b
        [ "$(as reader drmqctl jobs show "$topic" same --json | jq -r .job)" = 0:1 ]
        denied anna read drmqctl jobs show "$topic" same
        [ "$(as anna drmqctl jobs cancel "$topic" same | cut -f 1)" = 0:0 ]

        with_ids 1000 | drmq-send "$topic" --json
        run_timeout drmq-send "$topic" --id late --until-finished a
        says 'too many jobs with ids'
        drmq-send "$topic" --id late a
        is_reported() { { drmqctl status 2>&1 || true; } | grep job-ids; }
        wait_until is_reported
}

@test "a redrive takes a commit for many letters" {
        own_daemon
        seq 400 | drmq-send "$topic"
        drmq-recv "$topic" -g g -n 400 --tries 1 --no-commit --json | jq -r .lease | xargs drmqctl groups nack
        has_letters() { [ "$(drmqctl dlq show g "$topic" | wc -l)" = 400 ]; }
        wait_until has_letters
        n_commits() { drmqctl log dump "$(drmqd_dir "$topic")/data" --shard 1 | cut -f 2 | uniq | wc -l; }
        before=$(n_commits)
        drmqctl dlq redrive g "$topic"
        [ $(($(n_commits) - before)) -lt 40 ]
        diff <(seq 400) <(take)
        shows 399 '.job == "0:799"'
}
