#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka requests cannot take unlimited memory, or keep a node from serving other clients.

load ../lib/drmq
load ../lib/cluster
load kafka

# AddressSanitizer holds back freed memory, by default 256 MiB of it.
export ASAN_OPTIONS=quarantine_size_mb=8

setup() { cluster_setup; }
teardown() { cluster_teardown; }

start_nodes() { # COUNT
        cluster_start "$1"
        export KAFKA=$DRMQ_BROKERS
}

@test "responses that clients do not read take limited memory" {
        start_nodes 1
        py_case limits unread_responses "$(cluster_pid 1)"
}

@test "requests that wait for a shard take limited memory" {
        start_nodes 3
        drmqctl shards add --replicas 1
        cluster_keep_leaders 2
        other=$(cluster_leader 2)
        node=$((other % 3 + 1))
        for shard in 0 1; do drmqctl transfer-leader "$shard" --to "$node"; done
        drmqctl topics create t --partitions 2
        cluster_kill "$other" KILL
        KAFKA=$(cluster_address "$node") py_case limits repeated_offsets t "$(cluster_pid "$node")"
}

@test "a request that names very many groups does not hold up other clients" {
        start_nodes 1
        drmqctl topics create wide --partitions 10000
        py_case limits many_groups
}

@test "the size of a request bounds its response, however often it repeats a name" {
        start_nodes 1
        drmqctl topics create wide --partitions 1000
        py_case limits response_sizes wide
}

@test "one request makes a node decompress only so much, and the rest can be retried" {
        start_nodes 1
        drmqctl topics create table --partitions 100 --cleanup compact
        py_case limits inflating_batches table
}

@test "a search by time in batches that inflate does not hold up other reads" {
        start_nodes 1
        drmqctl topics create large
        drmqctl config set topics.verify_compressed no
        py_case limits store_inflating large
        py_case limits long_searches large
}

@test "reading the keys of batches that inflate does not hold up other groups" {
        start_nodes 1
        drmqctl topics create large small
        drmqctl config set topics.verify_compressed no
        py_case limits store_inflating large
        drmq-send small -k key v
        for topic in large small; do
                timeout 30 drmq-recv "$topic" -g "$topic" --per-key 1 -n 1 >/dev/null
        done
}

@test "the batches after a retriable rejection get a retriable error" {
        cluster_start 1 --set log.segment_size=1M --set log.max_bytes=3M
        drmqctl topics create kept --retention forever
        KAFKA=$DRMQ_BROKERS py_case messages behind_a_rejection kept
}

@test "clients that fill limits.connections keep out neither the owner, health checks nor nodes" {
        cluster_start 3 --set limits.connections=8
        export KAFKA=$DRMQ_BROKERS
        cluster_kill 1 TERM
        cluster_node_start 1 --set limits.connections=8 --peers "$(cluster_peers_of 1)" \
                --listen "unix:$BATS_TEST_TMPDIR/socket"
        cluster_wait_healthy
        cluster_kill 3 TERM
        mkfifo "$BATS_TEST_TMPDIR/hold"
        py_case limits fill_connections "$(cluster_address 1)" "$(cluster_address 2)" \
                <"$BATS_TEST_TMPDIR/hold" >"$BATS_TEST_TMPDIR/full" 3>&- &
        crowd=$!
        exec {hold}<>"$BATS_TEST_TMPDIR/hold"
        wait_until test -s "$BATS_TEST_TMPDIR/full"

        run drmqctl -b "$(cluster_address 1)" --timeout 300ms whoami
        [ "$status" -ne 0 ]
        drmqctl -b "unix:$BATS_TEST_TMPDIR/socket" whoami
        [ "$(curl -s --noproxy '*' -m 30 -o /dev/null -w '%{http_code}' "http://$(cluster_address 1)/health")" != 000 ]
        cluster_node_start 3
        wait_until curl -sf --noproxy '*' -m 30 "http://$(cluster_address 3)/health"

        echo >&"$hold"
        wait "$crowd"
}

@test "a message over 16 MiB is too large, and does not harm the small ones" {
        cluster_start 1 --set node.io_threads=1
        export KAFKA=$DRMQ_BROKERS
        cd "$BATS_TEST_TMPDIR"
        run --separate-stderr drmqctl topics create t --partitions 3 --max-message-bytes 50M
        expect 0
        says 'max-message-bytes is above 8M'
        grep 'Topic t: max-message-bytes is above 8M' "$(cluster_node_dir 1)/log"
        py_case limits oversized_requests t

        head -c 20000000 /dev/zero >large
        echo -n small >small
        for idempotent in false true; do
                run kc -E -P -t "$idempotent" -p 0 -X message.max.bytes=50000000 -X "enable.idempotence=$idempotent" large small small
                [[ $output == *'Message size too large'* ]]
                [ "$(drmq-recv "$idempotent" -e | paste -sd ' ')" = 'small small' ]
        done
}

@test "a full topic gives a producer an error" {
        start_nodes 1
        drmqctl topics create t --max-partition-bytes 1K
        printf '%2000s\n' '' | kc -P -t t
        run kc -P -t t -X enable.idempotence=true <<<late
        [[ $output == *'Policy violation'* ]]
        [ "$(drmq-recv t -e | wc -l)" = 1 ]
}
