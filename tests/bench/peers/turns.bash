# shellcheck shell=bash disable=SC2034,SC2154 # set by peers.sh
# SPDX-License-Identifier: Apache-2.0
#
# Warms up the two sides of a row, and takes turns between them. A turn is a command that measures $side, which is drmq or
# the peer, and prints its figures on one line.

# Each figure of a turn is recorded under the name of the row with one of these endings.
figure_names=('' -p99)
# The memory that is used and freed before each turn. It must exceed what a turn adds to the page cache.
used_mib=256
bulk_mib=$((1400 * duration))
# The sides that get it: both, peer or neither. The disk may stall while the unused rest returns to the host.
pages_for=both

machine() { "$root/tests/bench/machine.py" "$@"; }
peer_name() { if [ -n "$other_build" ]; then echo "the other build"; else echo "$1"; fi; } # NAME
side_program() { if is_other_build "$side"; then echo "$other_build/$1"; else echo "$1"; fi; } # PROGRAM

# The CPU time that the JIT compilers of all JVMs have used.
compiler_usec() {
        local pid

        for pid in $(server_pids '*' 2>/dev/null); do
                grep -ls '^C[12] Compiler' "/proc/$pid"/task/*/comm || true
        done | sed 's/comm$/schedstat/' | xargs -r cat | awk '{ nsec += $1 } END { printf "%.0f\n", nsec / 1000 }'
}

prepare_turn() {
        if [[ $pages_for == peer && ($side == drmq || $side == disk || -n $other_build) ]]; then
                machine settle "$work"
        elif [ "$pages_for" != neither ]; then
                machine use-pages "$used_mib"
        fi
}

# bulk COMMAND... runs a comparison of bulk writes, which DRMQ does not make through the page cache.
bulk() { pages_for=peer used_mib=$bulk_mib "$@"; }

# measure LABEL TURN... prints the compilers' share of a core in percent, and the figures of the turn.
measure() {
        local before begin figures percent

        prepare_turn
        before=$(compiler_usec) begin=${EPOCHREALTIME/./}
        figures=$("${@:2}")
        percent=$((100 * ($(compiler_usec) - before) / (${EPOCHREALTIME/./} - begin)))
        [[ $figures =~ ^[0-9.]+(\ [0-9.]+)*$ && $figures =~ [1-9] ]] || die "$side has not printed a figure, but '$figures'"
        note "    $1, $side: $figures, JIT $percent%"
        echo "$percent $figures"
        # What a broker has left unwritten must not slow the next turn down. This is not part of the broker's time.
        sync -f "$work"
}

# Whether the last two turns are within 10% of the two before them, and the compilers have used under 5% of a core in these four.
# Three nodes have five JVMs instead of two, and may use 10%.
is_steady() {
        tail -n 4 "$work/warm-up" | awk -v limit=$((5 * (nodes + 1) / 2)) '{ jit += $1; sum[NR > 2] += $2 }
                END { exit !(NR == 4 && jit / 4 < limit && sum[1] < 1.1 * sum[0] && sum[0] < 1.1 * sum[1]) }'
}

# warm_up TURN... repeats the turn until it is steady, or until the time is up.
warm_up() {
        local end=$((SECONDS + warmup * (nodes + 1) / 2))

        measure warm-up "$@" >"$work/warm-up"
        until is_steady || [ "$SECONDS" -ge "$end" ]; do measure warm-up "$@" >>"$work/warm-up"; done
}

# compare PEER NAME TURN... warms up both sides and measures them. The recorded name of the peer says if a side was not steady.
compare() {
        local side name=$2

        # The peer goes first, because it has also warmed up a shared client by then.
        side=$1 warm_up "${@:3}"
        is_steady || name+=" (not steady)"
        side=drmq warm_up "${@:3}"
        is_steady || name+=" (DRMQ not steady)"
        take_turns "$1" "$name" "${@:3}"
}

# take_turns PEER NAME TURN... measures the pairs. Only a complete row is recorded.
take_turns() {
        measure_pairs "$1" "${@:3}"
        report_pairs "$2"
}

# measure_pairs PEER TURN... The sides alternate in going first.
measure_pairs() {
        local sides=(drmq "$1") round i side

        rm -f "$work"/turns-[01]
        for ((round = 1; round <= rounds; round++)); do
                for i in $((round % 2)) $((1 - round % 2)); do
                        side=${sides[i]} measure "pair $round" "${@:2}" >>"$work/turns-$i"
                done
        done
}

report_pairs() { # NAME
        local i

        for ((i = 2; i <= $(head -n 1 "$work/turns-0" | wc -w); i++)); do
                report "$row${figure_names[i - 2]}" "$(peer_name "$1")" "$i"
        done
}

report_figure() { # ROW SIDE VALUE
        record_turn "$@"
        echo "$1: $2 $3"
}

report() { # ROW NAME COLUMN
        local ours theirs ratios=() i

        mapfile -t ours < <(cut -d ' ' -f "$3" "$work/turns-0")
        mapfile -t theirs < <(cut -d ' ' -f "$3" "$work/turns-1")
        for i in "${!ours[@]}"; do
                record_turn "$1" DRMQ "${ours[i]}"
                record_turn "$1" "$2" "${theirs[i]}"
                ratios+=("$(calc "${ours[i]} / ${theirs[i]}")")
        done
        mapfile -t ratios < <(printf '%s\n' "${ratios[@]}" | sort -g)
        echo "$1: DRMQ $(median "${ours[@]}"), $2 $(median "${theirs[@]}"), ratio $(median "${ratios[@]}") (${ratios[0]} to ${ratios[-1]})"
}

close_clients() { [ ! -d "$work/servers/client-1" ] || client close >/dev/null; }

# use SERVER... stops all other servers, and starts these or deletes the topics that earlier rows have left on them.
use() {
        local name

        close_clients
        servers_keep "$@"
        # Two builds are compared on new nodes, so that both have the same past.
        if [[ -n $other_build && $row != backlog-* && $row != everyday-* ]]; then servers_keep client-1; fi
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
        wait_whole # a node that the last row has stopped cannot clean until it has caught up
        sort -u "$server/topics" | xargs drmqctl topics delete --yes >/dev/null
        drmqctl clean --wait --timeout 2min >/dev/null 2>"$work/clean" || die "$(cat "$work/clean")"
}
