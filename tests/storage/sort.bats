#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The cleaner sorts scattered data by partition. tests/unit/broker/test-broker-sort.c covers what it leaves alone.

load ../lib/drmq
load ../lib/cluster
load ../lib/sort

small=(--set log.segment_size=1M --set log.checkpoint_size=1M)

setup() {
        cluster_setup
}

teardown() {
        cluster_teardown
}

io_count() { awk -v name="$2:" '$1 == name { print $2 }' "/proc/$1/io"; } # PID FIELD

has_deferred() { (($(metric_sum drmq_sort_deferred_bytes) > 5000000)); }

has_removed_old_packs() { (($(find "$(cluster_data 1)/shard-1" -name '*.pack' | wc -l) == $(metric_sum drmq_store_packs))); }

@test "an idle node sorts its log, and one partition then costs few bytes from the disk" {
        cluster_start 1 --set log.segment_size=8M --set log.checkpoint_size=1M
        drmqctl config set log.sort no
        drmqctl topics create t --partitions 100
        send_scattered t 1 40000
        [ "$(metric_sum drmq_store_packs)" -eq 0 ]
        drmqctl config unset log.sort
        cluster_until 60 has_sorted_all
        cluster_until 60 has_removed_old_packs

        # The fetch continues into the open segment, which is never sorted. If that was written with direct I/O, it is not in the
        # page cache, so it is read first to keep it out of the measurement.
        segments=("$(cluster_data 1)"/shard-1/*.log)
        cat "${segments[-1]}" >/dev/null
        for file in "$(cluster_data 1)"/shard-1/*.pack; do
                dd if="$file" iflag=nocache count=0 status=none
        done
        before=$(io_count "$(cluster_pid 1)" read_bytes)
        n_bytes=$(drmq-recv t --partition 0 -n 200 | wc -c)
        n_read=$(($(io_count "$(cluster_pid 1)" read_bytes) - before))
        echo "$n_read bytes from the disk for $n_bytes"
        ((n_read < 4 * n_bytes))
        holds_scattered t 1 40000
}

@test "sorting does not start if its rows would make log.max_bytes delete messages" {
        cluster_start 1 "${small[@]}"
        drmqctl config set log.sort no
        drmqctl topics create t --partitions 20
        # Each change of the priority begins a batch.
        seq 0 59999 | awk '{ printf "{\"partition\":%d,\"priority\":%d,\"value\":\"x\"}\n", $1 % 20, $1 / 20 % 2 }' |
                drmq-send t --json
        drmqctl config set log.max_bytes "$(du -sb "$(cluster_data 1)/shard-1" | cut -f1)"
        drmqctl config unset log.sort
        [ "$(metric_sum drmq_sort_pending_bytes)" -eq 0 ]
        [ "$(metric_sum drmq_store_packs)" -eq 0 ]

        drmqctl config set log.max_bytes 1T
        send_scattered t 1 5000
        cluster_until 60 has_sorted_some
        [ "$(drmq-recv t -e | wc -l)" -eq 65000 ]
}

@test "--dir reads sorted packs in the same order and in large pieces" {
        local read=(drmq-recv t -e --dir "$(cluster_data 1)" -n 8000 -f '%p %o %v\n')

        cluster_start 1 "${small[@]}"
        drmqctl config set log.sort no
        drmqctl topics create t --partitions 100 --retention 30d
        for ((i = 0; i < 20000; i += 2000)); do send_scattered t $((i + 1)) $((i + 2000)); done
        cluster_until 60 has_deferred
        "${read[@]}" >"$cluster/before"

        drmqctl config unset log.sort
        cluster_until 60 has_sorted_all
        shell=$BASHPID # its counters include those of its finished children
        before=$(io_count "$shell" syscr)
        "${read[@]}" >"$cluster/after"
        (($(io_count "$shell" syscr) - before < 1000))
        cmp "$cluster/before" "$cluster/after"
        holds_scattered t 1 20000 --dir "$(cluster_data 1)"
}

@test "a follower catches up while the others sort, and sorted packs survive a split" {
        cluster_start 3 "${small[@]}" --set log.lag_bytes=2M
        drmqctl topics create t --partitions 40
        away=$(cluster_follower 1)
        cluster_kill "$away"
        send_scattered t 1 20000
        cluster_until 60 has_sorted_some -b "$(cluster_address "$(cluster_leader 1)")"
        cluster_node_start "$away" "${small[@]}"
        cluster_wait_healthy 60

        drmqctl shards split 1 t:{0..19}
        send_scattered t 20001 40000
        for node in 1 2 3; do
                cluster_until 60 has_sorted_all -b "$(cluster_address "$node")"
        done
        holds_scattered t 1 40000
        cluster_until 60 holds_scattered t 1 40000 --dir "$(cluster_data "$away")"
}
