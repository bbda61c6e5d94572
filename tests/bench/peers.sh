#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# DRMQ against other brokers: peers.sh [OPTION]... [ROW]... README.md describes the rows, the options and the method.
# shellcheck disable=SC2034,SC2154 # shared with the files that it sources
. "$(dirname "$0")/bench.bash"
. "$root/tests/bench/peers/servers.bash"
shopt -s inherit_errexit

# The row NAME-NODES is the function row_NAME. Rows that use the same servers are adjacent. The number after a row is about
# the seconds that it needs on two cores, with the fewest rounds and with starting its servers.
plan=(
        kafka-small-1:58 kafka-large-1:28 kafka-consume-1:15 kafka-share-1:28 kafka-producer-tool-1:24 kafka-consumer-tool-1:26
        kafka-partitions-1:42 kafka-start-1:28
        kafka-small-3:110 kafka-large-3:30 kafka-consume-3:20 kafka-share-3:36 kafka-delivery-3:24 kafka-partitions-3:52
        kafka-pause-3:55
        small-1:22 read-1:14 large-1:10 producers-1:11 queue-1:14 single-1:10 tls-1:9
        small-3:36 large-3:14 producers-3:15 single-3:11 delivery-3:11
        failover-3:600 sustained-3:600
)
all_rows=("${plan[@]%:*}")
default_rows=('kafka-*' 'small-*' 'large-*' 'producers-*' 'single-*' read-1 queue-1 tls-1 delivery-3)
peers=$root/build/peers
results=$root/build/bench-peers.json
rounds=7 duration=1 warmup=4 messages=3000000 long=600 kills=10 budget=780

arguments=("$@")
common=()
while getopts b:d:k:l:n:o:r:t:T:w: option; do
        case $option in
        b | d) common+=("-$option" "$OPTARG") ;;
        o) results=$OPTARG ;;
        k) kills=$OPTARG ;;&
        l) long=$OPTARG ;;&
        t) duration=$OPTARG ;;&
        T) budget=$OPTARG ;;&
        w) warmup=$OPTARG ;;&
        n | r) common+=("-$option" "$OPTARG") ;;&
        [klnrtTw]) [[ $OPTARG =~ ^[1-9][0-9]*$ ]] || die "-$option needs a positive whole number" ;;
        *) exit 2 ;;
        esac
done
shift $((OPTIND - 1))

# shellcheck disable=SC2053 # an argument may be a pattern
matches() { [[ $1 == $2 ]]; }
declare -A chosen
[ "$#" -gt 0 ] || set -- "${default_rows[@]}"
for pattern; do
        is_known=
        for row in "${plan[@]}"; do
                if matches "${row%:*}" "$pattern"; then chosen[${row%:*}]=${row#*:} is_known=1; fi
        done
        [ -n "$is_known" ] || die "there is no row '$pattern'; the rows are: ${all_rows[*]}"
done

# RabbitMQ's replicas cannot be bound to an address. So everything runs in a network namespace that has only loopback, on a
# host that is named localhost.
if [ -z "${BENCH_IS_APART:-}" ]; then
        "$root/tests/bench/fetch-peers.sh" "$peers"
        kafka_fetch
        unshare=(unshare --net --uts)
        [ "$EUID" -eq 0 ] || unshare+=(--map-current-user --keep-caps)
        "${unshare[@]}" true || die "cannot create a network namespace; run this as root"
        BENCH_IS_APART=1 exec "${unshare[@]}" sh -c 'ip link set lo up && hostname localhost && exec "$@"' sh "$0" "${arguments[@]}"
fi

OPTIND=1
bench_begin peers "${common[@]}"
row_pid=
trap '[ -z "$row_pid" ] || kill "$row_pid" || true; servers_keep; bench_end' EXIT
cp "$root/build/bench/bench-peer" "$work/bin/" || die "use make bench-peers, which builds the programs"
. "$root/tests/bench/peers/turns.bash"
. "$root/tests/bench/peers/kafka-rows.bash"
. "$root/tests/bench/peers/other-rows.bash"
# Kafka keeps several files open for each partition.
ulimit -n "$(ulimit -Hn)"

load_average=$(cut -d ' ' -f 1 /proc/loadavg)
versions=$(for who in drmq kafka java redis rabbitmq nats beanstalkd; do echo "{\"$who\": \"$(server_version "$who")\"}"; done | jq -s add)
touch "$work/runs" "$work/failures"

save() {
        jq -s --arg date "$(date -u +%F)" --arg cpu "$(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)" --argjson cores "$(nproc)" \
                --arg kernel "$(uname -r)" --arg file_system "$(df --output=fstype "$work" | tail -n 1)" --argjson load "$load_average" \
                --arg command "tests/bench/peers.sh ${arguments[*]}" --argjson versions "$versions" --argjson seconds "$SECONDS" \
                --slurpfile failures "$work/failures" \
                '{$date, $command, $seconds, machine: {$cpu, $cores, $kernel, $file_system, $load}, $versions, $failures, runs: .}' \
                "$work/runs" >"$results"
}

# Each row may use its share of the time that is left.
weights=0
for weight in "${chosen[@]}"; do weights=$((weights + weight)); done

save
for row in "${all_rows[@]}"; do
        [ -n "${chosen[$row]:-}" ] || continue
        note "$SECONDS s: $row"
        nodes=${row##*-}
        row_end=$((SECONDS + (budget - SECONDS) * ${chosen[$row]} / weights))
        least_rounds=$((10 * (budget - SECONDS) < 9 * weights ? 2 : 3))
        weights=$((weights - ${chosen[$row]}))
        # A background job stops at its first error, unlike a command whose status is tested.
        "row_${row%-*}" 2>"$work/errors" &
        row_pid=$! status=0
        wait "$row_pid" || status=$?
        row_pid=
        if [ "$status" -ne 0 ]; then
                echo "$0: the row $row has failed with status $status:" >&2
                cat "$work/errors" >&2
                jq -nc --arg row "$row" --rawfile error "$work/errors" '{$row, $error}' >>"$work/failures"
                servers_keep
        fi
        save
done
"$root/tests/bench/peers-report.py" table "$results"
note "$SECONDS s: the results are in $results"
[ ! -s "$work/failures" ] || die "these rows have failed: $(jq -r .row "$work/failures" | paste -s -d ' ')"
