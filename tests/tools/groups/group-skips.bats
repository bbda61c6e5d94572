#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Messages that a group cannot deliver are never skipped silently: undecodable batches, and messages that retention removed.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd --set topics.verify_compressed=no; }
teardown_file() { stop_drmqd; }
teardown() {
        [ -z "${worker:-}" ] || kill "$worker" 2>/dev/null || true
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic"
}

# send_batch CODEC COUNT — stores stdin as the records of one batch, which it also writes to $BATS_TEST_TMPDIR/batch.
send_batch() {
        local id

        id=$(drmqctl topics describe "$topic" --json | jq -s '[.. | .id? // empty][0]')
        "$BATS_TEST_DIRNAME/../../lib/send-batch.pl" "${DRMQ_BROKERS#unix:}" "$id" "$@" >"$BATS_TEST_TMPDIR/batch"
}

# record OFFSET CHARACTER — a record with a one-byte value.
record() {
        printf '\x0e\x00\x00%b\x01\x02%s\x00' "\\x0$(($1 * 2))" "$2"
}

letters() {
        drmqctl dlq show g "$topic" --json
}
has_letters() { # N
        [ "$(letters | wc -l)" -eq "$1" ]
}
metric() {
        drmqctl metrics | awk -v name="$1{group=\"g\",topic=\"$topic\"}" '$1 == name { print $2 }'
}

@test "by default, a batch that cannot be decompressed is rejected" {
        there() { DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket "$@"; }

        start_drmqd_as "$topic"
        there drmqctl topics create "$topic"
        run ! there send_batch 4 5 <<<garbage
        record 0 a | gzip | there send_batch 1 1
        [ "$(there drmq-recv "$topic" -e -f '%o %v')" = '0 a' ]
}

@test "a batch that cannot be decompressed becomes one dead letter with its raw bytes, and the worker continues" {
        echo before | drmq-send "$topic"
        printf 'not zstd' | send_batch 4 1000
        echo after | drmq-send "$topic"

        run_timeout drmq-recv "$topic" -g g -e
        expect 0
        prints $'before\nafter'
        says "Group g skipped 1000 messages of $topic/0 \(offsets 1 to 1000\): the batch cannot be decoded"
        wait_until has_letters 1
        [ "$(letters | jq -c '[.why, .source_offset]')" = '["undecodable",1]' ]
        # The node assigns the first 16 bytes, which include the base offset.
        letters | jq -r .value_base64 | base64 -d | cmp -i 16 - "$BATS_TEST_TMPDIR/batch"
        [ "$(metric drmq_group_dead_total) $(metric drmq_group_lost_total) $(metric drmq_group_lag_messages)" = "1 0 0" ]
        [ "$(drmqctl groups why g "$topic" 500 --json | jq -r .state)" = dead ]
}

@test "messages before a malformed record are delivered" {
        drmqctl topics create "$topic"
        { record 0 a && record 1 b && printf '\xff%.0s' {1..16}; } | gzip | send_batch 1 4
        # Offset 1 of this batch is missing, so there is no offset left for its last record.
        { record 0 c && record 2 d && record 3 e; } | gzip | send_batch 1 3
        echo after | drmq-send "$topic"

        run_timeout drmq-recv "$topic" -g g -n 4 --exec 'cat; echo'
        expect 0
        prints $'a\nb\nc\nafter'
        wait_until has_letters 2
        [ "$(letters | jq -sc 'map(.source_offset)')" = '[2,5]' ]
        all_of "dlq.g.$topic" --json | head -n 1 | grep -q '"drmq-dead-last-offset"[^3]*"3"'
}

@test "a group that starts inside an undecodable batch also gets the dead letter" {
        drmqctl topics create "$topic"
        printf 'not zstd' | send_batch 4 10
        echo after | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g --from 7 -n 1
        prints after
        wait_until has_letters 1
}

@test "redrive sends the other dead letters back and keeps an undecodable batch" {
        drmqctl topics create "$topic"
        printf 'not zstd' | send_batch 4 3
        echo job | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -n 1 --tries 1 --exec false
        wait_until has_letters 2
        before=$(letters | jq -c 'select(.why == "undecodable") | del(.offset)')

        for _ in 1 2; do
                run_timeout drmqctl dlq redrive g "$topic"
                expect 7
                says "1 undecodable batch cannot be redriven"
                [ "$(letters | jq -c 'del(.offset)')" = "$before" ]
                [ "$(all_of "$topic" --from 4)" = job ]
        done
}

@test "redrive keeps an undecodable batch that exceeds the message size limit" {
        drmqctl topics create "$topic"
        head -c 9000000 /dev/urandom | send_batch 4 5
        echo job | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -e --exec 'exit 100'
        wait_until has_letters 2

        for _ in 1 2; do
                run_timeout drmqctl dlq redrive g "$topic"
                expect 7
                says "1 undecodable batch cannot be redriven"
                [ "$(all_of "$topic" --from 6)" = job ]
                has_letters 1
                letters | jq -r .value_base64 | base64 -d | cmp -i 16 - "$BATS_TEST_TMPDIR/batch"
        done
}

start_with_retention() {
        start_drmqd_as "$topic" --set log.segment_size=1M --set log.max_bytes=3M
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}

# Fills another topic, and succeeds once retention has removed the first 100 messages.
is_removed() {
        seq -f %01000.0f 2000 | drmq-send filler
        [ "$(drmqctl offsets "$topic" --at beginning --json | jq .offset)" -eq 100 ]
}

# Leaves the group at offset 3, with offsets 3 to 99 removed.
fall_behind() {
        start_with_retention
        seq 3 | drmq-send "$topic"
        drmq-recv "$topic" -g g -n 3
        seq 4 100 | drmq-send "$topic"
        wait_until is_removed
        echo after | drmq-send "$topic"
}

@test "retention: the journal uses the singular for one partition" {
        start_with_retention
        drops_one_partition() {
                seq -f %01000.0f 2000 | drmq-send filler
                grep -q 'with messages from 1 partition\b' "$(drmqd_dir "$topic")/log"
        }
        wait_until drops_one_partition
}

@test "retention: the journal, the metrics and the next worker report the skipped messages" {
        fall_behind
        grep -q "Group g skipped 97 messages of $topic/0 (offsets 3 to 99): removed by retention" "$(drmqd_dir "$topic")/log"
        [ "$(metric drmq_group_lost_total)" = 97 ]

        run_timeout drmq-recv "$topic" -g g -n 1
        expect 0
        prints after
        says "Group g skipped 97 messages of $topic/0 \(offsets 3 to 99\): removed by retention"

        echo again | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -n 1
        prints again
        silent
}

@test "retention: the report survives a restart, and is not repeated once the group has advanced" {
        fall_behind
        stop_drmqd "$topic"
        start_with_retention
        run_timeout drmq-recv "$topic" -g g -n 1
        says "Group g skipped 97 messages"

        stop_drmqd "$topic"
        start_with_retention
        echo again | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g g -n 1
        prints again
        silent
}

@test "retention: a waiting worker is told although no message follows" {
        start_with_retention
        drmqctl topics create "$topic"
        drmq-recv "$topic" -g g 2>"$BATS_TEST_TMPDIR/err" 3>&- &
        worker=$!
        wait_until drmqctl groups pause g
        seq 100 | drmq-send "$topic"
        wait_until is_removed
        wait_until grep -q "Group g skipped 100 messages of $topic/0 (offsets 0 to 99)" "$BATS_TEST_TMPDIR/err"
        kill -0 "$worker"
}

@test "retention: the journal sums up a removal that affects many partitions" {
        start_with_retention
        drmqctl topics create wide --partitions 25
        drmq-recv wide -g g -e
        seq 0 24 | sed 's/.*/{"partition":&,"value":"x"}/' | drmq-send wide --json
        seq 100 | drmq-send "$topic"
        wait_until is_removed
        [ "$(grep -c "Group g skipped 1 message of wide/" "$(drmqd_dir "$topic")/log")" -eq 20 ]
        grep -q "Groups skipped 5 more messages on 5 partitions" "$(drmqd_dir "$topic")/log"

        run_timeout drmq-recv wide -g g -e
        expect 0
        [ "$(grep -c "skipped 1 message of wide/" <<<"$stderr")" -eq 25 ]
}

@test "a message whose header --keep-headers cannot copy becomes a dead letter" {
        drmqctl topics create "$topic"
        printf '\x18\x00\x00\x00\x01\x02x\x02\x06a\x00b\x01' | send_batch 0 1
        jobs_fail timeout 30 drmq-recv "$topic" -g g -e --exec cat --to "$topic-out" --keep-headers
        wait_until has_letters 1
        prints_nothing all_of "$topic-out"
}
