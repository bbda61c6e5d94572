# shellcheck shell=bash disable=SC2034,SC2154 # set by bench.bash and by the benchmark
# SPDX-License-Identifier: Apache-2.0
#
# Servers that keep running between the rows of a benchmark. A server is named KIND-NODES, such as kafka-3, and is started by
# the function launch_KIND with empty data, on loopback. All its state is in the directory $work/servers/NAME, so a subshell
# can start it: the file "address", and a directory with the files "pid" and "port" for each node, as in cluster.bash.
# Redis, beanstalkd, NATS and RabbitMQ come from the directory $peers, which fetch-peers.sh fills.

# server_select NAME sets $server to its directory, which the functions of cluster.bash then use too.
server_select() {
        server=$work/servers/$1
        cluster=$server
}

server_address() { cat "$work/servers/$1/address"; }
# shellcheck disable=SC2086 # the name may be a pattern
server_pids() { cat "$work"/servers/$1/*/pid; }

# is_other_build KIND: whether the build of DRMQ in the folder $other_build takes the place of such servers.
is_other_build() { [[ -n ${other_build:-} && $1 != drmq && $1 != client ]]; }

# server_start NAME starts it, unless it is running.
server_start() {
        server_select "$1"
        [ ! -d "$server" ] || return 0
        cluster_setup
        if is_other_build "${1%-*}"; then
                CLUSTER_DRMQD=$other_build/drmqd launch_drmq "${1##*-}"
        else
                "launch_${1%-*}" "${1##*-}"
        fi
}

server_stop() { # NAME
        local pid

        server_select "$1"
        for pid in $(server_pids "$1" 2>/dev/null); do
                if kill -KILL "$pid" 2>/dev/null; then wait_gone "$pid"; fi
        done
        cluster_teardown
        rm -rf "$server"
        cluster=
}

# servers_keep [NAME]... stops all other servers.
servers_keep() {
        local path

        for path in "$work"/servers/*/; do
                [ -d "$path" ] || continue
                path=$(basename "$path")
                [[ " $* " == *" $path "* ]] || server_stop "$path"
        done
}

# server_ports NODES sets $ports to ten free ports. The nodes serve clients on the first ones.
server_ports() {
        local i

        mapfile -t ports < <(cluster_ports 10)
        for ((i = 1; i <= $1; i++)); do
                mkdir "$server/$i"
                echo "${ports[i - 1]}" >"$server/$i/port"
        done
        cluster_brokers >"$server/address"
}

server_spawn() { # NODE COMMAND...
        mkdir -p "$server/$1"
        "${@:2}" >>"$server/$1/log" 2>&1 </dev/null &
        echo "$!" >"$server/$1/pid"
        disown
}

# server_wait COMMAND... waits until it succeeds, as long as all nodes are running.
server_wait() {
        local deadline=$((SECONDS + 240)) pid

        until "$@" >"$server/wait" 2>&1; do
                for pid in $(server_pids "${server##*/}"); do
                        if [ ! -e "/proc/$pid" ] || [ "$SECONDS" -ge "$deadline" ]; then
                                die "${server##*/} does not start: $(tail -n 20 "$server"/*/log "$server/wait")"
                        fi
                done
                sleep 0.2
        done
}

# note_version NAME COMMAND... records the first version number in the output.
note_version() { record_version "$1" "$("${@:2}" 2>&1 | grep -oE '[0-9]+(\.[0-9]+)+' | sed -n 1p)"; }

# ---- DRMQ ----

launch_drmq() { # NODES [OPTION]...
        bench_cluster "$@"
        cluster_brokers >"$server/address"
}

# ---- Kafka and its Java client ----

# Idle compiler threads are kept, because the CPU time of an ended thread could not be read.
java_options=(-XX:-UsePerfData -XX:-UseDynamicNumberOfCompilerThreads -Djava.net.preferIPv4Stack=true)
java=(java -cp "$root/build/kafka/*" "${java_options[@]}")
kafka_collector=(-XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 -XX:+ExplicitGCInvokesConcurrent)

kafka_fetch() {
        "$root/make/deps.sh" --only-check java
        "$root/tests/lib/fetch-jars.sh" "$root/tests/reference/kafka.pom.xml" "$root/build/kafka" >&2
}

# kafka_properties NODES. A single broker is its own controller. Several have a separate one, as Kafka advises for production.
kafka_properties() {
        cat <<END
controller.quorum.voters=$(($1 > 1 ? 0 : 1))@127.0.0.1:${ports[9]}
controller.listener.names=CONTROLLER
listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT
$(printf "%s.replication.factor=$1\n" default offsets.topic transaction.state.log share.coordinator.state.topic)
$(printf "%s=$(($1 / 2 + 1))\n" min.insync.replicas transaction.state.log.min.isr share.coordinator.state.topic.min.isr)
$(printf '%s.num.partitions=4\n' offsets.topic transaction.state.log share.coordinator.state.topic)

# Tuning: socket buffers that grow, the most locks that Kafka allows, and no idle 20 ms between two transactions of a producer.
socket.send.buffer.bytes=-1
socket.receive.buffer.bytes=-1
replica.socket.receive.buffer.bytes=-1
group.share.partition.max.record.locks=10000
group.share.max.partition.max.record.locks=10000
add.partitions.to.txn.retry.backoff.ms=1

# These only concern the time before and after a measurement.
initial.broker.registration.timeout.ms=300000
group.initial.rebalance.delay.ms=0
group.share.min.heartbeat.interval.ms=1000
group.share.heartbeat.interval.ms=1000
group.share.max.record.lock.duration.ms=300000
log.initial.task.delay.ms=1000
log.segment.delete.delay.ms=200
END
        # DRMQ sends a heartbeat every 150 ms, and starts an election after 600 to 1,200 ms. By default, a follower of Kafka also
        # waits for a second if it asks the new leader too early.
        [ "$1" -eq 1 ] || printf '%s\n' broker.heartbeat.interval.ms=150 broker.session.timeout.ms=1000 replica.fetch.backoff.ms=100
}

# kafka_spawn NODE uses the heap and the collector of kafka-server-start.sh.
kafka_spawn() { server_spawn "$1" "${java[@]}" -Xms1g -Xmx1g -XX:+AlwaysPreTouch "${kafka_collector[@]}" kafka.Kafka "$server/$1/properties"; }

launch_kafka() {
        local i ids roles listeners controller

        server_ports "$1"
        ids=$(seq $(($1 > 1 ? 0 : 1)) "$1") controller=CONTROLLER://127.0.0.1:${ports[9]}
        for i in $ids; do
                roles=broker listeners=PLAINTEXT://127.0.0.1:${ports[i - 1]}
                [ "$1" -gt 1 ] || roles+=,controller listeners+=,$controller
                [ "$i" -gt 0 ] || roles=controller listeners=$controller
                mkdir -p "$server/$i"
                printf '%s\n' "node.id=$i" "process.roles=$roles" "listeners=$listeners" "log.dirs=$server/$i/data" \
                        "$(kafka_properties "$1")" >"$server/$i/properties"
                "${java[@]}" -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format --config "$server/$i/properties" \
                        --cluster-id cmVmZXJlbmNlLWthZmthIQ >"$server/$i/log" 2>&1 || die "$(cat "$server/$i/log")"
                kafka_spawn "$i"
        done
        for i in $ids; do server_wait grep -q 'Kafka Server started' "$server/$i/log"; done
        note_version Kafka basename "$root"/build/kafka/kafka-server-[0-9]*
        note_version Java java -version
}

# The server client-1 is the Java program $client_source, which prints one line for each line that it reads.
launch_client() {
        mkfifo "$server/in" "$server/out"
        server_spawn 1 client_exec 5<>"$server/in" 6<>"$server/out"
}
client_exec() {
        exec "${java[@]}" -Xms1g -Xmx1g -XX:+AlwaysPreTouch -XX:+UseParallelGC -Dorg.slf4j.simpleLogger.defaultLogLevel=warn "$client_source" <&5 >&6
}

# client COMMAND [ARGUMENT]... prints the client's result.
client() {
        local directory=$work/servers/client-1 result

        # Opening a FIFO for both reading and writing keeps the other open from blocking if the client has ended.
        echo "$*" 1<>"$directory/in"
        # shellcheck disable=SC2094 # see above
        read -r -t 300 result 7<>"$directory/out" <"$directory/out" 7>&- ||
                die "the client has failed at '$*': $(tail -n 30 "$directory/1/log")"
        echo "$result"
}

# ---- The other brokers ----

peer_accepts() { bench-peer "$1" -b "$(cat "$server/address")" send probe -n 1 --timeout 2s; } # KIND

launch_redis() { # 1 [OPTION]...
        server_ports 1
        server_spawn 1 "$peers/conda/bin/redis-server" --bind 127.0.0.1 --port "${ports[0]}" --dir "$server/1" \
                --appendonly yes --appendfsync always --auto-aof-rewrite-percentage 0 --save '' "${@:2}"
        server_wait grep -q 'Ready to accept' "$server/1/log"
        note_version Redis "$peers/conda/bin/redis-server" --version
}
launch_redis-everysec() { launch_redis 1 --appendfsync everysec; }

launch_beanstalkd() {
        server_ports 1
        server_spawn 1 "$peers/debian/usr/bin/beanstalkd" -l 127.0.0.1 -p "${ports[0]}" -b "$server/1" -f 0
        server_wait peer_accepts beanstalkd
        note_version beanstalkd "$peers/debian/usr/bin/beanstalkd" -v
}

launch_nats() { # NODES [SYNC_INTERVAL]
        local i routes

        server_ports "$1"
        echo "jetstream { sync_interval: \"${2:-2m}\" }" >"$server/conf"
        routes=$(printf 'nats://127.0.0.1:%s\n' "${ports[@]:$1:$1}" | paste -s -d ,)
        for ((i = 0; i < $1; i++)); do
                server_spawn $((i + 1)) "$peers/debian/usr/sbin/nats-server" -c "$server/conf" -a 127.0.0.1 -p "${ports[i]}" -n "${ports[i]}" \
                        -js -sd "$server/$((i + 1))" --cluster_name bench --cluster "nats://127.0.0.1:${ports[$1 + i]}" --routes "$routes"
        done
        server_wait peer_accepts nats
        note_version NATS "$peers/debian/usr/sbin/nats-server" -v
}
launch_nats-synced() { launch_nats "$1" always; }

# One node. The ports are for clients, for Erlang's distribution and for epmd.
launch_rabbitmq() {
        server_ports 1
        (umask 077 && od -A n -N 16 -t x8 /dev/urandom | tr -d ' ' >"$server/.erlang.cookie")
        echo '[rabbitmq_stream].' >"$server/plugins"
        printf '%s\n' 'listeners.tcp = none' "stream.listeners.tcp.1 = 127.0.0.1:${ports[0]}" \
                'distribution.listener.interface = 127.0.0.1' 'log.console = true' 'log.console.level = warning' >"$server/rabbitmq.conf"
        server_spawn epmd "$peers/conda/bin/epmd" -address 127.0.0.1 -port "${ports[2]}"
        server_spawn 1 rabbitmq_exec
        server_wait peer_accepts rabbitmq
        note_version RabbitMQ basename "$peers"/debian/usr/lib/rabbitmq/lib/*/plugins/rabbit-[0-9]*
}

# Becomes the node, as under a service manager.
rabbitmq_exec() {
        export HOME=$server PATH=$peers/conda/bin:$PATH RUNNING_UNDER_SYSTEMD=true ERL_CRASH_DUMP_SECONDS=0
        export ERL_EPMD_ADDRESS=127.0.0.1 ERL_EPMD_PORT=${ports[2]} RABBITMQ_NODENAME=bench@localhost RABBITMQ_DIST_PORT=${ports[1]}
        export RABBITMQ_CONFIG_FILE=$server/rabbitmq.conf RABBITMQ_ADVANCED_CONFIG_FILE=$server/advanced.config
        export RABBITMQ_ENABLED_PLUGINS_FILE=$server/plugins RABBITMQ_CONF_ENV_FILE=$server/none
        export RABBITMQ_MNESIA_BASE=$server/1 RABBITMQ_LOG_BASE=$server/1
        exec "$peers"/debian/usr/lib/rabbitmq/lib/*/sbin/rabbitmq-server
}
