#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Flink runs java/FlinkJob.java in an embedded cluster, with checkpoints.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load exactly-once

sums() { seq "$1" | awk '{ print $1 % 7, sum[$1 % 7] += $1 }'; }

round() { # FIRST LAST
        seq "$1" "$2" | awk '{ print $1 % 7 ":" $1 % 7, $1 }' | send_keyed numbers
        eventually topic_has sums sums "$2"
        eventually group_is flink '.lag == 0'
}

@test "a Flink job computes running sums and commits its offsets while the leader and the coordinator are killed" {
        drmqctl topics create numbers --partitions 3
        drmqctl topics create sums --partitions 3
        start flink "${jvm[@]}" -cp "$installed/flink/*:$installed/classes" FlinkJob
        round 1 300
        without_leader numbers round 301 600
        without_coordinator round 601 900
}

start_exactly_once() {
        local latest

        mkdir -p checkpoints
        mapfile -t latest < <(find "$PWD/checkpoints" -name _metadata | awk -F /chk- '{ print $NF + 0, $0 }' | sort -n |
                tail -n 1 | cut -d ' ' -f 2-)
        start flink "${jvm[@]}" -cp "$installed/flink/*:$installed/classes" FlinkJob "$PWD/checkpoints" "${latest[@]}"
}

@test "Flink's exactly-once sink writes each sum once while nodes and the job are killed" {
        # The sink's default transaction timeout.
        drmqctl config set transactions.max_timeout 1h
        create_topics numbers sums
        start_input numbers
        run_with_crashes sums flink start_exactly_once
        has_once sums running_sums
        run ! grep 'already fenced' flink.err
}
