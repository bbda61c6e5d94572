#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# node.io_threads. The TLS, quota and kill -9 suites also run with the threads.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd --set node.io_threads=2 --set limits.request_bytes=17M; }
teardown_file() { stop_drmqd; }
teardown() {
        [ -z "${child:-}" ] || kill -KILL "$child" 2>/dev/null || true
        [ ! -e "$(drmqd_dir own)/pid" ] || stop_drmqd own
}

metric_is() { # NAME VALUE
        drmqctl metrics | grep -qx "$1 $2"
}

@test "the threads serve clients, and none is used without the key" {
        [ "$(cat "/proc/$(cat "$(drmqd_dir)/pid")"/task/*/comm | grep -cx drmq-io)" = 2 ]
        drmq-send "$topic" one
        drmq-recv "$topic" -n 2 >"$BATS_TEST_TMPDIR/out" 3>&- &
        child=$!
        wait_until grep -q one "$BATS_TEST_TMPDIR/out"
        drmqctl metrics | grep '^drmq_io_thread_connections [2-9]'
        drmq-send "$topic" two
        wait "$child"
        wait_until metric_is drmq_io_thread_connections 1

        start_drmqd_as own
        drmqctl -b "unix:$(drmqd_dir own)/socket" metrics | grep -x 'drmq_io_thread_connections_total 0'
}

@test "large requests wait for their budget, and arrive intact" {
        local in=$BATS_TEST_TMPDIR/in senders=() i

        { head -c 10000000 /dev/urandom | base64 -w 7000000 && seq 50000; } >"$in"
        for i in 1 2 3; do
                drmq-send "$topic-$i" <"$in" 3>&- &
                senders+=("$!")
        done
        for i in 1 2 3; do
                wait "${senders[i - 1]}"
                drmq-recv "$topic-$i" -e | cmp - "$in"
        done
}

own_has() { # PATTERN
        drmqctl -b "unix:$(drmqd_dir own)/socket" metrics | grep -q "^$1"
}

@test "a reader that takes nothing is disconnected, and its budget comes back" {
        local own=(-b "unix:$(drmqd_dir own)/socket") id

        start_drmqd_as own --set node.io_threads=1 --set limits.idle=2s
        head -c 6000000 /dev/urandom | base64 -w 0 | drmq-send "${own[@]}" "$topic"
        id=$(drmqctl "${own[@]}" topics describe "$topic" --json | jq '.partitions[0].id')
        "$BATS_TEST_DIRNAME/../../lib/hostile.pl" "$(cat "$(drmqd_dir own)/address")" deaf "$id" 3>&- &
        child=$!
        wait_until own_has 'drmq_connections_ended_total{cause="unread"} [1-9]'
        own_has 'drmq_fetches_used_bytes 0'
}

@test "a client cannot turn its connection into a link" {
        [ "$(timeout 60 "$BATS_TEST_DIRNAME/../../lib/hostile.pl" "$(cat "$(drmqd_dir)/address")" late-hello)" = ended ]
        drmqctl status
}

@test "a node stops cleanly while a client waits" {
        start_drmqd_as own --set node.io_threads=1
        drmq-send -b "unix:$(drmqd_dir own)/socket" "$topic" one
        drmq-recv -b "unix:$(drmqd_dir own)/socket" "$topic" >"$BATS_TEST_TMPDIR/out" 2>&1 3>&- &
        child=$!
        wait_until grep -q one "$BATS_TEST_TMPDIR/out"
        stop_drmqd own
        start_drmqd_as own
        grep 'startup replayed 0 entries' "$(drmqd_dir own)/log"
}

@test "a bad value, and threads that cannot be started, are errors" {
        local value

        for value in -1 65 many; do
                run drmqd --check-config --set "node.io_threads=$value"
                [ "$status" -ne 0 ]
                [[ $output == *"node.io_threads"*"from 0 to 64"* ]]
        done

        # Each thread needs three descriptors.
        XDG_RUNTIME_DIR=$BATS_TEST_TMPDIR run timeout 20 prlimit --nofile=128 drmqd --data-dir "$BATS_TEST_TMPDIR/data" --port 0 \
                --set node.io_threads=64
        [ "$status" -eq 71 ]
        [[ $output == *"Cannot start the I/O threads (node.io_threads): Too many open files"* ]]
}
