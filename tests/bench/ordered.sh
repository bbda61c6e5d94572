#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# An ordered group reads a topic with many partitions, compared with a reader without a group. -n is divided by 100:
# 50,000 messages, five for each partition.
. "$(dirname "$0")/bench.bash"
bench_begin ordered "$@"

messages=$((messages / 100))
start_node node
export DRMQ_BROKERS=$node_address
drmqctl topics create wide --partitions $((messages < 50000 ? messages / 5 : 10000)) >/dev/null
seq "$messages" | awk '{ print "{\"key\":\"" $1 "\",\"value\":\"x\"}" }' | drmq-send wide --json

read_all() { # READERS [OPTION]...
        local i n

        n=$(for ((i = 0; i < $1; i++)); do drmq-recv wide -e "${@:2}" & done | wc -l)
        [ "$n" -eq "$messages" ] || die "read $n of $messages messages"
}
for ((round = 1; round <= rounds; round++)); do
        plain+=" $(seconds read_all 1)"
        one+=" $(seconds read_all 1 -g "one-$round" --ordered)"
        three+=" $(seconds read_all 3 -g "three-$round" --ordered)"
done

# shellcheck disable=SC2086 # one number for each round
{
        figure "without a group" - "$(median $plain)" s
        figure "one member / without a group, time" "<=3" "$(calc "$(median $one) / $(median $plain)")"
        figure "three members / without a group, time" "<=3" "$(calc "$(median $three) / $(median $plain)")"
}
