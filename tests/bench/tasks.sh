#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# tasks.sh [TURNS [PROCESSES]]: empty jobs per second with the supervised workers, beside Celery's prefork pool and BullMQ's
# sandboxed processors on a Redis that syncs every write. DRMQ and its peer alternate for TURNS (3), each with PROCESSES (2).
# The table shows the medians, and the lowest and highest ratio of a turn.
# shellcheck source=tests/bench/clients.bash
. "$(dirname "$0")/clients.bash"
turns=${1:-3}
processes=${2:-2}

rate() { timeout 600 "$@" "$processes" | awk 'END { print $NF }'; }
median() { printf '%s\n' "$@" | sort -g | sed -n "$((($# + 1) / 2))p"; }

pair() { # LANGUAGE TARGET NAME JOBS PEER PEER_JOBS COMMAND...
        local ours=() theirs=() ratios=() turn

        for ((turn = 0; turn < turns; turn++)); do
                ours+=("$(rate "${@:7}" "$3" "$4")")
                theirs+=("$(rate "${@:7}" "$5" "$6")")
                ratios+=("$(awk "BEGIN { printf \"%.1f\", ${ours[-1]} / ${theirs[-1]} }")")
        done
        mapfile -t ratios < <(printf '%s\n' "${ratios[@]}" | sort -g)
        row "$1" "$(median "${ours[@]}")" "$5" "$(median "${theirs[@]}")" "$(median "${ratios[@]}") (${ratios[0]}-${ratios[-1]})" "$2"
}
row() { printf '%-8s %10s %10s %10s %22s %7s\n' "$@"; }

row language drmq/s peer peer/s ratio target
pair Python 10 drmq 60000 celery 1000 "$build/celery/bin/python" tasks.py
pair Node 3 drmq 100000 bullmq 3000 node tasks.mjs
