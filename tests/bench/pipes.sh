#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The rate of drmq-recv into a pipe, in each mode, and of drmq-send from a file, against another build. Both use the same node
# and take turns. It has the options of bench.bash, with 9 rounds by default, and:
#
#     -B FOLDER   the other build's drmq-send and drmq-recv, compiled with the same options
. "$(dirname "$0")/bench.bash"

baseline='' rounds=9 common=()
while getopts B:d:n:r:b: option; do
        case $option in
        B) baseline=$(realpath "$OPTARG") ;;
        [dnrb]) common+=("-$option" "$OPTARG") ;;
        *) exit 2 ;;
        esac
done
[ -x "$baseline/drmq-recv" ] || die "-B needs a directory with the other build's programs"
OPTIND=1
bench_begin pipes "${common[@]}"

start_node node
seq -f '%0100.0f' "$messages" >"$work/input"
drmq-send bulk <"$work/input"

# turn MODE FOLDER NAME
turn() {
        local options=()

        case $1 in
        send)
                "$2/drmq-send" "$3" <"$work/input"
                return
                ;;
        single | ordered) options=(-g "$3" "--$1") ;;
        shared) options=(-g "$3") ;;
        esac
        [ "$("$2/drmq-recv" bulk -n "$messages" "${options[@]}" | wc -l)" = "$messages" ]
}

folders=("$work/bin" "$baseline")
for mode in plain single shared ordered send; do
        times=('' '')
        for ((round = 0; round < rounds; round++)); do
                for side in $((round % 2)) $((1 - round % 2)); do
                        times[side]+=" $(seconds turn "$mode" "${folders[side]}" "$mode-$round-$side")"
                        [ "$mode" != send ] || drmqctl topics delete "$mode-$round-$side" --yes 2>/dev/null
                done
        done
        # shellcheck disable=SC2086 # lists of numbers
        this=$(per_second "$messages" ${times[0]}) other=$(per_second "$messages" ${times[1]})
        figure "$mode, the other build" - "$other" msg/s
        figure "$mode, this build" ">=$((other * 95 / 100))" "$this" msg/s
done
