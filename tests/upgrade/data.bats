#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data directories and backup archives of the release open, complete, with the current build.
# tests/golden.bats covers the formats that are older than the release.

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

# If a new format is added, the released tools must fail clearly here instead. They must never succeed with a part.
@test "the released tools read a current directory completely" {
        start_drmqd_as "$node"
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
