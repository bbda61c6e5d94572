# shellcheck shell=bash disable=SC2034,SC2154,SC2119,SC2120 # set by peers.sh; turns are called indirectly
# SPDX-License-Identifier: Apache-2.0
#
# The rows for keyed traffic, which has many partitions and small batches, and for the backlogs that it leaves.

value_bytes=500 # as in PeerBench.java
# By default, this many messages are 400 MB.
backlog_messages=$((messages * 4 / 15))
live_rate=10000
few_rounds=$(((rounds + 1) / 2))

# ---- Helpers, which apply to $topic on the server of $side, and to $partitions of each of $topics topics ----

side_server() { if [ "$side" = drmq ]; then echo "drmq-$nodes"; else echo "$side-1"; fi; }
side_address() { server_address "$(side_server)"; }
tool() { "$(side_program "$1")" -b "$(side_address)" --timeout 2min "${@:2}"; }
keyed() { client "$1" "$(side_address)" "$topic" "partitions=$partitions" "topics=${topics:-1}" buffers=default "${@:2}"; }
evict() { machine evict "$work/servers/$(side_server)"; }

# metric NAME prints the sum over all series and nodes. It is 0 if the build lacks the metric.
metric() {
        local address

        for address in $(side_address | tr , ' '); do drmqctl -b "$address" metrics; done |
                awk -F '[{ ]' -v name="drmq_$1" '$1 == name { sum += $NF } END { printf "%.3f\n", sum }'
}

side_usage() {
        local pids

        mapfile -t pids < <(server_pids "$(side_server)")
        machine usage "${pids[@]}"
}

# metered COMMAND... sets the array $result to its output, and the other variables to what the server has used meanwhile.
metered() {
        local before after output

        read -ra before < <(side_usage)
        output=$("$@")
        read -ra after < <(side_usage)
        read -ra result <<<"$output"
        cpu_usec=$((after[0] - before[0])) disk_bytes=$((after[1] - before[1])) read_bytes=$((after[3] - before[3]))
}

# prints_lines COUNT COMMAND...
prints_lines() {
        local n

        n=$("${@:2}" | wc -l) || die "failed: ${*:2}"
        [ "$n" -eq "$1" ] || die "$n messages have arrived instead of $1"
}

has_topic() { [ -e "$work/servers/$(side_server)/has-$topic" ]; }
ensure_topic() { # [NAME=VALUE]...
        has_topic || keyed create "$@" >/dev/null
        touch "$work/servers/$(side_server)/has-$topic"
}

# scatter COUNT fills the topic up to at least that many messages, and prints their number.
scatter() {
        ensure_topic
        keyed scatter "count=$1"
}

is_sorted() { [ "$(metric sort_pending_bytes)" = 0.000 ]; }

# The cleaner takes a moment to notice new work, so it must have had none for two seconds.
wait_sorted() {
        local deadline=$((SECONDS + 240)) quiet=0

        while ((quiet < 5)); do
                ((SECONDS < deadline)) || die "sorting does not finish"
                if is_sorted; then quiet=$((quiet + 1)); else quiet=0; fi
                sleep 0.4
        done
}

drain() { keyed drain consumers=1 percent=100 seconds=20 "$@"; } # [NAME=VALUE]...

# These two print MB/s. The first adds the server's CPU seconds per GB.
memory_turn() { # [NAME=VALUE]...
        metered drain "$@"
        echo "$(calc "${result[0]} / ${result[1]} / 1e6") $(calc "$cpu_usec * 1000 / ${result[0]}")"
}
disk_turn() {
        evict
        memory_turn | cut -d ' ' -f 1
}

# Prints the bytes that come from the disk for each byte of the first partition.
single_turn() { # PERCENT
        evict
        metered drain partitions=1 "percent=$1"
        calc "$disk_bytes / ${result[0]}"
}

# live_turn SECONDS prints the median and the p99.
live_turn() { keyed follow "count=$(($1 * duration * live_rate))" "rate=$live_rate" consumers=4; }

# ---- Against Kafka ----

# Kafka keeps running, and stays warm. DRMQ gets a new node for each topic, so that its log holds nothing else.
use_backlog_servers() {
        local side

        close_clients
        for side in drmq ${other_build:+kafka}; do has_topic || server_stop "$side-1"; done
        use client-1 drmq-1 kafka-1
}

# fill_both COMMAND... runs it for both sides, and waits until DRMQ has sorted the messages. Nothing is timed meanwhile, so the
# cleaner need not pause.
fill_both() {
        local side

        side=drmq tool drmqctl config set log.clean_rate off >/dev/null
        for side in drmq kafka; do "$@" >/dev/null; done
        for side in drmq ${other_build:+kafka}; do wait_sorted; done
        side=drmq tool drmqctl config unset log.clean_rate >/dev/null
        sync -f "$work"
        note "$SECONDS s: the backlog is ready"
}

# use_backlog COUNT leaves that many messages on both sides. The rows that follow each other share them.
use_backlog() {
        use_backlog_servers
        use_warm_kafka
        fill_both scatter "$1"

        # The first such row also warms up the code that reads.
        [ -e "$work/servers/kafka-1/has-read" ] || side=kafka warmup=$((warmup / 8)) warm_up memory_turn
        touch "$work/servers/kafka-1/has-read"
}

# compare_reads PEER NAME TURN... begins with a turn that brings the backlog into memory.
compare_reads() {
        local side

        for side in "$1" drmq; do measure warm-up "${@:3}" >/dev/null; done
        take_turns "$@"
}

row_backlog-topics() {
        local topic=single topics=100 partitions=1 figure_names=('' -cpu)

        use_backlog $((backlog_messages / 2))
        rounds=$few_rounds compare_reads kafka Kafka memory_turn
}

# With its default queue, librdkafka would pause for a second whenever that is full, and hide the broker's speed.
librdkafka_turn() {
        local took

        took=$(seconds prints_lines "$backlog_messages" timeout 120 kcat -C -b "$(side_address)" -t "$topic" -q -f '\n' \
                -c "$backlog_messages" -X fetch.wait.max.ms=10 -X queued.min.messages=10000000 -X queued.max.messages.kbytes=2000000)
        calc "$backlog_messages * $value_bytes / $took / 1e6"
}
row_backlog-librdkafka() {
        local topic=keyed100 partitions=100 used_mib=600

        use_backlog "$backlog_messages"
        rounds=$few_rounds take_turns kafka Kafka librdkafka_turn
}

# The counters cover the node's whole life. Kafka's backlog, which the next rows need, is written while DRMQ sorts.
row_backlog-sort() {
        local topic=keyed100 partitions=100 side=drmq count sorted figures

        use_backlog_servers
        count=$(scatter $((5 * backlog_messages)))
        topic=live ensure_topic
        topic=live live_turn 3 >/dev/null
        sorted=$(metric cleaner_read_bytes_total)
        read -ra figures < <(topic=live live_turn 6)
        if is_sorted || [ "$(metric cleaner_read_bytes_total)" = "$sorted" ]; then
                note "the node has not been sorting throughout the live traffic, so its p99 is not recorded"
        else
                report_figure "$row-p99" DRMQ "${figures[1]}"
        fi

        use_backlog $((5 * backlog_messages))
        sorted=$(metric sort_written_bytes_total)
        [ "$sorted" != 0.000 ] || [ "$warmup" -eq 0 ] || die "nothing has been sorted"
        report_figure "$row-cpu" DRMQ "$(metric cleaner_cpu_seconds_total)"
        report_figure "$row-read" DRMQ "$(calc "$(metric cleaner_read_bytes_total) / $count / $value_bytes")"
        report_figure "$row-written" DRMQ "$(calc "$(metric cleaner_written_bytes_total) / $count / $value_bytes")"
}

row_backlog-sixteen() {
        local topic=keyed100 partitions=100 figure_names=('' -cpu)

        use_backlog $((5 * backlog_messages))
        rounds=$few_rounds compare_reads kafka Kafka memory_turn consumers=16 "rate=$live_rate"
}

# The consumer stops well before the newest 256 MiB, because it fetches ahead.
row_backlog-single() {
        local topic=keyed100 partitions=100

        use_backlog $((5 * backlog_messages))
        rounds=$few_rounds take_turns kafka Kafka single_turn 70
}

# ---- DRMQ against itself ----

launch_base() { launch_drmq "$@"; }
launch_target() { launch_drmq "$@"; }

use_new() { # SERVER...
        close_clients
        servers_keep client-1
        use client-1 "$@"
}

row_backlog-nodes() {
        local topic=keyed partitions=100 figure_names=('' -cpu) side

        use_new drmq-3 base-1
        for side in drmq base; do scatter $((backlog_messages / 3)) >/dev/null; done
        side=drmq wait_sorted
        rounds=$few_rounds compare_reads base "one node" memory_turn
}

# With small checkpoints, a little bulk data after the backlog pushes all of it out of the log.
pack_options=(--set log.checkpoint_size=8M --set log.clean_rate=off)
launch_log() { launch_drmq 1 --set log.sort=false; }
launch_adopted() { launch_drmq 1 --set log.sort=false --set log.clean_within=1d "${pack_options[@]}"; }
launch_sorted() { launch_drmq 1 "${pack_options[@]}"; }

metric_reaches() { [ "$(calc "($(metric "$1") >= $2)")" = 1.000 ]; } # NAME VALUE

layout_turn() { { single_turn 100 && disk_turn && memory_turn; } | xargs; }

row_backlog-layouts() {
        local topic=keyed partitions=100 count=$((backlog_messages / 2)) side round figures i
        local -A titles=([log]=Log [adopted]="Adopted packs" [sorted]="Sorted packs")
        local names=(single disk memory cpu)

        use_new log-1 adopted-1 sorted-1
        side=adopted ensure_topic retention.ms=$((365 * 86400000))
        lines 100000 "$work/bulk" 1000
        for side in sorted adopted log; do
                scatter "$count" >/dev/null
                tool drmq-send bulk <"$work/bulk"
        done
        side=adopted wait_for metric_reaches store_size_bytes $((count * value_bytes))
        side=sorted wait_sorted
        [ "$warmup" -eq 0 ] || side=sorted wait_for metric_reaches sort_written_bytes_total $((count * value_bytes))
        ! side=log metric_reaches store_packs 1 || die "the backlog has left the log"
        ! side=adopted metric_reaches cleaner_written_bytes_total $((count * value_bytes)) || die "the adopted packs were rewritten"

        side=sorted measure warm-up memory_turn >/dev/null
        for ((round = 1; round <= few_rounds; round++)); do
                for side in log adopted sorted; do
                        read -ra figures < <(measure "round $round" layout_turn)
                        for i in "${!names[@]}"; do report_figure "$row-${names[i]}" "${titles[$side]}" "${figures[i + 1]}"; done
                done
        done
}

# shell_turn PARTITIONS [OPTION] sends to a new node, and reads at once. With an option, it reads again with that.
shell_turn() {
        local count=$((messages * 2 / 3)) partitions=$1 option took

        [ "$side" = drmq ] || partitions=1
        use_new "$side-1" >&2
        tool drmqctl topics create keyed --partitions "$partitions" >/dev/null
        tool drmq-send keyed -K : <"$work/keyed"
        for option in '' "${@:2}"; do
                took=$(seconds prints_lines "$count" tool drmq-recv keyed -e ${option:+"$option"})
                per_second "$count" "$took"
        done | xargs
}
compare_shells() { # PARTITIONS [OPTION]
        local figure_names=('' -group) used_mib=600

        [ -e "$work/keyed" ] || seq -f "%09.0f:$(printf %090d 0)" $((messages * 2 / 3)) >"$work/keyed"
        rounds=$few_rounds take_turns base "one partition" shell_turn "$@"
}
row_backlog-shell-100() { compare_shells 100 --group=workers; }
row_backlog-shell-1000() { compare_shells 1000; }

row_backlog-delayed() {
        local side=drmq count=$((backlog_messages / 40))

        use_new drmq-1
        awk -v n="$count" -v value="$(printf "%0${value_bytes}d" 0)" \
                'BEGIN { while (n--) printf "{\"value\":\"%s\",\"delay_ms\":%d}\n", value, 1000 + 4000 * rand() }' >"$work/delayed"
        tool drmq-send jobs --json <"$work/delayed"
        metered prints_lines "$count" tool drmq-recv jobs -g workers -n "$count" --idle 30s
        report_figure "$row" DRMQ "$(calc "$read_bytes / $count / $value_bytes")"
}

# ---- 1,000 partitions against 100 ----

with_partitions() { if [ "$side" = drmq ]; then partitions=1000 "$@"; else partitions=100 "$@"; fi; }

# Also notes a time in the middle of the backlog.
fill_and_back_up() {
        scatter $((backlog_messages / 8)) >/dev/null
        date +%s%3N >"$work/middle-$side"
        scatter $((backlog_messages / 4)) >"$work/count-$side"
        rm -f "$work/$side.tar.zst"
        tool drmq-snapshot create --cluster --to "$work/$side.tar.zst" >/dev/null
}

compare_growth() { # TURN...
        local topic=growth side

        if ! side=base has_topic; then
                use_new drmq-1 base-1
                for side in drmq base; do with_partitions fill_and_back_up; done
        fi
        rounds=$few_rounds take_turns base "100 partitions" with_partitions "$@"
}

# copy_turn TOOL [ARGUMENT]... copies the topic to a new node, and prints MB/s.
copy_turn() {
        local count took

        count=$(<"$work/count-$side")
        server_stop target-1
        server_start target-1 >&2
        took=$(side=target TMPDIR=$work seconds tool "$@" | tail -n 1)
        [ "$(side=target tool drmqctl offsets "$topic" --json | jq -s 'map(.offset) | add')" = "$count" ] || die "the copy is incomplete"
        calc "$count * $value_bytes / $took / 1e6"
}
backlog_mirror_turn() { copy_turn drmq-mirror --from "drmq://$(side_address)" --topics "$topic" --groups '!*' -e; }
restore_turn() { copy_turn drmq-snapshot restore-topic "$topic" "$work/$side.tar.zst"; }
row_backlog-mirror() { compare_growth backlog_mirror_turn; }
row_backlog-restore() { used_mib=600 compare_growth restore_turn; }

# Prints the milliseconds of a search by append time, and of Kafka's search by the messages' timestamps.
search_turn() {
        local ms took

        ms=$(<"$work/middle-$side")
        took=$(seconds tool drmqctl offsets "$topic" --at "$(date -u -d "@${ms%???}.${ms: -3}" +%FT%T.%3NZ)" | tail -n 1)
        { calc "$took * 1000" && keyed search "time=$ms"; } | xargs
}
row_backlog-search() {
        local figure_names=('' -kafka)

        compare_growth search_turn
}
