#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka clients read a compacted topic, which has gaps inside its batches and batches without records.

load ../lib/drmq
load kafka

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }

@test "a message without a key fails at once" {
        drmqctl topics create keyed --cleanup compact
        run_timeout kcat -b "$KAFKA" -P -t keyed <<<value
        expect 1
        says 'Broker failed to validate record'
}

@test "kcat and kafka-python read the latest values at their offsets" {
        drmqctl topics create prices --cleanup compact
        for codec in none gzip snappy lz4 zstd; do
                seq -f 'hot:%0100g' 50 | kc -P -t prices -K : -z "$codec"
                { seq -f 'hot:%0100g' 20; echo "$codec:$codec"; seq -f 'hot:%0100g' 29; } | kc -P -t prices -K : -z "$codec"
        done
        echo hot:last | kc -P -t prices -K :
        drmqctl clean --wait

        [ "$(kc -C -t prices -e -q -f '%o %s,')" = '70 none,170 gzip,270 snappy,370 lz4,470 zstd,500 last,' ]
        [ "$(kc -C -t prices -o 171 -c 1 -q -f '%o')" = 270 ]
        [ "$(py -c '
import os, kafka
c = kafka.KafkaConsumer("prices", bootstrap_servers=os.environ["KAFKA"], auto_offset_reset="earliest",
                        max_partition_fetch_bytes=1)
print(*(next(c).offset for _ in range(6)))')" = '70 170 270 370 470 500' ]
}

@test "no Fetch version gets an empty batch or a message that does not exist, and the last tombstone stays" {
        py "$BATS_TEST_DIRNAME/ends.py" wire ends
}

@test "the leader epoch does not go back at messages that the cleaner has removed" {
        # After a restart, a request to clean fails if messages of an earlier case may have expired.
        stop_drmqd
        rm -r "$BATS_FILE_TMPDIR/d/data"
        start_kafka_node
        drmqctl topics create gaps --cleanup compact
        for round in 1 2; do
                drmq-send gaps --key "$round" kept
                seq -f '%010000g' 20 | drmq-send gaps --key replaced
                stop_drmqd
                start_kafka_node
        done
        drmqctl clean --wait
        py_case messages epochs_never_go_back gaps
}
