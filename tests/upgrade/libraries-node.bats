#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

@test "the release's Node programs work with the current libraries" { suites_pass current node.bats; }
@test "the release's Node programs work with the released libraries" { suites_pass released node.bats; }
