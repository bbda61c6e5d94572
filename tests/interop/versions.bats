#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The libraries' own tests on the oldest supported Python and Node. install-libraries.sh has the versions, and
# tests/clients runs the newest.

load ../clients/clients

versions=$root/build/interop/versions

setup_file() {
        local tools=$built/node/node_modules

        install_python "$built"/drmq-*.whl
        install_node
        ln -s "$tools/@opentelemetry" "$app/node_modules/"
        cp -r "$root/clients/python/tests" "$root"/clients/node/test/* "$app"
        cd "$app"
        rm tests/test_settings.py # it needs psycopg and SQLAlchemy, which these runtimes lack
        "$tools/.bin/tsc" --noCheck --module node16 --target es2022 ./*.mts ./*.cts
}

# The tests leave files in their directory.
setup() {
        cp -a "$app" "$BATS_TEST_TMPDIR"
        cd "$BATS_TEST_TMPDIR/app"
        ulimit -c 0
}

each() { # COMMAND FILE...
        local file status=0

        for file in "${@:2}"; do "$1" "$file" || status=$?; done
        return "$status"
}
on_python() { python=$versions/$1/bin/python each run_pytest tests/test_*.py; }
on_node() { [ -x "$versions/$1/bin/node" ] && PATH=$versions/$1/bin:$PATH each run_node_test ./*.test.mjs; }

@test "the oldest Python" { on_python oldest; }
@test "the oldest Node" { on_node oldest; }
