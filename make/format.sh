#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# format.sh [-i] — prints what clang-format would change in the C files, as a diff. With -i it changes them.
#
# The code up to the commit below has the layout of clang-format 14, which no setting of version 22 reproduces. Only the lines
# that have changed since then are formatted.
set -euo pipefail
cd "$(dirname "$0")/.."

since=6c86a650
if ! git cat-file -e "$since^{commit}" 2>/dev/null; then
        echo "Formatting needs commit $since. Run it in a full clone (git fetch --unshallow)." >&2
        exit 2
fi

{
        git diff --no-color --no-ext-diff --no-prefix --find-renames -U0 "$since" -- '*.[ch]'
        git ls-files --others --exclude-standard -- '*.[ch]' | while read -r file; do
                diff -U0 /dev/null "$file" || true
        done
} | clang-format-diff-22 -binary clang-format-22 "$@"
