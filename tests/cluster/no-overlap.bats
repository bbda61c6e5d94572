#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A schedule with --no-overlap remembers its unfinished job when another node or shard takes over.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() { cluster_teardown; }

has() { drmqctl schedules list alone --json | jq -e "$1"; }
skips_again() {
        cluster_until 60 has '.skipped != null'
        cluster_until 60 has ".skipped > $(has .skipped)"
        has '.fired == 1'
}

@test "a schedule goes on skipping after a split and an election" {
        cluster_start 3
        drmq-send other x
        drmqctl schedules add alone jobs --every 1s --no-overlap
        skips_again
        shard=$(drmqctl shards split 1 jobs --json | jq .shard)
        skips_again
        cluster_wait_healthy
        cluster_kill "$(cluster_leader "$shard")"
        skips_again
        timeout 60 drmq-recv jobs -g workers -n 2
}
