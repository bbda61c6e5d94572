# shellcheck shell=bash disable=SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# Takes turns between the sides of a row, and records what each turn has cost.

# record SIDE adds the JSON object on stdin to the runs of $row. Round 0 is the warm-up, which is not recorded.
record() {
        jq -ces --arg row "$row" --arg who "$1" --argjson round "$round" 'add | objects | {$row, $who, $round, result: .}' >"$work/run" ||
                die "$1 has not printed a result"
        [ "$round" -eq 0 ] || cat "$work/run" >>"$work/runs"
}

# cpu_times SERVER prints the CPU times that cpu.py describes. The others are all other servers apart from the client.
cpu_times() {
        local file pid own=() others=()

        for file in "$work"/servers/*/*/pid; do
                read -r pid <"$file"
                case ${file#"$work/servers/"} in
                "$1"/*) own+=("$pid") ;;
                client-1/*) ;;
                *) others+=("$pid") ;;
                esac
        done
        "$root/tests/bench/peers/cpu.py" "${own[*]}" "${others[*]}"
}

peak_bytes() { # SERVER
        local pid

        for pid in $(server_pids "$1"); do echo $(($(memory "$pid" VmHWM) * 1024)); done | sort -n | tail -n 1
}

# measure SIDE SERVER COMMAND... records the JSON result of the command with the CPU use and the memory of the server.
measure() {
        local before after begin usec dirty

        read -ra before < <(cpu_times "$2")
        begin=${EPOCHREALTIME/./}
        "${@:3}" >"$work/result"
        usec=$((${EPOCHREALTIME/./} - begin))
        read -ra after < <(cpu_times "$2")
        dirty=$(awk '$1 == "Dirty:" || $1 == "Writeback:" { kib += $2 } END { print kib }' /proc/meminfo)
        [ -s "$work/result" ] || die "$1 has not printed a result"
        printf '{"broker_cpu_usec": %d, "compiler_cpu_usec": %d, "collector_cpu_usec": %d, "others_cpu_usec": %d,
                "turn_usec": %d, "peak_bytes": %d, "dirty_bytes": %d}\n' \
                $((after[0] - before[0])) $((after[1] - before[1])) $((after[2] - before[2])) $((after[3] - before[3])) \
                "$usec" "$(peak_bytes "$2")" $((dirty * 1024)) >>"$work/result"
        record "$1" <"$work/result"
        # What a broker has left unwritten must not slow the next turn down. This is not part of the broker's time.
        sync -f "$work"
}

# warm_up SECONDS TURN SIDE repeats the turn for that time, and at least once.
warm_up() {
        local end=$((${EPOCHREALTIME/./} + $1 * 1000000)) round=0

        "${@:2}"
        while [ "${EPOCHREALTIME/./}" -lt "$end" ]; do "${@:2}"; done
}

# take_turns TURN SIDE... calls TURN with each side in each round, and then measures the disk for $disk_seconds. The sides
# take turns in going first. After $least_rounds, it leaves out the rounds that would end after $row_end.
take_turns() {
        local sides=("${@:2}") round i begin took=0

        sync -f "$work"
        for ((round = 1; round <= rounds; round++)); do
                ((round <= least_rounds || SECONDS + took <= row_end)) || break
                begin=$SECONDS
                for i in "${!sides[@]}"; do "$1" "${sides[(i + round) % ${#sides[@]}]}"; done
                "$root/tests/bench/peers/disk.py" "$work" "${disk_seconds:-0.05}" | record disk
                sync -f "$work"
                took=$((SECONDS - begin))
        done
}

# For turns that take several seconds.
take_slow_turns() { least_rounds=2 take_turns "$@"; }

# use SERVER... stops all other servers, and starts these or deletes the topics that earlier rows have left on them.
use() {
        local name

        [ ! -d "$work/servers/client-1" ] || client close >/dev/null
        servers_keep "$@"
        for name; do
                server_start "$name"
                [ ! -e "$server/topics" ] || "delete_topics_${name%-*}" "$name"
                rm -f "$server/topics"
        done
}

# delete_later SERVER TOPIC
delete_later() { echo "$2" >>"$work/servers/$1/topics"; }

delete_topics_drmq() {
        cluster_ask
        sort -u "$server/topics" | xargs drmqctl topics delete --yes >/dev/null
        drmqctl clean --wait --timeout 2min >/dev/null 2>"$work/clean" || die "$(cat "$work/clean")"
}
