#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

@test "the release's workers work with the current libraries" { suites_pass current workers.bats; }
