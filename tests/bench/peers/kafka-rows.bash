# shellcheck shell=bash disable=SC2034,SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# The rows that compare DRMQ with Kafka through Kafka's Java client, which has the same settings for both.

client_source=$root/tests/bench/PeerBench.java
large_batches=(batch.size=262144 linger.ms=10)

# ask COMMAND [NAME=VALUE]... runs a command of the client on the topic $row of $side.
ask() { client "$1" "$(server_address "$side-$nodes")" "$row" "${@:2}"; }

on_both() {
        local side

        for side in kafka drmq; do "$@" >/dev/null; done
}

create() { # PARTITIONS [NAME=VALUE]...
        ask create "partitions=$1" "${@:2}"
        delete_later "$side-$nodes" "$row"
}

delete_topics_kafka() {
        local topic

        while read -r topic; do client delete "$(server_address "$1")" "$topic" >/dev/null; done <"$server/topics"
        server_wait has_no_topics
}
has_no_topics() { ! compgen -G "$server/*/data/kafka-*"; }

# A JVM compiles a method after some thousands of calls, so new brokers first get many small requests.
use_warm_kafka() {
        use client-1 "drmq-$nodes" "kafka-$nodes"
        [[ ! -e $server/warm && -z $other_build ]] || return 0
        local row=kafka-warm-up side=kafka

        touch "$server/warm"
        create 1 >/dev/null
        warmup=$((warmup * 2 / 3)) warm_up ask latency rate=5000 seconds=1 linger.ms=0
        client close >/dev/null
}

# patiently COMMAND... runs a comparison in which the JVMs need longer to become steady.
patiently() { warmup=$((warmup * 5 / 3)) "$@"; }

prepare() { # PARTITIONS
        use_warm_kafka
        on_both create "$1"
}

compare_producers() { # PARTITIONS NAME=VALUE...
        prepare "$1"
        bulk compare kafka Kafka ask produce "seconds=$duration" "${@:2}"
}

row_kafka-small() { compare_producers 6 size=100 "${large_batches[@]}"; }
row_kafka-large() { compare_producers 6 size=1024 "${large_batches[@]}"; }
# With the default settings, the producer would fill its buffer with batches of one message each.
row_kafka-partitions() { compare_producers 1000 size=100 spread=1000 linger.ms=100 buffer.memory=67108864; }

# Kafka handles the requests of a connection one at a time, so its syncs overlap only with several producers.
row_kafka-synced() {
        use_warm_kafka
        side=kafka create 6 flush.messages=1 >/dev/null
        side=drmq create 6 >/dev/null
        # Kafka waits for the disk too, so it gets no more pages than it can fill.
        bulk_mib=$used_mib bulk compare kafka "Kafka, synced" ask produce producers=6 "seconds=$duration" size=1024 "${large_batches[@]}"
}

fill() { ask produce size=100 "count=$1" "${large_batches[@]}" "${@:2}" >/dev/null; } # COUNT [NAME=VALUE]...

row_kafka-consume() {
        prepare 1
        on_both fill $((messages + 100000))
        compare kafka Kafka ask consume "seconds=$duration" "count=$messages" max.poll.records=10000
}

# The messages that a turn has consumed are replaced after it.
share_turn() {
        local result

        result=$(ask share members=4 "seconds=$1" "count=$2" max.poll.records=5000)
        fill "${result#* }" spread=4
        echo "${result% *}"
}
row_kafka-share() {
        prepare 4
        on_both fill $((messages + 100000)) spread=4
        # The messages that a member has fetched ahead must stay locked while the other side warms up.
        on_both ask configure share.auto.offset.reset=earliest share.record.lock.duration.ms=300000
        on_both share_turn 60 1
        patiently compare kafka Kafka share_turn "$duration" $((messages / 2))
}

row_kafka-commit() {
        prepare 16
        patiently compare kafka Kafka ask commit producers=16 "seconds=$duration" linger.ms=0 retry.backoff.ms=1
}

row_kafka-delivery() {
        prepare 1
        pages_for=peer compare kafka Kafka ask latency rate=500 "seconds=$((2 * duration))" linger.ms=0
}

# ---- Mirrors: each copies a topic of its own from Kafka to DRMQ ----

launch_mirror() {
        server_spawn 1 drmq-mirror -b "$(server_address drmq-1)" --from "$(server_address kafka-1)" --topics "$row-drmq" --groups '!*'
}

# The JVM has the options of connect-mirror-maker.sh. Neither tool translates the offsets of groups.
launch_mm2() {
        cat >"$server/properties" <<END
clusters=kafka,drmq
kafka.bootstrap.servers=$(server_address kafka-1)
drmq.bootstrap.servers=$(server_address drmq-1)
kafka->drmq.enabled=true
topics=$row-mm2
replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy
tasks.max=$(nproc)
kafka.consumer.max.poll.records=10000
kafka.consumer.receive.buffer.bytes=-1
$(printf 'drmq.producer.%s\n' "${large_batches[@]}" send.buffer.bytes=-1 enable.idempotence=true max.in.flight.requests.per.connection=5)
drmq.session.timeout.ms=120000
drmq.plugin.discovery=service_load
offset.storage.partitions=1
status.storage.partitions=1
$(printf '%s.enabled=false\n' emit.heartbeats emit.checkpoints emit.offset-syncs sync.topic.acls)
$(printf '%sreplication.factor=1\n' '' {checkpoints,heartbeats}.topic. {config,offset,status}.storage.)
$(printf '%senable.metrics.push=false\n' {kafka,drmq}.{,producer.,consumer.,admin.})
END
        server_spawn 1 java -cp "$root/build/interop/mirror/*" "${java_options[@]}" -Xms256M -Xmx2G "${kafka_collector[@]}" \
                -Dorg.slf4j.simpleLogger.defaultLogLevel=warn org.apache.kafka.connect.mirror.MirrorMaker "$server/properties"
        server_wait drmqctl -b "$(server_address drmq-1)" offsets "$row-mm2"
}

# The tool is paused while its backlog is written, and timed until DRMQ has all of it.
mirror_turn() {
        local row=$row-$side count=$((messages / 300 * 100)) pid goal took

        pid=$(server_pids "${side/drmq/mirror}-1")
        kill -STOP "$pid"
        side=kafka fill "$count"
        goal=$(side=kafka ask reach count=0)
        sync -f "$work"
        machine use-pages "$bulk_mib"
        kill -CONT "$pid"
        took=$(side=drmq seconds ask reach "count=$goal" | tail -n 1)
        per_second "$count" "$took"
}
row_kafka-mirror() {
        use_warm_kafka
        side=kafka row=$row-drmq create 8 >/dev/null
        side=kafka row=$row-mm2 create 8 >/dev/null
        server_start mirror-1
        server_start mm2-1
        patiently compare mm2 "MirrorMaker 2" mirror_turn
}

# ---- Pauses ----

# The client's timeouts and backoffs are short, so that they do not hide the time that the brokers take.
pause_settings=(request.timeout.ms=1000 socket.connection.setup.timeout{,.max}.ms=500 linger.ms=0 {retry,reconnect}.backoff.max.ms=100)

# pause_turn FAIL RECOVER calls both with the leader's node. Each turn has a new producer.
pause_turn() {
        local port node

        server_select "$side-$nodes"
        if [ "$side" = drmq ]; then cluster_ask && wait_whole; fi
        port=$(ask watch "${pause_settings[@]}")
        node=$(basename "$(dirname "$(grep -lx "$port" "$server"/*/port)")")
        "$1" "$node"
        ask pause
        client close >/dev/null
        "$2" "$node"
        # The next turn does not begin before this side is idle again.
        ask leader >/dev/null
}

restart() { if [[ $side == kafka && -z $other_build ]]; then kafka_spawn "$1"; else cluster_node_start "$1"; fi; }

# The process is frozen, and the packets to and from its port are dropped, so that nothing closes or refuses a connection.
vanish() {
        local port

        port=$(cat "$server/$1/port")
        nft -f - <<END
table inet vanish {
        chain input {
                type filter hook input priority 0
                tcp sport $port drop
                tcp dport $port drop
        }
}
END
        cluster_pause "$1"
}
reappear() {
        nft delete table inet vanish
        cluster_continue "$1"
}

# Timeouts decide these rows, so there is no warm-up.
compare_pauses() { # FAIL RECOVER
        use client-1 "drmq-$nodes" "kafka-$nodes"
        on_both create 1
        pages_for=neither take_turns kafka Kafka pause_turn "$@"
}
row_kafka-kill() { compare_pauses cluster_kill restart; }
row_kafka-vanish() {
        trap 'nft delete table inet vanish 2>/dev/null || true' EXIT
        compare_pauses vanish reappear
}
