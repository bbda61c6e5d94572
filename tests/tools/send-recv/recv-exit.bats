#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2016,SC2154 # commands expand their own variables; lib/workers sets $dir and $worker
#
# When drmq-recv exits by itself: -e in a consumer group, and --idle.

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
teardown() {
        stop_workers
        [ ! -d "$(drmqd_dir "$topic")" ] || stop_drmqd "$topic" KILL
        [ ! -d "$(drmqd_dir "$topic-b")" ] || stop_drmqd "$topic-b" KILL
}

@test "-g -e drains all partitions and topics, and the next run gets nothing" {
        drmqctl topics create "$topic-a" "$topic-b" --partitions 4
        seq 20000 | drmq-send "$topic-a"
        seq 20001 20010 | drmq-send "$topic-b"
        timeout 30 drmq-recv "$topic-*" -g g -e >"$dir/all"
        sort -n "$dir/all" | cmp - <(seq 20010)
        run_timeout drmq-recv "$topic-*" -g g -e --fail-if-empty
        expect 3
}

@test "-g -e --exec does not wait for delayed messages or for a backoff" {
        drmq-send "$topic" --delay 1h later
        seq 30 | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -e -P 3 --backoff 1h --exec 'read -r v; echo "$v"; [ "$v" != 7 ]'
        expect 1
        sort -n <<<"$output" | cmp - <(seq 30)
}

@test "-g -e exits although new messages keep arriving" {
        seq 5 | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -e --exec 'cat; echo; drmq-send "$DRMQ_TOPIC" more more'
        expect 0
        [ "$(head -n 5 <<<"$output")" = "$(seq 5)" ]
}

@test "-g -e exits although new messages keep its pipe from becoming empty" {
        seq 20 | drmq-send "$topic"
        run_timeout bash -o pipefail -c 'drmq-recv "$1" -g g -e |
                while read -r line; do echo "$line"; drmq-send "$1" more; done' bash "$topic"
        expect 0
        [ "$(head -n 20 <<<"$output")" = "$(seq 20)" ]
}

@test "--ordered -e leaves the messages that arrive after its start to the next run" {
        drmqctl topics create "$topic" --partitions 2
        seq 10 | drmq-send "$topic" --partition 0
        run_timeout drmq-recv "$topic" -g ordered --ordered -e --feed line \
                --exec 'cat; drmq-send "$DRMQ_TOPIC" --partition "$((DRMQ_OFFSET % 2))" more'
        expect 0
        prints "$(seq 10)"
        run_timeout drmq-recv "$topic" -g ordered --ordered -e
        expect 0
        prints "$(yes more | head -n 10)"
}

@test "-g -e fails if the group is paused with messages left, or if the topic is missing" {
        run_timeout drmq-recv "$topic" -g g -e
        expect 1
        drmq-send "$topic" 1 2
        drmq-recv "$topic" -g g -n 1
        drmqctl groups pause g "$topic"
        run_timeout drmq-recv "$topic" -g g -e
        expect 1
        says 'group g is paused'
        run_timeout drmq-recv "$topic" -g g -e --no-commit
        expect 2
}

modes=('' '--single -g single' '-g print' '-g lease --no-commit' '-g exec --exec cat')

# Starts a node of this test's own, and a receiver in each mode, and waits until all have printed a message.
start_receivers() { # NODE OPTION...
        local i

        start_drmqd_as "$1"
        DRMQ_BROKERS=unix:$(drmqd_dir "$1")/socket
        export DRMQ_BROKERS
        drmq-send "$topic" first
        for i in "${!modes[@]}"; do
                # shellcheck disable=SC2086 # a list of options
                drmq-recv "$topic" ${modes[i]} "${@:2}" >"$dir/$1-$i" 2>>"$dir/err" 3>&- &
                workers+=($!)
        done
        for i in "${!modes[@]}"; do wait_until grep -qs first "$dir/$1-$i"; done
}

@test "--idle fails in every mode if the node has died or hangs" {
        start_receivers "$topic" --idle 1s --timeout 1200ms
        stop_drmqd "$topic" KILL
        start_receivers "$topic-b" --idle 1s --timeout 1s
        kill -STOP "$(cat "$(drmqd_dir "$topic-b")/pid")"
        for worker in "${workers[@]}"; do
                status=0
                wait_until is_gone "$worker"
                wait "$worker" || status=$?
                [[ $status == [45] ]]
        done
}

@test "--idle --no-commit prints a message that arrives while it checks for more" {
        start_drmqd_as "$topic"
        node=$(cat "$(drmqd_dir "$topic")/pid")
        DRMQ_BROKERS=unix:$(drmqd_dir "$topic")/socket
        # The reader cannot be idle while this message does not fit into its pipe.
        printf '%0100000d\n' 1 | drmq-send "$topic"
        mkfifo "$dir/pipe"
        drmq-recv "$topic" -g g --no-commit --idle 1ms >"$dir/pipe" 2>"$dir/err" 3>&- &
        worker=$!
        workers+=("$worker")
        exec 5<"$dir/pipe"
        read -rn 1 _ <&5
        # The node stops when it has sent the part of the second message that fits into the socket.
        kill -STOP "$worker"
        printf '%04000000d\n' 2 | drmq-send "$topic"
        drmqctl groups describe g >/dev/null
        kill -STOP "$node"
        cat <&5 >"$dir/out" 3>&- &
        exec 5<&-
        kill -CONT "$worker"
        wait_until has_lines "$dir/out" 1
        # The idle time passes meanwhile, so the reader's check is waiting when the node continues.
        run_timeout drmq-recv "$topic" --timeout 200ms
        kill -CONT "$node"
        worker_exits 0
        wait $!
        [ "$(wc -l <"$dir/out")" = 2 ]
}

@test "--idle --no-commit fails if unacknowledged messages hold back others" {
        seq 5 | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g --no-commit --take 4 --idle 100ms
        expect 7
        prints "$(seq 4)"
        says 'More messages are waiting'
}

@test "--idle receives what a node has when it returns after the idle time" {
        start_receivers "$topic" --idle 1s
        kill -STOP "${workers[@]}"
        stop_drmqd "$topic"
        start_drmqd_as "$topic"
        drmq-send "$topic" second
        stop_drmqd "$topic"
        kill -CONT "${workers[@]}"
        # This receiver gives up when the idle time of the others has passed.
        run_timeout drmq-recv "$topic" --timeout 1s
        expect 5
        start_drmqd_as "$topic"
        for i in "${!modes[@]}"; do
                worker=${workers[i]}
                worker_exits 0
                grep -q second "$dir/$topic-$i"
        done
}
