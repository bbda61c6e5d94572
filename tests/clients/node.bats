#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0

load clients

@test "the installed package passes its tests, which are checked against its types" {
        install_node
        cp "$root"/clients/node/test/*.mts "$app"
        cd "$app"
        "$built/node/node_modules/.bin/tsc" --strict --module nodenext --target es2022 --lib es2022 --skipLibCheck \
                --typeRoots "$built/node/node_modules/@types" --types node jobs.test.mts
        timeout 300 node jobs.test.mjs 3>&-
}

@test "eslint finds nothing" {
        cd "$built/node"
        node_modules/.bin/eslint --max-warnings 0 src test
}
