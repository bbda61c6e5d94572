#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard's pages for jobs, schedules, users, transactions, mirrors and cold storage.

load dashboard

@test "jobs by state and their actions, schedules, a reset with a preview, and deleting a group" {
        start_three
        scenario jobs
}

@test "users, quotas, rules, tokens, connections and transactions" {
        start_three
        scenario access
}

@test "mirrors and cold storage" {
        local source=unix:$BATS_FILE_TMPDIR/source/socket

        mkdir "$BATS_TEST_TMPDIR/bucket"
        start_drmqd_as source
        seq 10 | drmq-send -b "$source" orders
        start_three --set "cold.url=file://$BATS_TEST_TMPDIR/bucket"
        timeout 60 drmq-mirror --from "drmq://$source" --topics orders --groups '!*' -e
        scenario mirrors
}
