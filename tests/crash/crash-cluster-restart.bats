#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Nodes are restarted, and upgraded, one after the other under load: no send fails, nothing is lost. How long senders wait
# meanwhile is shown, and bounded: nobody waits in silence for a leader that has gone. The pause is measured by
# tests/bench/peers.sh, on a machine that does nothing else.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume
topic=numbers

setup_file() { export ROUNDS=${ROUNDS:-$(volume 3 10)}; }
setup() {
        cluster_setup
        cluster_start 3
        drmqctl topics create "$topic"
}
teardown() {
        kill -KILL ${sender:+"$sender"} 2>/dev/null || true
        cluster_teardown
}

# One message at a time, each with the time at which its acknowledgement came: its seconds since 1970 go to a line of
# $cluster/timed.
send_timed() {
        # shellcheck disable=SC2154 # cluster_setup sets it
        : >"$cluster/timed"
        seq 1 1000000000 2>/dev/null | drmq-send "$topic" --offsets --linger 0 --rate 2000 --timeout 30s \
                > >(perl -MTime::HiRes=time -ne 'BEGIN { $| = 1 } printf "%.4f\n", time' >"$cluster/timed" 3>&-) \
                2>"$cluster/send.log" 3>&- &
        sender=$!
        wait_until has_lines "$cluster/timed" 2000
}

# The longest time without an acknowledgement from line $1 on, in milliseconds.
longest_gap() {
        tail -n "+$1" "$cluster/timed" | awk 'NR > 1 && $1 - last > gap { gap = $1 - last } { last = $1 } END { printf "%d\n", gap * 1000 }'
}

# The median of $cluster/gaps is below 200 ms, and none is a second.
waits_are_short() {
        sort -n "$cluster/gaps" | awk '
                { v[NR] = $1 }
                END { m = v[int((NR + 1) / 2)]; print "# median " m " ms, worst " v[NR] " ms"; exit m >= 200 || v[NR] >= 1000 }' >&3 ||
                missed_deadline 'the pauses of the sender'
}

lines() { wc -l <"$cluster/timed"; }

# The sender ends with what it has taken, and nothing of it has failed.
settle() {
        stop_sender "$sender" "$cluster/send.log"
        cluster_check_prefix "$topic" "$(lines)"
        [ ! -s "$cluster/send.log" ] || ! grep -qi 'cannot\|fail\|lost' "$cluster/send.log"
}

# Stops a node and starts it again; what it has to read then is next to nothing.
restart() { # NODE [OPTION]...
        local from

        from=$(lines)
        cluster_kill "$1" TERM
        cluster_node_start "$@"
        cluster_wait_healthy 60
        wait_until has_lines "$cluster/timed" $((from + 1000))
        longest_gap "$from" >>"$cluster/gaps"
        # It left a checkpoint: of some seconds of load it reads what came while that was written.
        drmqctl -b "$(cluster_address "$1")" status --json |
                jq -e 'all(.shards[]; .checkpoint_index > 0 and .replayed_entries * 2 < .checkpoint_index)'
}

@test "rolling restarts under load, round after round: no send fails" {
        send_timed
        : >"$cluster/gaps"
        for ((round = 0; round < (ROUNDS + 2) / 3; round++)); do
                for node in $(shuf -e 1 2 3); do restart "$node"; done
        done
        settle
        waits_are_short
}

# The planted daemon offers one level more than this version supports, as a later version will.
@test "a rolling upgrade under load: no send fails, the last node lifts the feature level, and there is no way back" {
        later=$DRMQ_BUILD/planted/bin/drmqd
        cluster_teardown
        rm -rf "${cluster:?}"/[0-9]*
        cluster_start 3
        drmqctl topics create "$topic"
        cluster_until 20 has_level 15
        send_timed
        : >"$cluster/gaps"
        for node in 1 2 3; do
                has_level 15
                CLUSTER_DRMQD=$later restart "$node" --peers "$(cluster_peers_of "$node")" --plant later-level --set cluster.feature_level=16
        done
        cluster_until 20 has_level 16
        settle
        waits_are_short

        # The version of before cannot do what the others may do now.
        cluster_kill 1 TERM
        cluster_node_start 1 --peers "$(cluster_peers_of 1)"
        cluster_until 20 has_gone 1
        grep -q 'feature level 16' "$cluster/1/log"
        CLUSTER_DRMQD=$later cluster_node_start 1 --peers "$(cluster_peers_of 1)" --plant later-level --set cluster.feature_level=16
        cluster_wait_healthy
}
has_gone() { ! cluster_is_up "$1"; }
has_level() { # N — that the cluster has logged
        [ "$(drmqctl log dump "$(cluster_data 2)" --shard 0 --json | jq -r '.what[]?' | grep '^feature level' | tail -n 1)" = "feature level $1" ]
}

@test "kill -9 of the leader: how long until the next acknowledgement" {
        send_timed
        : >"$cluster/gaps"
        for ((i = 0; i < ROUNDS; i++)); do
                leader=$(cluster_leader 1)
                from=$(lines)
                cluster_kill "$leader"
                wait_until has_lines "$cluster/timed" $((from + 1000))
                longest_gap "$from" >>"$cluster/gaps"
                cluster_node_start "$leader"
                cluster_wait_healthy 60
        done
        settle
        waits_are_short
}
