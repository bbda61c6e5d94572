#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Only files of the first release are exempt from clang-tidy.
. "$(dirname "$0")/tap.bash"

exempt=tests/lint/tidy-exempt.txt

# The path that a file had in the first release, which had no subfolders in these places and no lib/input.
released_paths() {
        sed -E '/^#/d; s#^(drmqd/core|drmqctl|drmq-recv|lib/[a-z]+|tests/fuzz|tests/sim|tests/unit)/.+/#\1/#; s#^lib/input/#drmq-send/#' | sort
}

grep -v '^#' "$exempt" | grep -vxFf <(files '*.[ch]') | sed 's/$/ is exempt but does not exist/' |
        rule "each exempt file exists"

if git cat-file -e f0783d1 2>/dev/null; then
        comm -23 <(released_paths <"$exempt") <(git ls-tree -r --name-only f0783d1 | grep '\.[ch]$' | sort) |
                sed 's/$/ is exempt but is not a file of the first release/' | rule "the exemption list has not grown"
else
        echo "# Commit f0783d1 is not here, so the exemption list is not compared with it."
fi

finish
