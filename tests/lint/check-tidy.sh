#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs clang-tidy on every C file, headers and tests included, except those of the first release.
. "$(dirname "$0")/tap.bash"
need clang-tidy

exempt=tests/lint/tidy-exempt.txt
eval "flags=(${LINT_CFLAGS:?is set by make lint})"

names() {
        sed '/^#/d; s|.*/||' | sort
}

grep -v '^#' "$exempt" | grep -vxFf <(files '*.[ch]') | sed 's/$/ is exempt but does not exist/' |
        rule "each exempt file exists"

# Files may move, so names are compared, and each may be listed as often as the release had it.
if git cat-file -e f0783d1 2>/dev/null; then
        comm -23 <(names <"$exempt") <(git ls-tree -r --name-only f0783d1 | grep '\.[ch]$' | names) |
                sed 's/$/ is exempt but is not a file of the first release/' | rule "the exemption list has not grown"
fi

files '*.[ch]' | grep -vxFf "$exempt" | while read -r file; do
        output=$(clang-tidy --quiet "$file" -- -x c "${flags[@]:?}" 2>&1) || grep -E 'error' <<<"$output" || echo "$file: $output"
done | rule "clang-tidy finds nothing in new C files"

finish
