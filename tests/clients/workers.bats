#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --exec, drmq-tasks, drmq-tasks-node and both plain workers behave alike. workers/test_workers.py has the cases.
# workers/test_variants.py has those for tasks, which it runs with each kind of handler.

load clients

# Node reads that file in a thread of its own while it starts, and a job's program could inherit the descriptor.
unset NODE_EXTRA_CA_CERTS

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        ln -s "$built/node/node_modules/pg" "$app/node_modules/"
        cp "$BATS_TEST_DIRNAME"/workers/*.{py,mjs} "$root/docs/jobs/deploying.md" "$app"
}

# The temporary directory is short, because it holds a socket.
cases() { # EXPRESSION [FILE]
        base=$(mktemp -d /tmp/drmq-workers.XXXXXX)
        cd "$app"
        run_pytest "${2:-test_workers.py}" --basetemp "$base" -k "$1"
}
teardown() { rm -rf "$base"; }

@test "drmq-recv --exec" { cases shell; }
@test "drmq-tasks" { cases 'python and not shared and not plain'; }
@test "drmq-tasks --concurrency" { cases python_shared; }
@test "work() in Python" { cases python_plain; }
@test "drmq-tasks-node" { cases 'node and not shared and not plain'; }
@test "drmq-tasks-node --concurrency" { cases node_shared; }
@test "work() in Node" { cases node_plain; }
@test "Python tasks, plain and async, with concurrency and with Django" { cases python- test_variants.py; }
@test "Node tasks, plain and async, with concurrency" { cases node- test_variants.py; }
