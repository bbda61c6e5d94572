#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Limits for one queue of a group, on three nodes and two data shards. Rates are so low that no test depends on timing.
# shellcheck disable=SC2154 # $reply and $url come from gateway.bash

load gateway

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        drmqctl shards add >/dev/null
        cluster_wait_healthy
        start_gateway
}
teardown_file() { stop_gateway && cluster_teardown; }

setup() {
        group=g$BATS_TEST_NUMBER mail=mail$BATS_TEST_NUMBER other=other$BATS_TEST_NUMBER
        url=$(cat "$BATS_FILE_TMPDIR/gateway/url")
        login=()
        fill "$mail"
        fill "$other"
}

fill() {
        drmqctl topics create "$1" --partitions 4 >/dev/null
        seq 12 | jq -c '{value: tostring, partition: (. % 4)}' | drmq-send "$1" --json
}

on() { http "$1" "/consumer-groups/$group/topics/$2" ${3:+-d "$3"} "${login[@]}"; }
limited_by() { [ "$(drmqctl groups why "$group" "$1" 2 --partition 3 --json | jq -r .limited_by)" = "$2" ]; }

# gives TOPIC COUNT [FIELDS]: the queue leases exactly that many more jobs.
gives() {
        local n=0

        while [ "$n" -lt "$2" ]; do
                on POST "$1/receive" "{\"max_messages\":100,\"wait_ms\":30000,\"lease_ms\":3600000${3:+,$3}}"
                replies 200 '.messages != [] and .warning == null'
                n=$((n + $(jq '.messages | length' "$reply")))
                cat "$reply" >>"$BATS_TEST_TMPDIR/$1"
        done
        [ "$n" = "$2" ]
        on POST "$1/receive" "{\"wait_ms\":300${3:+,$3}}"
        replies 200 '.messages == []'
}

@test "a worker limits one queue, and an operator overrides it" {
        gives "$mail" 2 '"queue_concurrency":2'
        gives "$mail" 0
        gives "$other" 12
        [ "$(cat "$BATS_TEST_TMPDIR"/{"$mail","$other"} | jq .limited | uniq | xargs)" = 'true null' ]
        limited_by "$mail" "the queue's concurrency limit of 2"

        drmqctl groups alter "$group" --queue "$mail" --concurrency 5
        gives "$mail" 3 '"queue_concurrency":7'
        drmqctl groups describe "$group" | grep -E "$mail/concurrency\s+5\s+administrator"
        on PATCH "$mail/settings" '{"concurrency":null}'
        replies 200 '.concurrency == 7 and .set_by == {concurrency: "worker"}'
        gives "$mail" 2
        gives "$mail" 5 '"queue_concurrency":0,"queue_rate":0'
        [ "$(jq -s '[.[].messages[] | select(.delivery == 1).value] | unique | length' "$BATS_TEST_TMPDIR/$mail")" = 12 ]
}

@test "a rate holds for members too, and together with the group's limit" {
        drmqctl groups alter "$group" --concurrency 4
        gives "$mail" 1 '"queue_rate":"1/h"'
        limited_by "$mail" "the queue's rate limit of 1/h"
        [ "$(timeout 60 drmq-recv -g "$group" "$mail" "$other" -n 12 --json | jq -r .topic | uniq)" = "$other" ]
        on PATCH "$mail/settings" '{"rate":"none"}'
        gives "$mail" 3 '"queue_rate":"1/h"'
}

@test "a new limit counts the jobs that are running, and covers added partitions" {
        gives "$mail" 12
        on PATCH "$mail/settings" '{"concurrency":13}'
        drmqctl topics alter "$mail" --partitions 6
        seq 6 | jq -c '{value: "x", partition: (4 + . % 2)}' | drmq-send "$mail" --json
        gives "$mail" 1
}

@test "workers that disagree keep receiving" {
        for n in 1 2 3 4 5 6; do
                on POST "$mail/receive" "{\"wait_ms\":30000,\"queue_rate\":\"$((10 + n % 2))/s\"}"
                replies 200 '.messages != []'
        done
}

@test "deleting the topic removes only the workers' values, and only an operator's are exported" {
        printf '%s\n' "[group $group/$mail]" 'concurrency = 3' 'fair = on' >"$BATS_TEST_TMPDIR/file"
        drmqctl apply "$BATS_TEST_TMPDIR/file"
        gives "$mail" 1 '"queue_rate":"1/h"'
        gives "$other" 1 '"queue_rate":"1/h"'
        drmqctl export | sed -n "/^.group $group/,/^\$/p" | grep . | diff - "$BATS_TEST_TMPDIR/file"
        drmqctl topics delete "$mail" --yes
        http GET "/consumer-groups/$group/settings"
        replies 200 '[.queues[] | .rate, .concurrency, .fair] == [null, 3, true, "1/h", null, null]'
        fill "$mail"
        gives "$mail" 3
}

@test "fair needs no value, and a worker can supply it" {
        timeout 60 drmq-recv --fair "$mail" -g "$group" -n 1
        http GET "/consumer-groups/$group/settings"
        replies 200 '[.fair, .queues[0].fair, .queues[0].set_by.fair] == [null, true, "worker"]'
        drmqctl groups alter "$group" --fair=off
        drmqctl groups alter --fair "$group" --queue "$mail"
        http GET "/consumer-groups/$group/settings"
        replies 200 '[.fair, .queues[0].fair] == [false, true]'
}

@test "bad limits are rejected" {
        for field in 'rate":"0/s"' 'rate":5' 'rate":"none"' 'rate":""' 'concurrency":-1' 'concurrency":"2"'; do
                on POST "$mail/receive" "{\"queue_$field}"
                problem 400 "queue_${field%%\"*}"
        done
        on PATCH "$mail/settings" '{"per_key":1}'
        problem 400 'whole group'
        on GET "$(printf '%0249d' 0)/settings"
        problem 400 '248 characters'
        run -1 drmqctl groups alter "$group" --queue a/b --rate 1
        run -1 drmqctl groups alter "$group" --queue "$mail" --tries 2
        run -2 drmqctl apply - <<<$'[group a/b]\ntries = 2'
        run -2 drmqctl apply - <<<$'[group a/b/c]\nrate = 2'
}

@test "the right to read is enough to supply limits, but not to override them or to see other queues" {
        drmqctl groups alter "$group" --queue "$other" --rate 1
        drmqctl users add eve --no-password
        drmqctl acl allow eve read --topic "$mail" --group "$group"
        login=(-H "Authorization: Bearer $(drmqctl tokens create eve)")
        gives "$mail" 2 '"queue_concurrency":2'
        on PATCH "$mail/settings" '{"concurrency":9}'
        problem 403 "group \"$group\""
        on GET "$other/settings"
        problem 403 "$other"
        http GET "/consumer-groups/$group/settings" "${login[@]}"
        replies 200 "[.queues[].topic] == [\"$mail\"]"
}

@test "drmq-recv cannot lower the attempts of a queue that task workers serve" {
        drmq-send "$mail" running
        drmq-send "$mail-other" a
        http POST "/consumer-groups/$group/topics/$mail/receive" -d '{"max_attempts":35,"lease_ms":600000,"wait_ms":20000}'
        replies 200 '.messages | length == 1'
        run -2 drmq-recv "$mail" -g "$group" -e --tries 34
        [[ $output == *"35 attempts"*"drmqctl groups alter $group --tries=34"* ]]
        timeout 60 drmq-recv "$mail-other" -g "$group" -e --tries 1
        run -2 drmq-recv "$mail" -g "$group" -e --tries 34 # the other queue's limit has not reached this one
        timeout 60 drmq-recv "$mail" -g "$group" -e --tries 35
}
