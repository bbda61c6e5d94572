#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# How long backups of the cluster delay a producer that writes to all shards of three nodes. In each round it sends -n
# messages (default 50,000) at 10,000 per second, once without backups and once during one backup after another. $SHARDS
# is the number of shards (default 8).
. "$(dirname "$0")/bench.bash"
messages=50000
bench_begin backup "$@"
cp "$bin/drmq-snapshot" "$work/bin/"
shards=${SHARDS:-8}

bench_cluster 3
for ((i = 1; i < shards; i++)); do drmqctl shards add >/dev/null; done
wait_whole
drmqctl topics create load --partitions "$shards" >/dev/null
longest_latency() { figures max_usec drmq-bench send load --count "$messages" --rate 10000/s --linger 0; }
longest_latency >/dev/null

quiet=() paused=() n_backups=0
for ((round = 0; round < rounds; round++)); do
        quiet+=("$(longest_latency)")
        longest_latency >"$work/latency" &
        producer=$!
        while kill -0 "$producer" 2>/dev/null; do
                drmq-snapshot create --cluster --to - >/dev/null
                n_backups=$((n_backups + 1))
        done
        wait "$producer"
        paused+=("$(<"$work/latency")")
done
highest_ms() { calc "$(printf '%s\n' "$@" | sort -n | tail -n 1) / 1000"; }
figure "longest send without backups" - "$(highest_ms "${quiet[@]}")" ms
figure "longest send during $n_backups backups of $shards shards" "<250" "$(highest_ms "${paused[@]}")" ms
