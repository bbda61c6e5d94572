#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Tombstones and empty values through drmq-recv --exec, and other ways in which a key can keep an old value.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        drmq-send "$topic" --json <<'JSON'
{"key":"a","value":"1"}
{"key":"a","value":null}
{"key_base64":"AP8=","value":null}
{"key":"","value":""}
JSON
}

contents() { drmq-recv "$1" -e --json | jq -c '[.key, .key_base64, .value]'; }

@test "only a tombstone has DRMQ_TOMBSTONE" {
        DRMQ_TOMBSTONE=inherited run_timeout drmq-recv "$topic" -g g -e --exec 'echo "${DRMQ_TOMBSTONE-no}"'
        prints $'no\n1\n1\nno'
}

@test "a compacted target gets tombstones and empty values" {
        drmqctl topics create "$topic-copy" --with "$topic" --cleanup compact
        run_timeout drmq-recv "$topic" -g g -e --exec cat --to "$topic-copy"
        expect 0
        silent
        diff <(contents "$topic") <(contents "$topic-copy")
}

@test "output replaces a tombstone, and a failure forwards nothing" {
        drmqctl topics create "$topic-copy" --with "$topic" --cleanup compact
        run_timeout drmq-recv "$topic" -g g -e --exec '[ "$DRMQ_KEY" = a ] || exit 100; echo x' --to "$topic-copy"
        [ "$(contents "$topic-copy")" = $'["a",null,"x"]\n["a",null,"x"]' ]
}

@test "another target gets neither, with one warning" {
        run_timeout drmq-recv "$topic" -g g -e --exec cat --to "$topic-copy"
        expect 0
        says "Message 1 of $topic/0 is a tombstone .* nothing was sent"
        [ "${#stderr_lines[@]}" = 1 ]
        [ "$(contents "$topic-copy")" = '["a",null,"1"]' ]
}

@test "adding partitions to a compacted topic with messages needs --move-keys" {
        run_timeout drmqctl topics alter "$topic" --partitions 2
        silent
        run_timeout drmqctl topics alter "$topic" --cleanup compact --partitions 3
        expect 1
        run_timeout drmqctl topics alter "$topic" --cleanup compact --partitions 2
        silent
        run_timeout drmqctl topics alter "$topic" --partitions 3
        expect 1
        says 'compacted topic would move.*--move-keys'
        run ! grep "Compacted topic $topic has gained" "$(drmqd_dir)/log"
        run_timeout drmqctl topics alter "$topic" --partitions 3 --move-keys
        expect 0
        silent
        grep "Compacted topic $topic has gained" "$(drmqd_dir)/log"

        drmqctl topics create "$topic-empty" --cleanup compact
        drmqctl topics alter "$topic-empty" --partitions 2
}
