#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Priorities and de-duplication ids in drmq-send, on a node with two data shards.
# shellcheck disable=SC2016,SC2034,SC2154 # commands expand their own variables; the loaded files share others

load ../../lib/drmq
load ../../lib/access
topic=t$BATS_TEST_NUMBER

setup_file() {
        start_drmqd
        drmqctl shards add
}
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() { [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL; }

# shellcheck disable=SC2120 # as_of passes arguments
own_daemon() {
        start_drmqd_as "$topic" "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}
jobs_with_ids() { seq "$1" "$2" | jq -c '{dedup_id: ., key: (. % 7 | tostring), value: tostring}'; }
window_is() { drmqctl dedup --json 2>/dev/null | jq -e "$1" >/dev/null; }

@test "a priority is stored, shown, and kept by a copy" {
        drmq-send "$topic" --priority 3 a
        drmq-send "$topic" --priority 1 --json <<<'{"value":"b"} {"value":"c","priority":0} {"value":"d","priority":2,"dedup_id":"d"}'
        drmq-recv "$topic" -e --json | drmq-send "$topic-copy" --json --ignore-topic
        [ "$(drmq-recv "$topic-copy" -e --json | jq -sc 'map(.priority)')" = '[3,1,null,2]' ]
        [ "$(drmq-recv "$topic" -g g -e --exec 'echo "$(cat)$DRMQ_PRIORITY"' | sort | xargs)" = "a3 b1 c0 d2" ]
}

@test "a repeated id is a duplicate, and different content is reported" {
        run_timeout drmq-send "$topic" --id $'a\e[2J' first
        expect 0
        silent
        run_timeout drmq-send "$topic" --id $'a\e[2J' first --offsets
        expect 0
        prints "$topic"$'\t0\t0'
        [ "$stderr" = "drmq-send: 1 duplicate was not stored again" ]
        run_timeout drmq-send "$topic" --id $'a\e[2J' second
        expect 0
        says 'already used for different content, at offset 0'
        says 'unless the topic has --dedup-scope user'
        [[ $stderr != *$'\e'* ]]
        drmq-send "$topic-other" --id $'a\e[2J' third
        [ "$(drmq-recv "$topic" "$topic-other" -e | sort | xargs)" = "first third" ]
}

@test "an id is found although its key belongs to another shard, and the topic has grown" {
        drmqctl topics create "$topic" --partitions 4
        drmqctl topics describe "$topic" --json | jq -e '[.partitions[].shard] | unique | length == 2'
        jobs_with_ids 1 300 | drmq-send "$topic" --json --offsets >first
        drmqctl topics alter "$topic" --partitions 7
        jobs_with_ids 1 300 | jq -c '.key = "other\(.dedup_id)"' >changed
        run_timeout drmq-send "$topic" --json --offsets <changed
        expect 0
        prints "$(cat first)"
        says '300 of them had different content'
        drmq-recv "$topic" -e --json | jq -se 'length == 300 and (group_by(.key) | all(map(.value | tonumber) | . == sort))'
}

@test "messages with and without ids stay in order, and a result is printed while the input is open" {
        mkfifo input
        drmq-send "$topic" --json --offsets <input >offsets 3>&- &
        {
                echo '{"value":"a"} {"value":"b","dedup_id":1} {"value":"x","dedup_id":"1"} {"value":"c"} {"value":"d","dedup_id":2}'
                wait_until has_lines offsets 5
        } >input
        wait $!
        [ "$(cut -f3 offsets | xargs)" = "0 1 1 2 3" ]
        [ "$(drmq-recv "$topic" -e | xargs)" = "a b c d" ]
}

@test "ids share log entries, also if some repeat earlier ones or each other" {
        own_daemon
        drmqctl shards add
        drmqctl topics create "$topic" --partitions 4
        jobs_with_ids 1 5000 >all
        awk 'NR % 3 == 0' all | drmq-send "$topic" --json
        sed p all >twice
        drmq-send "$topic" --json --offsets <twice >offsets
        drmq-recv "$topic" -e -f '%v %t\t%p\t%o\n' | sort -n | cut -d ' ' -f 2 | sed p | cmp - offsets
        [ "$(drmqctl log dump "$(drmqd_dir "$topic")/data" --shard 1 --json | wc -l)" -lt 200 ]
}

@test "a rejected message stops those after it, but not those before it in its batch" {
        drmqctl topics create "$topic" --cleanup compact
        jobs_with_ids 1 7 | jq -c 'if .dedup_id == 6 then del(.key) else . end' >input
        run_timeout drmq-send "$topic" --json <input
        says '5 of 7 messages are in the log'
        [ "$(drmq-recv "$topic" -e | xargs)" = "1 2 3 4 5" ]
}

@test "an id that was stored without an owner is found in a batch" {
        mkdir "$(drmqd_dir "$topic")"
        tar -C "$(drmqd_dir "$topic")" -xzf "$BATS_TEST_DIRNAME/../../golden/failures/stopped.tar.gz"
        as_of "$(drmqd_dir "$topic")" own_daemon
        jobs_with_ids 1 10 | drmq-send mail --json
        { jobs_with_ids 1 15 && echo '{"dedup_id":"order-1042","value":"receipt"}' && jobs_with_ids 16 20; } | drmq-send mail --json
        drmq-recv mail -e | sort -n | cmp - <(echo receipt && seq 20)
}

@test "the ids of the golden fixture are evicted from the larger topic" {
        mkdir "$(drmqd_dir "$topic")"
        tar -C "$(drmqd_dir "$topic")" -xzf "$BATS_TEST_DIRNAME/../../golden/key-owners/stopped.tar.gz"
        as_of "$(drmqd_dir "$topic")" own_daemon --set limits.dedup_ids=10
        wait_until window_is '.ids == 10'
        drmq-send small --id a first
        [ "$(drmq-recv small -e)" = first ]
}

@test "bad ids are named" {
        local field

        for field in '"dedup_id":""' '"dedup_id":true' '"dedup_id":{}' '"dedup_id":"a\u0000"' "\"dedup_id\":\"$(printf %0256d 0)\""; do
                run_timeout drmq-send "$topic" --json <<<"{\"value\":\"v\",$field}"
                expect 1
                says "Line 1: ${field%%:*} must be"
        done
        run_timeout drmq-send "$topic" --json --atomic <<<'{"value":"v","dedup_id":"a"}'
        says '"dedup_id" cannot be used with --atomic'
        run_timeout drmq-send "$topic" --id '' v
        expect 2
        says 'Option --id'
        run_timeout drmq-send "$topic" --id a v w
        expect 2
        run_timeout drmq-send "$topic" --id a <<<$'v\nw'
        says 'Line 2: --id names one message'
        [ "$(drmq-recv "$topic" -e)" = v ]
}

@test "the window is a cluster setting, is reported, and survives a restart" {
        own_daemon
        drmqctl config set limits.dedup_ids 10
        drmqctl config set limits.dedup_age 7d
        wait_until window_is '.max_ids == 10 and .max_age_usec == 7 * 86400e6'
        jobs_with_ids 1 15 | drmq-send "$topic" --json
        run_timeout drmqctl dedup --json
        jq -e '.ids == 10 and .evicted == 5 and .oldest_usec < 600e6' <<<"$output"
        says 'Shard 1 is full'
        drmqctl metrics | grep -Fx 'drmq_dedup_evicted_total{shard="1"} 5'

        stop_drmqd "$topic" KILL
        own_daemon
        { jobs_with_ids 15 15 && jobs_with_ids 1 1; } | drmq-send "$topic" --json --offsets >offsets
        [ "$(cut -f3 offsets | xargs)" = "14 15" ]
        [ "$(drmqctl log dump "$(drmqd_dir "$topic")/data" --shard 1 | grep -c 'remember .* ids')" = 2 ]
}

@test "an id needs the right to write, and belongs to its user" {
        own_daemon
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        drmq-send "$topic" --id a first
        add_user ann
        drmqctl acl allow ann read --topic "$topic"
        denied ann "$topic" drmq-send "$topic" --id a second
        drmqctl acl allow ann write --topic "$topic"
        as ann drmq-send "$topic" --id a second
        as ann drmq-send "$topic" --id a third
        as ann drmqctl dedup --json | jq -e '.ids == 2'
        [ "$(drmq-recv "$topic" -e | xargs)" = "first second" ]
}
