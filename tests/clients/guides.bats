#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Follows the teaching pages of docs/jobs, and compares the output. guides/test_pages.py says how to write an example.

load clients
use_real_jq

setup_file() {
        install_python "$built"/drmq-*.whl
        install_node
        cp "$BATS_TEST_DIRNAME/guides/test_pages.py" "$app"
}

cases() {
        cd "$app"
        DOCS=$root/docs PATH=$app/site/bin:$app/node_modules/.bin:$built/venv/bin:$PATH \
                run_pytest test_pages.py --basetemp "$app/$1" -k "$1"
}

@test "the Python examples print what the guides show" { cases python; }
@test "the Node examples print what the guides show" { cases js; }
