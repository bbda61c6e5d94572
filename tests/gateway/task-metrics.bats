#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The metrics of tasks, and the details of a job that a user without a right on its group must not see.

load gateway
load ../lib/access

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        drmqctl topics create "$topic" --partitions 1
}

receive() {
        http POST "/consumer-groups/g/topics/$topic/receive" -d '{"wait_ms":20000,"lease_ms":600000,"max_messages":1000,"consumer_id":"secret-host"}'
        leases=$(jq -c '[.messages[].lease]' "$reply")
}
settle() { http POST "/consumer-groups/g/topics/$topic/$1" -d "{\"leases\":$leases${2:+,$2}}" && replies 200; }
# run_tasks N RUN: works off N jobs. RUN is a jq expression that makes a report from a job's number.
run_tasks() { seq "$1" | drmq-send "$topic" && receive && settle ack "\"runs\":$(jq -nc "[range($1) | $2]")"; }
counts() { drmqctl metrics | sed -n "s/^drmq_task_runs_total{topic=\"$topic\".*task=\"\(.*\)\",outcome=\"done\"} /\1=/p"; }

@test "the text of a job is no label, but is still listed" {
        drmq-send "$topic" '{"task":"'{'Write to patient7',patient7@example.org,https://example.org/patient7,555-0100,Mail::Send}'"}'
        timeout 60 drmq-recv "$topic" -g g -e --exec true
        drmq-send "$topic" --id a '{"task":"Call patient8"}'
        receive
        settle ack
        [ "$(counts | xargs)" = '=5 Mail::Send=1' ]
        [ "$(drmqctl tasks "$topic" | grep -c patient)" = 4 ]
}

@test "a task worker may report any name, which loses its control characters" {
        run_tasks 2 '["a" + ["\u001b", "\r"][.] + "[2J", null, null, 1]'
        [ "$(counts)" = 'a [2J=2' ]
}

@test "a wait of three hours has its own bucket" {
        run_tasks 1 '(now * 1000 | floor) as $now | ["late", $now - 3 * 3600000, $now, 1]'
        [ "$(drmqctl metrics | sed -nE 's/^drmq_task_wait.*"late",le="(1000|7200|14400)(\.0*)?"} //p' | xargs)" = '0 0 1' ]
}

@test "a queue with many names leaves the others their share of the series" {
        run_tasks 300 '["junk\(.)", null, null, 1]'
        [ "$(counts | wc -l)" -gt 190 ]
        counts | grep -x '=1..'
        drmqctl topics create later --partitions 1
        topic=later run_tasks 90 '["task\(.)", null, null, 1]'
        run_tasks 300 '["more\(.)", null, null, 1]'
        [ "$(topic=later counts | grep -c '^task.*=1$')" = 90 ]
        [ "$(drmqctl metrics | grep -c '^drmq_task_runs_total{topic.*"done"')" = 200 ]
}

@test "a reader without a right on the group sees neither its worker nor its errors" {
        everything() { # USER
                as "$1" drmqctl jobs show "$topic" a --json || echo 'failed, so it may hide a secret'
                as "$1" drmqctl jobs history "$topic" --json
                as "$1" drmqctl groups why g "$topic" 0 --json
                as "$1" drmqctl dlq show g "$topic" --json
                for state in running ready dead; do as "$1" drmqctl jobs list g "$topic" --state $state --json; done
                for path in "topics/$topic/"{partitions/0/results/0,'jobs/find?job=a'} 'jobs/search?id=a'; do
                        http GET "/$path" -u "$1:the secret of $1"
                        cat "$reply"
                done
        }
        shows() { as "$1" drmqctl jobs show "$topic" "${3:-a}" --json | grep "$2"; } # USER TEXT [ID]
        hides() { wait_until shows member "$1" && run everything reader && [[ $output != *secret* ]]; }

        TCP=$(cat "$(drmqd_dir)/address")
        for user in reader member sender; do
                add_user $user
                drmqctl acl allow $user read --topic "$topic"
        done
        drmqctl acl allow member read --group g
        drmqctl acl allow sender write --topic "$topic"
        drmq-send "$topic" --id a --keep-result 1h job
        drmq-send "$topic" --id b job
        receive
        hides secret-host
        settle nack '"delay_ms":0,"reason":"first secret"'
        hides 'first secret'
        receive
        settle nack '"reject":true,"reason":"last secret"'
        wait_until shows reader '"dead"'
        hides 'last secret'
        shows sender 'last secret' # in place of the result
        run ! shows sender secret b
}
