#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Fetch sessions, for Kafka clients and for native readers.
# shellcheck disable=SC2317 # wait_until calls the functions that tests define

load ../lib/drmq
load kafka

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        started=()
        start_kafka_node
        drmqctl topics create t --partitions 20
}
teardown() {
        kill "${started[@]}" 2>/dev/null || true
        stop_drmqd
        [ ! -e "$(drmqd_dir target)" ] || stop_drmqd target
        rm -rf "$(drmqd_dir)" "$(drmqd_dir target)"
}

add_users() {
        (umask 077 && echo long-password >password)
        for user in anna ben; do
                drmqctl users add "$user" --password-file password
                drmqctl acl allow "$user" read --topic t
        done
}

# A waiting fetch takes over 100 bytes for each partition that it visits.
visits_few() {
        drmqctl metrics | awk '$1 == "drmq_polls_used_bytes" { few = $2 > 0 && $2 < 10000 } END { exit !few }'
}

# check_reader COMMAND... runs a reader of the topic "wide".
check_reader() {
        "$@" >received 3>&- &
        started+=($!)
        for i in $(seq 6); do
                drmq-send wide --partition $((i % 4 * 50)) "$i"
                wait_until has_lines received "$i"
        done
        wait_until visits_few
        seq 7 3000 | drmq-send wide
        wait_until has_lines received 3000
        sort -n received | cmp - <(seq 3000)
}

check_mirror() { # SCHEME
        local target mirror

        start_drmqd_as target
        target=unix:$(drmqd_dir target)/socket
        mirror=(drmq-mirror --from "$1://$KAFKA" -b "$target" --topics wide --groups '!*')
        drmqctl topics create wide --partitions 200
        "${mirror[@]}" -e
        "${mirror[@]}" 3>&- &
        started+=($!)
        check_reader drmq-recv -b "$target" wide --from beginning
}

@test "an incremental fetch lists only the partitions that have changed" {
        py_case fetch_sessions changes
}

@test "a session passes expired messages" {
        py_case fetch_sessions gaps
}

@test "a partition whose large batch was left out keeps its place" {
        py_case fetch_sessions large_batches
}

@test "during a split, a fetch reports no high watermark that it does not know" {
        py_case fetch_sessions splits
}

@test "no message is missed while partitions enter and leave a session" {
        py_case fetch_sessions random_steps
}

@test "a session serves only its user, and ends with the right to read" {
        add_users
        py_case fetch_sessions rights
}

@test "one user cannot use up the sessions" {
        add_users
        py_case fetch_sessions limit
}

@test "a standalone consumer visits only partitions with news" {
        drmqctl topics create wide --partitions 200
        check_reader drmq-recv wide --from beginning
}

@test "a group member visits only partitions with news" {
        drmqctl topics create wide --partitions 200
        check_reader drmq-recv wide -g g
}

@test "a native mirror visits only partitions with news" {
        check_mirror drmq
}

@test "a Kafka mirror visits only partitions with news" {
        check_mirror kafka
}
