#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Every check in a test can fail.
. "$(dirname "$0")/tap.bash"

samples=tests/lint/assertions.txt
tests/lint/assertions.py $samples | cut -d : -f 2 | diff - <(sed -n '/# bad$/=' $samples) |
        rule "the rule finds exactly the bad lines of its samples"
files 'tests/*.bats' 'tests/*.bash' 'tests/*.sh' | grep -v ^tests/bench/ | xargs tests/lint/assertions.py 2>&1 |
        rule "no check is written so that it cannot fail"

finish
