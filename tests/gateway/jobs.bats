#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The routes for single jobs, with a worker that uses HTTP.
# shellcheck disable=SC2154 # http() sets $reply

load gateway

queue=/consumer-groups/g/topics/t

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

has_dead() {
        http GET "$queue/jobs?state=dead"
        replies 200 ".jobs | length == $1" 2>/dev/null
}

@test "jobs are listed, cancelled, made due, retried and deleted" {
        drmq-send t dead deleted
        jobs_fail drmq-recv t -g g -e --exec 'echo why >&2; exit 100'
        wait_until has_dead 2
        replies 200 '.jobs[0] | .job == "0:0" and .error == "why\n" and .attempts == 1 and .dead_at > 0'
        drmq-send t --delay 1h early cancelled waits
        http GET "$queue/jobs?state=delayed&limit=2"
        replies 200 '[.jobs[].value] == ["early", "cancelled"]'
        http GET "$queue/jobs?state=delayed&cursor=$(jq -r .next_cursor "$reply")"
        replies 200 '[.jobs[].value] == ["waits"] and .next_cursor == null'

        http POST /topics/t/jobs/cancel -d '{"jobs":[3,"0:99"]}'
        replies 200 '[.results[] | [.job, .result, .ok]] == [["0:3", "cancelled", true], ["0:99", "not-found", false]]'
        http GET $queue/partitions/0/messages/3
        replies 200 '.state == "cancelled"'
        http POST $queue/jobs/run -d '{"jobs":["2", 3]}'
        replies 200 '[.results[].result] == ["due", "finished"]'
        http POST $queue/dead-letters/delete -d '{"jobs":[1]}'
        replies 200 '.results[0].result == "deleted"'
        http POST $queue/dead-letters/retry
        replies 200 '[.results[].new_job] == ["0:5"] and .more == false'

        http POST $queue/receive -d '{"max_messages":10,"wait_ms":10000}'
        replies 200 '[.messages[].value] == ["early", "dead"]'
        http GET "$queue/jobs?state=running"
        replies 200 '[.jobs[].job] == ["0:2", "0:5"]'
        http GET $queue/dead-letters
        replies 200 '.total == 0 and .dead_letters == []'
}

@test "lists warn of a partition that no worker has joined" {
        drmq-send grown first
        drmq-recv grown -g late -e
        drmqctl topics alter grown --partitions 2
        for path in "/late/topics/grown/jobs?state=ready" /late ""; do
                http GET "/consumer-groups$path"
                replies 200 '[.. | .warning? // empty | contains("late has joined 1 of the partitions of topic grown")] == [true]'
        done
}

@test "a job is found, changed and sent again by its id" {
        send() { http POST '/topics/ids/produce?dedup_until=finished' -d '{"value":"a","dedup_id":"a/b?"}'; }
        send
        send
        replies 200 '.offset == 0 and .duplicate'
        http POST /consumer-groups/g/topics/ids/receive -d '{"wait_ms":10000}'
        lease=$(jq -r '.messages[0].lease' "$reply")
        http GET '/topics/ids/jobs/find?job=a%2Fb%3F'
        replies 200 '.state == "running" and .attempts == 1 and .worker != null and .started_at >= .sent_at'
        http POST /consumer-groups/g/topics/ids/ack -d "{\"lease\":\"$lease\"}"
        send
        replies 200 '.offset == 1'
        http POST /topics/ids/jobs/cancel -d '{"jobs":["unknown","a/b?"]}'
        replies 200 '[.results[] | [.job, .result]] == [["unknown", "not-found"], ["0:1", "cancelled"]]'
        http POST /consumer-groups/g/topics/ids/dead-letters/retry -d '{"jobs":["unknown"]}'
        replies 200 '[.results[].result] == ["not-found"]'
        for job in unknown 0:9 7:0; do
                http GET "/topics/ids/jobs/find?job=$job"
                problem 404
        done
        http POST '/topics/ids/produce?dedup_until=finished' -d '{"value":"a"}'
        problem 400 'needs a "dedup_id"'
}

@test "bad requests name the field" {
        http GET "$queue/jobs?state=lost"
        problem 400 '"state" must be'
        http GET "$queue/jobs?state=ready&cursor=1-"
        problem 400 '"cursor"'
        for jobs in '[]' '"1"'; do
                http POST $queue/dead-letters/retry -d "{\"jobs\":$jobs}"
                problem 400 '"jobs" must be an array'
        done
        http POST $queue/dead-letters/retry -d '{"jobs":null}'
        problem 400 'neither "jobs" nor'
        http POST /topics/t/jobs/cancel -d '{"jobs":[1,-1]}'
        problem 400 '"jobs"\[1\]'
        http POST /topics/missing/jobs/cancel -d '{"jobs":[1]}'
        problem 404
}

@test "an offset that is also the id of another job is rejected" {
        drmq-send numbers --id 1 a
        drmq-send numbers --id 7 b
        for job in 1 7; do
                http GET "/topics/numbers/jobs/find?job=$job"
                problem 400 "Write id:$job for that job, or 0:$job for the position"
        done
        http POST /topics/numbers/jobs/cancel -d '{"jobs":[0,1]}'
        problem 400 'id of job 0:0'
        http POST /topics/numbers/jobs/cancel -d '{"jobs":[0,"0:1"]}'
        replies 200 '[.results[].job] == ["0:0", "0:1"]'
}

@test "only a request with a new Drmq-Send-Key takes the id of a cancelled job, in the order of its messages" {
        send() { http POST /topics/again/produce -H 'Content-Type: application/json' -d "$@"; }
        drmqctl topics create again --partitions 1 --cleanup acked --group g
        send '{"dedup_id":"a","value":"x"}' -H 'Drmq-Send-Key: first'
        drmqctl jobs cancel again a
        send '{"dedup_id":"a","value":"x"}' -H 'Drmq-Send-Key: first'
        replies 200 '.duplicate and .offset == 0'
        send '{"dedup_id":"a","value":"x"}'
        replies 200 '.duplicate and .offset == 0'
        send '[{"dedup_id":"b","value":"x"},{"dedup_id":"a","value":"x"},{"dedup_id":"c","value":"x"}]' -H 'Drmq-Send-Key: next'
        replies 200 '[.results[] | .duplicate // .offset] == [1, 2, 3]'
}

@test "an Idempotency-Key tells a repeated request from a reused id" {
        send() { http POST '/topics/reused/produce?dedup_until=finished' -H "Idempotency-Key: $1" -d '[{"value":1,"dedup_id":"a"},{"value":2,"dedup_id":"b"}]'; }
        drmqctl topics create reused --partitions 1
        for key in one:0 one:0 two:2 one:0 two:2; do
                send "${key%:*}"
                replies 200 "[.results[].offset] == [${key#*:}, ${key#*:} + 1]"
                drmq-recv reused -g g -e
        done
}

@test "an unknown id comes with the time for which the ids are complete, also from the golden fixture" {
        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/job-horizons/stopped.tar.gz"
        start_drmqd_as golden
        DRMQ_BROKERS=unix:$(drmqd_dir golden)/socket start_gateway_as golden-gateway
        http GET '/topics/complete/jobs/find?job=id:job-1'
        replies 404 '.complete_ms > 1e12'
        http GET '/topics/forgetful/jobs/find?job=id:job-1'
        replies 404 '.complete_ms >= 0 and .complete_ms < 1e12'
        stop_gateway golden-gateway
        stop_drmqd golden
}
