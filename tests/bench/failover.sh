#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes, and a producer that sends all the time. The leader is killed with -9, and comes back: how long was nothing
# acknowledged? Thirty times (-n). Then it is stopped with SIGTERM, a third as often: how long did the producer wait? After
# each time all messages are there, once, in order.
. "$(dirname "$0")/bench.bash"
bench_begin failover -n 30 "$@"

rate=20000
bench_program bench-disk
disk_sync_round

bench_cluster 3

# fall SIGNAL — prints how long.
fall() {
        local leader

        wait_whole
        leader=$(cluster_leader 1)
        load_start "$rate"
        cluster_kill "$leader" "$1"
        cluster_until 30 cluster_has_leader 1 "$leader" || die "nobody else leads"
        load_go_on "$rate" # what follows from it
        load_end
        cluster_node_start "$leader"
}

killed=() stopped=()
for ((i = 0; i < messages; i++)); do
        fall KILL >"$work/out" # not in a subshell: it starts nodes
        killed+=("$(cat "$work/out")")
done
for ((i = 0; i < messages / 3; i++)); do
        fall TERM >"$work/out"
        stopped+=("$(cat "$work/out")")
done
note "killed: ${killed[*]}"
note "stopped: ${stopped[*]}"

disk_sync_round

# shellcheck disable=SC2086 # a number a round
figure "disk: 4 KiB overwritten, fdatasync" - "$(median $synced)" us
figure "kill -9 of the leader: without acknowledgement, median" "<150" "$(median "${killed[@]}")" ms
figure "kill -9 of the leader: worst of $messages" "<500" "$(printf '%s\n' "${killed[@]}" | sort -g | tail -n 1)" ms
figure "SIGTERM of the leader: without acknowledgement, worst" "<200" "$(printf '%s\n' "${stopped[@]}" | sort -g | tail -n 1)" ms
