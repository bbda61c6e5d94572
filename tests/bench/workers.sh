#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --exec: how long four idle workers take for four 3-second jobs, and how many fast commands a worker runs
# per second. The rates are compared, in alternating runs, with those of the programs in the folder $BASELINE, for
# example a build of the last release. Without it, the baseline is this build with a fixed --take.
. "$(dirname "$0")/bench.bash"
bench_begin workers "$@"

# Sends N messages, spread over that many partitions of a new topic.
fill() { # TOPIC N PARTITIONS VALUE
        drmqctl topics create "$1" --partitions "$3" >/dev/null 2>&1 || true
        seq "$2" | jq -c "{value: \"$4\", partition: (. % $3)}" | drmq-send "$1" --json
}

has_four_members() {
        drmqctl groups list --json | jq -es --arg group "$1" 'any(.group == $group and .members == 4)' >/dev/null
}
is_finished() {
        [ "$(wc -l <"$work/finished")" -ge "$1" ]
}
send_and_wait() { # TOPIC PARTITIONS N_FINISHED
        fill "$1" 4 "$2" 3
        until is_finished "$3"; do sleep 0.01; done
}

four_jobs() { # PARTITIONS N_FAST_JOBS_BEFORE
        local topic=slow-$1-$2 pids=() took

        drmqctl topics create "$topic" --partitions "$1" >/dev/null
        : >"$work/finished"
        while [ ${#pids[@]} -lt 4 ]; do
                # shellcheck disable=SC2016 # the command expands it
                drmq-recv "$topic" -g "$topic" --exec 'read -r v; sleep "$v"; echo' >>"$work/finished" &
                pids+=($!)
                started+=($!)
        done
        wait_for has_four_members "$topic"
        [ "$2" = 0 ] || fill "$topic" "$2" "$1" 0
        wait_for is_finished "$2"
        took=$(seconds send_and_wait "$topic" "$1" $(($2 + 4)))
        kill "${pids[@]}"
        wait "${pids[@]}"
        figure "four 3 s jobs, $1 partitions, after $2 fast jobs" "<4" "$(calc "$took")" s
}

rate() { # COMMAND N PARALLEL PARTITIONS
        local topic=fast-$2-$3-$4 baseline=(drmq-recv --take $((2 * $3 + 4))) before=() now=() round

        [ -z "${BASELINE:-}" ] || baseline=("$BASELINE/drmq-recv")
        fill "$topic" "$2" "$4" x
        for ((round = 1; round <= rounds; round++)); do
                before+=("$(seconds "${baseline[@]}" "$topic" -g "before-$round" --exec "$1" -P "$3" -n "$2")")
                now+=("$(seconds drmq-recv "$topic" -g "now-$round" --exec "$1" -P "$3" -n "$2")")
        done
        figure "'$1' -P $3, $4 partitions: baseline" - "$(per_second "$2" "${before[@]}")" jobs/s
        figure "'$1' -P $3, $4 partitions" ">=$(calc "0.9 * $2 / $(median "${before[@]}")")" \
                "$(per_second "$2" "${now[@]}")" jobs/s
}

start_node one
four_jobs 1 0
four_jobs 4 0
four_jobs 256 0
four_jobs 1 400
four_jobs 16 400
rate true 2000 1 1
rate true 2000 2 1
rate true 2000 2 16
rate 'sleep 0.04' 200 4 1
