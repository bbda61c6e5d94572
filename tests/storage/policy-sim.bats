#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The simulator finds the bugs that are planted in the enforcement of topic settings (tests/sim/keeper.h).

bats_require_minimum_version 1.5.0

found() { # BUG
        # shellcheck disable=SC2016 # for the inner shell
        run -1 bash -c 'ulimit -t 60; exec drmq-sim --first 2 --count 1000000 --seconds-simulated 15 --plant "$1"' - "$1"
        [[ $output == *'FAILED checker deleted: '* ]]
}

@test "planted: cleanup=acked ignores the groups of other partitions" {
        found forget-reader
}

@test "planted: messages are deleted at half of their retention" {
        found retain-half
}
