#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Ordinary runs of the simulator. sim.bats has the focused runs and the planted bugs.

bats_require_minimum_version 1.5.0
load ../lib/volume

@test "runs without a planted bug are clean" {
        run -0 drmq-sim --first 1 --count "$(volume 8 60)"
        echo "# $output" >&3
        [[ $output =~ ^[0-9]+\ runs\ clean:\ [1-9][0-9]*\ messages\ acknowledged ]]
}
