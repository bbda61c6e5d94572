# shellcheck shell=bash disable=SC2034 # set for those that source this
# SPDX-License-Identifier: Apache-2.0
#
# What the benchmarks share: options, a node and a Redis of their own, and the table of figures. Each script begins with
#
#     . "$(dirname "$0")/bench.bash"
#     bench_begin NAME "$@"
#
# and then has $work, an empty folder on the disk that is measured, which goes away with all that was started when the
# script ends. Options of every script:
#
#     -d FOLDER   the disk to measure: a folder on it (default: build/bench-data)
#     -n N        messages in a round      -r N   rounds, each thing in turn in each; medians are shown
#     -b FOLDER   where drmqd and the tools are (default: build/bin); copied first, so that a build does not disturb
set -euo pipefail

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=tests/lib/cluster.bash
. "$root/tests/lib/cluster.bash"
folder=$root/build/bench-data
bin=$root/build/bin
messages=5000000
rounds=3
started=()

bench_begin() {
        local name=$1 option

        shift
        while getopts d:n:r:b: option; do
                case $option in
                d) folder=$OPTARG ;;
                n) messages=$OPTARG ;;
                r) rounds=$OPTARG ;;
                b) bin=$OPTARG ;;
                *) exit 2 ;;
                esac
        done
        mkdir -p "$folder"
        work=$(mktemp -d "$(cd "$folder" && pwd)/$name.XXXXXX")
        trap bench_end EXIT
        trap 'exit 130' INT TERM
        # What lib/cluster has of bats: a folder.
        BATS_FILE_TMPDIR=$work
        export DRMQ_PORT_COUNTER=$work/port-counter
        mkdir "$work/bin"
        cp "$bin"/{drmqd,drmq-send,drmq-recv,drmqctl} "$work/bin/"
        # The load generator is the same, whichever build is measured, unless the script chooses another.
        cp "${generator_folder:-$root/build/bin}/drmq-bench" "$work/bin/"
        PATH=$work/bin:$PATH
        # Nobody finds the nodes of a benchmark by chance.
        export XDG_RUNTIME_DIR=$work
        note "load $(cut -d' ' -f1-3 /proc/loadavg), $(nproc) cores, data in $work"
}

bench_end() {
        local pid

        cluster_teardown
        for pid in "${started[@]}"; do
                kill -9 "$pid" 2>/dev/null && wait_gone "$pid"
        done
        rm -rf "$work"
}

wait_gone() {
        timeout 60 tail -s 0.005 --pid="$1" -f /dev/null
}

# What a reader of the figures wants to know, but no script.
note() {
        echo "# $*" >&2
}

die() {
        echo "$0: $*" >&2
        exit 1
}

# wait_for COMMAND... — until it succeeds, a minute at most.
wait_for() {
        local deadline=$((SECONDS + 60))

        until "$@"; do
                [ "$SECONDS" -lt "$deadline" ] || die "in vain: $*"
                sleep 0.05
        done
}

# ---- Figures for publish.py, as in results.py ----

record_turn() { # ROW SIDE VALUE
        [ -z "${BENCH_TURNS:-}" ] || printf 'turn\t%s\t%s\t%s\n' "$@" >>"$BENCH_TURNS"
}

# recorded_figure ROW WHAT ASKED MEASURED [UNIT]: prints a figure that has one turn and one side, and records it.
recorded_figure() {
        record_turn "$1" DRMQ "$4"
        figure "${@:2}"
}

# record_part done|failed PART ends one of the parts that a command of figures/ lists.
record_part() {
        [ -z "${BENCH_TURNS:-}" ] || printf '%s\t%s\n' "$@" >>"$BENCH_TURNS"
}

record_version() { # NAME VERSION
        [ -z "${BENCH_TURNS:-}" ] || printf 'version\t%s\t%s\n' "$@" >>"$BENCH_TURNS"
}

# ---- A node ----

# start_node NAME [OPTION]... — sets $node_pid, $node_address (TCP), $node_socket and $DRMQ_BROKERS (the socket).
start_node() {
        local name=$1 deadline=$((SECONDS + 60))

        shift
        node_socket=$work/$name.sock
        export DRMQ_BROKERS=unix:$node_socket
        drmqd --node "bench-$$-$name" --data-dir "$work/$name" --port 0 --listen "$DRMQ_BROKERS" "$@" \
                >"$work/$name.log" 2>&1 </dev/null &
        node_pid=$!
        disown
        started+=("$node_pid")
        until drmqctl status >/dev/null 2>&1; do
                if [ ! -e "/proc/$node_pid" ] || [ "$SECONDS" -ge "$deadline" ]; then
                        die "the node does not come up: $(tail -n 3 "$work/$name.log")"
                fi
        done
        node_address=$(sed -n 's/.*Listening on \(127\.0\.0\.1:[0-9]*\).*/\1/p' "$work/$name.log" | tail -n 1)
}

# kill_node [SIGNAL] — and waits until it has gone. Killed, it leaves its socket behind.
kill_node() {
        kill "-${1:-TERM}" "$node_pid"
        wait_gone "$node_pid"
        rm -f "$node_socket"
}

# ---- A cluster: lib/cluster.bash, and ----

# bench_cluster N [OPTION]... — nodes 1 to N on loopback; sets $DRMQ_BROKERS to all.
bench_cluster() {
        cluster_setup
        cluster_start "$@" || die "the cluster does not come up"
}

# Until all is well and all replicas get what is sent.
wait_whole() {
        cluster_until 120 is_whole || die "the cluster does not get whole"
}
is_whole() {
        drmqctl status --timeout 1s >/dev/null &&
                drmqctl shards --json --timeout 5s |
                jq -es 'all(.state == "leader" or (.state == "replicate" and .lag_usec < 500000))' >/dev/null
}

# ---- drmq-bench ----

# figures 'FIELD...' COMMAND... — runs drmq-bench or bench-peer, and prints these fields of its result.
figures() {
        "${@:2}" --json --no-progress | jq -er --arg fields "$1" '[.[$fields | splits(" ")]] | @tsv' || die "failed: ${*:2}"
}

# Until what was sent after this call is acknowledged, about a second's worth of it.
load_go_on() { # MESSAGES
        local wanted

        wanted=$(($(load_end_offset) + $1))
        cluster_until 60 load_has_reached "$wanted" || die "nothing is acknowledged any more"
}
load_end_offset() {
        drmqctl offsets load --json --timeout 10s | jq -s 'map(.offset) | add // 0'
}
load_has_reached() {
        [ "$(load_end_offset)" -ge "$1" ]
}

# How much of this machine's two figures there is: what else is busy shows in it.
note_load() { # WHEN
        note "$1: load $(cut -d' ' -f1-3 /proc/loadavg)"
}

# memory PID FIELD — in KiB; FIELD is VmRSS or VmHWM.
memory() {
        awk -v field="$2:" '$1 == field { print $2 }' "/proc/$1/status"
}

# A program of tests/bench, built where it is missing or old; prints its path.
bench_program() {
        make -s -C "$root" "build/bench/$1" >&2 || die "cannot build $1"
        cp "$root/build/bench/$1" "$work/bin/"
}

# ---- Figures ----

# seconds COMMAND... — how long it took; it must succeed.
seconds() {
        local begin=$EPOCHREALTIME end

        "$@" || die "failed: $*"
        end=$EPOCHREALTIME
        awk -v a="$begin" -v b="$end" 'BEGIN { printf "%.6f\n", b - a }'
}

# calc EXPRESSION — as awk takes it, to three places.
calc() {
        awk "BEGIN { printf \"%.3f\\n\", $1 }"
}

median() {
        printf '%s\n' "$@" | sort -g | awk '{ v[NR] = $1 } END { print NR % 2 ? v[(NR + 1) / 2] : (v[NR / 2] + v[NR / 2 + 1]) / 2 }'
}

# per_second N SECONDS... — N over the median.
per_second() {
        local n=$1

        shift
        awk -v n="$n" -v s="$(median "$@")" 'BEGIN { printf "%.0f\n", n / s }'
}

# figure WHAT ASKED MEASURED [UNIT] — a line of the table. ASKED is ">=N", "<=N", "<N", "=N" or "-" (nothing is asked: a
# peer). The ratio is measured to asked.
figure() {
        awk -v what="$1" -v asked="$2" -v measured="$3" -v unit="${4:-}" 'BEGIN {
                ratio = "-"; verdict = ""
                if (match(asked, /[0-9.]+$/)) {
                        limit = substr(asked, RSTART) + 0
                        relation = substr(asked, 1, RSTART - 1)
                        if (limit > 0)
                                ratio = sprintf("%.2f", measured / limit)
                        good = relation == ">=" ? measured >= limit : relation == "<=" ? measured <= limit : \
                               relation == "<" ? measured < limit : measured == limit
                        verdict = good ? "reached" : "MISSED"
                }
                printf "%-58s %12s %12s %-7s %6s  %s\n", what, asked, measured, unit, ratio, verdict
        }'
}

# probe SECONDS [COMMAND...] — p99 in us of one message at a time, through one drmq-send, for so long, or until the command
# succeeds. One every 20 ms: as fast as they are answered, more would be sent while all is well, and what a disk does every
# second or two (stand still for a tenth of one) would count where messages take long, and not where they do not.
probe() {
        local deadline=$((SECONDS + $1)) looked=$SECONDS from left
        shift

        coproc drmq-send probe --offsets --linger 0 2>/dev/null
        exec 7<&"${COPROC[0]}" 8>&"${COPROC[1]}" # a pipe's commands do not have the coprocess's own
        while [ "$SECONDS" -lt "$deadline" ]; do
                from=${EPOCHREALTIME/./}
                echo x >&8
                read -r -t 30 _ <&7 || break
                echo $((${EPOCHREALTIME/./} - from))
                if [ "$#" -gt 0 ] && [ "$SECONDS" -gt "$looked" ]; then
                        looked=$SECONDS
                        ! "$@" >/dev/null 2>&1 || break
                fi
                left=$((from + 20000 - ${EPOCHREALTIME/./}))
                [ "$left" -le 0 ] ||
                        read -r -t "$(printf '0.%06d' "$left")" _ <>"$BATS_FILE_TMPDIR/pause" || true
        done | sort -n | awk '{ v[NR] = $1 } END { print v[int((NR * 99 + 99) / 100)] }'
        exec 7<&- 8>&-
        kill "$COPROC_PID"
        wait "$COPROC_PID" || true
}

# lines N FILE [BYTES] — lines of 100 bytes, newline not counted: a number of nine digits and padding.
lines() {
        awk -v n="$1" -v bytes="${3:-100}" 'BEGIN {
                pad = sprintf("%" bytes - 9 "s", ""); gsub(/ /, "x", pad)
                for (i = 0; i < n; i++)
                        printf "%09d%s\n", i, pad
        }' >"$2"
}

# json_lines N TOPICS — the same as JSON, to so many topics in turn.
json_lines() {
        awk -v n="$1" -v topics="$2" 'BEGIN {
                pad = sprintf("%91s", ""); gsub(/ /, "x", pad)
                for (i = 0; i < n; i++)
                        printf "{\"topic\":\"topic-%d\",\"value\":\"%09d%s\"}\n", i % topics + 1, i, pad
        }'
}
