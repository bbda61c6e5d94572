#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2317 # the loaded files set the variables, and call the functions
#
# Released clients never learn that a partition has moved to another shard, so the nodes relay their requests.

load moves

setup() { moves_setup; }
teardown() { released_teardown; }

@test "released tools notice nothing of a split" {
        tools_notice_nothing "$DRMQ_RELEASE/build/bin"
}
