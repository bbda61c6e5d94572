#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The results of jobs, through the HTTP API and the tools.

load gateway
load ../lib/access

patience=60

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
}
teardown() {
        [ -z "${worker:-}" ] || kill "$worker"
        stop_gateway other
        stop_gateway standby
        [ -z "${cluster:-}" ] || cluster_teardown
}

receive() {
        http POST "$queue/receive" -d '{"wait_ms":20000,"lease_ms":600000}' "$@"
        lease=$(jq -e '.messages[0].lease' "$reply")
}
finish() { # VALUE KEEP_MS [CURL OPTION]...
        http POST "$queue/ack" -d "{\"lease\":$lease,\"results\":[{\"value\":\"$1\",\"keep_ms\":$2}]}" "${@:3}"
}
result() { http GET "/topics/$topic/partitions/${partition:-0}/results/$1" "${@:2}"; }
result_is() { result "$1" && replies 200 "(.value // .state) == \"$2\""; }

@test "only the holder of the lease stores a result, and only once" {
        drmq-send "$topic" job
        result_is '0?wait=10ms' pending
        receive
        http POST "$queue/release" -d "{\"lease\":$lease}"
        old=$lease
        receive
        lease=$old finish late 600000
        problem 409
        finish never 0
        problem 400 keep_ms
        result_is 0 pending
        finish first 600000
        replies 200
        finish second 600000
        replies 200
        result_is 0 first
        [ "$(all_of "drmq-results.$topic")" = first ]
        result 1
        problem 404 'no job 0:1'
}

@test "a result expires, and does not pass to a new topic of the same name" {
        drmq-send "$topic" a b c
        receive
        finish kept 600000
        receive
        finish brief 1
        wait_until result_is 1 gone
        result_is 0 kept
        drmqctl jobs cancel "$topic" 2
        result 2
        replies 200 '.state == "cancelled" or .state == "gone"' # the cleanup also removes the mark
        http GET "/topics/drmq-results.$topic/usage"
        grep -q 2592000000 "$reply"
        http DELETE "/topics/$topic"
        http GET "/topics/drmq-results.$topic"
        problem 404
        drmq-send "$topic" --partition 0 a b
        result_is 0 pending
        drmqctl jobs cancel "$topic" 1
        result_is 1 cancelled
}

@test "a job that expires without a worker is gone, also after a restart" {
        drmq-send "$topic" lasting
        drmq-send "$topic" --ttl 1h later
        drmq-send "$topic" --ttl 200ms brief
        result_is '2?wait=30s' gone
        receive
        stop_drmqd
        start_drmqd
        wait_until result_is 2 gone
        result_is 1 pending
        result_is 0 pending
}

@test "drmq-send --wait-result prints the output of the command, or its error" {
        run_timeout drmq-send "$topic" --wait-result --timeout 1s true
        [ "$status" -eq 4 ] || { expect 7 && says 'Job 0:0 '; }
        drmq-recv "$topic" -g g --tries 1 --exec sh >/dev/null 2>&1 3>&- &
        worker=$!
        drmq-send "$topic" --wait-result 'echo a' 'printf b' true 'printf "\0\377"' | cmp - <(printf 'a\nb\n\0\377')
        run_timeout drmq-send "$topic" --wait-result 'echo broken >&2; exit 9' 'echo b' 'head -c 1048577 /dev/zero'
        expect 3
        prints b
        says 'failed with exit status 9: broken'
        says 'the 1M limit for a result'
        run_timeout drmq-send "$topic" --wait-result --json <<<'{"value":"echo c","dedup_id":"c","headers":{"a":"b"}}'
        prints c
        run_timeout drmq-send "$topic" --keep-result 31d x
        expect 2
}

@test "a standby has the results" {
        drmq-send "$topic" job
        receive
        finish copied 600000
        start_drmqd_as standby
        standby=unix:$(drmqd_dir standby)/socket
        timeout 60 drmq-mirror --from "drmq://$DRMQ_BROKERS" -b "$standby" --topics "$topic" --groups '*' -e
        DRMQ_BROKERS=$standby start_gateway_as other
        result_is 0 copied
}

@test "a new leader finds the results" {
        cluster_setup
        cluster_start 3
        start_gateway_as other
        seq 8 | sed 's/.*/&:&/' | drmq-send spread -K : --keep-result 1h --offsets >"$BATS_TEST_TMPDIR/jobs"
        timeout 60 drmq-recv spread -g g -e --exec 'printf %s "$DRMQ_PARTITION:$DRMQ_OFFSET"'
        http GET /topics/spread/partitions/0
        cluster_kill "$(jq -e .leader "$reply")"
        while read -r _ partition offset; do
                topic=spread wait_until result_is "$offset" "$partition:$offset"
        done <"$BATS_TEST_TMPDIR/jobs"
}

@test "a worker needs no further right, and a sender needs one to read results" {
        add_user worker
        add_user sender
        allow() { http POST "/users/$1/rules/allow" -u 'boss:the secret of boss' -d "{\"rights\":[\"$2\"],\"resource\":\"$3\",\"pattern\":\"$4\"}"; }
        add_user boss --admin
        allow worker read topic "$topic"
        allow worker read group g
        allow sender write topic "$topic"
        drmq-send "$topic" job
        receive -u 'worker:the secret of worker'
        finish forged 600000 -u 'sender:the secret of sender'
        problem 403
        finish private 600000 -u 'worker:the secret of worker'
        result 0 -u 'worker:the secret of worker'
        replies 200 '.value == "private"'
        result 0 -u 'sender:the secret of sender'
        problem 403
        allow sender read topic "drmq-results.$topic"
        result 0 -u 'sender:the secret of sender'
        replies 200 '.value == "private"'
        http DELETE "/topics/drmq-results.$topic" -u 'worker:the secret of worker'
        problem 403
        allow worker manage topic "$topic"
        http DELETE "/topics/$topic" -u 'worker:the secret of worker'
        http GET "/topics/drmq-results.$topic" -u 'sender:the secret of sender'
        problem 404
}
