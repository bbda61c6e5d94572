#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# "groups why", "jobs list", the counts and the metrics agree on the state of every job, and on the age of the backlog.

load ../../lib/drmq
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() {
        drmqctl topics create "$topic" --partitions 1 --cleanup acked >/dev/null
        receive -e
}

receive() { timeout 60 drmq-recv "$topic" -g g "$@"; }
why() { for offset; do drmqctl groups why g "$topic" "$offset" --json; done | jq -r .state | xargs; }
listed() { drmqctl jobs list g "$topic" --state "$1" | cut -f 1 | xargs; }
row() { drmqctl groups list --json | jq -e "select(.topic == \"$topic\") | $1"; }
metric() { drmqctl metrics | sed -n "s/^drmq_group_$1{group=\"g\",topic=\"$topic\"} //p"; }
syncs() { drmqctl metrics | awk '/^drmq_log_syncs_total/ { n += $2 } END { print n }'; }
is_empty() { drmqctl topics describe "$topic" --json | jq -e '.partitions[0] | .first_offset == .next_offset'; }

@test "each job has one state, without a worker and after its message is deleted" {
        drmq-send "$topic" good bad
        jobs_fail receive -n 2 --exec 'grep -q good || exit 100'
        wait_until is_empty
        [ "$(why 0 1)" = "acknowledged dead" ]
        drmqctl jobs show "$topic" 1 --json | jq -e '[.state, .attempts] == ["dead", 1]'

        drmq-send "$topic" retrying running
        lease=$(receive --no-commit --lease 1h -n 2 --json | jq -rs '.[0].lease')
        drmqctl groups nack "$lease" --delay 1h
        drmq-send "$topic" --delay 1h delayed cancelled
        drmq-send "$topic" --ttl 1ms expired
        drmq-send "$topic" ready
        drmqctl jobs cancel "$topic" 0:5

        [ "$(why 2 3 4 5 6 7)" = "backing-off leased delayed cancelled expired new" ]
        [ "$(for state in dead retrying running delayed ready; do listed $state; done | xargs)" = "0:1 0:2 0:3 0:4 0:7" ]
        row '[.lag, .leased, .delayed, .retrying, .due] == [4, 1, 2, 1, 1]'
        [ "$(for name in lag leases delayed retrying due; do metric ${name}_messages; done | xargs)" = "4 1 2 1 1" ]
}

@test "an expired job can be neither cancelled nor made due" {
        drmq-send "$topic" stays
        drmq-send "$topic" --ttl 1ms expired
        for command in "run g" cancel; do
                # shellcheck disable=SC2086 # the verb and its group
                run ! drmqctl jobs $command "$topic" 0:1 --json
                [[ $output == *'"result":"finished"'* ]]
        done
        [ "$(why 1)" = expired ]
}

@test "lists warn of an added partition until a worker has joined it" {
        warnings() { { drmqctl jobs list g "$topic" --state ready && drmqctl groups list && drmqctl groups describe g; } 2>&1; }

        drmqctl topics alter "$topic" --partitions 2
        drmq-send "$topic" --partition 1 job
        [ "$(warnings | grep -c "No worker of group g has joined 1 of the partitions of topic $topic ")" = 3 ]
        [ "$(receive -n 1)" = job ]
        [[ $(warnings) != *"No worker"* ]]
}

@test "the age counts from the due time, and survives a restart" {
        local begin=${EPOCHREALTIME/./} age

        drmq-send "$topic" --delay 1h later
        row '.due == 0 and .oldest_due_usec == 0'
        drmq-send "$topic" --delay 2s soon
        wait_until row '.oldest_due_usec >= 1e6'
        stop_drmqd
        start_drmqd
        age=$(row .oldest_due_usec)
        [ "$age" -ge 1000000 ]
        [ "$age" -le $((${EPOCHREALTIME/./} - begin - 1990000)) ]

        drmqctl jobs run g "$topic" 0:0
        [ "$(metric oldest_due_seconds)" -ge 1 ]
        receive -n 2
        [ "$(metric oldest_due_seconds)" = 0 ]
}

@test "jobs that die together share syncs" {
        drmqctl groups alter g --tries 1
        for first in $(seq 1 100 1000); do seq "$first" $((first + 99)) | drmq-send "$topic"; done
        mapfile -t leases < <(receive --no-commit --lease 1h -n 1000 --json | jq -r .lease)
        before=$(syncs)
        drmqctl groups nack "${leases[@]}"
        wait_until row '.dead == 1000'
        echo "Syncs: $(($(syncs) - before))"
        [ $(($(syncs) - before)) -le 50 ]
        diff <(seq 1000) <(drmq-recv "dlq.g.$topic" -e)
}
