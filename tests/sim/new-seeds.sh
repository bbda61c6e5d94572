#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the simulator $SIM from the seed $FIRST_SEED on: ordinary runs for the duration $SOAK, and thirty seeds of each focus.
set -euo pipefail

read -ra focuses < <("${SIM:?}" --help | sed -n 's/.*--focus NAME.*: //p')
read -ra flags <<<"${SIM_FLAGS-}"
# Options of the caller select one kind of run.
[ "${#flags[@]}" = 0 ] || focuses=()
n=0

simulate() {
        "$SIM" --first "${FIRST_SEED:?}" --jobs "$(nproc)" "$@" >&2 || printf 'not '
        echo "ok $((n += 1)) - drmq-sim --first $FIRST_SEED $*"
}

echo "1..$((${#focuses[@]} + 1))"
simulate --for "${SOAK:?}" "${flags[@]}"
for focus in "${focuses[@]}"; do
        simulate --focus "$focus" --count 30 --quiet
done
