#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The forwarders' cases of outbox.bats, behind PgBouncer.

load outbox

@test "the Python forwarder behind PgBouncer" { compile && run_file test_outbox.py -k python_pgbouncer; }
@test "the Node forwarder behind PgBouncer" { compile && run_file test_outbox.py -k node_pgbouncer; }
