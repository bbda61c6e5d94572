# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Mock tests for the suites of the runner.

runner=$BATS_TEST_DIRNAME/run.py
lib=$BATS_TEST_DIRNAME/../lib

setup() {
        cd "$BATS_TEST_TMPDIR"
        unset DRMQ_MAY_SKIP DRMQ_BUILD DRMQ_FILE_TIMEOUT DRMQ_TIME_FACTOR
        # The mock bats files are shell scripts.
        mock bin/bats 'exec bash "${!#}"'
        PATH=$PWD/bin:$PATH
}

mock() { # FILE SCRIPT
        mkdir -p "$(dirname "$1")"
        printf '#!/bin/bash\n%s\n' "$2" >"$1"
        chmod +x "$1"
}

passes() { mock "$1" "set -e; echo 1..1; ${2-:}; echo ok 1"; }

commit() { git add . && git -c user.name=test -c user.email=test@localhost commit -qm test --allow-empty; }

# What bats prints for a case that has missed a deadline.
late="printf '%s\\n' 'not ok 1 race' '# (in test file a.bats, line 3)' '#   \`wait_until false'\\'' failed with status 124'"

# flaky FILE [SCRIPT]: a test that runs the script and misses a deadline the first time, and passes afterwards.
flaky() {
        passes "$1" "if mkdir \$0.ran 2>/dev/null; then $late; ${2-:}; exit 1; fi"
}
