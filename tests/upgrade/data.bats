#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data directories and backup archives of the release open, complete, with the current build.
# tests/tools/data/golden.bats covers the formats that are older than the release.

load ../lib/drmq
load upgrade

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
        use_node "$node"
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
}

@test "a directory after a clean stop, with cluster settings" {
        write_with_release
        old drmqctl config set limits.requests 600
        stop_drmqd "$node"
        opens_with_current
        start_drmqd_as "$node"
        [ "$(drmqctl config show limits.requests --json | jq -r .value)" = 600 ]
}

@test "a directory after kill -9" {
        write_with_release
        stop_drmqd "$node" KILL
        opens_with_current
}

@test "a directory with a version 4 checkpoint" {
        write_with_release --set cluster.feature_level=2
        stop_drmqd "$node"
        [ "$(checkpoint_version 1)" = 4 ]
        opens_with_current
}

@test "backup archives of a running and of a stopped node" {
        write_with_release
        old drmq-snapshot create --to running.tar.zst
        stop_drmqd "$node"
        old drmq-snapshot create --dir "$data" --to stopped.tar.zst

        for archive in running stopped; do
                rm -r "$data"
                drmq-snapshot verify "$archive.tar.zst"
                drmq-snapshot restore "$archive.tar.zst" --data-dir "$data"
                opens_with_current
        done
}

@test "a released directory is cleaned after the upgrade" {
        write_with_release
        seq -f 'SECRET-%0200.0f' 10000 | old drmq-send secret
        stop_drmqd "$node"

        start_drmqd_as "$node" --set log.segment_size=1M
        wait_until is_at_level "$current_level"
        drmqctl topics purge secret --yes
        drmqctl clean --wait
        [ "$(grep -rl SECRET- "$data" | wc -l)" -eq 0 ]
        [ -n "$(find "$data" -name '*.pack')" ]
        old contents | cmp - expected
        stop_drmqd "$node"
        opens_with_current
}

@test "the released tools read a current directory at their feature level completely" {
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        fill
        contents >expected
        group_states >states
        stop_drmqd "$node"

        old contents --dir "$data" | cmp - expected
        old drmq-snapshot create --dir "$data" --to old.tar.zst
        rm -r "$data"
        drmq-snapshot restore old.tar.zst --data-dir "$data"
        opens_with_current
}

@test "the release runs on a directory that was kept at its feature level, and rejects a higher one" {
        write_with_release
        stop_drmqd "$node"
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        drmq-send extra one
        stop_drmqd "$node"
        old start_drmqd_as "$node"
        old contents | cmp - expected
        [ "$(old drmq-recv extra -e)" = one ]
        stop_drmqd "$node"

        start_drmqd_as "$node"
        wait_until is_at_level "$current_level"
        stop_drmqd "$node"
        run -78 old timeout 20 drmqd --data-dir "$data" --port 0
        # A release before level 8 stops earlier, at the operation that records the pause of a group.
        [[ $output == *"feature level $current_level"* || ($release_level -lt 8 && $output == *'written by a newer version'*) ]]
        # An offline reader needs only the formats that are in use. It must never return a part of a topic.
        old run_timeout drmq-recv numbers -e --dir "$data"
        if [ "$status" -eq 0 ]; then prints "$(seq 2000)"; else rejects_format; fi
        opens_with_current
}

# bats test_tags=not:f0783d1
@test "the release's offline tools reject packs with siblings, with or without the manifest" {
        tar -xzf "$BATS_TEST_DIRNAME/../golden/stretches/stopped.tar.gz"
        for _ in 1 2; do
                old run_timeout drmq-recv jobs -e --dir data
                [ "$status" -ne 0 ]
                old run_timeout drmqctl log salvage data --to copy
                rejects_format
                rm -f data/shard-1/manifest
        done
        [ ! -e copy ]
}

# bats test_tags=not:f55be4d1,not:d81e1626,not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "the release's offline tools reject transactions instead of showing aborted messages" {
        for state in killed stopped; do
                mkdir $state
                tar -C $state --strip-components=1 -xzf "$BATS_TEST_DIRNAME/../golden/transactions/$state.tar.gz"
                drmq-snapshot create --dir $state --to $state.tar.zst
                for command in "drmq-recv t -e --dir $state" "drmqctl log salvage $state --to copy" \
                        "drmq-snapshot restore $state.tar.zst --data-dir copy"; do
                        echo "$command"
                        # shellcheck disable=SC2086 # a list of words
                        old run_timeout $command
                        rejects_format
                done
        done
        [ ! -e copy ]
}
