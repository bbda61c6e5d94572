#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The SQS API as boto3 sees it, and together with DRMQ's other features, on one node.

load sqs
use_real_jq
load ../lib/transactions

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() { sqs_setup; }
teardown() {
        sqs_teardown
        end_transaction KILL
        stop_gateway own-gateway
        [ ! -e "$(drmqd_dir own)/pid" ] || stop_drmqd own
        [ -z "${mounted:-}" ] || umount -l "$mounted"
        rm -rf "$(drmqd_dir own)"
}

# use_own_node [OPTION]...: starts another node and gateway for this test.
use_own_node() {
        start_drmqd_as own "$@"
        DRMQ_BROKERS=unix:$(drmqd_dir own)/socket
        start_gateway_as own-gateway
        sqs_setup
}

kafka_send() { timeout 60 kcat -P -b "$(cat "$(drmqd_dir)/address")" -t "$@"; }

@test "messages, attributes, checksums, receive counts and the size limit" { boto messages; }

@test "errors have the classes and codes that applications catch" { boto errors; }

@test "retries go before waiting FIFO groups, and a purge keeps de-duplication ids" { boto differences; }

@test "a slow tenant gets all consumers only when no other tenant waits" { boto slow_tenant; }

@test "a dead-letter queue, and moving its messages back" { boto dead_letters; }

# recipe HEADING: prints the code under that heading of the guide, for this test's gateway.
recipe() {
        sed -n "/^### $1\$/,/^\`\`\`\$/p" "$BATS_TEST_DIRNAME/../../docs/sqs.md" | sed "1,/^\`\`\`/d; \$d; s|http://localhost:8080|$url|"
}

@test "the guide's recipes for boto3 and JavaScript work as written" {
        run -0 timeout 120 "$venv/python" -c "$(recipe boto3)"
        prints hello
        drmq-send jobs again
        NODE_PATH=$SQS_NODE_DIR/node_modules in_background worker node -e "$(recipe JavaScript)"
        wait_until grep -qx again worker.log
        wait_until is_drained jobs
}

@test "a Kafka producer fills a topic, and Celery and a shell script work it off together" {
        drmqctl topics create mixed --partitions 3
        seq 20 | jq -c '{body: ([[.], {}, {}] | tojson), "content-type": "application/json", "content-encoding": "utf-8",
                headers: {task: "tasks.note", id: "job-\(.)"}, properties: {}}' | kafka_send mixed -z lz4

        # The script holds one job until Celery has done all others.
        mkfifo gate
        in_background script drmq-recv mixed -g sqs -n 1 --exec 'jq ".body | fromjson[0][0]" >script.done; cat gate'
        wait_until test -s script.done
        in_background worker "${celery_worker[@]}" --queues mixed
        wait_until has_lines ./done 19
        timeout 60 tee gate </dev/null
        finish script
        wait_until is_drained mixed
        diff <(seq 20) <(sort -n ./done script.done)

        # Other readers of the topic are not affected.
        action PurgeQueue "{\"QueueUrl\":\"$(queue_url mixed)\"}"
        replies 200
        [ "$(all_of mixed | wc -l)" -eq 20 ]
}

@test "Kafka headers are message attributes, and binary and null values do not block a queue" {
        drmqctl topics create foreign
        printf 'a:\xff\x01\nb:\nc:text\n' | kafka_send foreign -K : -Z -H source=kafka
        boto foreign_messages foreign
        wait_until is_drained foreign
}

@test "a queue delivers a transaction's messages only if it commits" {
        create_queue atomic
        open_transaction atomic
        action ReceiveMessage "{\"QueueUrl\":\"$(queue_url atomic)\"}"
        replies 200 '(.Messages // []) == []'
        end_transaction TERM
        open_transaction atomic
        end_transaction
        boto expect atomic one two
        wait_until is_drained atomic
}

@test "a restored backup has the queues, attributes, tags, messages and de-duplication ids" {
        boto before_backup
        drmq-snapshot create --to backup.tar.zst
        mkdir -p "$(drmqd_dir own)"
        drmq-snapshot restore backup.tar.zst --data-dir "$(drmqd_dir own)/data"
        use_own_node
        boto after_restore
}

@test "a full disk rejects sends with a retriable error, and workers go on" {
        mkdir -p "$(drmqd_dir own)"
        mount -t tmpfs -o size=128M,mode=700 none "$(drmqd_dir own)" || skip "needs root to mount"
        mounted=$(drmqd_dir own)
        fallocate -l 96M "$mounted/ballast"
        use_own_node --set log.segment_size=1M
        create_queue full
        boto full_disk full "$mounted/ballast"
}
