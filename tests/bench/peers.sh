#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# DRMQ against other brokers: peers.sh [OPTION]... [ROW]... README.md describes the rows, the options and the method.
# shellcheck disable=SC2154 # set by the files that it sources
. "$(dirname "$0")/bench.bash"
. "$root/tests/bench/peers/servers.bash"

all_rows=(small-1 large-1 producers-1 queue single-1 read small-3 large-3 producers-3 single-3 delivery memory sustained failover)
peers=$root/build/peers
results=$root/build/bench-peers.json
duration=5
long=600
kills=10

arguments=("$@")
common=(-n 10000000)
while getopts b:d:k:l:n:o:r:t: option; do
        case $option in
        b | d) common+=("-$option" "$OPTARG") ;;
        o) results=$OPTARG ;;
        k) kills=$OPTARG ;;&
        l) long=$OPTARG ;;&
        t) duration=$OPTARG ;;&
        n | r) common+=("-$option" "$OPTARG") ;;&
        [klnrt]) [[ $OPTARG =~ ^[1-9][0-9]*$ ]] || die "-$option needs a positive whole number" ;;
        *) exit 2 ;;
        esac
done
shift $((OPTIND - 1))
for row; do
        [[ " ${all_rows[*]} " == *" $row "* ]] || die "there is no row '$row'; the rows are: ${all_rows[*]}"
done
chosen=" ${*:-${all_rows[*]}} "

# RabbitMQ's replicas cannot be bound to an address. So everything runs in a network namespace that has only loopback, on a
# host that is named localhost.
if [ -z "${BENCH_IS_APART:-}" ]; then
        "$root/tests/bench/fetch-peers.sh" "$peers"
        unshare=(unshare --net --uts)
        [ "$EUID" -eq 0 ] || unshare+=(--map-current-user --keep-caps)
        "${unshare[@]}" true || die "cannot create a network namespace; run this as root"
        BENCH_IS_APART=1 exec "${unshare[@]}" sh -c 'ip link set lo up && hostname localhost && exec "$@"' sh "$0" "${arguments[@]}"
fi

OPTIND=1
bench_begin peers "${common[@]}"
trap 'peer_stop; stop_clusters; bench_end' EXIT
bench_program bench-peer
load=$(cut -d ' ' -f 1 /proc/loadavg)
timed=(--warmup "$((duration * 200))ms" --duration "$duration")

# ---- DRMQ ----

# use_cluster NAME NODES [OPTION]... — starts it, unless it is running. It keeps running, for the memory row.
use_cluster() {
        cluster=$work/clusters/$1
        if [ ! -d "$cluster" ]; then
                bench_cluster "${@:2}"
                [ "$2" -eq 1 ] || cluster_keep_leaders 1 >/dev/null
        fi
        cluster_ask
}

stop_clusters() {
        for cluster in "$work"/clusters/*; do
                cluster_teardown
        done
        cluster=
        rm -rf "$work/clusters"
}

# ---- Turns ----

# record WHO — adds the JSON object on stdin to the runs of $row.
record() {
        jq -ce --arg row "$row" --arg who "$1" '{row: $row, who: $who, result: .}' >>"$work/runs"
}

# turn WHO NODES FILL VERB [OPTION]... — one run on a new topic, which first gets FILL messages.
turn() {
        local who=$1 nodes=$2 fill=$3 generator=(drmq-bench) options=("${@:4}")

        if [ "$who" = drmq ]; then
                use_cluster "$nodes" "$nodes"
                [ "$4" != latency ] || options+=(--node "$(cluster_leader 1)")
        else
                "peer_$who" "$nodes"
                generator=(bench-peer "$who" -b "$peer_brokers")
        fi
        if [ "$fill" -gt 0 ]; then
                "${generator[@]}" send bench -n "$fill" --no-progress >/dev/null
                options+=(-n "$fill")
        fi
        # What one broker has left unwritten must not slow the next one down.
        sync -f "$work"
        "${generator[@]}" "${options[@]}" bench --json --no-progress | record "$who"

        if [ "$who" = drmq ]; then
                drmqctl topics delete --yes bench >/dev/null
                drmqctl clean --wait --timeout 10min >/dev/null 2>"$work/clean" || die "$(cat "$work/clean")"
        else
                [ "$who" != rabbitmq ] || peer_rabbitmq_check "$nodes" bench
                peer_stop
        fi
}

turn_of_dd() {
        local mib=$((duration * 500)) took

        sync -f "$work"
        took=$(seconds dd if=/dev/zero of="$work/dd" bs=1M count="$mib" oflag=direct,dsync status=none)
        rm "$work/dd"
        jq -n "{bytes_per_second: ($mib * 1048576 / $took | floor)}" | record dd
}

# compare PEER NODES FILL VERB [OPTION]... — DRMQ and the peer in turns, with the same options.
compare() {
        local round

        for ((round = 1; round <= rounds; round++)); do
                note "$row, round $round"
                turn drmq "${@:2}"
                if [ "$1" = dd ]; then turn_of_dd; else turn "$@"; fi
        done
}

# ---- Rows without a peer ----

measure_memory() {
        local file pid

        [ -d "$work/clusters" ] || die "the memory row measures the nodes after other rows; choose at least one of those"
        for file in "$work"/clusters/*/*/pid; do
                pid=$(cat "$file")
                echo "{\"resident_bytes\": $(($(memory "$pid" VmRSS) * 1024)), \"peak_bytes\": $(($(memory "$pid" VmHWM) * 1024))}"
        done | jq -s '{resident_bytes: map(.resident_bytes) | max, peak_bytes: map(.peak_bytes) | max}' | record drmq
}

measure_sustained() {
        note "$row, $long seconds"
        stop_clusters
        use_cluster "$row" 3 --set log.max_bytes=2G
        drmq-bench send bench --in-flight 40000 --duration "$long" --interval "$((long * 100))ms" --json --no-progress | record drmq
}

sleep_until() { # TIME
        sleep "$(calc "($1 > $EPOCHREALTIME ? $1 - $EPOCHREALTIME : 0)")"
}

# The leader is killed in the middle of each period, and starts again a sixth of a period later.
measure_failover() {
        local i leader begin status=0

        note "$row, $long seconds"
        stop_clusters
        use_cluster "$row" 3
        drmqctl topics create bench >/dev/null
        drmq-bench failover bench --rate 5000 --duration "$long" --json --no-progress >"$work/failover" &
        load_pid=$!
        started+=("$load_pid")
        begin=$EPOCHREALTIME
        for ((i = 0; i < kills; i++)); do
                sleep_until "$begin + ($i + 1 / 2) * $long / $kills"
                wait_whole
                leader=$(cluster_leader 1)
                kill -0 "$load_pid" || die "the load ended before kill $((i + 1)); use a higher -l or a lower -k"
                cluster_kill "$leader"
                sleep_until "$begin + ($i + 2 / 3) * $long / $kills"
                cluster_node_start "$leader"
        done
        # Status 7 means that some messages were not acknowledged, which the figure shows.
        wait "$load_pid" || status=$?
        unset 'started[-1]'
        [[ $status == [07] ]] || die "the producer failed: $(cat "$work/failover")"
        jq ".kills = $kills" "$work/failover" | record drmq
}

# ---- The run ----

measure() {
        case $row in
        small-?) compare rabbitmq "${row#*-}" 0 send --size 100 --in-flight 40000 "${timed[@]}" ;;
        large-1) compare dd 1 0 send --size 1024 --in-flight 4000 "${timed[@]}" ;;
        large-3) compare rabbitmq 3 0 send --size 1024 --in-flight 4000 "${timed[@]}" ;;
        producers-1) compare redis 1 0 send --size 50 --producers 200 --in-flight 1 "${timed[@]}" ;;
        producers-3) compare nats 3 0 send --size 50 --producers 200 --in-flight 1 "${timed[@]}" ;;
        queue) compare redis 1 $(((messages + 9) / 10)) queue --consumers 8 --in-flight 100 ;;
        single-1) compare beanstalkd 1 0 send --in-flight 1 "${timed[@]}" ;;
        single-3) compare nats 3 0 send --in-flight 1 "${timed[@]}" ;;
        delivery) compare nats 3 0 latency --rate 5000 "${timed[@]}" ;;
        read) compare rabbitmq 1 "$messages" recv ;;
        *) "measure_$row" ;;
        esac
}

# After each row, so that a failure loses only its own.
save() {
        jq -s --arg date "$(date -u +%F)" --arg cpu "$(sed -n '/^model name/{s/.*: //p;q}' /proc/cpuinfo)" --argjson cores "$(nproc)" \
                --arg kernel "$(uname -r)" --arg file_system "$(df --output=fstype "$work" | tail -n 1)" --argjson load "$load" \
                --arg command "tests/bench/peers.sh ${arguments[*]}" --argjson versions "$versions" \
                '{$date, $command, machine: {$cpu, $cores, $kernel, $file_system, $load}, $versions, runs: .}' "$work/runs" >"$results"
}

versions=$(for who in drmq redis rabbitmq nats beanstalkd dd; do echo "{\"$who\": \"$(peer_version "$who")\"}"; done | jq -s add)
for row in "${all_rows[@]}"; do
        [[ $chosen == *" $row "* ]] || continue
        measure
        save
done
"$root/tests/bench/peers-report.py" table "$results"
note "the results are in $results"
