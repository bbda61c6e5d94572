#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Flink runs java/FlinkJob.java in an embedded cluster, with checkpoints and an at-least-once sink.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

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
