#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A job that replaces the one with its id, through the tools and HTTP.

load gateway
load ../lib/access
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_drmqd && drmqctl shards add && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic" --partitions 1 --cleanup acked --dedup-scope user
}
teardown() { [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL; }

own_node() { # [OPTION]...
        start_drmqd_as "$topic" "$@"
        DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
        # shellcheck disable=SC2034 # for as()
        TCP=$(cat "$(drmqd_dir "$topic")/address")
}
put() { drmq-send "$topic" --id a --replace "$@"; }
runs() { diff <(echo "$1") <(timeout 60 drmq-recv "$topic" -g "${2:-g}" -e | xargs); } # VALUES [GROUP]
shows() { drmqctl jobs show "$topic" "$1" --json | tee /dev/stderr | jq -en "input | $2"; }
receives() { # VALUE
        http POST "$queue/receive" -d '{"wait_ms":20000,"lease_ms":600000,"max_messages":1}'
        replies 200 ".messages[0].value == \"$1\""
        lease=$(jq '.messages[0].lease' "$reply")
}
receives_nothing() { http POST "$queue/receive" -d '{"wait_ms":0}' && replies 200 '.messages == []'; }
settle() { http POST "$queue/$1" -d "{\"lease\":$lease${2:+,$2}}"; }
produce() { http POST "/topics/$topic/produce${query:-}" -H 'Content-Type: application/json' -d "$@"; }
stream() { seq "$1" | awk -v n="$2" '{ printf "{\"dedup_id\":\"i%d\",\"value\":\"%d\"}\n", $1 % n, $1 }'; } # SENDS IDS

@test "a waiting job is replaced with the data and the time of the last send, and passes on its result" {
        drmq-send "$topic" --id a --keep-result 1h first
        put --delay 1h second
        runs ''
        runs '' lagging
        put --keep-result 1h third
        shows 0:0 '.job == "0:2" and .state == "ready"'
        [ "$(timeout 60 drmq-recv "$topic" -g g -e --exec 'tee -a ran' >/dev/null && cat ran)" = third ]
        put --keep-result 1h --ttl 1h fourth
        for offset in 0 1 2; do
                http GET "/topics/$topic/partitions/0/results/$offset"
                replies 200 '.state == "done" and (.value | startswith("third"))'
        done
        runs fourth
        runs fourth lagging
}

@test "--replace creates a queue with a writer's rights, and refuses any other topic at once" {
        own_node
        add_user anna
        drmqctl acl allow anna write --topic new
        as anna drmq-send new --id a --replace x
        drmq-send unused --json <<<'{"topic":"routed","dedup_id":"a","replace":true,"value":"x"}'
        for name in new routed; do
                drmqctl topics describe $name --json | jq -e '.cleanup == "acked"'
        done

        drmq-send "$topic" plain
        run -1 put x
        [[ $output == *"drmqctl topics alter $topic --cleanup acked"* ]]
        run -7 drmq-send new --json --replace <<<"{\"dedup_id\":1,\"value\":1} {\"topic\":\"$topic\",\"dedup_id\":1,\"value\":1}"
        [ "$(all_of "$topic")" = plain ]

        stop_drmqd "$topic"
        own_node --set topics.auto_create=no
        run -1 drmq-send missing --id a --replace x
        [[ $output == *'drmqctl topics create missing --cleanup acked'* ]]
}

@test "a topic that keeps its replaced jobs gets a notice at half the limit" {
        has_no_notice() { [[ $(drmqctl status --table) != *replaced-jobs* ]]; }

        drmqctl topics alter "$topic" --cleanup delete
        has_no_notice
        stream 127000 2000 | jq -c '.replace = true' | split -l 1000 - part-
        for part in part-*; do
                http POST "/topics/$topic/produce" -H 'Content-Type: application/x-ndjson' --data-binary "@$part"
                [ "$(jq .count "$reply")" = 1000 ]
        done
        drmqctl status --table | grep '50% of the limit of replaced-jobs'
        drmqctl topics alter "$topic" --cleanup acked
        wait_until has_no_notice
}

@test "a running job is followed by exactly one run, however it ends" {
        for route in ack nack release; do
                put one
                receives one
                put two
                receives_nothing
                put three
                drmqctl jobs run g "$topic" a
                receives_nothing
                settle extend '"lease_ms":600000'
                replies 200 '(.cancelled // []) == []'
                settle $route
                receives three
                settle ack
                [ "$(drmqctl jobs list g "$topic" --state retrying --json | jq -s 'flatten | length')" = 0 ]
                receives_nothing
        done
}

@test "a job in a back-off is replaced, and starts with new attempts" {
        put one
        receives one
        settle nack '"delay_ms":3600000'
        put two
        receives two
        shows 0:0 '.job == "0:1" and .attempts == 1'
}

@test "cancelling a replaced job cancels its successor" {
        put one
        put two
        drmqctl jobs cancel "$topic" 0:0
        shows a '.state == "cancelled"'
        runs ''
}

@test "cancelling a running job leaves its successor, also beside a group that has dropped it" {
        put one
        receives one
        drmq-recv "$topic" -g audit -n 1 --backoff 1h --exec false || true
        put two
        drmqctl jobs cancel "$topic" 0:0 || true
        runs two audit
        settle ack
        receives two
}

@test "the longest wait counts from the first send, and overtakes a backlog" {
        put --delay 5h --max-wait 1h one
        due=$(drmqctl jobs show "$topic" a --json | jq .due_time)
        put --delay 5h --max-wait 1h two
        shows a ".job == \"0:1\" and .due_time == $due"
        receives_nothing
        seq 100 | drmq-send "$topic"
        put --delay 5h --max-wait 1ms three
        receives three
}

@test "a repeated request does not undo a later send" {
        both='[{"dedup_id":"a","replace":true,"value":"one"},{"dedup_id":"a","replace":true,"value":"two"}]'
        produce "$both" -H 'Idempotency-Key: k'
        replies 200 '[.results[].offset] == [0, 1]'
        query='?dedup_id=a&replace=true' produce '{"value":"three"}'
        produce "$both" -H 'Idempotency-Key: k'
        replies 200 '[.results[] | select(.duplicate).offset] == [0, 1]'
        runs three
}

@test "a job and a follow-up go to their predecessor's shard" {
        topic=wide
        drmqctl topics create $topic --partitions 4 --cleanup acked
        drmqctl topics describe $topic --json | jq -e '[.partitions[].shard] | unique | length == 2'
        for partition in 3 0 1 2; do put --partition $partition "$partition"; done
        shows a '.job == "3:3"'
        for key in k l m n; do
                drmq-send "t$BATS_TEST_NUMBER" parent
                receives parent
                job="\"topic\":\"$topic\",\"dedup_id\":\"a\",\"replace\":true,\"key\":\"$key\""
                before=$(drmqctl jobs show $topic a --json | jq .job)
                settle ack "\"follow_ups\":[{\"jobs\":[{$job,\"value\":\"stale\"},{$job,\"value\":\"$key\"}]}]"
                replies 200
                wait_until shows a ".job != $before"
        done
        runs n
}

@test "an ordinary send finds a replacing job on another shard than the id's earlier send" {
        send() { drmq-send "$topic" --offsets --id "$1" --partition "$2" "${@:3}" | cut -f2-; }
        own_node
        drmqctl shards add
        drmqctl shards add
        drmqctl topics create "$topic" --partitions 3 --cleanup acked
        drmqctl topics describe "$topic" --json | jq -e '[.partitions[].shard] | unique | length == 3'
        send home 0 old
        send placed 1 old
        runs 'old old'
        drmqctl topics alter "$topic" --max-message-bytes 1K
        run ! drmq-send "$topic" --id rejected --partition 1 "$(printf %2000s '')"
        for id in rejected home placed; do
                position=$(send $id 2 --replace $id)
                [ "$(send $id 1 duplicate)" = "$position" ]
        done
        runs 'rejected home placed'
}

@test "a dead job is still shown as dead after it was replaced for another group" {
        runs '' audit
        put first
        jobs_fail drmq-recv "$topic" -g g -e --exec 'exit 100'
        put second
        drmqctl dlq purge g "$topic" --yes
        drmqctl jobs show "$topic" 0 --group g --json | jq -e '.state == "dead"'
}

@test "an ordinary send and one of another kind that reach two shards at once leave one job" {
        for kind in replace until-finished; do
                drmqctl topics create "$topic-$kind" --partitions 2 --cleanup acked
                drmqctl topics describe "$topic-$kind" --json | jq -e '[.partitions[].shard] | unique | length == 2'
                for i in {1..100}; do
                        drmq-send "$topic-$kind" --id "i$i" --partition $((i % 2)) "$i" 3>&- &
                        drmq-send "$topic-$kind" --id "i$i" --partition $((1 - i % 2)) "--$kind" "$i"
                        wait $!
                done
                drmq-recv "$topic-$kind" -g g -e | sort -n | diff - <(seq 100)
        done
}

@test "a queue deletes replaced jobs, with and without a group" {
        is_small() { [ "$(drmqctl topics describe "$topic" --json | jq .live_messages)" = 101 ]; }
        drmq-send "$topic" --delay 1h oldest
        for _ in without with; do
                stream 20000 100 | drmq-send "$topic" --json --replace --delay 1h
                wait_until is_small
                runs ''
        done
        stream 1000 100 | drmq-send "$topic" --json --replace
        runs "$(seq 901 1000 | xargs)"
}

@test "replaced jobs do not use up limits.delayed" {
        own_node --set limits.delayed=1000
        for _ in {1..60}; do stream 50 5 | drmq-send "$topic" --json --replace --delay 1h --timeout 20s; done
        runs ''
}

@test "users share the ids of jobs that replace, but no others" {
        own_node
        for user in anna bert; do
                add_user $user
                drmqctl acl allow $user write --topic "$topic"
        done
        drmqctl topics create "$topic" --partitions 2 --cleanup acked --dedup-scope user
        as anna drmq-send "$topic" --partition 0 --id b private
        as bert drmq-send "$topic" --partition 0 --id b --replace own
        as anna drmq-send "$topic" --partition 0 --id a --replace old
        as bert drmq-send "$topic" --partition 1 --id a --replace new
        stop_drmqd "$topic"
        own_node
        runs 'private own new'

        as anna drmq-send "$topic" --id c --replace dead
        jobs_fail timeout 60 drmq-recv "$topic" -g g -e --exec 'exit 100'
        wait_until shows c '.state == "dead"'
        as bert drmq-send "$topic" --id c --replace waiting
        run_timeout drmqctl dlq retry g "$topic" --json
        jq -e '.result == "id-in-use"' <<<"$output"
        runs waiting
        drmqctl dlq retry g "$topic"
        as bert drmq-send "$topic" --id c --replace last
        runs last
}

@test "mistakes are rejected" {
        for options in --replace '--id a --max-wait 1s' '--id a --replace --until-finished' '--id a --replace --max-wait 0'; do
                # shellcheck disable=SC2086
                run -2 drmq-send "$topic" $options x
        done
        for fields in '"replace":true' '"dedup_id":"a","replace":1' '"dedup_id":"a","max_wait_ms":5' '"dedup_id":"a","replace":true,"max_wait_ms":0'; do
                produce "{\"value\":\"x\",$fields}"
                replies 400
        done
        query='?replace=true' produce '{"value":"x"}'
        replies 400
        run ! drmq-send q.fifo --id a --replace x
        [[ $output == *'cannot be replaced'* ]]
        runs ''
}

chain() { settle ack "\"follow_ups\":[{\"jobs\":[{\"topic\":\"$topic\",\"dedup_id\":\"a\",\"replace\":true,\"value\":$1}]}]" && replies 200; }
has_no_steps() { drmqctl groups list --all --json | jq -es "map(select(.topic == \"drmq-steps.$topic\").lag) | add == 0"; }

@test "a job's own next run gives way to a job that was sent during its run" {
        put first
        receives first
        put now
        chain '"stale","delay_ms":3600000'
        wait_until has_no_steps
        receives now
        chain '"next"'
        receives next
        settle ack

        drmq-send "$topic" --id b other
        receives other
        put replaced
        chain '"chained"'
        wait_until has_no_steps
        runs chained
}

@test "a job's next run is kept if another user's job with its id has finished before the run" {
        add_user anna
        drmqctl acl allow anna write --topic "$topic"
        for options in '--replace|--until-finished' '--until-finished|--replace'; do
                # shellcheck disable=SC2086
                TCP=$(cat "$(drmqd_dir)/address") as anna drmq-send "$topic" --id a ${options%|*} first
                # shellcheck disable=SC2086
                drmq-send "$topic" --id a --priority 1 ${options#*|} other
                receives other
                settle ack
                receives first
                chain '"next"'
                wait_until has_no_steps
                receives next
                settle ack
        done
}

@test "of the follow-ups with one id, only the last that replaces is stored, whatever their keys and shards" {
        drmqctl topics create "$topic-next" --partitions 64 --cleanup acked
        drmqctl topics describe "$topic-next" --json | jq -e '[.partitions[].shard] | unique | length == 2'
        put parent
        receives parent
        jobs=$(jq -nc --arg topic "$topic-next" '[range(20) as $i | ("before", "replaced", "between", "kept", "after") |
                {$topic, dedup_id: "id\($i)", key: "\(.)\($i)", value: ., replace: (. == "replaced" or . == "kept")}] +
                [{$topic, dedup_id: "other", value: "other"}, {$topic, value: "plain"}]')
        settle ack "\"follow_ups\":[{\"jobs\":$jobs}]"
        replies 200
        wait_until has_no_steps
        diff <(echo 20 kept 1 other 1 plain) <(drmq-recv "$topic-next" -g g -e | sort | uniq -c | xargs)
}

@test "a next run that has to wait gives way to a later job in another partition" {
        drmqctl topics alter "$topic" --partitions 2 --yes
        put first
        receives first
        own=$(jq '.messages[0].partition' "$reply")
        printf '%2000s\n' '' | drmq-send "$topic" --partition "$own" --delay 1h
        drmqctl topics alter "$topic" --max-partition-bytes 1K
        chain '"stale"'
        put --partition $((1 - own)) now
        wait_until has_no_steps
        runs now
}

@test "replacing the job of another task is reported to the sender and in the node's log" {
        job() { jq -cn --arg task "$1" --arg id "$2" '{dedup_id: $id, replace: true, value: {task: $task} | tojson}'; }
        produce "[$(job charge $'4\n2'),$(job charge a),$(job mail $'4\n2'),$(job charge a)]"
        replies 200 '[.results[].replaced_other_task] == [null, null, true, null]'
        grep "Task mail has replaced another task's job .* in queue $topic" "$(drmqd_dir)/log"
        run -0 put '{"task":"mail"}'
        [[ $output == *"has replaced another task's job"* ]]
        timeout 60 drmq-recv "$topic" -g g -e
        run -0 put '{"task":"charge"}'
        [ -z "$output" ]
}

@test "a topic can share all ids between users, also those of jobs from before the setting" {
        own_node
        drmqctl shards add
        for user in anna bert; do
                add_user $user
                drmqctl acl allow $user write --topic "$topic"
        done
        drmqctl topics create "$topic" --partitions 2 --cleanup acked --dedup-scope user
        anna() { as anna drmq-send "$topic" --partition 1 --id "$@"; }
        bert() { as bert drmq-send "$topic" --partition 0 --id "$@"; }
        anna finished finished
        runs finished
        anna a a
        anna b replaced

        drmqctl topics alter "$topic" --dedup-scope topic
        anna finished duplicate
        bert a duplicate
        bert b --replace b
        anna c c
        anna d --until-finished d
        stop_drmqd "$topic"
        own_node
        bert c duplicate
        bert d --until-finished duplicate
        runs 'a b c d'
        bert c duplicate
        bert d --until-finished again

        drmqctl topics alter "$topic" --dedup-scope user
        anna d --until-finished duplicate
        runs again
        anna e e
        runs e
        bert e e
        runs e
}

@test "a job that is cancelled in its last attempt becomes no dead letter, unlike its neighbors" {
        own_node
        drmq-send "$topic" a b c
        timeout 60 drmq-recv "$topic" -g g --tries 1 --lease 1h --no-commit -n 3 --json | jq -r .lease >leases
        run drmqctl jobs cancel "$topic" 0:1
        [[ $output == *running* ]]
        stop_drmqd "$topic"
        own_node
        xargs drmqctl groups nack <leases
        wait_until shows 0:2 '.state == "dead"'
        shows 0:1 '.state == "cancelled"'
        drmqctl dlq retry g "$topic"
        runs 'a c'
}
