#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A mirror copies a job that is running while its successor waits.
# shellcheck disable=SC2154 # $topic comes from mirror.bash

load ../lib/drmq
load ../lib/mirror

setup_file() { start_sides; }
teardown_file() { stop_sides; }
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        a drmqctl topics create "$topic" --partitions 1 --cleanup acked
        put one
        a drmq-recv "$topic" -g g -n 1 --exec 'touch started; until [ -e go ]; do sleep 0.05; done; cat' 3>&- &
        worker=$!
        wait_until test -e started
        put --delay 1h two
        copy
}
teardown() { finish; }

put() { a drmq-send "$topic" --id a --replace --keep-result 1h "$@"; }
shows() { b drmqctl jobs show "$topic" 0:0 --json | tee /dev/stderr | jq -en "input | $1"; }
finish() { touch go && wait "$worker"; }
copy() {
        mirror -e
        expect 0
}

@test "a job that finishes in the source is done in the copy" {
        finish
        copy
        shows '.job == "0:0" and .state == "done" and .has_result'
        mirror --check
        expect 0
}

@test "after a promotion, only the successor runs, and it gives the result" {
        mirror --check
        expect 0
        mirror --promote
        expect 0
        b drmqctl jobs run g "$topic" a
        b drmq-recv "$topic" -g g -e --exec 'tee -a ran'
        [ "$(cat ran)" = two ]
        shows '.job == "0:1" and .state == "done" and .has_result'
}
