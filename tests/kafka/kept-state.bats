#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The table of docs/kept-state.md.

load ../lib/drmq
load kafka
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

@test "a backup, a salvage, the bucket, a standby and a move keep exactly the kinds of state that the table lists" {
        cd "$BATS_TEST_TMPDIR"
        py_case kept_state main
}
