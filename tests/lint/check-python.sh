#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
. "$(dirname "$0")/tap.bash"
need flake8

mapfile -t scripts < <(files '*.py')

{ [ ${#scripts[@]} -eq 0 ] || flake8 --max-line-length 120 "${scripts[@]}" || true; } | rule "flake8 finds nothing"

finish
