#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Three nodes against three of RabbitMQ with a quorum queue, on the same machine and disk, in turns: both confirm what is
# synced on a majority. Lines of 100 bytes and of 1 KiB, and one message at a time. RabbitMQ gets a hundredth of the messages:
# it takes longer for each.
#
# Asked is by how much a cluster is to be better where the figures of cluster.sh come from: 700,000 messages a second against
# 55,000, 150 MB/s against 47, 350 us against 557. Machines differ in all of these; the ratios say how much of it is theirs.
#
# Needs Debian's rabbitmq-server and librabbitmq-dev.
. "$(dirname "$0")/bench.bash"
bench_begin quorum "$@"

command -v rabbitmq-server >/dev/null || die "no rabbitmq-server"
for program in bench-disk bench-rabbitmq; do bench_program "$program"; done
kib_messages=$((messages / 10))
peer_messages=$((messages / 100))
single_messages=$((messages / 2000))
lines "$messages" "$work/lines"
lines "$kib_messages" "$work/lines-1k" 1024
bench_cluster 3
start_rabbitmq 3

# quorum_queue BYTES WINDOW MESSAGES — seconds, median and p99 in us.
quorum_queue() {
        bench-rabbitmq -s "$1" -w "$2" "$rabbitmq_port" lines "$3"
}

for ((round = 1; round <= rounds; round++)); do
        small+=" $(seconds drmq-send "small-$round" <"$work/lines")"
        peer_small+=" $(quorum_queue 100 4000 "$peer_messages" | cut -d' ' -f1)"
        large+=" $(seconds drmq-send "large-$round" <"$work/lines-1k")"
        peer_large+=" $(quorum_queue 1024 4000 "$peer_messages" | cut -d' ' -f1)"
        drmqctl topics delete --yes "small-$round" "large-$round" >/dev/null
        disk_sync_round
        one_in_flight drmq "$single_messages" drmq-bench
        peer_single+=" $(quorum_queue 100 1 "$single_messages" | cut -d' ' -f2)"
        note_load "round $round"
done

# shellcheck disable=SC2086,SC2154 # the lists hold a number a round
{
        drmq=$(per_second "$messages" $small) peer=$(per_second "$peer_messages" $peer_small)
        figure "100 bytes: three nodes" - "$drmq" msgs/s
        figure "100 bytes: quorum queue" - "$peer" msgs/s
        figure "100 bytes: three nodes / quorum queue" ">=12.7" "$(calc "$drmq / $peer")" times
        drmq=$(per_second "$kib_messages" $large) peer=$(per_second "$peer_messages" $peer_large)
        figure "1 KiB: three nodes" - "$(calc "$drmq * 1024 / 1e6")" MB/s
        figure "1 KiB: quorum queue" - "$(calc "$peer * 1024 / 1e6")" MB/s
        figure "1 KiB: three nodes / quorum queue" ">=3.2" "$(calc "$drmq / $peer")" times
        figure "one in flight: 4 KiB overwritten, fdatasync: mean" - "$(median $synced)" us
        figure "one in flight: three nodes: median" - "$(median $drmq_p50)" us
        figure "one in flight: quorum queue: median" - "$(median $peer_single)" us
        figure "one in flight: three nodes / quorum queue" "<0.63" "$(calc "$(median $drmq_p50) / $(median $peer_single)")"
}
