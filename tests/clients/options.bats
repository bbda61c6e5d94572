#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Each call of the libraries honors each option, or says that it cannot. options/test_options.py has the table.

load clients

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        cp "$BATS_TEST_DIRNAME"/options/*.{py,mjs} "$app"
}
setup() { cd "$app"; }

@test "the options in Python" { run_pytest test_options.py -k python; }
@test "the options in Node" { run_pytest test_options.py -k node; }
@test "the options in Django" { run_pytest test_options.py -k django; }
