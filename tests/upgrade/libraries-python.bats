#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

@test "the release's Python programs work with the current libraries" { suites_pass current python.bats; }
@test "the release's Python programs work with the released libraries" { suites_pass released python.bats; }
