#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# How fast the leader sends chained jobs, and what waiting batches cost: the node's CPU time and writes, and the delay of
# another batch's callback. -n is the number of waiting batches (default: 100,000), a multiple of 100. -r is not used.
# With the last argument "chains", it only measures the chained jobs.
. "$(dirname "$0")/bench.bash"
messages=100000
bench_begin batches "$@"
cp "$bin/drmq-gateway" "$work/bin/"

start_node_and_gateway() { # NAME
        start_node "$1"
        drmq-gateway -b "$node_address" --listen 127.0.0.1:0 2>"$work/$1.gateway" &
        started+=("$!")
        disown
        wait_for grep -q 'Listening on' "$work/$1.gateway"
        url=$(sed -n 's/.*Listening on //p' "$work/$1.gateway")consumer-groups/g/topics
}
post() { curl -fsS --noproxy '*' "$url/$1" "${@:2}"; }
node_usec() { awk '{ ns += $1 } END { printf "%.0f\n", ns / 1000 }' "/proc/$node_pid"/task/*/schedstat; }
node_syncs() { drmqctl metrics | awk '/^drmq_(log|journal)_syncs_total/ { n += $2 } END { print n }'; }
node_bytes() { awk '$1 == "wchar:" { print $2 }' "/proc/$node_pid/io"; }
has_messages() { [ "$(drmqctl topics describe "$1" --json | jq '.partitions[0].next_offset')" = "$2" ]; }

# prepare TOPIC N FOLLOW-UPS: leases N new jobs, and writes their acknowledgements. FOLLOW-UPS is a jq filter.
prepare() {
        local i

        rm -f "$work"/ack.*
        seq "$2" | drmq-send "$1"
        for ((i = 0; i < $2; i += $(jq '.leases | length' "$work/ack.$i"))); do
                post "$1/receive" -d '{"max_messages":1000,"wait_ms":10000,"lease_ms":600000}' |
                        jq -c ".messages | {leases: map(.lease), follow_ups: map($3)}" >"$work/ack.$i"
        done
}

# acknowledge TOPIC: one curl, so that starting it does not count as the node's time.
acknowledge() {
        local ack requests=()

        for ack in "$work"/ack.*; do
                requests+=(--next -fsS --noproxy '*' -o /dev/null -d "@$ack" "$url/$1/ack")
        done
        curl "${requests[@]:1}"
}

measure_chains() { # TOPIC WHAT FIELDS; sets $rate
        local n=$((messages / 2)) begin usec syncs

        drmqctl topics create "$1.next" --partitions 1
        prepare "$1" $n "{jobs: [{topic: \"$1.next\", value $3}]}"
        syncs=$(node_syncs) usec=$(node_usec) begin=$EPOCHREALTIME
        acknowledge "$1"
        wait_for has_messages "$1.next" $n
        rate=$(calc "$n / ($EPOCHREALTIME - $begin)")
        figure "chained jobs, $2" '>=25000' "$rate" /s
        figure "  CPU time of the node for each" - "$(calc "($(node_usec) - $usec) / $n")" us
        figure "  jobs for each sync" - "$(calc "$n / ($(node_syncs) - $syncs)")"
}

# Prints the ms from the acknowledgement of a batch's only job to the receipt of its callback.
callback_ms() {
        local ack

        post other/batches -H "Idempotency-Key: $EPOCHREALTIME" -d '{"jobs":[{"value":"x"}],"then":{"topic":"callbacks","value":"x"}}' >/dev/null
        ack=$(post other/receive -d '{"wait_ms":30000}' | jq -c '{lease: .messages[0].lease, results: [{value: "", keep_ms: 1000}]}')
        post other/ack -d "$ack" -o /dev/null -w '%{time_total}\n' \
                --next -fsS --noproxy '*' -o /dev/null -w '%{time_total}\n' -d '{"wait_ms":30000,"lease_ms":600000}' "$url/callbacks/receive" |
                awk '{ s += $1 } END { print s * 1000 }'
}

twice() { if [ -n "$1" ]; then echo "<=$(calc "2 * $1")"; else echo -; fi; }

# add_batches N TOTAL. Sets $cpu and $delay, against which a later call compares its own.
add_batches() {
        local usec bytes delays=() cpu_before=${cpu:-} delay_before=${delay:-}

        prepare parents $(($1 / 50)) '{batches: [range(50) | {topic: "idle", group: "g", jobs: [{value: "x"}]}]}'
        acknowledge parents
        wait_for has_messages idle "$2"
        sleep 15 # for the deletion of finished steps, and the checkpoint
        usec=$(node_usec) bytes=$(node_bytes)
        sleep 10
        cpu=$(calc "($(node_usec) - $usec) / 100000")
        figure "CPU of the node with $2 waiting batches" "$(twice "$cpu_before")" "$cpu" %
        figure "writes of the node with $2 waiting batches" - "$(calc "($(node_bytes) - $bytes) / 10")" B/s
        for _ in {1..21}; do
                delays+=("$(callback_ms)")
        done
        delay=$(median "${delays[@]}")
        figure "delay of a callback with $2 waiting batches" "$(twice "$delay_before")" "$delay" ms
}

if [ "${*: -1}" != chains ]; then
        start_node_and_gateway batches
        drmqctl topics create idle callbacks --partitions 1
        add_batches 100 100
        [ "$messages" -le 100 ] || add_batches $((messages - 100)) "$messages"
        kill_node TERM
fi

start_node_and_gateway chains
measure_chains chained "each from its own acknowledgement" ''
record_turn chained DRMQ "$rate"
measure_chains one-key "all with one key" ', key: "k"'
