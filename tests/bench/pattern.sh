#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# A new group reads one message from each of 10,000 topics, subscribed by pattern and by name. Measures the time and the
# growth of the log, and compares the time with that for a tenth of the topics. -n has no effect.
. "$(dirname "$0")/bench.bash"
bench_begin pattern "$@"

n_topics=10000

start_node node
seq -f topic-%.0f "$n_topics" >"$work/names"
drmqctl topics create - <"$work/names" >/dev/null
json_lines "$n_topics" "$n_topics" | drmq-send --json topic-1
mapfile -t names <"$work/names"

log_bytes() {
        drmqctl metrics | awk '/^drmq_log_written_bytes_total/ { n += $2 } END { printf "%.0f\n", n }'
}
receive() { # GROUP N TOPIC...
        [ "$(drmq-recv -g "$1" -n "$2" "${@:3}" | wc -l)" -eq "$2" ]
}

for ((round = 1; round <= rounds; round++)); do
        before=$(log_bytes)
        pattern+=" $(seconds receive "pattern$round" "$n_topics" 'topic-*')"
        bytes+=" $(($(log_bytes) - before))"
        named+=" $(seconds receive "named$round" "$n_topics" "${names[@]}")"
        tenth+=" $(seconds receive "tenth$round" $((n_topics / 10)) 'topic-*0')"
done

# shellcheck disable=SC2086 # a number a round
{
        figure "$n_topics topics by pattern" "<2" "$(calc "$(median $pattern)")" s
        figure "$n_topics topics by pattern, written to the log" "<10" "$(calc "$(median $bytes) / 1e6")" MB
        figure "$n_topics topics by name" "<2" "$(calc "$(median $named)")" s
        figure "all topics / a tenth of them, time" "<20" "$(calc "$(median $pattern) / $(median $tenth)")"
}
