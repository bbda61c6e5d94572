#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes in network namespaces of their own, and a producer that sends all the time. The leader is cut off from the
# others in silence, clients still reach it, and the network heals again: how long was nothing acknowledged? Five cuts in
# a round. Takes root.
. "$(dirname "$0")/bench.bash"
bench_begin cut "$@"
bench_net

rate=20000
bench_program bench-disk
disk_sync_round
bench_cluster 3

cut_and_heal() {
        local leader

        leader=$(cluster_leader 1)
        load_start "$rate" nsenter "--net=/run/netns/$CLUSTER_NET"
        isolate "$leader"
        # shellcheck disable=SC2046 # nodes are words
        cluster_until 30 cluster_has_leader 1 "$leader" || die "nobody else leads"
        load_go_on "$rate"
        heal
        wait_whole
        load_end
}
for ((n = 0; n < rounds * 5; n++)); do
        cut_and_heal >"$work/out" # not in a subshell: it talks to the load
        gaps+=("$(cat "$work/out")")
done
note "cut off: ${gaps[*]}"
disk_sync_round

# shellcheck disable=SC2086 # a number a round
figure "disk: 4 KiB overwritten, fdatasync" - "$(median $synced)" us
figure "leader cut off in silence: without acknowledgement, median" "<1000" "$(median "${gaps[@]}")" ms
figure "leader cut off in silence: worst of ${#gaps[@]}" - "$(printf '%s\n' "${gaps[@]}" | sort -g | tail -n 1)" ms
