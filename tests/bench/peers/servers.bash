# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# The brokers that peers.sh compares with, from the directory $peers that fetch-peers.sh filled. Each listens on loopback.
# peer_NAME N starts N nodes with empty data, and sets $peer_brokers. peer_stop kills them by pid.

peer_pids=()

peer_begin() {
        peer_dir=$work/peer
        mkdir "$peer_dir"
        mapfile -t peer_ports < <(cluster_ports 10)
        peer_brokers=$(printf '127.0.0.1:%s\n' "${peer_ports[@]:0:$1}" | paste -s -d ,)
}

peer_spawn() {
        "$@" >>"$peer_dir/log" 2>&1 </dev/null &
        peer_pids+=("$!")
        disown
}

peer_stop() {
        local pid

        for pid in "${peer_pids[@]}"; do
                kill -9 "$pid" 2>/dev/null && wait_gone "$pid"
        done
        peer_pids=()
        rm -rf "$work/peer"
}

# peer_wait COMMAND... — until it succeeds, as long as all nodes are running.
peer_wait() {
        local deadline=$((SECONDS + 300))

        until "$@" >"$peer_dir/wait" 2>&1; do
                if ! ps -o pid= -p "${peer_pids[*]}" | awk -v n="${#peer_pids[@]}" 'END { exit NR != n }' || [ "$SECONDS" -ge "$deadline" ]; then
                        die "the peer does not start: $(tail -n 20 "$peer_dir/log" "$peer_dir/wait")"
                fi
                sleep 0.2
        done
}

peer_accepts() { # NAME [BROKERS]
        bench-peer "$1" -b "${2:-$peer_brokers}" send probe -n 1 --timeout 2s
}

peer_redis() {
        peer_begin 1
        peer_spawn "$peers/conda/bin/redis-server" --bind 127.0.0.1 --port "${peer_ports[0]}" --dir "$peer_dir" \
                --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0 --save ''
        peer_wait peer_accepts redis
}

peer_beanstalkd() {
        peer_begin 1
        peer_spawn "$peers/debian/usr/bin/beanstalkd" -l 127.0.0.1 -p "${peer_ports[0]}" -b "$peer_dir" -f 0
        peer_wait peer_accepts beanstalkd
}

peer_nats() {
        local i routes

        peer_begin "$1"
        routes=$(printf 'nats://127.0.0.1:%s\n' "${peer_ports[@]:$1:$1}" | paste -s -d ,)
        for ((i = 0; i < $1; i++)); do
                peer_spawn "$peers/debian/usr/sbin/nats-server" -a 127.0.0.1 -p "${peer_ports[i]}" -n "${peer_ports[i]}" \
                        -js -sd "$peer_dir/$i" --cluster_name bench --cluster "nats://127.0.0.1:${peer_ports[$1 + i]}" --routes "$routes"
        done
        peer_wait peer_accepts nats
}

# The ports are: 0 to 2 for clients, 3 to 5 for Erlang's distribution, and 6 for epmd.
peer_rabbitmq() {
        local i j members=''

        peer_begin "$1"
        (umask 077 && od -A n -N 16 -t x8 /dev/urandom | tr -d ' ' >"$peer_dir/.erlang.cookie")
        echo '[rabbitmq_stream].' >"$peer_dir/plugins"
        for ((j = 1; j <= $1; j++)); do
                members+="cluster_formation.classic_config.nodes.$j = bench$j@localhost"$'\n'
        done
        peer_spawn "$peers/conda/bin/epmd" -address 127.0.0.1 -port "${peer_ports[6]}"
        for ((i = 1; i <= $1; i++)); do
                mkdir "$peer_dir/$i"
                printf '%s\n' 'listeners.tcp = none' "stream.listeners.tcp.1 = 127.0.0.1:${peer_ports[i - 1]}" \
                        'distribution.listener.interface = 127.0.0.1' 'log.console = true' 'log.console.level = warning' \
                        'cluster_formation.peer_discovery_backend = classic_config' "$members" >"$peer_dir/$i/rabbitmq.conf"
                peer_spawn peer_rabbitmq_exec "$i"
        done
        for ((i = 0; i < $1; i++)); do
                peer_wait peer_accepts rabbitmq "127.0.0.1:${peer_ports[i]}"
        done
}

# Nodes that had not found each other would each have been measured as a cluster of one.
peer_rabbitmq_check() { # NODES TOPIC
        [ "$(find "$peer_dir" -type d -name "__$2_*" | wc -l)" -eq "$1" ] || die "RabbitMQ's stream does not have $1 replicas"
}

# Becomes the node, as under a service manager.
peer_rabbitmq_exec() {
        export HOME=$peer_dir PATH=$peers/conda/bin:$PATH RUNNING_UNDER_SYSTEMD=true ERL_CRASH_DUMP_SECONDS=0
        export ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=${peer_ports[6]}
        export RABBITMQ_NODENAME=bench$1@localhost RABBITMQ_DIST_PORT=${peer_ports[$1 + 2]}
        export RABBITMQ_CONFIG_FILE=$peer_dir/$1/rabbitmq.conf RABBITMQ_ADVANCED_CONFIG_FILE=$peer_dir/advanced.config
        export RABBITMQ_ENABLED_PLUGINS_FILE=$peer_dir/plugins RABBITMQ_CONF_ENV_FILE=$peer_dir/none
        export RABBITMQ_MNESIA_BASE=$peer_dir/$1 RABBITMQ_LOG_BASE=$peer_dir/$1
        exec "$peers"/debian/usr/lib/rabbitmq/lib/*/sbin/rabbitmq-server
}

peer_version() {
        case $1 in
        redis) "$peers/conda/bin/redis-server" --version ;;
        beanstalkd) "$peers/debian/usr/bin/beanstalkd" -v ;;
        nats) "$peers/debian/usr/sbin/nats-server" -v ;;
        rabbitmq) basename "$peers"/debian/usr/lib/rabbitmq/lib/*/plugins/rabbit-[0-9]* ;;
        dd) dd --version ;;
        drmq) drmqd --version ;;
        esac | grep -oE '[0-9]+(\.[0-9]+)+' | sed -n 1p
}
