#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The size limit, the timestamp settings and the compaction lags of a topic, with the native tools.

load ../lib/drmq

setup_file() { start_drmqd --set log.segment_size=1M; }
teardown_file() { stop_drmqd; }
setup() { topic=t$BATS_TEST_NUMBER; }

holds() { [ "$(drmq-recv "$1" -e | xargs)" = "$2" ]; }
dated() { echo "{\"value\":\"$1\",\"timestamp\":$2}"; }

@test "the size limit applies to each message, however they are batched" {
        drmqctl topics create "$topic" --max-message-bytes 1K
        for codec in none lz4; do
                seq 20000 | drmq-send "$topic" --compress "$codec" --linger 1s
                run_timeout drmq-send "$topic" --compress "$codec" "$(seq -s , 2000)"
                [ "$status" -ne 0 ]
                says max-message-bytes
        done
        [ "$(drmq-recv "$topic" -e | wc -l)" -eq 40000 ]
        drmqctl topics describe "$topic" --json | jq -e '[.policy, .max_message_bytes] == ["max-message-bytes=1K", 1024]'
}

@test "a timestamp is checked against the bounds, or replaced" {
        drmqctl topics create "$topic" --timestamp-before 1h --timestamp-after 1h
        for seconds in -7200 7200; do
                run_timeout drmq-send "$topic" --json < <(dated no "$((EPOCHSECONDS + seconds))000")
                says "timestamp is outside the topic's bounds"
        done
        drmqctl topics alter "$topic" --timestamps append
        begin=${EPOCHSECONDS}000
        dated yes 5 | drmq-send "$topic" --json
        holds "$topic" yes
        [ "$(drmq-recv "$topic" -e -f %T)" -ge "$begin" ]
}

@test "limits hold up neither dead letters nor their redrive, and output that is too large is not lost" {
        large=$(printf '%02000d' 1)
        drmqctl topics create "$topic"
        drmqctl topics create out --with "$topic" --max-message-bytes 1K
        drmqctl topics create "dlq.g.$topic" --with "$topic" --max-message-bytes 1K --timestamp-before 1h
        dated "$large" 5000 | drmq-send "$topic" --json
        drmq-send "$topic" small
        drmqctl topics alter "$topic" --max-message-bytes 1K --timestamp-before 1h

        run_timeout drmq-recv "$topic" -g g --tries 1 --exec cat --to out -e
        says 'than topic out accepts'
        holds out small
        wait_within 10 holds "dlq.g.$topic" "$large"
        drmqctl dlq redrive g "$topic"
        holds "$topic" "$large small $large"
}

@test "compaction starts after the maximum lag, and spares what is younger than the minimum" {
        drmqctl topics create young --cleanup compact --min-compaction-lag 1h
        drmqctl topics create "$topic" --cleanup compact --min-compaction-lag 1s --max-compaction-lag 2s
        for name in young "$topic"; do
                printf 'k:%s\n' 1 2 3 | drmq-send "$name" -K :
        done
        wait_until holds "$topic" 3
        drmqctl clean --wait
        holds young '1 2 3'

        drmqctl topics alter young --min-compaction-lag default --max-compaction-lag 1s
        wait_until holds young 3
}

@test "a compacted topic is trimmed by its size after compaction" {
        first_offset() { drmq-recv "$1" -e -n 1 -f %o; }
        is_trimmed() { [ "$(first_offset "$1")" -gt 0 ]; }
        drmqctl topics create "$topic" --cleanup compact
        drmqctl topics create unique --cleanup compact
        for round in 1 2 3; do
                { echo "cold$round:v"; seq -f 'hot:%01000g' 1000; } | drmq-send "$topic" -K :
                seq -f "$round-%g:$(printf '%01000d' 1)" 1000 | drmq-send unique -K :
                drmqctl clean --wait
        done
        drmqctl topics alter "$topic" --retention-bytes 500K
        drmqctl topics alter unique --retention-bytes 500K

        wait_until is_trimmed unique
        [ "$(drmq-recv unique -e | wc -c)" -ge 490000 ]
        [ "$(drmq-recv "$topic" -e -f '%k ')" = 'cold1 cold2 cold3 hot ' ]
}
