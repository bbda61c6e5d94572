#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Every kind of file of one node of three is damaged, cut or lost. What others have is mended by itself; where the node's own
# word is gone it stops, says so, and deletes nothing; the others go on; and with an empty directory it comes back.

load ../lib/drmq
load ../lib/cluster

setup_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_setup
        cluster_start 3 --set log.segment_size=1M --set log.checkpoint_size=1M
        seq 300000 | drmq-send numbers
        cluster_wait_healthy
}
teardown_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_teardown
}

# The node is stopped in good order: its files are all that is wrong with it.
setup() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_wait_healthy 60
        # What is in the newest file of the log.
        seq 10 | drmq-send "newest-$BATS_TEST_NUMBER"
        cluster_check_numbers "newest-$BATS_TEST_NUMBER" 10
        node=$(cluster_follower 1)
        data=$(cluster_data "$node")
        cluster_kill "$node" TERM
        rm -rf "$BATS_TEST_TMPDIR/whole"
        cp -a "$data" "$BATS_TEST_TMPDIR/whole"
}
teardown() {
        cluster_is_up "$node" || cluster_node_start "$node"
}

flip() { # OFFSET FILE...
        local at=$1 file
        shift

        for file; do
                [ -s "$file" ]
                printf 'rot' | dd of="$file" bs=1 seek="$at" conv=notrunc status=none
        done
}
first() { find "$data/shard-1" -maxdepth 1 -name "*.$1" | sort | head -n 1; }
last() { find "$data/shard-1" -maxdepth 1 -name "*.$1" | sort | tail -n 1; }

comes_back() {
        cluster_node_start "$node"
        cluster_wait_healthy 60
        cluster_check_numbers numbers 300000
        drmq-recv numbers -e --read-from "$node" | cmp - <(seq 300000)
}
is_whole() {
        cluster_kill "$node" TERM
        drmqctl log verify "$data"
}

@test "one copy of two, checkpoints and index files: mended from what is there" {
        flip 40 "$data/node"
        flip 20 "$data"/shard-{0,1}/hardstate
        flip 60 "$data"/shard-1/checkpoint-*
        flip 10 "$data"/shard-1/*.idx
        comes_back
        grep -q 'Skipped [0-9]* corrupt checkpoint(s) of shard 1\b' "$cluster/$node/log"
        grep -q 'One copy of the hard state of shard 0 was repaired from the other copy' "$cluster/$node/log"
}

@test "checkpoints are gone, and a file of the log is cut: mended by the others" {
        rm "$data"/shard-1/checkpoint-*
        truncate -s 300000 "$(first log)"
        comes_back
        is_whole
}

@test "the first file of the log is gone: mended by the others" {
        rm "$(first log)"
        comes_back
        is_whole
        grep -qE 'a (segment )?file is missing' "$cluster/$node/log"
}

# What it had promised to others stands there: to begin without it would break its word.
@test "its identity, its votes, the end of its log, a shard: it stops, and deletes nothing" {
        local what

        for what in 'rm "$data/node"' 'head -c 8192 /dev/urandom >"$data/node"' 'rm "$data/shard-1/hardstate"' \
                'head -c 8192 /dev/urandom >"$data/shard-0/hardstate"' 'rm "$(last log)"' 'rm -r "$data/shard-1"' \
                'rm -r "$data/shard-0"'; do
                echo "$what"
                eval "$what"
                find "$data" -type f ! -name lock ! -name next.new -exec sha256sum {} + | sort >"$BATS_TEST_TMPDIR/before"
                mapfile -t options <"$cluster/$node/options"
                XDG_RUNTIME_DIR=$cluster/$node run_timeout drmqd --node "$(cluster_name "$node")" --node-id "$node" --data-dir "$data" \
                        --port "$(cat "$cluster/$node/port")" "${options[@]}"
                expect 65
                says 'to restore the node from the other nodes, start it with an empty data directory'
                # An empty file may have been begun; all that was there is there. next.new holds only preallocated space.
                find "$data" -type f ! -name lock ! -name next.new -exec sha256sum {} + | sort >"$BATS_TEST_TMPDIR/after"
                [ -z "$(comm -23 "$BATS_TEST_TMPDIR/before" "$BATS_TEST_TMPDIR/after")" ]
                rm -rf "$data"
                cp -a "$BATS_TEST_TMPDIR/whole" "$data"
        done
        # The others have gone on.
        seq 10 | drmq-send "meanwhile-$node"
        # As the message says.
        cluster_wipe "$node"
        comes_back
        is_whole
}
