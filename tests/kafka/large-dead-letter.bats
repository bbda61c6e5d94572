#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A compressed batch can hold a message that is too large for DRMQ's own producers.

load ../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

has_letters() { [ "$(drmqctl dlq list g t --json | jq .messages)" = "$1" ]; }

@test "a redrive skips a message of 9 MB, and sends the next" {
        head -c 9000000 /dev/zero | tr '\0' x >"$BATS_TEST_TMPDIR/large"
        drmqctl topics create t
        timeout 30 kcat -P -b "$(cat "$(drmqd_dir)/address")" -t t -z gzip -X message.max.bytes=10000000 "$BATS_TEST_TMPDIR/large"
        drmq-send t small
        run_timeout drmq-recv t -g g -e --exec 'exit 100'
        wait_until has_letters 2

        run_timeout drmqctl dlq redrive g t
        expect 7
        says 'Skipping offset 0 of dlq.g.t/0: .*8'
        [ "$(drmq-recv t --from 2 -e)" = small ]
        [ "$(drmqctl dlq show g t --json | jq '.value | length')" = 9000000 ]
}
