#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Produce, Fetch and ListOffsets against one node.

load ../lib/drmq
load kafka
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_kafka_node; }
teardown_file() {
        stop_drmqd
        [ ! -e "$(drmqd_dir restarted)/pid" ] || stop_drmqd restarted
}
setup() {
        topic=t$BATS_TEST_NUMBER
        drmqctl topics create "$topic" --partitions 3
}

consume() { kc -C -t "$1" -p 0 -e -q -X fetch.wait.max.ms=10 "${@:2}"; }
stored_bytes() { drmqctl metrics | sed -n "s/^drmq_bytes_produced_total{topic=\"$1\",partition=\"0\"} //p"; }

@test "kcat, kafka-python and the native tools read each other's batches in every codec" {
        for codec in none gzip snappy lz4 zstd; do
                seq -f '%0100g' 1000 | kc -P -t "kcat-$codec" -X "compression.codec=$codec"
                drmq-recv "kcat-$codec" -e | cmp - <(seq -f '%0100g' 1000)
                [ "$codec" = none ] || [ "$(stored_bytes "kcat-$codec")" -lt 50000 ]

                py_case messages python_kafka_produce "python-$codec" "$codec"
                consume "python-$codec" | cmp - <(seq 1000)

                seq 1000 | drmq-send "native-$codec" --compress "$codec"
                py_case messages python_kafka_consume "native-$codec" | cmp - <(seq 1000)
        done
}

@test "keys, headers, timestamps and null values pass through confluent-kafka" {
        py_case messages confluent_round_trip "$topic"
}

@test "the odd batch headers of other clients are stored, and found by time" {
        py_case messages odd_headers "$topic"
        [ "$(drmq-recv "$topic" -e | wc -l)" -eq 31 ]
}

@test "a bad batch fails only its own partition" {
        py_case messages bad_batches "$topic"
}

@test "a compressed batch that is not what its header says is rejected, unless topics.verify_compressed is off" {
        py_case messages lying_compressed_batch "$topic" 87
        drmqctl config set topics.verify_compressed no
        py_case messages lying_compressed_batch "$topic" 0
        drmqctl config unset topics.verify_compressed
}

@test "an idempotent producer is deduplicated, and continues after it was forgotten" {
        py_case messages idempotence "$topic"
}

@test "an idempotent producer continues after its topic was deleted and created again" {
        py_case messages recreated_topic again
}

@test "it also continues after a restart, but must begin with 0 in a topic that is really new" {
        local KAFKA DRMQ_BROKERS producer

        export DRMQ_BROKERS KAFKA
        DRMQ_BROKERS=unix:$(drmqd_dir restarted)/socket
        start_drmqd_as restarted
        KAFKA=$(<"$(drmqd_dir restarted)/address")
        producer=$(py_case messages print_producer_id)
        drmqctl topics create before after
        drmqctl topics delete before after --yes
        drmqctl topics create before new
        stop_drmqd restarted
        start_drmqd_as restarted
        KAFKA=$(<"$(drmqd_dir restarted)/address")
        drmqctl topics create after
        py_case messages sequence before "$producer" 7 0
        py_case messages sequence after "$producer" 7 0
        py_case messages sequence new "$producer" 7 45
}

@test "kafka-python decodes every version that it knows, with errors" {
        py_case messages all_versions "$topic"
}

@test "@platformatic/kafka decodes every version that it knows, with errors" {
        js versions.mjs "$topic"
}

@test "KafkaJS produces with its defaults, and with idempotence and compression" {
        js kafkajs.cjs kafkajs
        drmq-recv kafkajs -e | cmp - <(seq 4)
}

@test "pipelined requests are served in order, and acks=0 gets no response" {
        py_case messages pipeline "$topic"
}

@test "messages sent with acks=0 are kept when the client closes, and an error closes the connection" {
        py_case messages silent_then_close silent
        drmq-recv silent -e | cmp - <(seq 100)
}

@test "a search by time agrees with a scan, also after a purge" {
        py_case messages search_by_time "$topic"
}

@test "only the first batch of a response exceeds the limits" {
        py_case messages limits "$topic"
}

@test "a fetch waits for messages and for min_bytes" {
        py_case messages long_poll "$topic"
}

@test "requests that are queued behind long polls do not lock out other clients" {
        py_case messages queued_behind_a_poll "$topic"
}

@test "a fetch of 5000 partitions lists all of them and starves none" {
        drmqctl topics create wide --partitions 5000
        py_case messages many_partitions wide 5000
}

@test "readers pass expired and purged messages, and reach the end" {
        prints_nothing consume "$topic"
        echo purged | drmq-send "$topic" --partition 0
        seq 3 | drmq-send "$topic" --partition 0 --ttl 1ms
        echo kept | drmq-send "$topic" --partition 0
        seq 3 | drmq-send "$topic" --partition 0 --ttl 1ms
        drmqctl topics purge "$topic" --partition 0 --before 1 --yes
        is_expired() { [ "$(drmq-recv "$topic" -e)" = kept ]; }
        wait_until is_expired

        [ "$(consume "$topic")" = kept ]
        py_case messages epochs_never_go_back "$topic"
        py_case messages gap_at_the_end "$topic" 5
        [ "$(js kafkajs-to-end.cjs "$topic")" = kept ]
        echo last | drmq-send "$topic" --partition 0
        [ "$(py_case messages python_kafka_consume "$topic" | xargs)" = "kept last" ]
}

@test "an uncompressed message of more than 8 MiB is rejected" {
        py_case messages largest_message "$topic"
}

@test "an offset that is past the end when a topic becomes acked deletes nothing" {
        drmqctl topics create stale --partitions 3
        echo unread | drmq-send stale --partition 1
        echo read | drmq-send stale --partition 2
        py_case messages store_past_the_end stale
        drmqctl topics alter stale --cleanup acked
        seq 7 | drmq-send stale --partition 0

        is_deleted() { prints_nothing drmq-recv stale --partition 2 -e; }
        wait_until is_deleted
        drmq-recv stale --partition 0 -e | cmp - <(seq 7)
        [ "$(drmq-recv stale --partition 1 -e)" = unread ]
        grep "Resetting offset 5 of group g to 0: it is past the end of stale/0" "$(drmqd_dir)/log"
        grep "Resetting offset 5 of group g to 0: it is past the end of stale/1" "$(drmqd_dir)/log"
}

@test "a commit or a reset past the end of an acked topic changes nothing, and is logged" {
        drmqctl topics create queue --partitions 2 --cleanup acked
        py_case messages commit_past_the_end queue "$topic"
        seq 5 | drmq-send queue --partition 0
        drmq-recv queue -g workers -n 1 >/dev/null

        for group in g workers; do
                run drmqctl groups reset "$group" queue --partition 0 --to 99 --yes
                [ "$status" -ne 0 ]
                [[ $output == *"past the end"* && $output != *"will resume"* ]]
                grep "Offset 99 of group $group was not committed" "$(drmqd_dir)/log"
        done
        grep "Offset 5 of group g was not committed" "$(drmqd_dir)/log"
        drmq-recv queue --partition 0 -e | cmp - <(seq 5)
}
