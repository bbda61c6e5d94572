#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Messages that each have their own priority or delay, and therefore travel in runs of batches.

load ../../lib/drmq

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() { stop_drmqd "$node"; }

jobs_up_to() { seq "$1" | jq -c '{value: tostring, priority: (. % 4)}'; }
longest_run() { drmqctl log dump "$data" | awk '{ n = gsub(/jobs\/0 /, ""); if (n > most) most = n } END { print most }'; }

@test "unsorted jobs share entries, and keep their order, priorities and times" {
        start_drmqd_as "$node"
        jobs_up_to 5000 | jq -c '.deliver_at_ms = (now + 3600 | floor) * 1000 + (.value | tonumber)' >sent
        for option in --acks=all --acks=leader --compress=zstd --atomic; do
                drmq-send jobs --json "$option" <sent
                cat sent
        done >expected
        drmq-recv jobs -e --json | jq -c '{value, priority: (.priority // 0), deliver_at_ms}' | cmp - expected
        stop_drmqd "$node"
        [ "$(longest_run)" -gt 5 ]
}

@test "a rejected job ends the send, and exactly the jobs before it are stored" {
        start_drmqd_as "$node"
        drmqctl topics create jobs --retention 1h
        jobs_up_to 3000 | jq -c 'if .value == "1500" then .delay_ms = 86400000 else . end' >sent
        run ! drmq-send jobs --json <sent
        drmq-recv jobs -e | cmp - <(seq 1499)
}

@test "limits.delayed does not reject the jobs before a delayed one" {
        start_drmqd_as "$node" --set limits.delayed=1
        drmq-send other --delay 1h first
        drmqctl topics create jobs
        jobs_up_to 100 | jq -c 'if .value == "90" then .delay_ms = 86400000 else . end' >sent
        run ! drmq-send jobs --json --timeout 5s <sent
        drmq-recv jobs -e | cmp - <(seq 89)
}

@test "a stored directory with runs is read" {
        mkdir "$(drmqd_dir "$node")"
        tar -C "$(drmqd_dir "$node")" -xzf "$BATS_TEST_DIRNAME/../../golden/runs/stopped.tar.gz"
        [ "$(longest_run)" -gt 5 ]
        drmqctl log verify "$data"
        start_drmqd_as "$node"
        drmq-recv jobs -e --json | jq -c '{value, priority: (.priority // 0)}' | cmp - <(jobs_up_to 100)
}
