#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Compares tests/tiers with the test files.
. "$(dirname "$0")/tap.bash"

listed() { awk '/^[^#]/ { print $2 }' tests/tiers | LC_ALL=C sort; }

# A script is a test if make passes it to the runner. Only the soak runs new-seeds.sh, whose result is not repeatable.
test_files() {
        files '*.bats' 'tests/unit/*/test-*.c' 'tests/fuzz/fuzz-*.c' 'tests/lint/check-*.sh'
        grep -hE 'run_tests|_suites :?=' make/*.mk | grep -oE 'tests/[a-z/-]+\.(sh|py)\b' | grep -vxE 'tests/(sim/new-seeds.sh|runner/run.py)'
}

{ python3 -B -c 'import sys; sys.path[0] = "tests/runner"; import tiers; tiers.Tiers()' 2>&1 || true; } | rule "tests/tiers is well formed"
test_files | LC_ALL=C sort -u | LC_ALL=C comm -23 - <(listed) | rule "every test file has a tier in tests/tiers"
test_files | LC_ALL=C sort -u | LC_ALL=C comm -13 - <(listed) | rule "every row of tests/tiers is a test file"

finish
