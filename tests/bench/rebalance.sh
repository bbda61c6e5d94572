#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# A fourth node joins three that hold 24 shards with -n messages of 100 bytes, under a steady load of 4,800 messages a
# second: how soon the balancer starts, how even the result is, the bytes copied against the minimum, the commit latency
# meanwhile, and whether anything moves afterwards. A first option -q SECONDS sets that quiet period (default 600).
#
# The minimum is a quarter of the 72 replicas, counting only the batches that they hold when the node joins.
quiet=600
if [ "${1:-}" = -q ]; then
        quiet=$2
        shift 2
fi
. "$(dirname "$0")/bench.bash"
bench_begin rebalance "$@"
shards=24

balance() { drmqctl balance --json | jq -e "$1"; }
is_balanced() { balance '.state == "balanced"' >/dev/null; }
has_copied() { balance '.nodes[3].replicas > 0 and all(.moves[]; .kind == "leader")' >/dev/null; }
has_started() { balance 'any(.moves[]; .state == "running" and .to == 4) or .nodes[3].replicas > 0' >/dev/null; }

metric() { # PREFIX NODE...: the sum of the series
        local node

        for node in "${@:2}"; do
                drmqctl -b "$(cluster_address "$node")" metrics
        done | awk -v name="$1" 'index($1, name) == 1 { sum += $2 } END { printf "%.0f\n", sum }'
}

pause() { read -r -t "$1" _ <>"$BATS_FILE_TMPDIR/pause" || true; }

steady_lines() {
        perl -e '$| = 1; for (;;) {
                printf "{\"partition\":%d,\"value\":\"%s\"}\n", $_ % $ARGV[0], "x" x 100 for 1 .. 20 * $ARGV[0];
                select undef, undef, undef, 0.1 }' "$shards"
}

# The p99 of one message at a time, in us. The messages take turns among the shards, so they meet every move.
probe_shards() { # SECONDS [COMMAND]
        local deadline=$((SECONDS + $1)) looked=$SECONDS from i=0

        coproc drmq-send load --json --offsets --linger 0
        exec 7<&"${COPROC[0]}" 8>&"${COPROC[1]}"
        while [ "$SECONDS" -lt "$deadline" ]; do
                from=${EPOCHREALTIME/./}
                echo "{\"partition\":$((i++ % shards)),\"value\":\"x\"}" >&8
                read -r -t 30 _ <&7 || die "a message was not acknowledged"
                [ "$i" -le "$shards" ] || echo $((${EPOCHREALTIME/./} - from)) # the first ones open connections
                if [ "$#" -gt 1 ] && [ "$SECONDS" -gt "$looked" ]; then
                        looked=$SECONDS
                        ! "$2" || break
                fi
                pause 0.005
        done | sort -n | awk '{ v[NR] = $1 } END { print v[int((NR * 99 + 99) / 100)] }'
        exec 7<&- 8>&-
        kill "$COPROC_PID"
        wait "$COPROC_PID" || true
}

bench_cluster 3
for ((i = 1; i < shards; i++)); do drmqctl shards add --replicas 3 >/dev/null; done
drmqctl topics create load --partitions "$shards" >/dev/null
lines $((messages / shards)) "$work/lines"
for ((i = 0; i < shards; i++)); do drmq-send load --partition "$i" <"$work/lines"; done

steady_lines | drmq-send load --json &
sender=$!
disown
started+=("$sender")
cluster_until 120 is_balanced || die "the cluster does not become balanced"
normal=$(probe_shards 20)

cluster_add_node 4
drmqctl node add 4 "$(cluster_address 4)" 2>/dev/null
least=$(($(drmqctl topics describe load --json | jq .bytes) * 3 / 4))
begun=$EPOCHREALTIME
cluster_node_start 4 --join "$(cluster_address 1)"
cluster_until 60 has_started || die "no move starts"
start=$(calc "$EPOCHREALTIME - $begun")
meanwhile=$(probe_shards 600 has_copied)
copied=$(calc "$EPOCHREALTIME - $begun")
cluster_until 120 is_balanced || die "the cluster does not become balanced again"
sent=$(metric drmq_catch_up_sent_bytes_total 1 2 3 4)
copies=$(metric 'drmq_balancer_moves_total{reason="replica-count"}' 1 2 3 4)
note_load "after the join"

moves=$(metric drmq_balancer_moves_total 1 2 3 4)
pause "$quiet"
kill -0 "$sender" || die "the sender has failed"

figure "from the start of the node to the first move" "<=5" "$start" s
figure "until all replicas are copied" - "$copied" s
figure "largest difference in replicas" "<=1" "$(balance .replica_spread)"
figure "largest difference in leaders" - "$(balance '[.nodes[].leaders] | max - min')"
figure "replicas copied" "<=18" "$copies"
figure "bytes copied" - "$(calc "$sent / 1e6")" MB
figure "bytes copied / the minimum" "<=1.1" "$(calc "$sent / $least")"
figure "moves in the next $quiet s" "=0" "$(($(metric drmq_balancer_moves_total 1 2 3 4) - moves))"
figure "one message, p99: normal" - "$normal" us
figure "one message, p99: during the rebalance" - "$meanwhile" us
figure "one message, p99: during / normal" "<=2" "$(calc "$meanwhile / $normal")"
