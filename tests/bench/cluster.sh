#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes on one machine, each with its log on the same disk; what is sent is acknowledged by a majority of disks,
# synced. Lines of 100 bytes and of 1 KiB through drmq-send, one message in flight, and pairs of 1 KiB, one into each of
# two topics, both or neither. In turns with what the disk takes (of the same bytes three times), and with Redis and two
# replicas of it, appendfsync always everywhere; it does not wait for them, so it promises less. -n messages of 100 bytes
# in a round, a tenth as many of 1 KiB and of pairs, a thousandth one at a time. Asked: the figure, or 60% of what the disk
# takes of three logs where that is lower.
. "$(dirname "$0")/bench.bash"
bench_begin cluster "$@"

for program in bench-disk bench-peer bench-pairs; do bench_program "$program"; done
kib_messages=$((messages / 10))
pairs=$((messages / 10))
lines "$messages" "$work/lines"
lines "$kib_messages" "$work/lines-1k" 1024
bench_cluster 3
start_redis redis || note "no redis-server: no peer"
for replica_number in 1 2; do
        [ -n "${redis_port:-}" ] || break
        start_redis "replica-$replica_number" --replicaof 127.0.0.1 "${redis_ports[0]}"
done
[ -z "${redis_port:-}" ] || until [ "$(redis-cli -p "${redis_ports[0]}" info replication | grep -c state=online)" = 2 ]; do :; done

# CPU time of all nodes, in ticks of 10 ms.
ticks() {
        local i

        for i in $(cluster_live); do cat "/proc/$(cluster_pid "$i")/stat"; done | awk '{ n += $14 + $15 } END { print n }'
}

for ((round = 1; round <= rounds; round++)); do
        disk_round $((messages / 10000 + 1))
        before=$(ticks)
        small+=" $(seconds drmq-send "small-$round" <"$work/lines")"
        cost+=" $(calc "($(ticks) - $before) * 10000 / $messages")"
        large+=" $(seconds drmq-send "large-$round" <"$work/lines-1k")"
        single+=" $(seconds bench-pairs -p 1024 -u 1 "$DRMQ_BROKERS" "left-$round" "right-$round" "$pairs")"
        gathered+=" $(seconds bench-pairs -p 16 -u 16 "$DRMQ_BROKERS" "left-$round" "right-$round" "$pairs")"
        for i in 1 2 3; do
                cmp <(drmq-recv "small-$round" -e -b "$(cluster_address "$i")") "$work/lines" ||
                        die "what comes out of node $i is not what went in"
        done
        drmqctl topics delete --yes "small-$round" "large-$round" "left-$round" "right-$round" >/dev/null
        if [ -n "${redis_port:-}" ]; then
                redis+=" $(redis-benchmark -p "${redis_ports[0]}" -P 64 -n $((messages / 5)) --csv XADD lines '*' v \
                        "$(head -c 100 "$work/lines")" | awk -F '","' 'END { print $2 }')"
                redis-cli -p "${redis_ports[0]}" del lines >/dev/null
        fi
        note_load "round $round"
done
for ((round = 1; round <= rounds * 3; round++)); do
        disk_sync_round
        [ -z "${redis_port:-}" ] || one_in_flight redis $((messages / 1000)) bench-peer redis -b "127.0.0.1:${redis_ports[0]}"
        one_in_flight drmq $((messages / 1000)) drmq-bench
done

# shellcheck disable=SC2086,SC2154 # the lists hold a number a round, by bench-disk's names
{
        for way in overwrite grow allocated zeroed; do
                figure "disk, 1 MiB a write, synced: $way" - "$(median ${!way})" MB/s
        done
        figure "100 bytes: drmq-send to three nodes" ">=$(or_disk 700000 300)" "$(per_second "$messages" $small)" msgs/s
        figure "100 bytes: processor time of the nodes a message" - "$(median $cost)" us
        figure "100 bytes: three logs, of what the disk zeroes and takes" - \
                "$(calc "$(per_second "$messages" $small) * 3 * 100 / 1e6 / $(median $zeroed)")"
        [ -z "${redis_port:-}" ] ||
                figure "100 bytes: redis-benchmark -P 64, two replicas not waited for" - "$(median $redis)" msgs/s
        figure "1 KiB: drmq-send to three nodes" ">=$(calc "$(or_disk 146484 3072) * 1024 / 1e6")" "$(calc "$(per_second "$kib_messages" $large) * 1024 / 1e6")" MB/s
        figure "two topics of 1 KiB, each pair a request of its own, 1024 on their way" ">=$(or_disk 40000 6144)" "$(per_second "$pairs" $single)" pairs/s
        figure "two topics of 1 KiB, 16 pairs a request" ">=$(or_disk 40000 6144)" "$(per_second "$pairs" $gathered)" pairs/s
        figure "one in flight: 4 KiB overwritten, fdatasync: mean" - "$(median $synced)" us
        [ -z "${redis_port:-}" ] || figure "one in flight: Redis, replicas not waited for: median" - "$(median $redis_p50)" us
        figure "one in flight: three nodes: median" "<350" "$(median $drmq_p50)" us
        figure "one in flight: three nodes: p99" - "$(median $drmq_p99)" us
        figure "one in flight: three nodes / disk: median" "<3.72" "$(calc "$(median $drmq_p50) / $(median $synced)")"
}
