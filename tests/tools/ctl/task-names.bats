#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The ids that members get with their jobs, and the names of tasks.

load ../../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

@test "a header names a task in listings, unless it cannot be a name" {
        drmqctl topics create listed --group workers
        drmq-send listed -H drmq-task=first -H drmq-task=last '{"task":"json"}'
        drmq-send listed -H "drmq-task=$(printf %0256d 0)" '{"task":"json"}'
        drmq-send listed -H drmq-task= x
        drmqctl jobs show listed 0:0 --json | jq -e '.task == "last"'
        jobs_fail timeout 60 drmq-recv listed -g workers -e --exec 'exit 100'
        has_letters() { drmqctl dlq show workers listed --json | jq -se 'map(.task) == ["last", "json", null]'; }
        wait_until has_letters
        drmqctl jobs list workers listed --state dead --json | jq -se 'map(.task) == ["last", "json", null]'
}

@test "a schedule names a job without a task in the history, but not in metrics" {
        drmqctl schedules add plain ticks --every 1h
        drmqctl schedules add other ticks --every 1h --header drmq-task=named
        drmqctl schedules run plain
        drmqctl schedules run other
        timeout 60 drmq-recv ticks -g workers -e --exec true
        drmqctl jobs history ticks --json | jq -se 'map(.task) | sort == ["named", "plain"]'
        [ "$(drmqctl metrics | grep 'topic="ticks"' | grep -o 'task="[^"]*"' | sort -u | xargs)" = 'task= task=named' ]
}

@test "a schedule names its dead letters, so that they can be selected by that name" {
        drmqctl schedules add nightly nights --every 1h
        drmqctl schedules run nightly
        drmq-send nights other
        jobs_fail timeout 60 drmq-recv nights -g workers -e --exec 'exit 100'
        has_letters() { drmqctl dlq show workers nights --json | jq -se 'map(.task) == ["nightly", null]'; }
        wait_until has_letters
        drmqctl jobs show nights 0:0 --json | jq -e '.task == "nightly"'
        drmqctl dlq retry workers nights --task nightly --yes --json | jq -se 'map(.job) == ["0:0"]'
}

@test "each job comes with its own id, across batches, partitions and jobs without one" {
        drmqctl topics create mixed --partitions 2
        for round in 1 2 3; do
                seq 15 | jq -c "\"id-$round-\\(.)\" | {key: ., value: ., dedup_id: .}" | drmq-send mixed --json
                drmq-send mixed none none
        done
        timeout 60 drmq-recv mixed -g workers -e -P 16 --exec 'echo "$(cat) $DRMQ_JOB"' >"$BATS_TEST_TMPDIR/out"
        [ "$(grep -cE '^(id-.*) \1$|^none [01]:[0-9]+$' "$BATS_TEST_TMPDIR/out")" = 51 ]
}
