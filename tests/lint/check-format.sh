#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"
need clang-format-22

{ make/format.sh 2>&1 || echo "make/format.sh ended with status $?"; } | rule "clang-format would change nothing (make format)"

finish
