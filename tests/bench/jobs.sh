#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# The job queue on one node: jobs.sh [OPTION]... [PART]...; README.md describes the parts. The sides of a comparison take
# short turns, in an order that is reversed in every other round. A ratio is the median of the rounds' ratios.
. "$(dirname "$0")/bench.bash"
messages=300000
rounds=5
bench_begin jobs "$@"
shift $((OPTIND - 1))
[ $# -gt 0 ] || set -- baseline rates urgent fair keys list schedules
for part; do
        [[ $part == @(baseline|rates|urgent|fair|keys|list|schedules) ]] ||
                die "unknown part $part. The parts are: baseline rates urgent fair keys list schedules"
done
bench_program bench-jobs
declare -A results

# turns ROUNDS FUNCTION SIDE... — adds the number that FUNCTION SIDE prints to results[SIDE], once per round.
turns() {
        local n=$1 function=$2 sides=("${@:3}") round i side

        results=()
        for ((round = 1; round <= n; round++)); do
                for ((i = 0; i < ${#sides[@]}; i++)); do
                        side=${sides[round % 2 ? i : -1 - i]}
                        results[$side]+=" $("$function" "$side")" || die "$function $side failed"
                done
        done
}

# shellcheck disable=SC2086 # one number per round
absolute() { # WHAT SIDE UNIT
        figure "$1" - "$(median ${results[$2]})" "$3"
}

ratio() { # WHAT ASKED SIDE OTHER_SIDE
        local all

        mapfile -t all < <(awk -v a="${results[$3]}" -v b="${results[$4]}" \
                'BEGIN { split(b, y); for (i = split(a, x); i > 0; i--) printf "%.3f\n", x[i] / y[i] }' | sort -g)
        echo "$(figure "$1" "$2" "$(median "${all[@]}")" times)  (${all[0]} to ${all[-1]})"
}

# send_jobs TOPIC N [FIELD LOW COUNT] — jobs of 100 bytes. FIELD gets one of COUNT random numbers, from LOW up.
send_jobs() {
        awk -v n="$2" -v field="${3:-}" -v low="${4:-}" -v count="${5:-}" 'BEGIN {
                srand(1)
                for (i = 0; i < n; i++)
                        printf "{\"value\":\"%0100d\"%s}\n", i, field ? sprintf(",\"%s\":%d", field, low + rand() * count) : ""
        }' >"$work/jobs"
        drmqctl topics create "$1" --partitions 1 >/dev/null
        drmq-send "$1" --json <"$work/jobs"
}

# Creates the group "work" without taking a job.
create_group() { # TOPIC
        bench-jobs "$DRMQ_BROKERS" "$1" work 1 urgent >/dev/null
}

# Each side has its own node, so that a cost that grows with the whole shard shows too.
socket_of() { echo "unix:$work/$1.sock"; }

stop_all() {
        local pid

        for pid in "${started[@]}"; do
                kill -9 "$pid"
                wait_gone "$pid"
        done
        started=()
}

baseline_turn() {
        local directory=$work/bin

        [ "$1" = current ] || directory=$BASELINE
        figures messages_per_second "$directory/drmq-bench" -b "$(socket_of "$1")" queue jobs --consumers 8 --in-flight 100
}
part_baseline() {
        if [ -z "${BASELINE:-}" ]; then
                note "skipping the part baseline: BASELINE is not set"
                return
        fi
        [ -x "$BASELINE/drmqd" ] || die "BASELINE must be a directory with drmqd and drmq-bench"
        start_node current
        send_jobs jobs "$messages"
        PATH=$BASELINE:$PATH start_node baseline
        PATH=$BASELINE:$PATH send_jobs jobs "$messages"
        turns $((5 * rounds)) baseline_turn current baseline # a difference of 3% needs more rounds
        absolute "plain group, baseline" baseline jobs/s
        absolute "plain group" current jobs/s
        ratio "plain group / baseline" ">=0.97" current baseline
}

rates_turn() {
        [ "$1" != keys ] || drmqctl groups alter keys --per-key 1 >/dev/null 2>&1 || return
        bench-jobs "$DRMQ_BROKERS" "$1" "$1" "$messages" ack && drmqctl groups delete --yes "$1" >/dev/null 2>&1
}
part_rates() {
        local rate

        start_node rates
        send_jobs plain "$messages"
        send_jobs priorities "$messages" priority 0 4
        send_jobs keys "$messages" key 0 100000
        turns "$rounds" rates_turn plain priorities keys
        for rate in ${results[priorities]}; do record_turn priorities DRMQ "$rate"; done
        for rate in ${results[keys]}; do record_turn per-key DRMQ "$rate"; done
        for rate in ${results[plain]}; do record_turn priorities 'plain group' "$rate" && record_turn per-key 'plain group' "$rate"; done
        absolute "plain" plain jobs/s
        absolute "four priorities" priorities jobs/s
        absolute "--per-key 1, 100,000 keys" keys jobs/s
        ratio "four priorities / plain" ">=0.5" priorities plain
        ratio "--per-key 1 / plain" ">=0.5" keys plain
}

urgent_turn() { bench-jobs "$(socket_of "$1")" jobs work 100 urgent; }
part_urgent() {
        start_node empty
        send_jobs jobs 0
        start_node backlog
        send_jobs jobs 1000000
        turns $((2 * rounds)) urgent_turn empty backlog
        absolute "leasing an urgent job, empty queue" empty us
        absolute "leasing an urgent job, behind a million" backlog us
        ratio "behind a million / empty queue" "<=2" backlog empty
}

# send_keys TOPIC N RUN — short jobs, whose key changes after every RUN of them.
send_keys() {
        drmqctl topics create "$1" --partitions 1 >/dev/null
        awk -v n="$2" -v run="$3" 'BEGIN { for (i = 0; i < n; i++) printf "{\"key\":\"%d\",\"value\":\"k%d\"}\n", i / run, i / run }' |
                drmq-send "$1" --json
}

start_turn() { bench-jobs "$DRMQ_BROKERS" "$1" work 15 turn; }
keys_turn() { bench-jobs "$DRMQ_BROKERS" keys "$1" "$messages" ack && drmqctl groups reset --yes "$1" keys --to beginning >/dev/null 2>&1; }
part_fair() {
        start_node fair
        { drmqctl groups alter work --fair && drmqctl groups alter limited --per-key 1; } >/dev/null 2>&1 || die "cannot alter the groups"
        send_jobs keys "$messages" key 0 100000
        turns "$rounds" keys_turn work limited
        absolute "--fair, 100,000 keys" work jobs/s
        ratio "--fair / --per-key 1" ">=0.8" work limited

        send_jobs empty 0
        send_keys backlog 1000000 1000000
        turns "$rounds" start_turn empty backlog
        absolute "from send to start, empty queue" empty us
        # shellcheck disable=SC2086 # one number per round
        figure "added by another key's million" "<=100" "$(calc "($(median ${results[backlog]}) - $(median ${results[empty]})) / 1000")" ms

        send_keys shares 1000000 1000
        bench-jobs "$DRMQ_BROKERS" shares work 1 turn >/dev/null # all keys have been read when this job starts
        figure "1,000 keys: furthest from an equal share" "<=20" "$(drmq-recv shares -g work -n 100000 | awk '{ n[$1]++ } END {
                for (i = 0; i < 1000; i++)
                        if ((d = (n["k" i] - 100) ^ 2) > most) most = d
                print sqrt(most) }')" %
}

part_keys() {
        start_node keys
        send_keys keys 10000000 1
        kill_node TERM
        started=()
        start_node keys
        drmq-recv keys -g work --fair -n 10000000 >/dev/null || die "drmq-recv failed"
        figure "--fair, ten million keys: peak memory" - "$(calc "$(memory "$node_pid" VmHWM) * 1024 / 1e6")" MB
}

list_turn() { bench-jobs "$(socket_of "$1")" "$state" work 50 "$state"; }
part_list() {
        local -A sizes=([few]=20000 [many]=200000)
        local side state

        for side in few many; do
                start_node "$side"
                send_jobs ready "${sizes[$side]}"
                create_group ready
                send_jobs delayed "${sizes[$side]}" delay_ms 3600000 3600000
                create_group delayed
                send_jobs retrying "${sizes[$side]}"
                bench-jobs "$DRMQ_BROKERS" retrying work "${sizes[$side]}" nack >/dev/null
        done
        for state in ready delayed retrying; do
                turns $((2 * rounds)) list_turn few many
                absolute "a page of 100 $state jobs, of 200,000" many us
                ratio "a page of $state jobs, of 200,000 / of 20,000" "<=1.2" many few
        done
}

schedules_turn() { # NAME WHEN DESCRIPTION
        local output

        start_node "$1"
        output=$(timeout 600 bench-schedules "$DRMQ_BROKERS" jobs 10000 1 "$2") ||
                die "bench-schedules failed or timed out ($3)"
        figure "10,000 schedules, $3: p99 lateness" "<=100" "$(sed -n 's/.*p99 \([0-9.]*\) ms.*/\1/p' <<<"$output")" ms
        figure "10,000 schedules, $3: peak memory" "<=50" "$(calc "$(memory "$node_pid" VmHWM) * 1024 / 1e6")" MB
        stop_all
}
part_schedules() {
        bench_program bench-schedules
        schedules_turn interval 5s "every 5 s"
        schedules_turn cron '* * * * *' "all due at once"
}

for part; do
        "part_$part"
        stop_all
        note_load "after $part, at $SECONDS s"
done
