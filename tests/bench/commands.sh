#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Empty shell commands, four at a time, with drmq-recv, xargs and GNU parallel in turns. DRMQ's time includes sending the jobs.
# It has the options of bench.bash, with 10,000 commands and 5 rounds by default.
. "$(dirname "$0")/bench.bash"

messages=10000 rounds=5
bench_begin commands "$@"
command -v parallel >/dev/null || die "GNU parallel is missing; run: make/deps.sh bench"
record_version 'GNU parallel' "$(parallel --version | awk 'NR == 1 { print $NF }')"
record_version xargs "$(xargs --version | awk 'NR == 1 { print $NF }')"
start_node node
seq "$messages" >"$work/input"

# shellcheck disable=SC2016 # the command's own shell expands its argument
turn() { # SIDE
        case $1 in
        DRMQ) drmq-send "jobs-$round" && drmq-recv "jobs-$round" -g workers -P 4 -e --feed arg --exec ': "$1"' ;;
        xargs) xargs -P 4 -n 1 sh -c : sh ;;
        parallel) PARALLEL_HOME=$work PARALLEL_SHELL=/bin/sh parallel -j 4 : ;;
        esac <"$work/input"
}

sides=(DRMQ xargs parallel)
declare -A took times
for ((round = 0; round < rounds; round++)); do
        for i in 0 1 2; do
                side=${sides[(round + i) % 3]}
                took[$side]=$(seconds turn "$side")
                times[$side]+=" ${took[$side]}"
        done
        [ -z "$(drmq-recv "jobs-$round" -g workers --peek)" ] || die "some jobs have not run"
        record_turn commands DRMQ "${took[DRMQ]}"
        record_turn commands xargs "${took[xargs]}"
        record_turn commands 'GNU parallel' "${took[parallel]}"
done
for side in "${sides[@]}"; do
        # shellcheck disable=SC2086 # a list of numbers
        figure "$messages empty commands, $side" - "$(median ${times[$side]})" s
done
