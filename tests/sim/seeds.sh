#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the simulator twice on each of the first $SIM_SEEDS seeds. From 40 seeds on, every checker must be busy.
# From 430 seeds on, every kind of fault must occur.
set -euo pipefail

options=()
[ "${SIM_SEEDS:?}" -lt 40 ] || options+=(--every-check)
[ "$SIM_SEEDS" -lt 430 ] || options+=(--counts --every-kind)
echo 1..1
drmq-sim --first 1 --count "$SIM_SEEDS" --jobs "$(nproc)" --twice --quiet "${options[@]}" >&2 || printf 'not '
echo "ok 1 - seeds 1 to $SIM_SEEDS"
