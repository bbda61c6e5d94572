#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries
unset NODE_EXTRA_CA_CERTS # as in tests/clients/workers.bats

@test "the release's workers work with the current libraries" { suites_pass current workers.bats; }
