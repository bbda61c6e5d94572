#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

# The suites that have no file of their own here. install.bats tests a checkout, and no program of the release.
setup() {
        local suite

        for suite in "$DRMQ_RELEASE"/tests/clients/*.bats; do
                [ "${suite##*/}" = install.bats ] || [ -e "$BATS_TEST_DIRNAME/libraries-${suite##*/}" ] || others+=("${suite##*/}")
        done
}

@test "the release's other programs work with the current libraries" { suites_pass current "${others[@]}"; }
@test "the release's other programs work with the released libraries" { suites_pass released "${others[@]}"; }
