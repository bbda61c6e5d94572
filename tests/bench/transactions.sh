#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# Transactions through the Java client (TransactionBench.java), against Apache Kafka and against an older build. Both sides of
# a comparison keep running, are warmed up, and take short turns. It has the options of bench.bash, with 7 rounds and 500,000
# messages by default, and:
#
#     -p PARTS    a list with commas, by default all four:
#                     one, three   commits per second on one node and on three
#                     stream       throughput with a commit every 100 ms
#                     cpu          the node's CPU time per message without transactions, in three times the rounds
#     -B FOLDER   the programs of the older build, which the part "cpu" needs
#     -t SECONDS  the length of a turn (default 1); each load first runs for five turns as a warm-up
. "$(dirname "$0")/bench.bash"

parts=one,stream,three,cpu baseline='' turn=1 rounds=7 messages=500000 common=()
while getopts p:B:t:d:n:r:b: option; do
        case $option in
        p) parts=$OPTARG ;;
        B) baseline=$(realpath "$OPTARG") ;;
        t) turn=$OPTARG ;;
        [dnrb]) common+=("-$option" "$OPTARG") ;;
        *) exit 2 ;;
        esac
done
[[ ,$parts =~ ^(,(one|three|stream|cpu))+$ ]] || die "-p takes a list of one, three, stream and cpu"
wants() { [[ ,$parts, == *,$1,* ]]; }
! wants cpu || [ -x "$baseline/drmqd" ] || die "the part cpu needs -B with a directory that has the older drmqd"
OPTIND=1
bench_begin transactions "${common[@]}"
"$root/tests/lib/deps.sh" --only-check java
"$root/tests/lib/fetch-jars.sh" "$root/tests/reference/kafka.pom.xml" "$root/build/kafka" >&2

java=(java -cp "$root/build/kafka/*" -XX:-UsePerfData -Djava.net.preferIPv4Stack=true)
coproc CLIENT { exec "${java[@]}" -Xms1g -Xmx1g -XX:+UseParallelGC "$root/tests/bench/TransactionBench.java" 2>"$work/client.log"; }
exec {from_client}<&"${CLIENT[0]}" {to_client}>&"${CLIENT[1]}"
started+=("$!")
disown

# client COMMAND [ARGUMENT]... prints the client's result.
client() {
        local result

        echo "$*" >&"$to_client"
        read -r -t 180 result <&"$from_client" || die "the client has failed: $(tail -n 20 "$work/client.log")"
        echo "$result"
}

# start_kafka N starts brokers with Kafka's default settings and heap, and sets $kafka_address and $kafka_pids.
start_kafka() {
        local n=$1 i ports voters='' directory deadline=$((SECONDS + 300))

        mapfile -t ports < <(cluster_ports $((2 * n)))
        for ((i = 0; i < n; i++)); do voters+=${voters:+,}$i@127.0.0.1:${ports[n + i]}; done
        kafka_address=127.0.0.1:${ports[0]} kafka_pids=()
        for ((i = 0; i < n; i++)); do
                directory=$work/kafka-$n-$i
                cat >"$directory.properties" <<END
process.roles=broker,controller
node.id=$i
controller.quorum.voters=$voters
listeners=PLAINTEXT://127.0.0.1:${ports[i]},CONTROLLER://127.0.0.1:${ports[n + i]}
controller.listener.names=CONTROLLER
log.dirs=$directory
initial.broker.registration.timeout.ms=300000
default.replication.factor=$n
min.insync.replicas=$((n / 2 + 1))
offsets.topic.replication.factor=$n
transaction.state.log.replication.factor=$n
transaction.state.log.min.isr=$((n / 2 + 1))
END
                "${java[@]}" -XX:TieredStopAtLevel=1 kafka.tools.StorageTool format --config "$directory.properties" \
                        --cluster-id cmVmZXJlbmNlLWthZmthIQ >"$directory.log" 2>&1 || die "$(cat "$directory.log")"
                "${java[@]}" -Xms1g -Xmx1g -XX:+UseG1GC -XX:MaxGCPauseMillis=20 -XX:InitiatingHeapOccupancyPercent=35 \
                        kafka.Kafka "$directory.properties" >"$directory.log" 2>&1 </dev/null &
                kafka_pids+=("$!") started+=("$!")
                disown
        done
        for ((i = 0; i < n; i++)); do
                until is_listening "${ports[i]}"; do
                        if [ ! -e "/proc/${kafka_pids[i]}" ] || [ "$SECONDS" -ge "$deadline" ]; then
                                die "Kafka does not start: $(tail -n 20 "$work/kafka-$n-$i.log")"
                        fi
                        sleep 0.2
                done
        done
}
is_listening() { (: <>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# stop_brokers PID...
stop_brokers() {
        local pid

        for pid; do
                kill -KILL "$pid"
                wait_gone "$pid"
                mapfile -t started < <(printf '%s\n' "${started[@]}" | grep -vx "$pid")
        done
}

# create TOPIC PARTITIONS ADDRESS...
create() {
        local address

        for address in "${@:3}"; do client create "$address" "$1" "$2" >/dev/null; done
}

# take_turns ROUNDS A B prints a line for each round, with the output of the commands A and B. They alternate in going first.
take_turns() {
        local i a b

        for ((i = 0; i < $1; i++)); do
                if ((i % 2)); then b=$($3) && a=$($2); else a=$($2) && b=$($3); fi || exit
                echo "$a $b"
        done
}

# report WHAT ASKED UNIT NAME_A NAME_B reads a pair of results for each round, and prints their medians and that of their ratios.
report() {
        local a b as=() bs=() ratios=() sorted n

        while read -r a b; do as+=("$a") bs+=("$b") ratios+=("$(calc "$a / $b")"); done
        mapfile -t sorted < <(printf '%s\n' "${ratios[@]}" | sort -g)
        n=${#sorted[@]}
        figure "$1: $4" - "$(printf %.0f "$(median "${as[@]}")")" "$3"
        figure "$1: $5" - "$(printf %.0f "$(median "${bs[@]}")")" "$3"
        figure "$1: ratio" "$2" "$(median "${ratios[@]}")"
        echo "    the ratios of $n rounds: ${sorted[0]} to ${sorted[-1]}, the middle half ${sorted[n / 4]} to ${sorted[-1 - n / 4]}"
}

# compare WHAT ASKED NAME_A LOAD_A NAME_B LOAD_B: each load is a command of the client, without its seconds.
compare() {
        take_turns 1 "client $4 $(calc "5 * $turn")" "client $6 $(calc "5 * $turn")" >/dev/null
        take_turns "$rounds" "client $4 $turn" "client $6 $turn" >"$work/turns"
        report "$1" "$2" /s "$3" "$5" <"$work/turns"
}

# compare_commits NODES ASKED DRMQ_ADDRESS. The larger load goes first, because it warms up the JVMs sooner.
compare_commits() {
        local producers

        create commits 16 "$3" "$kafka_address"
        for producers in 16 1; do
                compare "commits, $1, producers: $producers" "$2" \
                        DRMQ "commit $3 commits $producers" Kafka "commit $kafka_address commits $producers"
        done
}

compare_streams() { # NAME ASKED ADDRESS
        create stream 1 "$3"
        compare "messages, $1" "$2" "a commit every 100 ms" "stream $3 stream 100" "no transactions" "stream $3 stream 0"
}

# cpu_turn PID ADDRESS prints the node's CPU time per message in ns, for producing and for consuming.
cpu_ns() { cat "/proc/$1"/task/*/schedstat | awk '{ sum += $1 } END { printf "%.0f\n", sum }'; }
cpu_turn() {
        local command before

        for command in produce consume; do
                before=$(cpu_ns "$1")
                client "$command" "$2" plain "$messages" >/dev/null
                printf '%s ' "$(calc "($(cpu_ns "$1") - $before) / $messages")"
        done
}

compare_cpu() {
        local old_pid old_address

        PATH=$baseline:$PATH start_node old
        old_pid=$node_pid old_address=$node_address
        start_node new
        create plain 1 "$node_address" "$old_address"
        take_turns 3 "cpu_turn $node_pid $node_address" "cpu_turn $old_pid $old_address" >/dev/null
        take_turns $((3 * rounds)) "cpu_turn $node_pid $node_address" "cpu_turn $old_pid $old_address" >"$work/turns"
        awk '{ print $1, $3 }' "$work/turns" | report "CPU per produced message" "<=1.03" ns "this build" "the older build"
        awk '{ print $2, $4 }' "$work/turns" | report "CPU per consumed message" "<=1.03" ns "this build" "the older build"
}

if wants one || wants stream; then
        start_node node
        start_kafka 1
        if wants one; then compare_commits "one node" ">=1" "$node_address"; fi
        if wants stream; then
                compare_streams DRMQ ">=0.9" "$node_address"
                compare_streams Kafka - "$kafka_address"
        fi
        client close >/dev/null
        stop_brokers "$node_pid" "${kafka_pids[@]}"
        rm -rf "$work/node" "$work"/kafka-*
fi
if wants three; then
        bench_cluster 3
        start_kafka 3
        compare_commits "three nodes" - "$DRMQ_BROKERS"
        client close >/dev/null
        cluster_teardown
        stop_brokers "${kafka_pids[@]}"
        rm -rf "$cluster" "$work"/kafka-*
fi
if wants cpu; then compare_cpu; fi
note_load "after $SECONDS s"
