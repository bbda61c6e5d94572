#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# What 10,000 permission rules cost. Two nodes serve the same user, who has one rule on the first and 10,000 on the
# second. Messages go to 100 topics in small batches and without syncs, so that the checks weigh as much as they can.
. "$(dirname "$0")/bench.bash"
bench_begin acl "$@"

n_rules=10000
declare -A address pid produced consumed cpu

echo secret >"$work/password"
json_lines "$messages" 100 >"$work/input"
for node in few many; do
        start_node "$node" --set auth.anonymous=none --set log.sync=never
        address[$node]=$node_address pid[$node]=$node_pid
        drmqctl users add app --password-file "$work/password"
        drmqctl acl allow app read,write --topic 'topic-*' --group 'group-*'
        seq -f topic-%.0f 100 | drmqctl topics create - >/dev/null
done
seq $((n_rules / 2)) | sed 's/.*/--topic=topic-&x* --group=group-&x*/' | xargs drmqctl acl allow app read,write
[ "$(drmqctl acl list | wc -l)" -gt "$n_rules" ] || die "the rules are missing"

export DRMQ_USER=app DRMQ_PASSWORD_FILE=$work/password
cpu_seconds() { cat "/proc/$1"/task/*/schedstat | awk '{ n += $1 } END { print n / 1e9 }'; }
produce() { drmq-send -b "$1" --json topic-1 --batch 4K <"$work/input"; }
consume() { drmq-recv -b "$1" 'topic-*' -g group-1 -n "$messages" >/dev/null; }

for ((round = 1; round <= rounds; round++)); do
        order="few many"
        ((round % 2)) || order="many few"
        for node in $order; do
                before=$(cpu_seconds "${pid[$node]}")
                produced[$node]+=" $(seconds produce "${address[$node]}")"
                consumed[$node]+=" $(seconds consume "${address[$node]}")"
                cpu[$node]+=" $(calc "$(cpu_seconds "${pid[$node]}") - $before")"
        done
done

# shellcheck disable=SC2086 # a number a round
{
        figure "$n_rules rules / 1 rule, time to produce" "<1.03" "$(calc "$(median ${produced[many]}) / $(median ${produced[few]})")"
        figure "$n_rules rules / 1 rule, time to consume" "<1.03" "$(calc "$(median ${consumed[many]}) / $(median ${consumed[few]})")"
        figure "$n_rules rules / 1 rule, CPU time of the node" "<1.03" "$(calc "$(median ${cpu[many]}) / $(median ${cpu[few]})")"
}
