#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The release's own tests of the Python and Node libraries are programs that were written against it. They run against
# the current daemon and gateway, with the current libraries and with the released ones.

load ../clients/clients

released=$DRMQ_RELEASE/clients

setup() {
        app=$BATS_TEST_TMPDIR
        PYTHONPATH=$app/site
        cd "$app" || return
}

python_tests_pass() {
        cp -r "$released/python/tests" .
        timeout 300 "$python" -m pytest -q --tb=short tests 3>&-
}

tsc() { "$built/node/node_modules/.bin/tsc" --typeRoots "$built/node/node_modules/@types" --types node "$@"; }

node_tests_pass() {
        cp "$released"/node/test/*.mts .
        tsc --strict --module nodenext --target es2022 --lib es2022 --skipLibCheck jobs.test.mts
        timeout 300 node jobs.test.mjs 3>&-
}

@test "Python programs work with the current library" {
        install_python "$built"/drmq-*.whl
        python_tests_pass
}

@test "the released Python library works with the current gateway" {
        install_python "$released/python"
        python_tests_pass
}

@test "TypeScript programs compile and work with the current library" {
        install_node
        node_tests_pass
}

@test "the released Node library works with the current gateway" {
        mkdir node_modules
        cp -r "$released/node" node_modules/drmq
        tsc --project node_modules/drmq
        node_tests_pass
}
