#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A node can go back to the release while its feature level is pinned, and the release's tools read what it stores.
# fixtures.bats covers the other direction.

load upgrade

pinned=(--set "cluster.feature_level=$release_level")

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        end_transaction KILL
        stop_gateway
        stop_gateway tcp-gateway
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
}

@test "the release has its fixtures" {
        [ "$(<"$BATS_TEST_DIRNAME/../golden/releases/$(version_of "$DRMQ_RELEASE")/level")" = "$release_level" ]
}

@test "the release runs on what the current build wrote at the release's feature level, after a kill and after a stop" {
        mapfile -t parts < <(parts_at "$release_level")
        start_node "$node" --set node.rack=r1 "${pinned[@]}"
        start_gateway
        for_parts fill "${parts[@]}"
        stop_gateway
        old for_parts show "${parts[@]}" >expected
        wait_until kill_with_journal "$node"
        cp -a "$data" killed
        start_node "$node" --set node.rack=r1 "${pinned[@]}"
        stop_drmqd "$node"
        mv "$data" stopped

        for copy in killed stopped; do
                mv "$copy" "$data"
                old drmqctl log verify "$data"
                old start_node "$node" --set node.rack=r1
                old has_state expected "${parts[@]}"
                [ "$(log_end load)" = "$(<sent)" ]
                old start_gateway
                old for_parts check "${parts[@]}"
                stop_gateway
                stop_drmqd "$node"
                rm -r "$data"
        done
}

@test "a time that the release stored without a unit keeps its meaning, also in an export" {
        old start_node "$node"
        old drmqctl config set log.max_age 86400
        old drmqctl config set topics.partitions 2
        stop_drmqd "$node"
        start_node "$node"
        [ "$(drmqctl config show log.max_age | cut -f 2)" = 1d ]
        drmqctl export >cluster.conf
        grep -x 'log.max_age = 86400s' cluster.conf
        grep -x 'topics.partitions = 2' cluster.conf
        drmqctl apply --dry-run cluster.conf
        drmqctl config unset log.max_age
        drmqctl apply cluster.conf
        [ "$(drmqctl config show log.max_age | cut -f 2)" = 1d ]
}

@test "the released tools read and back up a current directory, and restore its backups" {
        start_node "$node" "${pinned[@]}"
        fill_messages
        contents >expected
        drmq-snapshot create --to current.tar.zst
        old drmq-snapshot create --to running.tar.zst
        stop_drmqd "$node"
        old contents --dir "$data" | cmp - expected
        old drmq-snapshot create --dir "$data" --to stopped.tar.zst

        for archive in current running stopped; do
                rm -r "$data"
                drmq-snapshot verify "$archive.tar.zst"
                old drmq-snapshot restore "$archive.tar.zst" --data-dir "$data"
                old start_node "$node"
                old contents | cmp - expected
                stop_drmqd "$node"
        done
}

@test "the release runs on cold data that the current build wrote" {
        mkdir bucket
        start_node "$node" --set "cold.url=file://$PWD/bucket" "${pinned[@]}"
        drmqctl topics create events --local-retention 1s
        seq 100 | drmq-send events
        drmqctl cold flush --wait
        drmqctl clean --wait
        stop_drmqd "$node"

        old start_node "$node" --set "cold.url=file://$PWD/bucket"
        seq 101 200 | old drmq-send events
        old drmqctl cold flush --wait
        old all_of events | cmp - <(seq 200)
}

@test "without the pin, the release opens the directory only if the feature level is still its own" {
        old start_node "$node"
        seq 100 | old drmq-send numbers
        stop_drmqd "$node"
        start_node "$node"
        wait_until is_at_level "$current_level"
        stop_drmqd "$node"

        if ((current_level > release_level)); then
                run -78 old timeout 20 drmqd --data-dir "$data" --port 0
                [[ $output == *"feature level $current_level"* ]]
                start_node "$node"
        else
                old start_node "$node"
        fi
        all_of numbers | cmp - <(seq 100)
}
