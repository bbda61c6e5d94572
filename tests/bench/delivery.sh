#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# From publish to delivery at 50 messages a second, read from the leader and from each follower: at the same time, for a
# disk that hangs for 100 ms, as shared ones do, is five messages of 500, and so the p99 of whoever was measured then. -n
# is divided by 10000: 500 messages in a round.
. "$(dirname "$0")/bench.bash"
bench_begin delivery "$@"

rate=50
bench_program bench-disk
bench_cluster 3
for ((round = 1; round <= rounds; round++)); do
        leader=$(cluster_leader 1)
        readers=()
        for i in 1 2 3; do
                figures 'p50_usec p99_usec max_usec' drmq-bench latency "delivery-$round-$i" --node "$i" --rate "$rate" \
                        -n $((messages / 10000)) >"$work/node-$i" &
                readers+=("$!")
        done
        for i in 1 2 3; do
                wait "${readers[i - 1]}" || die "no delivery from node $i"
                role=follower
                [ "$i" != "$leader" ] || role=leader
                read -r median p99 worst <"$work/node-$i"
                declare "${role}_median+= $median" "${role}_p99+= $p99" "${role}_worst+= $worst"
        done
        disk_sync_round
        note_load "round $round"
done

# shellcheck disable=SC2086,SC2154 # a number a round
{
        figure "4 KiB overwritten, fdatasync: mean" - "$(median $synced)" us
        figure "publish to delivery at a follower: median" "<5000" "$(median $follower_median)" us
        figure "publish to delivery at a follower: p99" - "$(median $follower_p99)" us
        figure "publish to delivery at a follower: worst" - "$(median $follower_worst)" us
        figure "publish to delivery at the leader: median" - "$(median $leader_median)" us
        figure "publish to delivery at the leader: p99" - "$(median $leader_p99)" us
        figure "publish to delivery at the leader: worst" - "$(median $leader_worst)" us
}
