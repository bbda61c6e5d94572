#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Key compaction on one node without a rate limit. -n is the number of messages of about 100 bytes (default 10 million).
# In the first run a tenth as many keys occur in scattered order; in the second, every message has its own key, and a
# tenth of them is updated. The time is that of drmqctl clean --wait. The memory is the peak of a freshly started node.
. "$(dirname "$0")/bench.bash"
bench_begin compaction -n 10000000 "$@"

measure() { # NAME MESSAGES KEYS LIMIT
        local options=(--set log.clean_rate=off) begun took

        start_node "$1" "${options[@]}"
        drmqctl topics create prices --retention forever >/dev/null
        awk -v n="$2" -v keys="$3" 'BEGIN { for (i = 0; i < n; i++) printf "key-%012d:%080d\n", i * 7919 % keys, i }' |
                drmq-send prices -K : --timeout 300s
        drmqctl clean --wait >/dev/null
        kill_node TERM
        start_node "$1" "${options[@]}"

        drmqctl topics alter prices --cleanup compact >/dev/null
        begun=$EPOCHREALTIME
        drmqctl clean --wait >/dev/null
        took=$(calc "$EPOCHREALTIME - $begun")
        figure "$3 keys: compacted" "$4" "$(calc "$2 / $took / 1e6")" "M/s"
        figure "$3 keys: CPU time per message" - \
                "$(awk -v n="$2" -v hz="$(getconf CLK_TCK)" '{ printf "%.0f\n", ($14 + $15) / hz * 1e9 / n }' "/proc/$node_pid/stat")" ns
        figure "$3 keys: peak memory of the node" "<=128" \
                "$(awk '$1 == "VmHWM:" { printf "%.0f\n", $2 * 1024 / 1e6 }' "/proc/$node_pid/status")" MB
        figure "$3 keys: passes" - \
                "$(drmqctl metrics | awk '$1 == "drmq_compaction_passes_total{shard=\"1\"}" { print $2 }')"
        [ "$(drmq-recv prices -e -f '%k\n' | wc -l)" -eq "$3" ] || die "the topic does not have one message for each key"
        kill_node TERM
        rm -rf "${work:?}/$1"
}

measure few "$messages" $((messages / 10)) ">=1"
measure many $((messages + messages / 10)) "$messages" -
