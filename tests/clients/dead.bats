#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The option on_dead of both libraries. dead/test_dead.py has the cases.

load clients

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        cp "$BATS_TEST_DIRNAME"/dead/*.{py,mjs} "$root/docs/jobs/failures.md" "$app"
}
setup() { cd "$app" || return; }

@test "on_dead in Python" { run_pytest test_dead.py -k 'not node'; }
@test "onDead in Node" { run_pytest test_dead.py -k node; }
