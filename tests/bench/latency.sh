#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# One message at a time, synced: the median until it is acknowledged. In turns with Redis (appendfsync always, TCP) and with
# an overwrite of 4 KiB and fdatasync. -n is divided by 1000: 5000 messages in a round.
. "$(dirname "$0")/bench.bash"
bench_begin latency "$@"

bench_program bench-disk
bench_program bench-peer
start_redis redis || note "no redis-server: no peer"
start_node tcp
tcp=$node_address
start_node unix

for ((round = 1; round <= rounds * 3; round++)); do
        disk_sync_round
        [ -z "${redis_port:-}" ] || one_in_flight redis $((messages / 1000)) bench-peer redis -b "127.0.0.1:$redis_port"
        one_in_flight unix $((messages / 1000)) drmq-bench -b "unix:$node_socket"
        one_in_flight tcp $((messages / 1000)) drmq-bench -b "$tcp"
done

# of LIST — the median of the variable with this name.
of() {
        # shellcheck disable=SC2086 # a number a round
        median ${!1}
}

figure "disk: 4 KiB overwritten, fdatasync: mean" - "$(of synced)" us
if [ -n "${redis_port:-}" ]; then
        figure "Redis XADD, appendfsync always: median" - "$(of redis_p50)" us
        figure "Redis XADD: p99" - "$(of redis_p99)" us
fi
for way in unix tcp; do
        figure "DRMQ over $way: median" "${redis_port:+<=$(of redis_p50)}" "$(of ${way}_p50)" us
        figure "DRMQ over $way: p99" - "$(of ${way}_p99)" us
        figure "DRMQ over $way / disk: median" - "$(calc "$(of ${way}_p50) / $(of synced)")"
done
