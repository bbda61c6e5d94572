#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Released clients never learn that a partition has moved to another shard, so the nodes relay their requests.

load ../lib/drmq
load ../lib/cluster
load ../lib/moves

setup() { moves_setup; }
teardown() { moves_teardown; }

@test "released tools notice nothing of a split" {
        tools_notice_nothing "$DRMQ_RELEASE/build/bin"
}
