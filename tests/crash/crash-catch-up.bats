#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# A replica of a real daemon that was away for long is sent what it lacks. One whose disk has rotted is sent the files of
# the log, by itself, while the others go on; cut and killed on the way, it goes on where it was.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }
teardown() {
        cluster_load_kill
        cluster_teardown
}

# Small segments: a few MB are many files; and little in memory, so that they are what is sent.
start() {
        cluster_start 3 --set log.segment_size=1M --set limits.tail_bytes=1M "$@"
        follower=$(cluster_follower 1)
}

# So many numbers, on two disks of three, while the third one rots: the header of a group write, for a bad entry would be
# put back by itself.
leave_behind() { # NODE N [HAD]
        local had=${3:-1000}

        seq "$had" | drmq-send numbers
        cluster_wait_healthy
        seq 200000 | drmq-send others
        cluster_wait_healthy
        cluster_kill "$1"
        rot "$(newest_file "$1")" 4100
        seq $((had + 1)) "$2" | drmq-send numbers --timeout 60s
}

rot() { # FILE POSITION
        printf 'rot' | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}

was_sent_files() { # NODE [TIMES]
        [ "$(grep -c 'finished catch-up from node' "$cluster/$1/log")" -ge "${2:-1}" ]
}

# Either way: by files, or by the entries that were hit.
was_helped() { # NODE TIMES
        [ "$(grep -c 'finished catch-up from node\|has been repaired from another replica' "$cluster/$1/log")" -ge "$2" ]
}

was_mended() { # NODE
        grep -q 'has been repaired from another replica' "$cluster/$1/log"
}

newest_file() { # NODE
        find "$(cluster_data "$1")/shard-1" -maxdepth 1 -name '*.log' | sort | tail -n 1
}

@test "a node that was away for long is sent entries, and has every message" {
        start
        cluster_kill "$follower"
        seq 1000000 | drmq-send numbers --timeout 60s
        cluster_node_start "$follower"
        cluster_wait_healthy
        cluster_check_numbers numbers 1000000
        run -1 was_sent_files "$follower"
}

@test "a node that was away for long, and has rotted, is sent files, and has every message" {
        start
        leave_behind "$follower" 1000000
        cluster_node_start "$follower"
        cluster_until 60 was_sent_files "$follower"
        cluster_wait_healthy
        cluster_check_numbers numbers 1000000
        [ ! -e "$(cluster_data "$follower")/shard-1/incoming" ]

        # And what comes afterwards, as usual.
        seq 1000001 1001000 | drmq-send numbers
        cluster_wait_healthy
        cluster_check_numbers numbers 1001000
}

@test "killed again and again while it is sent files, it goes on where it was" {
        start --set cluster.catch_up_bytes_per_second=4M
        leave_behind "$follower" 2000000
        local _

        for _ in 1 2 3 4; do
                cluster_node_start "$follower"
                cluster_until 60 test -e "$(cluster_data "$follower")/shard-1/incoming/received"
                cluster_until 60 received_more "$follower"
                cluster_kill "$follower"
        done
        [ -z "${began_anew:-}" ]
        cluster_node_start "$follower"
        cluster_until 120 was_sent_files "$follower"
        cluster_wait_healthy
        cluster_check_numbers numbers 2000000
}

# Another chunk is there, or all are. Each has a row in that file: who begins anew has fewer of them than before.
received_more() { # NODE
        local n

        n=$(stat -c %s "$(cluster_data "$1")/shard-1/incoming/received") || return 0
        [ "$n" -ge "${received:-0}" ] || began_anew=yes
        [ "$n" -gt "${received:-0}" ] && received=$n
}

@test "while it is sent files it is read from: what it has had, and through it everything" {
        local address

        start --set cluster.catch_up_bytes_per_second=2M
        leave_behind "$follower" 2000000 100000
        cluster_node_start "$follower"
        cluster_until 60 test -e "$(cluster_data "$follower")/shard-1/incoming/received"
        address=$(cluster_address "$follower")
        timeout 60 drmq-recv numbers -n 100000 --read-from "$follower" -b "$address" | cmp - <(seq 100000)
        timeout 60 drmq-recv numbers -e -b "$address" | cmp - <(seq 2000000)
        # All that was before it had them.
        run -1 was_sent_files "$follower"
        cluster_until 120 was_sent_files "$follower"
        cluster_wait_healthy
        cluster_check_numbers numbers 2000000
}

@test "a leader that is killed while it sends is followed by the next one" {
        start --set cluster.catch_up_bytes_per_second=4M
        leave_behind "$follower" 1000000
        cluster_node_start "$follower"
        cluster_until 60 test -e "$(cluster_data "$follower")/shard-1/incoming/received"
        local leader
        leader=$(cluster_leader 1)
        cluster_kill "$leader"
        cluster_wait_leader 1 "$leader"
        cluster_node_start "$leader"
        cluster_wait_healthy 120
        cluster_check_numbers numbers 1000000
}

@test "a disk that rots on one node is mended by the others, whatever was hit" {
        start --set log.sector_size=512 # the positions below assume no padding
        seq 100000 | drmq-send numbers
        cluster_wait_healthy
        local n=1 at file

        # In a group write, in its header, in the header of the file.
        for at in 5000 4100 30; do
                cluster_kill "$follower" TERM
                file=$(newest_file "$follower")
                rot "$file" "$at"
                seq $((100000 + n)) $((100000 + n)) | drmq-send numbers
                cluster_node_start "$follower"
                cluster_until 60 was_helped "$follower" "$n"
                cluster_wait_healthy
                cluster_check_numbers numbers $((100000 + n))
                n=$((n + 1))
        done
        # Nothing of it is left, and where the header of a file was hit, one entry was not enough.
        was_sent_files "$follower"
        cluster_kill "$follower" TERM
        drmqctl log verify "$(cluster_data "$follower")"
}

@test "what rots under a running node is read elsewhere meanwhile, and mended" {
        local leader victim file brokers out=$BATS_TEST_TMPDIR/out

        start
        seq 300000 | drmq-send numbers
        cluster_wait_healthy
        leader=$(cluster_leader 1)

        # In a file that nobody writes any more, first a follower's, then the leader's.
        for victim in "$follower" "$leader"; do
                # A fixed position could hit padding, which nobody reads.
                file=$(grep -al 23456 "$(cluster_data "$victim")"/shard-1/*.log | head -n 1)
                rot "$file" "$(LC_ALL=C grep -abo 23456 "$file" | sed -n '1s/:.*//p')"
                brokers=$(cluster_address "$victim")
                drmq-recv numbers -e -b "$brokers" >"$out"
                cmp "$out" <(seq 300000)
                drmq-recv numbers -e -b "$brokers" --read-from "$victim" >"$out"
                cmp "$out" <(seq 300000)
                cluster_until 60 was_mended "$victim"
                cluster_wait_healthy
                cluster_kill "$victim" TERM
                drmqctl log verify "$(cluster_data "$victim")"
                cluster_node_start "$victim"
                cluster_wait_healthy
        done
}

@test "the others go on under load while one is sent files" {
        start --set cluster.catch_up_bytes_per_second=2M
        leave_behind "$follower" 1000000
        cluster_load_start load --rate 10000
        cluster_node_start "$follower"
        cluster_until 60 test -e "$(cluster_data "$follower")/shard-1/incoming/received"
        cluster_wait_acked 10000
        # All that was before it had them.
        run -1 was_sent_files "$follower"
        cluster_until 120 was_sent_files "$follower"
        cluster_wait_acked 1000
        cluster_load_stop
        cluster_wait_healthy
        cluster_check_numbers numbers 1000000
        cluster_check_prefix load "$(cluster_acked)"
}
