#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Schedules without overlap, and a release that does not know them.

load ../lib/drmq
load upgrade

setup() {
        node=n$BATS_TEST_NUMBER
        use_node "$node"
}
teardown() { stop_drmqd "$node"; }

@test "a released client keeps the flag when it changes a schedule" {
        start_drmqd_as "$node"
        drmqctl schedules add alone jobs --every 1h --no-overlap
        old drmqctl schedules alter alone --header a=b
        old drmqctl schedules add alone jobs --every 2h --or-alter
        drmqctl schedules list --json | jq -e '.when == "every 2h, no overlap"'
}

@test "the released tools do not overlook the flag in a data directory" {
        local directory

        directory=$(drmqd_dir "$node")/data
        start_drmqd_as "$node"
        drmqctl schedules add alone jobs --every 1h --no-overlap
        run ! old drmqctl log verify "$directory"
        # Before 0.7.0, the tools recognize a newer format only in a checkpoint, which the node writes when it stops.
        if [ "$release_level" -lt 11 ]; then
                run -0 old drmqctl log dump "$directory"
                [[ $output == *'unknown operation'* ]]
                stop_drmqd "$node"
        fi
        run ! old drmqctl log dump "$directory"
        [[ $output == *'newer format'* ]]
}

@test "a released node rejects the flag instead of ignoring it" {
        old start_drmqd_as "$node"
        drmqctl schedules add alone jobs --every 1h
        run -2 drmqctl schedules alter alone --no-overlap
        [[ $output == *'needs version 0.9.0'* ]]
}

@test "so does a node whose feature level is held back" {
        start_drmqd_as "$node" --set cluster.feature_level=12
        run -2 drmqctl schedules add alone jobs --every 1h --no-overlap
        [[ $output == *'needs feature level 13'* ]]
}
