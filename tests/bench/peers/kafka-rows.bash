# shellcheck shell=bash disable=SC2034,SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# The rows that compare DRMQ with Kafka through Kafka's Java client. The sides are drmq, kafka and kafka-synced. The last one
# is a topic with flush.messages=1 on the same brokers.

client_source=$root/tests/bench/PeerBench.java
large_batches=batch.size=262144

server_of() { echo "${1%-synced}-$nodes"; }
topic_of() { if [ "$1" = kafka-synced ]; then echo "$row-synced"; else echo "$row"; fi; }

# ask SIDE COMMAND [NAME=VALUE]... runs a command of the client on the side's topic.
ask() { client "$2" "$(server_address "$(server_of "$1")")" "$(topic_of "$1")" "${@:3}"; }

delete_topics_kafka() {
        local topic

        while read -r topic; do client delete "$(server_address "$1")" "$topic" >/dev/null; done <"$server/topics"
        server_wait has_no_topics
}
has_no_topics() { ! compgen -G "$server/*/data/kafka-*"; }

# prepare PARTITIONS SIDE... starts the servers and creates a topic for each side.
prepare() {
        local side settings

        use client-1 "drmq-$nodes" "kafka-$nodes"
        for side in "${@:2}"; do
                settings=()
                [ "$side" != kafka-synced ] || settings=(flush.messages=1)
                ask "$side" create "partitions=$1" "${settings[@]}" >/dev/null
                delete_later "$(server_of "$side")" "$(topic_of "$side")"
        done
}

# timed_ask is ask, and also prints the client's CPU use.
timed_ask() {
        local pid before after begin

        read -r pid <"$work/servers/client-1/1/pid"
        read -ra before <"/proc/$pid/stat"
        begin=${EPOCHREALTIME/./}
        ask "$@"
        read -ra after <"/proc/$pid/stat"
        # The times are in hundredths of a second.
        echo "{\"cpu_percent\": $(((after[13] + after[14] - before[13] - before[14]) * 1000000 / (${EPOCHREALTIME/./} - begin)))}"
}

# The command of the client is in $load.
client_turn() { measure "$1" "$(server_of "$1")" timed_ask "$1" "${load[@]}"; }

# A JVM compiles a method after some thousands of calls, so new brokers first get many small requests.
warm_up_new_brokers() {
        local row=kafka-warm-up load=(latency rate=5000 seconds=2 linger.ms=0)

        [ ! -e "$work/servers/kafka-$nodes/warm" ] || return 0
        touch "$work/servers/kafka-$nodes/warm"
        ask kafka create partitions=1 >/dev/null
        delete_later "kafka-$nodes" "$row"
        warm_up $(((2 + 3 * nodes) * warmup)) client_turn kafka
}

# Kafka goes first, so the client's code is compiled by the time that the other sides are warmed up.
warm_up_and_compare() { # TURN SIDE...
        local side

        warm_up_new_brokers
        warm_up $((warmup * (nodes + 1) / 2)) "$1" kafka
        for side in "${@:2}"; do
                [ "$side" = kafka ] || warm_up $((warmup / 4)) "$1" "$side"
        done
        take_turns "$@"
}

compare_producers() { # PARTITIONS NAME=VALUE...
        local load=(produce "seconds=$duration" "${@:2}") sides=(drmq kafka kafka-synced)

        # A second topic of that size would take Kafka too long to create and to delete.
        [ "$1" -lt 1000 ] || sides=(drmq kafka)
        prepare "$1" "${sides[@]}"
        warm_up_and_compare client_turn "${sides[@]}"
}

row_kafka-small() { compare_producers 6 size=100 "$large_batches"; }
row_kafka-large() { compare_producers 6 size=1024 "$large_batches"; }
# With the default settings, the producer would fill its buffer with batches of one message each.
row_kafka-partitions() { compare_producers 1000 size=100 spread=1000 linger.ms=100 buffer.memory=67108864; }

# fill COUNT [NAME=VALUE]...
fill() {
        local side

        for side in drmq kafka; do ask "$side" produce size=100 "count=$1" "${@:2}" >/dev/null; done
        sync -f "$work"
}

row_kafka-consume() {
        local load=(consume "seconds=$duration" "count=$((messages / 5))")

        prepare 1 drmq kafka
        fill $((messages / 5 + 100000)) "$large_batches"
        warm_up_and_compare client_turn drmq kafka
}

# The messages that a turn has consumed are replaced after it.
share_turn() {
        client_turn "$1"
        ask "$1" produce size=100 "count=$(jq .result.messages "$work/run")" >/dev/null
        sync -f "$work"
}
row_kafka-share() {
        local load=(share members=4 "seconds=$duration" "count=$((messages / 5))") side

        prepare 1 drmq kafka
        fill $((messages / 5 + 100000))
        # Joining the group takes seconds, which must not count as warming up.
        for side in drmq kafka; do
                ask "$side" earliest >/dev/null
                ask "$side" share members=4 seconds=60 count=1 >/dev/null
        done
        # No other row warms up this part of Kafka.
        warm_up $((2 * warmup)) share_turn kafka
        warm_up_and_compare share_turn drmq kafka
}

row_kafka-delivery() {
        local load=(latency rate=5000 "seconds=$duration" linger.ms=0)

        prepare 1 drmq kafka kafka-synced
        warm_up_and_compare client_turn drmq kafka kafka-synced
}

# ---- Kafka's own tools ----

# run_tool SIDE SCRIPT CLASS FIELD ARGUMENT... runs the class that the script of Kafka's distribution runs, with that script's
# heap. FIELD is an awk program that finds the rate in the output.
run_tool() {
        local rate TIMEFORMAT=%P

        { time timeout 120 "${java[@]}" -Xmx512m -XX:+UseG1GC "org.apache.kafka.tools.$3" \
                --bootstrap-server "$(server_address "$(server_of "$1")")" "${@:5}" >"$work/tool" 2>"$work/tool.log"; } 2>"$work/time" ||
                die "$2 has failed: $(tail -n 20 "$work/tool" "$work/tool.log")"
        rate=$(tail -n 1 "$work/tool" | awk -v count="$tool_count" "$4")
        [ -n "$rate" ] || die "$2 has not handled all messages: $(tail -n 20 "$work/tool" "$work/tool.log")"
        jq -n --arg command "$2 --bootstrap-server BROKER ${*:5}" --rawfile output "$work/tool" \
                "{\$command, \$output, messages_per_second: $rate, messages: $tool_count, cpu_percent: ($(cat "$work/time") | round)}"
}

# shellcheck disable=SC2016 # awk expands it
producer_tool_turn() {
        measure "$1" "$(server_of "$1")" run_tool "$1" kafka-producer-perf-test.sh ProducerPerformance '$1 == count { print $4 }' \
                --topic "$row" --num-records "$tool_count" --record-size 100 --throughput -1 --command-property "$large_batches"
}
row_kafka-producer-tool() {
        local tool_count=$((messages / 3))

        prepare 6 drmq kafka
        warm_up_new_brokers
        take_slow_turns producer_tool_turn drmq kafka
}

# The last column is the rate without the time to join the group.
# shellcheck disable=SC2016 # awk expands it
consumer_tool_turn() {
        measure "$1" "$(server_of "$1")" run_tool "$1" kafka-consumer-perf-test.sh ConsumerPerformance \
                'BEGIN { FS = ", " } $5 + 0 >= count { print $NF }' --topic "$row" --num-records "$tool_count" --group "$row-$round"
}
row_kafka-consumer-tool() {
        local tool_count=$((messages / 3))

        prepare 6 drmq kafka
        fill "$tool_count" "$large_batches"
        warm_up_new_brokers
        take_slow_turns consumer_tool_turn drmq kafka
}

# ---- Pauses ----

# The node that the previous turn has killed starts again first. Each turn has a new producer, which is not backing off.
pause_turn() {
        local node port

        server_select "$(server_of "$1")"
        for node in $(cluster_nodes); do
                if cluster_is_up "$node"; then continue; fi
                if [ "$1" = kafka ]; then kafka_spawn "$node"; else cluster_node_start "$node"; fi
        done
        if [ "$1" = drmq ]; then cluster_ask && wait_whole; fi
        port=$(ask "$1" leader)
        node=$(grep -lx "$port" "$server"/*/port)
        ask "$1" pause "pid=$(cat "${node%port}pid")" linger.ms=0 | record "$1"
        client close >/dev/null
        # The next turn restarts the node only if it is gone by then.
        wait_gone "$(cat "${node%port}pid")"
}
row_kafka-pause() {
        prepare 1 drmq kafka
        take_slow_turns pause_turn drmq kafka
        servers_keep client-1
}

# Kafka's storage is formatted before the clock starts. The first message creates the topic.
start_turn() {
        local since

        server_select "$(server_of "$1")"
        cluster_setup
        if [ "$1" = kafka ]; then kafka_format 1; else server_ports 1; fi
        since=${EPOCHREALTIME/./}
        if [ "$1" = kafka ]; then kafka_spawn 1; else cluster_node_start 1; fi
        ask "$1" first "since=$since" linger.ms=0 retry.backoff.ms=10 | record "$1"
        use client-1
}
row_kafka-start() {
        use client-1
        warm_up 0 start_turn drmq
        take_slow_turns start_turn drmq kafka
}
