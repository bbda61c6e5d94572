#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Unmodified clients against three nodes, while a leader and the gateway are killed. Producers append each acknowledged
# number to the file "sent", and workers append each processed one to "done".

load sqs

setup_file() {
        cluster_setup
        cluster_start 3
        start_gateway
        export cluster
}
teardown_file() { stop_gateway && cluster_teardown; }

setup() { sqs_setup; }
teardown() {
        sqs_teardown
        tail -n 10 "$BATS_FILE_TMPDIR/gateway/log"
        [ -z "${victim:-}" ] || cluster_node_start "$victim"
        cluster_wait_healthy 60
}

# kill_leader_and_gateway QUEUE: a new gateway takes over the address, as under a service manager. The node stays down.
kill_leader_and_gateway() {
        local shard address=${url#http://}

        shard=$(drmqctl topics describe "$1" --json | jq '.partitions[0].shard')
        cluster_wait_leader "$shard"
        victim=$(cluster_leader "$shard")
        cluster_kill "$victim"
        stop_gateway gateway KILL
        drmq-gateway --listen "$address" >"$BATS_FILE_TMPDIR/gateway/log" 2>&1 </dev/null 3>&- &
        echo $! >"$BATS_FILE_TMPDIR/gateway/pid"
        disown
        wait_until grep -q 'Listening on' "$BATS_FILE_TMPDIR/gateway/log"
}

# survives QUEUE: the clients "producer" and "worker" go on through a failover, and every message is processed.
survives() {
        wait_until has_lines ./done 10
        kill_leader_and_gateway "$1"
        wait_until has_lines sent $(($(wc -l <sent) + 10))
        touch stop
        finish producer
        wait_until is_drained "$1"
        is_running worker
        run -0 comm -23 <(sort -u sent) <(sort -u ./done)
        [ -z "$output" ] || { echo "Not what was acknowledged: never processed: $output" >&2 && return 1; }
}

@test "boto3" {
        create_queue plain '{"VisibilityTimeout":"5"}'
        in_background worker "${boto_cases[@]}" work plain
        in_background producer "${boto_cases[@]}" send_numbers plain
        survives plain
}

@test "boto3 with a FIFO queue: each message is stored once, and each group stays in order" {
        create_queue orders.fifo '{"FifoQueue":"true","VisibilityTimeout":"5"}'
        in_background worker "${boto_cases[@]}" work orders.fifo
        in_background producer "${boto_cases[@]}" send_numbers orders.fifo
        survives orders.fifo
        [ "$(drmqctl offsets orders.fifo --json | jq -s 'map(.offset) | add')" -eq "$(wc -l <sent)" ]
        # A message whose deletion was lost comes again, but before the next one of its group.
        for group in 0 1 2 3; do
                cmp <(awk "\$1 % 4 == $group" sent) <(awk "\$1 % 4 == $group" ./done | uniq)
        done
}

@test "the JavaScript SDK and sqs-consumer" {
        create_queue scripts '{"VisibilityTimeout":"5"}'
        in_background worker node "$BATS_TEST_DIRNAME/consumer.cjs" work "$(queue_url scripts)"
        in_background producer node "$BATS_TEST_DIRNAME/consumer.cjs" send "$(queue_url scripts)"
        survives scripts
}

@test "Celery, with a countdown and retries" {
        export VISIBILITY_TIMEOUT=10
        in_background worker "${celery_worker[@]}"
        wait_until drmqctl topics describe celery >/dev/null 2>&1
        in_background producer "$venv/python" -m tasks
        survives celery
        [ ! -e early ]
}

@test "the AWS CLI: a receipt handle outlives the leader and the gateway" {
        queue=$(sqs create-queue --queue-name jobs --attributes VisibilityTimeout=600 --output text)
        sqs send-message --queue-url "$queue" --message-body first
        handle=$(sqs receive-message --queue-url "$queue" --wait-time-seconds 20 --query 'Messages[0].ReceiptHandle' --output text)
        sqs send-message --queue-url "$queue" --message-body second
        kill_leader_and_gateway jobs
        sqs delete-message --queue-url "$queue" --receipt-handle "$handle"
        sqs receive-message --queue-url "$queue" --wait-time-seconds 20 --max-number-of-messages 10 >received
        jq -e '[.Messages[].Body] == ["second"]' received
        sqs delete-message --queue-url "$queue" --receipt-handle "$(jq -r '.Messages[0].ReceiptHandle' received)"
        wait_until is_drained jobs
}
