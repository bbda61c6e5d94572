#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The outbox of both libraries, and the back end for Django.

load clients

setup_file() { install_python "$built"/drmq-*.whl; }
setup() { cd "$app"; }

run_file() { PYTHONUNBUFFERED=1 PYTHONDONTWRITEBYTECODE=1 run_pytest -p no:cacheprovider "$BATS_TEST_DIRNAME/outbox/$1" "${@:2}"; }

compile() {
        local tools=$built/node/node_modules

        export NODE_APP=$app/echo.mjs
        [ ! -e "$NODE_APP" ] || return 0
        install_node
        ln -s "$tools"/{pg,@types} node_modules/
        cp "$BATS_TEST_DIRNAME/outbox/echo.mts" .
        "$tools/.bin/tsc" --strict --module nodenext --target es2025 --lib es2025 --skipLibCheck --types node echo.mts
}

@test "the Python forwarder on PostgreSQL" { compile && run_file test_outbox.py -k python_postgres; }
@test "the Python forwarder behind PgBouncer" { compile && run_file test_outbox.py -k python_pgbouncer; }
@test "the Python forwarder on SQLite" { compile && run_file test_outbox.py -k python_sqlite; }
@test "the Node forwarder on PostgreSQL" { compile && run_file test_outbox.py -k node_postgres; }
@test "the Node forwarder behind PgBouncer" { compile && run_file test_outbox.py -k node_pgbouncer; }
@test "both libraries together" { compile && run_file test_outbox.py -k 'not python_ and not node_'; }
@test "the sessions and connections of SQLAlchemy" { run_file test_sqlalchemy.py; }
@test "Django on SQLite and PostgreSQL" { run_file test_django.py; }
@test "the example of a Django shop" { run_file test_example.py; }
@test "the FastAPI example, through an outage" { run_file test_fastapi.py; }
