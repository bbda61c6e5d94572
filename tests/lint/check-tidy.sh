#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs clang-tidy on the C files that have changed since the last release, headers and tests included. The release check and
# the soak run it on all. The files of the first release are exempt.
. "$(dirname "$0")/tap.bash"
need clang-tidy-22

exempt=tests/lint/tidy-exempt.txt
eval "flags=(${LINT_CFLAGS:?is set by make lint})"
# The analyzer's path budget for each function. The larger one takes several times as long.
if [ -n "${DRMQ_DEEP-}" ]; then budget=75000; else budget=4000; fi
flags+=(-Xclang -analyzer-config -Xclang "max-nodes=$budget")

# Each process takes the next file when it is done, so that no core is idle before the end.
# shellcheck disable=SC2016 # expanded by the inner shell
tidy='output=$(clang-tidy-22 --quiet "$0" -- -x c "$@" 2>&1) || grep -E error <<<"$output" || echo "$0: $output"'
changed_files '' '*.[ch]' | grep -vxFf "$exempt" | xargs -rd '\n' -P "$(nproc)" -I '{}' bash -c "$tidy" '{}' "${flags[@]:?}" |
        rule "clang-tidy finds nothing in new C files"

finish
