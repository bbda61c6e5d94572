# shellcheck shell=bash disable=SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# The rows that use drmq-bench for DRMQ, and bench-peer with the same options for the other brokers.

timed=(--warmup "$((duration * 100))ms" --duration "$duration")
rate=.messages_per_second

# generate VERB [OPTION]... prints the result for $side as JSON.
generate() {
        local generator=(bench-peer "${side%-synced}")

        [[ $side != drmq && -z $other_build ]] || generator=("$(side_program drmq-bench)")
        "${generator[@]}" -b "$(server_address "$side-$nodes")" "$@" "$row" --json --no-progress
}

generator_turn() { generate "${@:2}" | jq -e "$1"; } # FIGURE VERB [OPTION]...

# compare_loads PEER NAME FIGURE VERB [OPTION]... For a verb that reads, the topic first gets $backlog messages.
compare_loads() {
        local side

        use "drmq-$nodes" "$1-$nodes"
        delete_later "drmq-$nodes" "$row"
        for side in drmq "$1"; do
                [ "$4" = send ] || generate send -n "$backlog" >/dev/null
        done
        compare "$1" "$2" generator_turn "${@:3}"
}

row_small() { bulk compare_loads rabbitmq "RabbitMQ streams" "$rate" send --size 100 --in-flight 40000 -n "$messages"; }
row_producers() { compare_loads redis "Redis streams" "$rate" send --size 50 --producers 200 --in-flight 1 "${timed[@]}"; }

row_read() {
        local backlog=$((3 * messages))

        compare_loads rabbitmq "RabbitMQ streams" "$rate" recv -n "$backlog"
}

# Each turn has a new group.
row_queue() {
        local backlog=$((messages / 10))

        compare_loads redis "Redis streams" "$rate" queue --consumers 8 --in-flight 100 --batch-acks -n "$backlog"
}

compare_single() { compare_loads "$@" .p50_usec send --in-flight 1 "${timed[@]}"; } # PEER NAME
row_single() { if [ "$nodes" -eq 1 ]; then compare_single beanstalkd beanstalkd; else compare_single nats JetStream; fi; }
row_single-synced() { compare_single nats-synced "JetStream, synced"; }

large_turn() {
        if [ "$side" = drmq ]; then
                generate send --size 1024 --in-flight 4000 "${timed[@]}"
        else
                "$root/tests/bench/peers/disk.py" "$work" "$duration"
        fi | jq -e '.bytes_per_second / 1e6'
}
row_large() {
        use drmq-1
        delete_later drmq-1 "$row"
        bulk compare disk "the disk" large_turn
}

# ---- Long runs without a peer, which print the result of drmq-bench ----

launch_bounded() { launch_drmq "$1" --set log.max_bytes=2G; }
row_sustained() {
        use bounded-3
        drmq-bench send "$row" --in-flight 40000 --duration "$long" --interval "$((long * 100))ms" --json --no-progress
}

sleep_until() { # TIME
        sleep "$(calc "($1 > $EPOCHREALTIME ? $1 - $EPOCHREALTIME : 0)")"
}

# The leader is killed in the middle of each minute, and starts again ten seconds later.
row_failover() {
        local kills=$(((long + 59) / 60)) i leader begin status=0

        use drmq-3
        cluster_ask
        drmqctl topics create "$row" >/dev/null
        drmq-bench failover "$row" --rate 5000 --duration "$long" --json --no-progress >"$work/failover" &
        load_pid=$!
        trap 'kill -KILL "$load_pid" 2>/dev/null' EXIT
        begin=$EPOCHREALTIME
        for ((i = 0; i < kills; i++)); do
                sleep_until "$begin + ($i + 1 / 2) * $long / $kills"
                wait_whole
                leader=$(cluster_leader 1)
                kill -0 "$load_pid" 2>/dev/null || die "the load ended before kill $((i + 1)); use a higher -l"
                cluster_kill "$leader"
                sleep_until "$begin + ($i + 2 / 3) * $long / $kills"
                cluster_node_start "$leader"
        done
        # Status 7 means that some messages were not acknowledged, which the figure shows.
        wait "$load_pid" || status=$?
        trap - EXIT
        [[ $status == [07] ]] || die "the producer failed: $(cat "$work/failover")"
        jq -c ".kills = $kills" "$work/failover"
}
