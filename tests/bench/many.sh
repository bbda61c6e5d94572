#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# 40 processes with 40 data shards of three replicas: their CPU time while idle.
. "$(dirname "$0")/bench.bash"
bench_begin many "$@"

n_nodes=40
idle_seconds=10

cpu_nsec() {
        local i files=()

        for i in $(cluster_nodes); do files+=("/proc/$(cluster_pid "$i")/task"/*/schedstat); done
        cat "${files[@]}" 2>/dev/null | awk '{ n += $1 } END { printf "%.0f\n", n }'
}
all_are_up() { [ "$(drmqctl nodes --json | jq -s 'map(select(.up)) | length')" -eq "$n_nodes" ]; }

bench_cluster 3
drmqctl config set cluster.auto_join yes >/dev/null
for ((i = 4; i <= n_nodes; i++)); do
        cluster_add_node "$i"
        cluster_node_start "$i" --join "$DRMQ_BROKERS"
done
cluster_until 120 all_are_up || die "not all nodes join"
for ((i = 2; i <= n_nodes; i++)); do drmqctl shards add --replicas 3 >/dev/null || die "cannot add a shard"; done
drmqctl topics create wide --partitions "$n_nodes" >/dev/null
seq 10000 | drmq-send wide || die "cannot send"
wait_whole
sleep 30 # leaders move to where they are preferred, and needless links close

shares=()
for ((round = 0; round < rounds; round++)); do
        before=$(cpu_nsec) begun=$EPOCHREALTIME
        sleep "$idle_seconds"
        shares+=("$(calc "($(cpu_nsec) - $before) / 1e7 / ($EPOCHREALTIME - $begun)")")
done
is_whole || die "the cluster is not healthy"
figure "$n_nodes idle nodes: CPU time, of one core" '<10' "$(median "${shares[@]}")" %
figure "  resident memory of the last node" - "$(calc "$(memory "$(cluster_pid "$n_nodes")" VmRSS) / 1024")" MiB
