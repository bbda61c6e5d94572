# shellcheck shell=bash disable=SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# The rows that use drmq-bench for DRMQ, and bench-peer with the same options for the other brokers.

timed=(--warmup "$((duration * 100))ms" --duration "$duration")

# generate SIDE TOPIC VERB [OPTION]...
generate() {
        local generator=(bench-peer "$1")

        [ "$1" != drmq ] || generator=(drmq-bench)
        "${generator[@]}" -b "$(server_address "$1-$nodes")" "${@:3}" "$2" --json --no-progress
}

# The verb and the options are in $load.
generator_turn() { measure "$1" "$1-$nodes" generate "$1" "$row" "${load[@]}"; }

compare() { # PEER VERB [OPTION]...
        local load=("${@:2}") side

        use "drmq-$nodes" "$1-$nodes"
        delete_later "drmq-$nodes" "$row"
        if [ "$2" = latency ]; then
                server_select "drmq-$nodes"
                load+=(--node "$(cluster_leader 1)")
        fi
        for side in drmq "$1"; do
                [ "$2" != recv ] || generate "$side" "$row" send -n "$messages" >/dev/null
                warm_up 0 generator_turn "$side"
        done
        [ "$1" != rabbitmq ] || rabbitmq_check "$nodes" "$row"
        take_turns generator_turn drmq "$1"
}

row_small() { compare rabbitmq send --size 100 --in-flight 40000 "${timed[@]}"; }
row_read() { compare rabbitmq recv -n "$messages"; }
row_delivery() { compare nats latency --rate 5000 "${timed[@]}"; }

row_large() {
        local load=(send --size 1024 --in-flight 4000 "${timed[@]}")

        if [ "$nodes" -gt 1 ]; then
                compare rabbitmq "${load[@]}"
                return
        fi
        use drmq-1
        delete_later drmq-1 "$row"
        warm_up 0 generator_turn drmq
        disk_seconds=$duration take_turns generator_turn drmq
}

row_producers() {
        local peer=([1]=redis [3]=nats)

        compare "${peer[nodes]}" send --size 50 --producers 200 --in-flight 1 "${timed[@]}"
}

row_single() {
        local peer=([1]=beanstalkd [3]=nats)

        compare "${peer[nodes]}" send --in-flight 1 "${timed[@]}"
}

queue_turn() {
        local count=$(((messages + 19) / 20))

        generate "$1" "$row-$round" send -n "$count" >/dev/null
        [ "$1" != drmq ] || delete_later drmq-1 "$row-$round"
        sync -f "$work"
        measure "$1" "$1-1" generate "$1" "$row-$round" queue --consumers 8 --in-flight 100 -n "$count"
}
row_queue() {
        use drmq-1 redis-1
        take_turns queue_turn drmq redis
}

# ---- Rows without another broker ----

# A node with a plain port and a TLS port.
launch_tls() {
        tls_setup
        launch_drmq 1 "${tls_options[@]}"
}
tls_turn() {
        local address

        if [ "$1" = plain ]; then address=$(server_address tls-1); else address=tls://$(tls_address "$server/1/log"); fi
        DRMQ_CA=$tls/ca.pem measure "$1" tls-1 drmq-bench -b "$address" recv "$row" --json --no-progress
}
row_tls() {
        . "$root/tests/lib/tls.bash"
        use tls-1
        drmq-bench -b "$(server_address tls-1)" send "$row" --size 1024 -n $(((messages + 4) / 5)) --no-progress >/dev/null
        warm_up 0 tls_turn plain
        take_turns tls_turn drmq plain
}

launch_bounded() { launch_drmq "$1" --set log.max_bytes=2G; }
row_sustained() {
        local round=1

        use bounded-3
        drmq-bench send "$row" --in-flight 40000 --duration "$long" --interval "$((long * 100))ms" --json --no-progress | record drmq
}

sleep_until() { # TIME
        sleep "$(calc "($1 > $EPOCHREALTIME ? $1 - $EPOCHREALTIME : 0)")"
}

# The leader is killed in the middle of each period, and starts again a sixth of a period later.
row_failover() {
        local round=1 i leader begin status=0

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
                kill -0 "$load_pid" 2>/dev/null || die "the load ended before kill $((i + 1)); use a higher -l or a lower -k"
                cluster_kill "$leader"
                sleep_until "$begin + ($i + 2 / 3) * $long / $kills"
                cluster_node_start "$leader"
        done
        # Status 7 means that some messages were not acknowledged, which the figure shows.
        wait "$load_pid" || status=$?
        trap - EXIT
        [[ $status == [07] ]] || die "the producer failed: $(cat "$work/failover")"
        jq ".kills = $kills" "$work/failover" | record drmq
}
