#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The lag and the memory of drmq-mirror, from one Kafka broker to one DRMQ node. peers.sh compares its rate with MirrorMaker 2's.
# It has the options of bench.bash, with 1,000,000 messages of 100 bytes for the last part by default, and:
#
#     -t SECONDS     how long the lag is measured (default 20)
#     -w SECONDS     how long the same load runs before that (default 5)
#     -P PARTITIONS  of the last part, which measures memory (default 5000)
. "$(dirname "$0")/bench.bash"
. "$root/tests/bench/peers/servers.bash"
shopt -s inherit_errexit

messages=1000000 duration=20 warm_up=5 partitions=5000 common=()
while getopts t:w:P:d:n:r:b: option; do
        case $option in
        t) duration=$OPTARG ;;
        w) warm_up=$OPTARG ;;
        P) partitions=$OPTARG ;;
        [dnrb]) common+=("-$option" "$OPTARG") ;;
        *) exit 2 ;;
        esac
done
OPTIND=1
bench_begin mirror "${common[@]}"
trap 'servers_keep; bench_end' EXIT
cp "$bin/drmq-mirror" "$work/bin/"
"$root/make/deps.sh" --only-check kafka
kafka_fetch
declare -A pids

create() { # TOPIC PARTITIONS
        "${java[@]}" -XX:TieredStopAtLevel=1 org.apache.kafka.tools.TopicCommand --bootstrap-server "$kafka" \
                --command-config "$root/tests/interop/client.properties" --create --topic "$1" --partitions "$2" >"$work/create.log" 2>&1 ||
                die "$(tail "$work/create.log")"
}

# Kafka confirms a topic before it has made the logs.
has_logs() { [ "$(find "$server/1/data" -maxdepth 1 -name "$1-*" | wc -l)" -ge "$2" ]; } # TOPIC PARTITIONS

# produce TOPIC [OPTION]... writes its input in batches of the Java client's default size.
produce() { kcat -P -b "$kafka" -X batch.size=16384 -X enable.idempotence=true -t "$@"; }

copied() { drmqctl offsets "$1" 2>/dev/null | awk '{ n += $2 } END { printf "%d\n", n }'; }

wait_copied() { # TOPIC COUNT
        local deadline=$((SECONDS + 180))

        until [ "$(copied "$1")" -ge "$2" ]; do
                [ "$SECONDS" -lt "$deadline" ] || die "topic $1 is not copied: $(tail "$work/$1.log")"
                sleep 0.05
        done
}

# spawn TOPIC COMMAND... starts the tool that copies the topic.
spawn() {
        "${@:2}" >"$work/$1.log" 2>&1 </dev/null &
        pids[$1]=$!
        started+=("$!")
        disown
}

# Prints the median, the p99 and the maximum in ms from when a message is due at Kafka's producer until a consumer of DRMQ has
# it. A message holds that time, so a stall counts for all messages that it delays. Those of the warm-up hold 0.
lag() {
        local total=$((warm_up + duration))

        perl -MTime::HiRes=time,sleep -e '$| = 1; my ($warm_up, $total, $start) = (@ARGV, time);
                for my $tick (1 .. 200 * $total) {
                        my $due = $start + $tick / 200;
                        my $left = $due - time;
                        sleep $left if $left > 0;
                        print sprintf("%-100.6f\n", $tick > 200 * $warm_up ? $due : 0) x 100;
                }' "$warm_up" "$total" | produce lag &
        timeout $((total + 60)) drmq-recv lag -n $((total * 20000)) |
                perl -MTime::HiRes=time -ne 'push @lags, 1000 * (time - $_) if $_ > 0;
                        END { printf "%.0f %.0f %.0f\n", (sort { $a <=> $b } @lags)[map { $_ * $#lags } 0.5, 0.99, 1] }' ||
                die "the lag topic is not copied: $(tail "$work/mirror.log")"
        wait "$!"
}

start_node node
server_start kafka-1
kafka=$(server_address kafka-1)
lines "$messages" "$work/lines"
create lag 8
spawn mirror drmq-mirror --from "$kafka" --topics lag --groups '!*'
wait_for drmqctl offsets lag >/dev/null 2>&1
sync -f "$work"
lags=$(lag)
read -r p50 p99 longest <<<"$lags"
figure "lag at 20,000 messages/s: median" - "$p50" ms
figure "lag at 20,000 messages/s: p99" "<1000" "$p99" ms
figure "lag at 20,000 messages/s: maximum" - "$longest" ms
kill "${pids[mirror]}"
note_load "after $SECONDS s"

# librdkafka sends a request for each partition, so it has to linger for its batches to fill.
create wide "$partitions"
server_wait has_logs wide "$partitions"
produce wide -X sticky.partitioning.linger.ms=0 -X enable.idempotence=false -X linger.ms=2000 \
        -X queue.buffering.max.messages=1000000 -l "$work/lines"
note "Kafka has the $partitions partitions after $SECONDS s"
spawn wide drmq-mirror --from "$kafka" --topics wide --groups '*'
wait_copied wide "$messages"
figure "peak memory with $partitions partitions" "<=200" $(($(memory "${pids[wide]}" VmHWM) * 1024 / 1000000)) MB
note_load "after $SECONDS s"
