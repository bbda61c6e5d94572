#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Memory for delayed messages with 40 groups, and bytes read for a quiet topic beside a busy one. Neither needs an idle
# machine. A fifth of -n messages are delayed. $ACTIVE of the groups (default 2) consume them as they fall due; the others
# have moved past them and stay away, so they have to remember which are due.
. "$(dirname "$0")/bench.bash"
bench_begin bounds "$@"

# The sum of a metric's series.
metric() {
        curl -sS "http://$node_address/metrics" | awk -v name="$1" '$1 ~ "^" name "($|[{])" { n += $2 } END { print n + 0 }'
}

peak() { figure "$1" "<=200" "$(calc "$(memory "$node_pid" VmHWM) * 1024 / 1e6")" MB; }

delayed() {
        local n=$((messages / 5)) active=${ACTIVE:-2} first_ms consumers=() i

        bench_program bench-delayed
        # Checkpoints are eight times as frequent as by default, so that every phase has some.
        start_node delayed --set log.sync=never --set log.checkpoint_size=16M
        drmqctl topics create jobs >/dev/null
        first_ms=$(($(date +%s%3N) + 10000 + n / 8))
        bench-delayed "$DRMQ_BROKERS" jobs "$n" "$first_ms" $((n / 16 + 1)) || die "cannot send"
        for ((i = 1; i <= 40; i++)); do
                drmq-recv jobs -g "g$i" -e >/dev/null
        done
        [ "$(metric drmq_group_delayed_messages)" -eq $((40 * n)) ] || die "messages fell due before all groups had joined"
        peak "$n delayed messages, 40 groups: peak memory"

        for ((i = 1; i <= active; i++)); do
                drmq-recv jobs -g "g$i" -n "$n" >/dev/null &
                consumers+=($!)
                started+=($!)
        done
        for i in "${consumers[@]}"; do
                wait "$i" || die "a consumer failed"
        done
        peak "the same until all are due, $active groups consuming"
        kill_node KILL
        rm -rf "$work/delayed"
}

# Bytes that the node has read by system calls, from the page cache or the disk.
bytes_read() { awk '$1 == "rchar:" { print $2 }' "/proc/$node_pid/io"; }

read_quiet() { # WHAT N OPTION...
        local what=$1 n=$2 before
        shift 2

        before=$(bytes_read)
        [ "$(drmq-recv quiet -e "$@" | wc -l)" -eq "$n" ] || die "messages are missing"
        figure "$what" "<=20" "$(calc "($(bytes_read) - $before) / $n / 1000")" KB
}

quiet() {
        local n=$((messages / 5000 + 10)) i

        start_node quiet --set log.sync=never
        lines 3000 "$work/lines"
        for ((i = 0; i < n; i++)); do
                drmq-send busy <"$work/lines"
                drmq-send quiet "message $i"
        done
        read_quiet "read per quiet message, standalone" "$n"
        read_quiet "read per quiet message, group" "$n" -g all
        read_quiet "read per quiet message, group, one at a time" "$n" -g one --take 1
        kill_node KILL
}

for part in ${PARTS:-quiet delayed}; do
        case $part in
        quiet) quiet ;;
        delayed) delayed ;;
        *) die "unknown part: $part" ;;
        esac
done
