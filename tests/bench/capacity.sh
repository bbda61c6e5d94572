#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The costs that docs/performance.md plans capacity with: CPU time by message size, by producers and by role in a cluster, and
# memory by connections, topics and shards. Each load runs once, for two seconds.
. "$(dirname "$0")/bench.bash"
bench_begin capacity "$@"
ulimit -n "$(ulimit -Hn)"

# cpu_nsec PID... — for each process, the time of its event loop and that of all its threads.
cpu_nsec() {
        local pid

        for pid; do
                awk '{ printf "%s ", $1 }' "/proc/$pid/task/$pid/schedstat"
                awk -v hz="$(getconf CLK_TCK)" '{ printf "%.0f ", ($14 + $15) * 1e9 / hz }' "/proc/$pid/stat"
        done
}

# cost TITLE PID VERB [OPTION]... — the CPU time of that process for each message of a load.
cost() {
        local before after result

        read -ra before <<<"$(cpu_nsec "$2")"
        result=$(figures 'messages messages_per_second' drmq-bench "${@:3}")
        read -ra after <<<"$(cpu_nsec "$2")"
        figure "$1" - "${result#*$'\t'}" msgs/s
        figure "  event loop" - "$(calc "(${after[0]} - ${before[0]}) / 1000 / ${result%$'\t'*}")" us/msg
        figure "  all threads" - "$(calc "(${after[1]} - ${before[1]}) / 1000 / ${result%$'\t'*}")" us/msg
}

# growth TITLE N COMMAND... — how much the node's peak memory grows for each of the N things that the command makes.
growth() {
        local before

        before=$(memory "$node_pid" VmHWM)
        "${@:3}" >/dev/null
        figure "$1" - "$(calc "($(memory "$node_pid" VmHWM) - $before) / $2")" KiB
}

fresh_node() {
        [ -z "${node_pid:-}" ] || kill_node KILL
        rm -rf "$work/node"
        start_node node
        export DRMQ_BROKERS=$node_address
        drmqctl topics create t >/dev/null
}

make_topics() {
        seq -f topic-%.0f 10000 | drmqctl topics create -
        json_lines 10000 10000 | drmq-send --json topic-1
}

make_shards() {
        for ((i = 0; i < 50; i++)); do drmqctl shards add; done
        drmqctl topics create wide --partitions 51
        seq 10000 | sed 's/.*/{"key":"&","value":"x"}/' | drmq-send --json wide
}

for size in 100 1024 16384 262144; do
        fresh_node
        cost "send $size B, 4 MiB in flight" "$node_pid" send t --size "$size" --in-flight $(((4 << 20) / size)) --duration 2
        cost "read $size B" "$node_pid" recv t
done

for producers in 1 20 200 2000; do
        fresh_node
        cost "$producers producers, one message in flight each" "$node_pid" \
                send t --size 50 --producers "$producers" --in-flight 1 --duration 2
done

fresh_node
drmq-bench send t -n 1000000 --no-progress >/dev/null
cost "work queue, 8 consumers with a window of 100" "$node_pid" queue t --consumers 8 --in-flight 100

fresh_node
growth "memory for each busy connection" 2000 drmq-bench send t --producers 2000 --in-flight 1 --duration 1 --no-progress
fresh_node
growth "memory for each topic" 10000 make_topics
fresh_node
before=$(du -sk "$work/node" | cut -f 1)
growth "memory for each shard" 50 make_shards
figure "disk space for each shard" - "$(calc "($(du -sk "$work/node" | cut -f 1) - $before) / 50")" KiB
kill_node KILL

bench_cluster 3
cluster_keep_leaders 1 >/dev/null
drmqctl topics create t >/dev/null
leader=$(cluster_leader 1)
for role in "leader $leader" "follower $((leader % 3 + 1))"; do
        pid=$(cluster_pid "${role#* }")
        cost "three nodes, ${role% *}: 1024 B" "$pid" send t --size 1024 --in-flight 4096 --duration 2
        cost "three nodes, ${role% *}: 200 producers" "$pid" send t --size 50 --producers 200 --in-flight 1 --duration 2
done
