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

write_with_release() { # [OPTION]...
        old start_drmqd_as "$node" --set log.segment_size=1M "$@"
        old fill
        old contents >expected
        old group_states >states
        [ "$(wc -l <expected)" -gt 5000 ]
}

opens_with_current() {
        drmqctl log verify "$data"
        start_drmqd_as "$node"
        contents | cmp - expected
        group_states | diff - states
        contents --dir "$data" | cmp - expected
        continues
        stop_drmqd "$node"
        drmqctl log verify "$data"
}

# The first byte of the body of shard 1's newest checkpoint.
checkpoint_version() {
        local files=("$data"/shard-1/checkpoint-*)

        od -A n -t u1 -j 64 -N 1 "${files[-1]}" | tr -d ' '
}

# The last run failed, printed nothing, and blamed the format.
rejects_format() {
        [ "$status" -ne 0 ]
        [ -z "$output" ]
        says 'newer|Protocol not supported|feature level'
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
        [ "$(checkpoint_version)" = 4 ]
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
        wait_until is_at_level 8
        drmqctl topics purge secret --yes
        drmqctl clean --wait
        [ "$(grep -rl SECRET- "$data" | wc -l)" -eq 0 ]
        [ -n "$(find "$data" -name '*.pack')" ]
        old contents | cmp - expected
        stop_drmqd "$node"
        opens_with_current
}

@test "the released tools fail clearly on packs, and write nothing" {
        start_drmqd_as "$node" --set log.segment_size=1M
        fill
        contents >expected
        group_states >states
        drmqctl topics create purged --partitions 8
        seq 100 | sed 's/$/:value/' | drmq-send purged -K :
        drmqctl topics purge purged --yes
        drmqctl clean --wait
        [ -e "$data/shard-1/manifest" ]
        drmq-snapshot create --to new.tar.zst
        old run_timeout drmq-snapshot create --to old.tar.zst
        rejects_format
        stop_drmqd "$node"

        for command in "drmqd --data-dir $data --port 0" "drmq-recv numbers -e --dir $data" \
                "drmqctl log verify $data" "drmqctl log dump $data --shard 1" \
                "drmqctl log salvage $data --to salvaged" "drmqctl log accept-loss $data --yes" \
                "drmq-snapshot create --dir $data --to old.tar.zst" 'drmq-snapshot verify new.tar.zst' \
                'drmq-snapshot restore new.tar.zst --data-dir restored'; do
                echo "$command"
                # shellcheck disable=SC2086 # a list of words
                old run_timeout $command
                rejects_format
        done
        [ -z "$(find . -name 'old.tar*' -o -name 'salvaged*' -o -name 'restored*')" ]
        opens_with_current
}

@test "the released tools read a current directory at feature level 5 completely" {
        start_drmqd_as "$node" --set cluster.feature_level=5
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

@test "the release runs on a directory that was kept at feature level 5, and refuses level 8" {
        write_with_release
        stop_drmqd "$node"
        start_drmqd_as "$node" --set cluster.feature_level=5
        drmq-send extra one
        stop_drmqd "$node"
        old start_drmqd_as "$node"
        old contents | cmp - expected
        [ "$(old drmq-recv extra -e)" = one ]
        stop_drmqd "$node"

        start_drmqd_as "$node"
        wait_until is_at_level 8
        stop_drmqd "$node"
        run -78 old timeout 20 drmqd --data-dir "$data" --port 0
        [[ $output == *'feature level 8'* ]]
        opens_with_current
}

is_at_level() { drmqctl log dump "$data" --shard 0 --json | jq -r '.what[]?' | grep -qx "feature level $1"; }
