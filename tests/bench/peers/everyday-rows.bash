# shellcheck shell=bash disable=SC2034,SC2154,SC2119,SC2120 # set by peers.sh; turns are called indirectly
# SPDX-License-Identifier: Apache-2.0
#
# The rows for everyday workloads, with Java clients that have the default settings. They share one Kafka and one client, and use
# the helpers of backlog-rows.bash.

keyed_flood=(producers=4 keys=1000000)
large_bytes=900000
# By default, this many large messages are 270 MB.
large_messages=$((messages / 10000 + 4))

# ---- Turns. The server's CPU time is the last figure, in seconds per GB or in microseconds per message. ----

# follow_turn GROUPS RATE [NAME=VALUE]... prints the median, the p99, and the CPU time per delivery.
follow_turn() {
        local count=$((2 * duration * $2))

        metered keyed follow producers=4 "groups=$1" "rate=$2" "count=$count" "${@:3}"
        echo "${result[*]} $(calc "$cpu_usec / $count / $1")"
}

# flood_turn COUNT SIZE [NAME=VALUE]... prints MB/s. DRMQ's sorting afterwards must not take CPU time from Kafka's turn.
flood_turn() {
        metered keyed flood "count=$1" "size=$2" "${@:3}"
        [[ $side != drmq && -z $other_build ]] || wait_sorted
        echo "$(calc "$1 * $2 / ${result[0]} / 1e6") $(calc "$cpu_usec * 1000 / $1 / $2")"
}

await_turn() {
        metered keyed await producers=32 "seconds=$duration" linger.ms=0
        echo "$(per_second "${result[@]}") $(calc "$cpu_usec / ${result[0]}")"
}

# counted_turn COMMAND COUNT [NAME=VALUE]... prints the rate.
counted_turn() {
        metered keyed "$1" "count=$2" "${@:3}"
        echo "${result[0]} $(calc "$cpu_usec / $2")"
}

# ---- Warming up and comparing ----

# The JIT compilers need a number of calls, so the rounds make many more requests than the rows do. They mix the rows' kinds of
# requests, because a kind that comes later would make a JVM discard compiled code. One round on DRMQ does the same for the client.
warm_up_everyday() {
        local side=drmq end=$((SECONDS + 2 * warmup)) topic partitions=24

        touch "$work/servers/kafka-1/"{warm,warm-everyday}
        warm_up_round >/dev/null
        close_clients
        server_stop drmq-1
        side=kafka
        while ((SECONDS < end)); do measure "first warm-up" warm_up_round >/dev/null; done
        for topic in kafka-warm-{live,bulk}; do ! has_topic || delete_later kafka-1 "$topic"; done
}

warm_up_round() {
        local topic=kafka-warm-bulk

        ensure_topic
        keyed flood "${keyed_flood[@]}" count=$((backlog_messages / 8)) >/dev/null
        drain seconds=0.5 >/dev/null
        keyed await producers=8 seconds=1 linger.ms=0 >/dev/null
        topic=kafka-warm-live
        ensure_topic
        keyed follow producers=8 groups=4 rate=4000 count=4000 commits=1 >/dev/null
        keyed follow producers=8 groups=4 rate=4000 count=8000
}

# use_everyday gives DRMQ a new node, unless the last row has left $topic on it.
use_everyday() {
        use_backlog_servers
        [[ ! -e $work/servers/kafka-1/warm-everyday && -z $other_build ]] || return 0
        warm_up_everyday
        use_backlog_servers
}

# use_topic leaves an empty $topic on both sides, which the next row deletes.
use_topic() {
        use_everyday
        on_both ensure_topic
        delete_later kafka-1 "$topic"
}

# use_filled COMMAND... fills $topic with it, unless an earlier row has.
use_filled() {
        use_everyday
        fill_both fill_once "$@"
}
fill_once() {
        ! has_topic || return 0
        ensure_topic
        "$@"
        close_clients
}

written_counters() {
        local side name

        for side in kafka drmq; do side_usage | cut -d ' ' -f 3; done
        for name in bytes_produced log_written_bytes log_zeroed_bytes journal_written_bytes; do metric "${name}_total"; done
}

# compare_everyday TURN... sets $peer to Kafka's recorded name. Kafka gets $patience percent of the time for a warm-up.
compare_everyday() {
        local side=kafka

        warmup=$((warmup * ${patience:-12} / 100)) warm_up "$@"
        side=drmq measure warm-up "$@" >/dev/null
        # DRMQ keeps its commit journal through the other side's turns only if it has seen such a pause.
        [ "$1" != follow_turn ] || for side in kafka drmq; do measure warm-up "$@" >/dev/null; done

        written_counters >"$work/written"
        measure_pairs kafka "$@"
        # If the warm-up has ended too early to tell, Kafka's first measured turns decide.
        is_steady || head -n 4 "$work/turns-1" >"$work/warm-up"
        if is_steady; then peer=Kafka; else peer="Kafka (not steady)"; fi
        report_pairs "$peer"
}

# report_written BYTES sets $written to the counters' growth per byte, given the bytes of one turn. Zeroes, indexes and checkpoints
# are written in bursts, so it takes all turns together.
report_written() {
        mapfile -t written < <(written_counters | paste "$work/written" - | awk -v n=$((rounds * $1)) '{ print ($2 - $1) / n }')
        report_figure "$row-written" DRMQ "${written[1]}"
        report_figure "$row-written" "$(peer_name "$peer")" "${written[0]}"
}

# ---- Live traffic ----

compare_live() { # GROUPS RATE [NAME=VALUE]...
        local topic=kafka-$row partitions=24 figure_names=('' -p99 -cpu)

        use_topic
        compare_everyday follow_turn "$@"
}

# A turn of these two adds less than 1 MB to the page cache.
row_everyday-fan-out() { pages_for=neither compare_live 20 500; }
row_everyday-commits() { pages_for=neither compare_live 20 500 commits=1; }

row_everyday-live() {
        local all batches log zeroes journal

        pages_for=peer used_mib=$((16 * duration)) patience=100 compare_live 1 4000
        report_written $((2 * duration * 4000 * value_bytes))
        read -r _ all batches log zeroes journal <<<"${written[*]}"
        report_figure "$row-batches" DRMQ "$batches"
        report_figure "$row-framing" DRMQ "$(calc "$log - $batches")"
        report_figure "$row-journal" DRMQ "$journal"
        report_figure "$row-zeroes" DRMQ "$zeroes"
        report_figure "$row-rest" DRMQ "$(calc "$all - $log - $journal - $zeroes")"
}

# ---- Sending ----

compare_sends() { # PARTITIONS TURN...
        local topic=kafka-$row partitions=$1 figure_names=('' -cpu)

        use_topic
        compare_everyday "${@:2}"
}

# compare_floods PARTITIONS COUNT SIZE [NAME=VALUE]... gives Kafka a quarter more pages than the values fill.
compare_floods() { bulk_mib=$(($2 * $3 * 5 / 4 / 2 ** 20 + 1)) bulk compare_sends "$1" flood_turn "${@:2}"; }

row_everyday-send-each() { pages_for=neither compare_sends 24 await_turn; }
row_everyday-send-large() { compare_floods 24 "$large_messages" "$large_bytes" producers=4; }
row_everyday-send-unkeyed() { compare_floods 24 $((backlog_messages / 2)) "$value_bytes"; }
row_everyday-send-zstd() {
        used_mib=64 compare_sends 24 flood_turn $((backlog_messages / 4)) "$value_bytes" "${keyed_flood[@]}" compression.type=zstd
}
row_everyday-send-keyed() {
        patience=100 compare_floods 100 $((backlog_messages / 2)) "$value_bytes" "${keyed_flood[@]}"
        report_written $((backlog_messages * value_bytes / 2))
}

# ---- Reading. A turn from memory adds nothing to the page cache. ----

compare_readers() { # [NAME=VALUE]...
        local figure_names=('' -cpu) pages_for=neither

        compare_everyday memory_turn "$@"
}

use_keyed() { use_filled keyed flood "${keyed_flood[@]}" "count=$1"; } # COUNT

row_everyday-read-large() {
        local topic=large partitions=24

        use_filled keyed flood producers=4 "count=$((2 * large_messages))" "size=$large_bytes"
        compare_readers
}

row_everyday-read-unkeyed() {
        local topic=unkeyed partitions=24

        use_filled keyed flood "count=$backlog_messages"
        compare_readers
}

row_everyday-read-by-four() {
        local topic=flooded24 partitions=24

        use_keyed $((backlog_messages / 4))
        compare_readers copies=4
}

row_everyday-read-keyed() {
        local topic=flooded100 partitions=100

        use_keyed "$backlog_messages"
        patience=100 compare_readers
}

# The consumer fetches ahead, and a fetch at the end of a partition would delay the next one by half a second.
row_everyday-seek() {
        local topic=flooded100 partitions=100 figure_names=('' -offset) pages_for=neither

        use_keyed "$backlog_messages"
        compare_everyday keyed seek "seconds=$duration" fetch.max.wait.ms=10
}

row_everyday-read-singles() {
        local topic=singles24 partitions=24

        use_filled scatter $((backlog_messages / 2))
        compare_readers
}

evicted_turn() { evict && memory_turn; }
row_everyday-read-disk() {
        local topic=singles100 partitions=100 figure_names=('' -cpu) pages_for=neither # evicting frees the pages that the turn uses

        use_filled scatter "$backlog_messages"
        compare_everyday evicted_turn
}

# ---- Share groups, Kafka Streams and administration. No earlier row warms up their code. ----

compare_shares() { # TOPIC COUNT FILL...
        local topic=$1 partitions=12 figure_names=('' -cpu) pages_for=neither

        use_filled "${@:3}"
        compare_everyday counted_turn work-off "$2" members=4
}
row_everyday-share() {
        local count=$((backlog_messages / 2))

        patience=40 compare_shares flooded12 "$count" keyed flood "${keyed_flood[@]}" "count=$count"
}
row_everyday-share-singles() { compare_shares singles12 $((backlog_messages / 8)) scatter $((backlog_messages / 8)); }

row_everyday-streams() {
        used_mib=32 patience=40 compare_sends 12 counted_turn aggregate $((backlog_messages / 16)) size=200 keys=50000 "directory=$work"
}

# Kafka responds before it has created or removed the partitions' directories. That work must not fall into DRMQ's turn.
churn_turn() {
        keyed churn "count=$((messages / 30000 + 10))"
        server_select "$side-1"
        server_wait has_no_topics
}
row_everyday-topics() {
        local topic=kafka-$row partitions=3 figure_names=('' -delete) pages_for=neither

        use_everyday
        compare_everyday churn_turn
}

# A client that finds the port closed would add its backoff to the time.
is_listening() { : 3<>"/dev/tcp/127.0.0.1/$(<"$server/1/port")"; } 2>/dev/null
restart_and_send() {
        restart 1
        wait_for is_listening
        keyed flood keys=1000 count=200 >/dev/null
}
restart_turn() {
        close_clients
        server_select "$side-1"
        cluster_kill 1
        seconds restart_and_send
}

# Both servers are new, so that they recover the same data. A JVM that has just started cannot be warm.
row_everyday-restart() {
        local topic=flooded24 partitions=24 pages_for=neither

        use_new drmq-1 kafka-1
        fill_both fill_once keyed flood "${keyed_flood[@]}" "count=$((backlog_messages / 2))"
        rounds=$few_rounds take_turns kafka Kafka restart_turn
        servers_keep
}
