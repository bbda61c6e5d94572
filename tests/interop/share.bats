#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The share consumer of librdkafka 2.16 against three nodes.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cluster_start 3
        clients=()
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        kill -KILL "${clients[@]}" 2>/dev/null || true
        cluster_teardown
}

# start_consumer MODE writes the file MODE.out.
start_consumer() {
        python3 "$BATS_TEST_DIRNAME/share_consumer.py" "$BATS_TEST_DIRNAME/../../build/interop/lib/librdkafka.so" \
                "$DRMQ_BROKERS" workers jobs "$1" >"$1.out" 3>&- &
        clients+=($!)
}
stop_clients() {
        kill "${clients[@]}"
        for pid in "${clients[@]}"; do wait "$pid"; done
}
received() { cat ./*.out | cut -d' ' -f1; }
has_received() { [ "$(received | sort -u | wc -l)" -ge "$1" ]; }
has_dead_letters() { [ "$(drmq-recv dlq.workers.jobs -e | sort | xargs)" = "$1" ]; }
is_finished() { [ -z "$(drmq-recv jobs -g workers --peek -e)" ]; }

@test "a share consumer gets each message once, from every shard" {
        drmqctl shards add --replicas 1
        drmqctl topics create jobs --partitions 6
        seq 20000 | kcat -P -b "$DRMQ_BROKERS" -t jobs -z zstd -X sticky.partitioning.linger.ms=0
        start_consumer implicit
        cluster_until 60 has_received 20000
        stop_clients
        sort -n implicit.out | diff - <(seq -f '%g 1' 20000)
        is_finished
}

@test "a released message comes back until it is a dead letter, and a rejected one is one at once" {
        drmqctl topics create jobs
        drmq-recv jobs -g workers --tries 3 --backoff 100ms -e
        drmq-send jobs release accept reject
        start_consumer explicit
        cluster_until 60 has_dead_letters "reject release"
        stop_clients
        [ "$(sort explicit.out | xargs)" = "accept 1 reject 1 release 1 release 2 release 3" ]
        is_finished
}

# Sends messages until each client has got more of them.
all_make_progress() {
        local file
        local -A before

        for file in *.out; do before[$file]=$(wc -l <"$file"); done
        for file in *.out; do cluster_until 60 send_until_longer "$file" "${before[$file]}"; done
}
send_until_longer() { # FILE LINES
        seq $((sent + 1)) $((sent + 20)) | drmq-send jobs
        sent=$((sent + 20))
        [ "$(wc -l <"$1")" -gt "$2" ]
}

@test "share consumers and drmq-recv --exec work off one queue while leaders are killed" {
        drmqctl topics create jobs --partitions 2
        touch implicit.out explicit.out native.out
        start_consumer implicit
        start_consumer explicit
        # shellcheck disable=SC2016 # for the command's shell
        drmq-recv jobs -g workers --exec 'echo "$(cat)" >>native.out' 3>&- &
        clients+=($!)
        sent=0
        all_make_progress
        for shard in 1 0; do
                cluster_wait_healthy
                leader=$(cluster_leader "$shard")
                cluster_kill "$leader" KILL
                all_make_progress
                cluster_node_start "$leader"
        done
        cluster_until 60 is_finished
        stop_clients
        received | sort -nu | diff - <(seq "$sent")
}
