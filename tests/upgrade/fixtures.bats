#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What each release has stored opens with the current build, is complete, and has its effect.

load fixtures
load ../lib/sort

stop_all() {
        stop_gateway
        stop_gateway tcp-gateway
        [ ! -e "$dir/pid" ] || stop_drmqd "$node" KILL
        cluster_teardown
}

teardown() { stop_all; }

# for_releases LEVEL FIXTURE FUNCTION: calls the function in the directory of that fixture, for each release of at least that level.
for_releases() {
        local n=0

        for version in $(versions_from "$1"); do
                node=$BATS_TEST_NUMBER-$((++n))
                dir=$(drmqd_dir "$node")
                echo "Version $version"
                unpack "$version" "$2" "$dir"
                cd "$dir/client" || return
                as_of "$dir" "$3"
                stop_all
                cd /
                rm -r "$dir"
        done
        ((n > 0))
}

upgrade() {
        start_node "$node" --set node.rack=r1 "$@"
        wait_until is_at_level "$current_level"
}

reads_offline() { contents --dir "$dir/data" | cmp - <(grep '^message ' ../expected); }

opens() {
        drmqctl log verify "$dir/data"
        upgrade
        has_state ../expected "${parts[@]}"
        start_gateway_for "${parts[@]}"
        for_parts check "${parts[@]}"
}

closes() {
        stop_drmqd "$node"
        drmqctl log verify "$dir/data"
}

opens_node() {
        reads_offline
        opens
        ((level < 9)) || [ "$(log_end load)" = "$(<sent)" ]
        if ((level >= 8)); then
                # The transaction is still open, and holds back later messages until it ends.
                drmq-send open later
                [ "$(log_end open)" = 3 ]
                prints_nothing all_of open
                drmqctl transactions abort "$(drmqctl transactions list | awk -F '\t' '$2 == "ongoing" { print $1 }')"
                wait_until shows open later
        fi
        closes
}

opens_killed_node() {
        ((level < 9)) || [ -e "$dir/data/journal" ]
        opens_node
}

@test "a killed node" { for_releases 5 killed opens_killed_node; }
@test "a stopped node" { for_releases 5 stopped opens_node; }

# The first cleaning removes deleted messages from the release's files, and keeps the others.
is_cleaned() {
        grep -rq xxxxxxxx "$dir/data"
        opens
        contents | grep -v '^message ."bulk"' >kept
        drmqctl topics purge bulk --yes
        drmqctl clean --wait
        run -1 grep -rl xxxxxxxx "$dir/data"
        closes
        contents --dir "$dir/data" | cmp - kept
}

@test "a version 4 checkpoint, whose directory is then cleaned" { for_releases 5 checkpoint-4 is_cleaned; }
@test "an unfinished batch on a node without users" { for_releases 10 batch opens; }

restores() {
        local archives=(stopped running) archive

        ((level < 11)) || archives=(cluster "${archives[@]}")
        for archive in "${archives[@]}"; do
                rm -rf "$dir/data"
                zstd -q "../$archive.tar"
                drmq-snapshot verify "../$archive.tar.zst"
                drmq-snapshot restore "../$archive.tar.zst" --data-dir "$dir/data"
                reads_offline
        done
        opens
        closes
}

@test "backups of a running node, a stopped node and a cluster" { for_releases 5 backups restores; }

has_missed() { drmq-recv missed -e --dir "$(cluster_data 3)" 2>/dev/null | cmp -s - <(seq 1000); }

catches_up() {
        local i

        cluster=$dir
        cluster_setup
        cluster_ask
        run ! has_missed
        for i in 3 2 1; do cluster_node_start "$i"; done
        cluster_wait_healthy 60
        cluster_until 60 is_at_level "$current_level"
        cluster_until 60 has_missed
        has_state ../expected "${parts[@]}"
        contents --dir "$(cluster_data 3)" | cmp - <(grep '^message ' ../expected)
        # Without node 1, a write needs the node that was stale.
        cluster_kill 1 TERM
        for_parts check "${parts[@]}"
}

@test "a stopped cluster, whose stale node catches up" { for_releases 5 cluster catches_up; }

# Exit status 7 means that the command did not read the cold data.
verify_local_data() {
        run drmqctl log verify "$dir/data"
        [[ $status == [07] && $output == *' 0 damaged'* ]]
}

continues_cold() {
        verify_local_data
        upgrade --set "cold.url=file://$dir/bucket"
        all_of events -f '%o %T %v\n' | cmp - ../expected
        [ ! -e "$dir/data/origin" ] || drmqctl cold takeover "$(sed -n 's/^cluster //p' "$dir/data/origin")" --yes
        seq 101 200 | drmq-send events
        drmqctl cold flush --wait
        all_of events | cmp - <(seq 200)
        stop_drmqd "$node"
        verify_local_data
}

restores_bucket() {
        rm -r "$dir/data"
        run drmq-snapshot restore --from-bucket "file://$dir/bucket" --data-dir "$dir/data"
        [[ $status == [07] ]]
        continues_cold
}

@test "a node with a bucket" { for_releases 8 bucket continues_cold; }
@test "a bucket without its node" { for_releases 8 bucket restores_bucket; }

is_sorted() {
        upgrade
        wait_until has_sorted_all
        all_of t | LC_ALL=C sort | sha256sum | cmp - ../expected
        closes
}

@test "adopted packs, which are then sorted" { for_releases 12 adopted is_sorted; }

# The retention deletes a few messages of each partition, which is far less than half of the oldest pack.
loses_deleted() {
        ((level < 14)) || return 0
        upgrade --set log.sort=no
        all_of t >before
        drmqctl topics alter t --retention-bytes $(($(drmqctl topics describe t --json | jq .live_bytes) * 93 / 100 / 50))
        drmqctl clean --wait
        all_of t >after
        (($(wc -l <after) < $(wc -l <before) && $(wc -l <after) > $(wc -l <before) / 2))
        stop_drmqd "$node"
        drmqctl log verify "$dir/data"
        grep -vxFf after before >deleted
        run -1 grep -rlFf deleted "$dir/data"
}

@test "packs from before level 14 lose their deleted messages" { for_releases 12 adopted loses_deleted; }
