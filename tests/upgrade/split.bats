#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A release does not know that partitions move, so its tools must not read a directory that has been split.

load ../lib/drmq
load upgrade

teardown() { stop_drmqd split KILL; }

@test "the release's tools reject a split directory, even if the metadata has no trace of the split" {
        local data

        data=$(drmqd_dir split)/data
        cd "$BATS_TEST_TMPDIR" || return
        start_drmqd_as split
        use_node split
        for topic in stays moves; do drmq-send "$topic" before; done
        drmqctl shards split 1 moves
        wait_until grep -q 'split of shard .* is complete' "$(drmqd_dir split)/log"
        drmq-send moves after

        for signal in KILL TERM; do
                stop_drmqd split "$signal"
                for tool in 'drmq-recv moves -e --dir' 'drmq-recv stays -e --dir' 'drmqctl log salvage --to new'; do
                        # shellcheck disable=SC2086
                        old run_timeout $tool "$data"
                        rejects_format
                done
                start_drmqd_as split
        done
}
