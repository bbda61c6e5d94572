#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load libraries

@test "the release's outboxes work with the released libraries" { suites_pass released outbox.bats; }
