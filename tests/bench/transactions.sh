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
. "$root/tests/bench/peers/servers.bash"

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
trap 'servers_keep; bench_end' EXIT
kafka_fetch
client_source=$root/tests/bench/TransactionBench.java
server_start client-1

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
        server_start kafka-1
        kafka_address=$(server_address kafka-1)
        if wants one; then compare_commits "one node" ">=1" "$node_address"; fi
        if wants stream; then
                compare_streams DRMQ ">=0.9" "$node_address"
                compare_streams Kafka - "$kafka_address"
        fi
        client close >/dev/null
        kill_node KILL
        unset 'started[-1]'
        rm -rf "$work/node"
        server_stop kafka-1
fi
if wants three; then
        server_start drmq-3
        server_start kafka-3
        kafka_address=$(server_address kafka-3)
        compare_commits "three nodes" - "$DRMQ_BROKERS"
        client close >/dev/null
        servers_keep client-1
fi
if wants cpu; then compare_cpu; fi
note_load "after $SECONDS s"
