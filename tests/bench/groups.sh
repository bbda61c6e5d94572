#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Eight members of a group share messages of 100 bytes that are in a topic already; each is acknowledged, and the
# acknowledgement synced, in batches and by a call for each; on one node, then on three. From publish to delivery at 5,000
# a second, in turns to the only member of a group and to a reader in single mode. A command per message beside xargs.
# Workers that take 0.1 s a message, and one that is killed. The memory of 10,000 groups. -n messages in a round of one
# node, half as many of three.
. "$(dirname "$0")/bench.bash"
bench_begin groups "$@"

members=8
bench_program bench-group
lines "$messages" "$work/lines"

# share NAME N — both ways, in a topic each; adds what it took to ${NAME}_batched and ${NAME}_singly.
share() {
        local way took again options

        for way in batched singly; do
                drmq-send "groups-$way-$round" <"$work/lines"
                options=(--consumers "$members" -n "$2")
                [ "$way" = singly ] || options+=(--batch-acks)
                read -r took again < <(figures 'elapsed_usec redelivered' drmq-bench queue "groups-$way-$round" "${options[@]}") ||
                        die "not all was acknowledged"
                [ "$again" = 0 ] || note "$again messages came again"
                declare -g "$1_$way+= $(calc "$took / 1e6")"
                drmqctl topics delete --yes "groups-$way-$round" >/dev/null
        done
}

start_node one
for ((round = 1; round <= rounds; round++)); do
        share one "$messages"
        note_load "one node, round $round"
done

# Commands a second: drmq-recv --exec beside xargs, two at a time.
commands=2000
seq $commands >"$work/numbers"
for ((round = 1; round <= rounds; round++)); do
        drmq-send "exec-$round" <"$work/numbers"
        exec_time+=" $(seconds drmq-recv "exec-$round" -g work --exec true -P 2 -n $commands)"
        xargs_time+=" $(seconds xargs -P 2 -n 1 true <"$work/numbers")"
done

# Eight workers that take 0.1 s a message: one compressed batch is shared by all.
work_off() {
        local pids=()

        while [ ${#pids[@]} -lt $members ]; do
                drmq-recv jobs -g work --exec 'sleep 0.1' --idle 1s 2>>"$work/workers" &
                pids+=($!)
        done
        wait "${pids[@]}"
}
seq 1000 | drmq-send jobs -z zstd
fair=$(calc "$(seconds work_off) - 1") # --idle

# A worker is killed with a message: when has the other one it?
has_two_members() {
        drmqctl groups describe "$1" --json | jq -es '.[0].members == 2' >/dev/null
}
for ((round = 1; round <= 5 * rounds; round++)); do
        rm -f "$work/second" "$work/first"
        mkfifo "$work/first" "$work/second"
        echo x | drmq-send "death-$round"
        drmq-recv "death-$round" -g "death-$round" --no-commit >"$work/first" &
        first=$!
        exec 6<"$work/first"
        read -r -t 20 _ <&6 || die "nothing came"
        drmq-recv "death-$round" -g "death-$round" -n 1 -f '%d\n' >"$work/second" &
        exec 5<"$work/second"
        until has_two_members "death-$round"; do
                kill -0 "$first" || die "the worker has gone"
        done
        killed=${EPOCHREALTIME/./}
        kill -9 "$first"
        read -r -t 20 _ <&5 || die "it did not come again"
        redelivered+=" $(calc "(${EPOCHREALTIME/./} - $killed) / 1000")"
        exec 5<&- 6<&-
        wait || true
done

# 10,000 groups on one topic; then a million ranges of acknowledgements of one, while members have what is between them.
# A node that has no memory to use again.
kill_node TERM
start_node two
seq 1000 | drmq-send many
before=$(memory "$node_pid" VmRSS)
bench-group "$DRMQ_BROKERS" many many 1 10000 groups || die "no 10,000 groups"
groups_memory=$(calc "($(memory "$node_pid" VmRSS) - $before) / 1024")
seq 2200000 | drmq-send scattered
drmq-recv scattered -e | tail -n 1 >/dev/null
before=$(memory "$node_pid" VmRSS)
coproc SCATTER { exec bench-group "$DRMQ_BROKERS" scattered work 24 1000000 scattered; }
read -r -t 120 _ <&"${SCATTER[0]}" || die "no million acknowledgements"
scattered_memory=$(calc "($(memory "$node_pid" VmRSS) - $before) / 1024")
input=${SCATTER[1]}
exec {input}>&-
wait "$SCATTER_PID"

kill_node TERM
messages=$((messages / 2))
lines "$messages" "$work/lines"
bench_cluster 3
for ((round = 1; round <= rounds; round++)); do
        share three "$messages"
        for way in group 1 2 3; do
                reader=(--node "$way")
                [ "$way" != group ] || reader=(--consumers 1)
                median=$(figures p50_usec drmq-bench latency "delivery-$round-$way" "${reader[@]}" --rate 5000 -n 20000)
                [ "$way" = group ] || way=single
                declare "delivery_$way+= $median"
        done
        note_load "three nodes, round $round"
done

# shellcheck disable=SC2086,SC2154 # a number a round
{
        figure "$members members, one node, acknowledged in batches" ">=1000000" "$(per_second $((messages * 2)) $one_batched)" msgs/s
        figure "$members members, one node, acknowledged one by one" ">=600000" "$(per_second $((messages * 2)) $one_singly)" msgs/s
        figure "$members members, three nodes, acknowledged in batches" ">=400000" "$(per_second "$messages" $three_batched)" msgs/s
        figure "$members members, three nodes, acknowledged one by one" ">=200000" "$(per_second "$messages" $three_singly)" msgs/s
        figure "three nodes, 5,000/s: publish to delivery, single mode" - "$(median $delivery_single)" us
        figure "three nodes, 5,000/s: publish to delivery, a member" "<=$(calc "1.3 * $(median $delivery_single)")" "$(median $delivery_group)" us
        figure "commands a second: xargs -P 2 -n 1 true" - "$(per_second $commands $xargs_time)"
        figure "commands a second: --exec true -P 2" ">=$(($(per_second $commands $xargs_time) / 2))" "$(per_second $commands $exec_time)"
        figure "1000 messages of 0.1 s, eight workers" "<15" "$fair" s
        figure "from a worker's death to redelivery" "<50" "$(median $redelivered)" ms
        figure "memory of 10,000 groups on a topic" "<100" "$groups_memory" MiB
        figure "memory of a million scattered acknowledgements" "<20" "$scattered_memory" MiB
}
