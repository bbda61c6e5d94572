#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Runs the simulator $SIM from the seed $FIRST_SEED on for $SOAK_SECONDS, of which the focuses share a third.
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
focus_seconds=$((${SOAK_SECONDS:?} / 3 / (${#focuses[@]} + 1) + 1))
left=$((SOAK_SECONDS - focus_seconds * ${#focuses[@]}))
simulate --for "$((left > 0 ? left : 1))s" "${flags[@]}"
for focus in "${focuses[@]}"; do
        simulate --focus "$focus" --for "${focus_seconds}s" --quiet
done
