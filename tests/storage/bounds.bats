#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Bounded resources: more files than descriptors, and the limits on delayed and failed messages.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume

setup() {
        name=n$BATS_TEST_NUMBER
        dir=$(drmqd_dir "$name")
        export DRMQ_BROKERS=unix:$dir/socket
        n_files=$(volume 130 10000)
        limit=$(volume 96 1024)
        cluster_setup
}

teardown() {
        [ ! -e "$dir/pid" ] || stop_drmqd "$name" KILL
        cluster_teardown
        rm -rf "$dir"
}

# Two of these lines do not fit into a segment of 1 MiB.
lines() { # N
        perl -e 'print $_, "x" x 600000, "\n" for 1 .. $ARGV[0]' "$1"
}

metric() { # NAME
        curl -sS "http://$(cat "$dir/address")/metrics" | awk -v name="$1" '$1 ~ "^" name "($|[{])" { n += $2 } END { print n }'
}
metric_is() { # NAME VALUE
        [ "$(metric "$1")" = "$2" ]
}

# A node's spare descriptors refer to the root directory. It closes them when an open fails.
has_no_spares() { # PID
        [ -z "$(find "/proc/$1/fd" -lname /)" ]
}

@test "a node and the tools handle more files than they have descriptors" {
        local sum
        ulimit -n "$limit"
        sum=$(lines "$n_files" | cksum)
        start_drmqd_as "$name" --set log.segment_size=1M
        lines "$n_files" | drmq-send t --batch 256K
        [ "$(find "$dir/data" -name '*.log' | wc -l)" -ge "$n_files" ]

        stop_drmqd "$name" KILL
        start_drmqd_as "$name" --set log.segment_size=1M
        [ "$(drmq-recv t -e | cksum)" = "$sum" ]
        drmq-snapshot create --to "$dir/online"
        drmq-snapshot verify "$dir/online"
        stop_drmqd "$name"

        drmqctl log verify "$dir/data"
        drmq-snapshot create --dir "$dir/data" --to "$dir/offline"
        rm -r "$dir/data"
        drmq-snapshot restore "$dir/offline" --data-dir "$dir/data"
        [ "$(drmq-recv --dir "$dir/data" t -e | cksum)" = "$sum" ]
}

@test "a replica catches up on more files than it has descriptors" {
        local follower node
        ulimit -n "$limit"
        cluster_start 3 --set log.segment_size=1M
        follower=$(cluster_follower 1)
        cluster_kill "$follower"
        lines "$n_files" | drmq-send t --batch 256K
        cluster_wipe "$follower"
        cluster_node_start "$follower"
        cluster_wait_healthy "$(volume 120 1200)"
        grep -q 'files installed' "$(cluster_node_dir "$follower")/log"
        for node in 1 2 3; do cluster_kill "$node" TERM; done
        [ "$(drmq-recv --dir "$(cluster_data "$follower")" t -e | cksum)" = "$(lines "$n_files" | cksum)" ]
}

@test "a node without any descriptor waits at a segment roll, and then continues" {
        local pid sender
        start_drmqd_as "$name" --set log.segment_size=1M --set log.checkpoint_size=1M
        pid=$(cat "$dir/pid")
        drmqctl topics create t
        mkfifo "$dir/in"
        drmq-send t <"$dir/in" 3>&- &
        sender=$!
        exec 5>"$dir/in"
        echo first >&5
        [ "$(drmq-recv t -n 1)" = first ]

        run ! has_no_spares "$pid"
        prlimit --pid "$pid" --nofile=3:
        lines 6 >&5 3>&- & # the sender reads little ahead of a node that waits
        wait_until has_no_spares "$pid"
        prlimit --pid "$pid" --nofile=256:
        exec 5>&-
        wait "$sender"

        [ "$(drmq-recv t -e | cksum)" = "$( (echo first && lines 6) | cksum)" ]
        drmqctl status
}

@test "clients that hold every descriptor after the limit was lowered do not stop the log" {
        local pid sender address fd i
        start_drmqd_as "$name" --set log.segment_size=1M --set log.checkpoint_size=1M
        pid=$(cat "$dir/pid")
        address=$(cat "$dir/address")
        drmqctl topics create t
        mkfifo "$dir/in"
        drmq-send t <"$dir/in" 3>&- &
        sender=$!
        exec 5>"$dir/in"
        echo first >&5
        [ "$(drmq-recv t -n 1)" = first ]

        for ((i = 0; i < 100; i++)); do
                # shellcheck disable=SC2034 # the connections stay open until the test ends
                exec {fd}<>"/dev/tcp/${address/://}"
        done
        wait_until test -e "/proc/$pid/fd/100"
        prlimit --pid "$pid" --nofile=64:
        lines 30 >&5
        exec 5>&-
        wait "$sender"

        prlimit --pid "$pid" --nofile=256:
        [ "$(drmq-recv t -e | cksum)" = "$( (echo first && lines 30) | cksum)" ]
}

@test "limits.delayed rejects only delayed messages, also after a restart" {
        start_drmqd_as "$name" --set limits.delayed=5
        seq 5 | drmq-send t --delay 1d
        drmq-recv t -g a -e
        drmq-recv t -g b -e
        stop_drmqd "$name"
        start_drmqd_as "$name" --set limits.delayed=5
        metric_is drmq_delayed_messages 5
        metric_is drmq_group_delayed_messages 10

        run_timeout drmq-send u --delay 1d --timeout 2s late
        [ "$status" -ne 0 ]
        says 'Too many delayed messages: shard 1 has 5, and limits.delayed is 5'
        drmq-send t now
        [ "$(drmq-recv t -g a -e)" = now ]

        # A waiting producer succeeds when there is room.
        drmq-send u --delay 1d late 3>&- &
        drmqctl topics delete t --yes
        wait $!
        wait_until metric_is drmq_delayed_messages 1
}

@test "delayed messages stop counting when they are due, even without a group" {
        start_drmqd_as "$name" --set limits.delayed=1
        drmq-send t --delay 300ms one
        drmq-send t --delay 300ms two
        wait_until metric_is drmq_delayed_messages 0
        [ "$(drmq-recv t -g a -e | xargs)" = "one two" ]
}

@test "limits.failed rejects new messages only for the failing topic" {
        start_drmqd_as "$name" --set limits.failed=3
        seq 3 | drmq-send t
        run_timeout drmq-recv t -g broken -e --backoff 1h --exec false
        wait_until metric_is drmq_failed_messages 3

        run_timeout drmq-send t --timeout 2s more
        [ "$status" -ne 0 ]
        says 'Too many failed messages: shard 1 has 3 .*group broken'
        drmq-send other fine
        drmqctl groups delete broken --yes
        drmq-send t more
        metric_is drmq_failed_messages 0
}
