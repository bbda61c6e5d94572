#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The rule by which `make soak-real` passes or fails.

bats_require_minimum_version 1.5.0

level() { printf '0 node1 descriptors %s\n' "$@" | awk -f "$BATS_TEST_DIRNAME/level.awk"; }

@test "a warm-up and a sawtooth are level" {
        run -0 level 5 20 40 60 60 40 41 61
        [[ $output == *level ]]
}

@test "steady growth fails" {
        run -1 level 30 35 40 45 50 55 60 65
        [[ $output == 'node1 descriptors'*grows ]]
}

@test "a run with too few samples fails" {
        run -1 level 30 30
        [[ $output == *'too short'* ]]
}
