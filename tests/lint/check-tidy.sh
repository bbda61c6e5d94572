#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs clang-tidy on every C file, headers and tests included, except those of the first release.
. "$(dirname "$0")/tap.bash"
need clang-tidy

exempt=tests/lint/tidy-exempt.txt
eval "flags=(${LINT_CFLAGS:?is set by make lint})"
# The analyzer's path budget for each function. The larger one takes several times as long.
if [ -n "${DRMQ_LONG-}" ]; then budget=75000; else budget=4000; fi
flags+=(-Xclang -analyzer-config -Xclang "max-nodes=$budget")

# The path that a file had in the first release, which had no subfolders in these places and no lib/input.
released_paths() {
        sed -E '/^#/d; s#^(drmqd/core|drmqctl|lib/[a-z]+|tests/fuzz|tests/sim|tests/unit)/.+/#\1/#; s#^lib/input/#drmq-send/#' | sort
}

grep -v '^#' "$exempt" | grep -vxFf <(files '*.[ch]') | sed 's/$/ is exempt but does not exist/' |
        rule "each exempt file exists"

if git cat-file -e f0783d1 2>/dev/null; then
        comm -23 <(released_paths <"$exempt") <(git ls-tree -r --name-only f0783d1 | grep '\.[ch]$' | sort) |
                sed 's/$/ is exempt but is not a file of the first release/' | rule "the exemption list has not grown"
else
        echo "# Commit f0783d1 is not here, so the exemption list is not compared with it."
fi

# Each process takes the next file when it is done, so that no core is idle before the end.
# shellcheck disable=SC2016 # expanded by the inner shell
tidy='output=$(clang-tidy --quiet "$0" -- -x c "$@" 2>&1) || grep -E error <<<"$output" || echo "$0: $output"'
files '*.[ch]' | grep -vxFf "$exempt" | xargs -d '\n' -P "$(nproc)" -I '{}' bash -c "$tidy" '{}' "${flags[@]:?}" |
        rule "clang-tidy finds nothing in new C files"

finish
