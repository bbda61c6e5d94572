#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The outbox of both libraries, and the back end for Django.

load outbox

@test "the Python forwarder on PostgreSQL" { compile && run_file test_outbox.py -k python_postgres; }
@test "the Python forwarder on SQLite" { compile && run_file test_outbox.py -k python_sqlite; }
@test "the Node forwarder on PostgreSQL" { compile && run_file test_outbox.py -k node_postgres; }
@test "both libraries together" { compile && run_file test_outbox.py -k 'not python_ and not node_'; }
@test "the sessions and connections of SQLAlchemy" { run_file test_sqlalchemy.py; }
@test "Django on SQLite and PostgreSQL" { run_file test_django.py; }
@test "the example of a Django shop" { run_file test_example.py; }
@test "the FastAPI example, through an outage" { run_file test_fastapi.py; }
