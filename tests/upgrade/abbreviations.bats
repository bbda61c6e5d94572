#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Scripts may abbreviate long options, so a new option must not take over or block an abbreviation.

load ../lib/drmq

setup() {
        export DRMQ_BROKERS=unix:$BATS_TEST_TMPDIR/none
        cd "$BATS_TEST_TMPDIR" || return
}

@test "every abbreviation of a released option keeps its meaning, in every tool" {
        "$BATS_TEST_DIRNAME/abbreviations.py" "${DRMQ_RELEASE:?}"
}

@test "such an abbreviation works between arguments, and one that was always ambiguous is rejected" {
        run_timeout drmq-send topic --r 5/s message --k=x
        expect 2
        says 'Unknown option --k=x'
        run_timeout drmq-send topic --r 5/s message --json
        says "Unexpected argument 'message'"
}
