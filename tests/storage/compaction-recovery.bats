#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Backups, salvage and repair of a compacted topic. A deleted key must not come back through any of them.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        cluster_teardown
}

shard() { echo "$(cluster_data "$1")/shard-1"; }

contents() { # [OPTION OF drmq-recv]...
        all_of prices -f '%o %k:%v\n' "$@"
}

holds() { # TEXT [OPTION OF drmq-recv]...
        [ "$(contents "${@:2}")" = "$1" ]
}

is_in_one_file() { file=$(grep -lsF "$2" "$(shard "$1")"/*.{pack,seg}); [ -f "$file" ]; }

# Changes the first byte of the text in the node's store, once the cleaner has unlinked its older copies.
corrupt() { # NODE TEXT
        local file

        wait_until is_in_one_file "$@"
        printf X | dd of="$file" bs=1 conv=notrunc status=none seek="$(grep -abo "$2" "$file" | cut -d : -f 1)"
}

has_repaired() { # NUMBER OF NODES
        drmqctl scrub status --json 2>/dev/null |
                jq -es "all(.corrupt == 0) and (map(select(.repaired > 0)) | length == $1)" >/dev/null
}

# Offsets 0 to 6. Compaction leaves a gap inside the first batch, and removes the second and the tombstone.
compacted=$'1 first:ONLY\n4 dying:DOOMED\n6 hot:LATEST'
fill() {
        drmqctl topics create prices --cleanup compact --tombstone-retention 1s
        drmq-send prices -K : gone:SECRET first:ONLY hot:1
        drmq-send prices -K : hot:2
        drmq-send prices -K : dying:DOOMED
        drmq-send prices -k gone --tombstone
        drmq-send prices -K : hot:LATEST
}

# Leaves node 1 running with one tombstone dropped, and another one in the log whose value is in the store.
dirty=$compacted$'\n7 dying:'
fill_single() {
        cluster_start 1 --set log.clean_within=1s
        fill
        wait_until holds "$compacted"
        cluster_kill 1 TERM
        cluster_node_start 1 --set log.clean_within=1h
        cluster_wait_healthy
        drmq-send prices -k dying --tombstone
}

# Starts node 1 on this directory, and checks that compaction goes on from where it was.
resumes() { # DIR
        drmqctl log verify "$1"
        holds "$dirty" --dir "$1"
        run ! grep -rq SECRET "$1"

        cluster_wipe 1
        mv "$1" "$(cluster_data 1)"
        cluster_node_start 1 --set log.clean_within=1s
        cluster_wait_healthy
        [ "$(drmq-send prices -k hot --offsets NEWER)" = $'prices\t0\t8' ]
        wait_until holds $'1 first:ONLY\n8 hot:NEWER'
        holds $'1 first:ONLY\n8 hot:NEWER' -g workers
        counts() { [ "$(drmqctl topics describe prices --json | jq .live_messages)" -eq 2 ]; }
        wait_until counts
        cluster_kill 1 TERM
        drmqctl log verify "$(cluster_data 1)"
}

@test "a compacted topic is restored from a backup, and compaction continues" {
        fill_single
        drmq-snapshot create --to online.tar.zst
        cluster_kill 1 TERM
        drmq-snapshot create --dir "$(cluster_data 1)" --to offline.tar.zst
        for name in offline online; do
                drmq-snapshot verify "$name.tar.zst"
                drmq-snapshot restore "$name.tar.zst" --data-dir "$name"
        done
        holds "$dirty" --dir offline
        resumes online
}

@test "salvage takes no removed message for a lost one, and brings no deleted key back" {
        fill_single
        cluster_kill 1 TERM
        data=$(cluster_data 1)
        drmqctl log verify "$data"
        holds "$dirty" --dir "$data"
        holds $'4 dying:DOOMED\n6 hot:LATEST\n7 dying:' --dir "$data" --from 2
        drmqctl log salvage "$data" --to intact

        for name in manifest checkpoint; do
                rm "$(shard 1)/$name"*
                run_timeout drmqctl log salvage "$data" --to "without-$name"
                expect 0 # the offsets of the store and the log adjoin, so nothing is missing
                holds "$dirty" --dir "without-$name"
        done
        resumes intact
}

@test "salvage warns that a loss in a compacted topic may uncover older values" {
        fill_single
        cluster_kill 1 TERM
        corrupt 1 LATEST
        run_timeout drmqctl log salvage "$(cluster_data 1)" --to rescued
        expect 7
        says 'offsets 6 to 6 are lost'
        says 'deleted key'
        holds $'1 first:ONLY\n4 dying:DOOMED\n7 dying:' --dir rescued
}

@test "corrupt and missing packs of a compacted topic are repaired" {
        cluster_start 3 --set log.clean_within=1s
        fill
        for node in 1 2 3; do wait_until holds "$compacted" --read-from "$node"; done
        drmqctl clean --wait

        corrupt 1 ONLY
        corrupt 2 LATEST
        rm "$(shard 3)"/*.pack
        drmqctl scrub start || true
        wait_until has_repaired 3
        for node in 1 2 3; do holds "$compacted" --read-from "$node"; done
}

# Changes the last row of the pack that has the text. One extent and the trailer follow that row, with 80 bytes each.
corrupt_row() { # NODE TEXT
        local file

        wait_until is_in_one_file "$@"
        file=${file%.*}.pack
        printf XXXX | dd of="$file" bs=1 conv=notrunc status=none seek=$(($(stat -c %s "$file") - 200))
        run ! drmqctl log verify "$(cluster_data "$1")"
        [[ $output == *'the rows are corrupt'* ]]
}

repairs_received_pack() { # corrupt|corrupt_row
        cluster_start 3 --set log.clean_within=1s
        cluster_keep_leaders 1
        leader=$(cluster_leader 1) new=$(cluster_follower 1)
        fill
        for node in 1 2 3; do wait_until holds "$compacted" --read-from "$node"; done
        drmqctl clean --wait

        "$1" "$leader" ONLY
        cluster_kill "$new"
        cluster_wipe "$new"
        cluster_node_start "$new"
        # A reader of the running node would start the repair itself.
        wait_until holds "$compacted" --dir "$(cluster_data "$new")"
}

@test "a replica repairs a corrupt batch in a pack that it has received from the leader" { repairs_received_pack corrupt; }
@test "a replica repairs a corrupt row in a pack that it has received from the leader" { repairs_received_pack corrupt_row; }

@test "a deleted key does not come back through a repair from a replica that has not compacted" {
        cluster_start 3 --set log.clean_within=1s
        cluster_keep_leaders 1
        leader=$(cluster_leader 1) slow=$(cluster_follower 1)
        others=("$leader" $((6 - leader - slow)))

        # A directory with this name keeps the replica from writing a manifest, and so from compacting.
        mkdir "$(shard "$slow")/manifest.new"
        fill
        for node in "${others[@]}"; do wait_until holds "${compacted/6/$'5 gone:\n6'}" --read-from "$node"; done
        contents --read-from "$slow" | grep -qx '0 gone:SECRET'

        # Only the slow replica has the first batch now, and its copy has the deleted value.
        for node in "${others[@]}"; do corrupt "$node" ONLY; done
        drmqctl scrub start || true
        wait_until has_repaired 2

        rmdir "$(shard "$slow")/manifest.new"
        wait_until drmqctl clean --wait
        for node in 1 2 3; do wait_until holds "$compacted" --read-from "$node"; done
}
