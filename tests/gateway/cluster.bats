#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The gateway in front of a cluster whose nodes come and go.

load gateway

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
        stop_gateway gateway KILL
        cluster_teardown
}

gets() { # PATH CONDITION
        http GET "$1" && replies 200 "$2" 2>/dev/null
}

produce() { # FIRST LAST
        http POST /topics/orders/produce --data-binary @<(seq -f '{"value":%.0f}' "$1" "$2")
        replies 200
}

@test "the replicas of topics are raised, and lowered if that is confirmed" {
        cluster_start 3
        start_gateway --timeout 30s
        drmqctl topics create orders other --replicas 1
        produce 1 10
        http PUT /topics/orders/replicas -d '{}'
        problem 400 replication_factor
        http PUT /topics/orders/replicas -d '{"replication_factor":4}'
        problem 422 'has 3'
        http POST /admin/topic-replicas -d '{"topics":["orders",1],"replication_factor":3}'
        problem 400 'topic names'
        http POST /admin/topic-replicas -d '{"topics":["orders","missing"],"replication_factor":3}'
        problem 404 missing
        gets /topics/orders/replicas '.replication_factor == 1 and .step == "done"'

        http POST /admin/topic-replicas -d '{"topics":["orders","other"],"replication_factor":3}'
        replies 202
        for topic in orders other; do
                wait_within 90 gets "/topics/$topic/replicas" '.min_replicas == 3 and .step == "done"'
        done
        http PUT /topics/orders/replicas -d '{"replication_factor":2}'
        problem 409 allow_lowering
        http PUT /topics/orders/replicas -d '{"replication_factor":2,"allow_lowering":true}'
        replies 202
        wait_within 90 gets /topics/orders/replicas '.max_replicas == 2 and .step == "done"'
        gets /admin/balance '.pending_partitions == 0 and (.nodes | map(.led_partitions) | add) == 2'
}

@test "a killed leader loses no message, and the status follows it" {
        cluster_start 3
        start_gateway --timeout 30s
        http POST /topics/orders -d '{"num_partitions":1,"replication_factor":4}'
        problem 422 'has 3'
        http POST /topics/orders -d '{"num_partitions":1}'
        replies 201 '.replication_factor == 3'
        wait_until gets /cluster/status '.status == "healthy" and (.nodes | length) == 3'
        # The pool's clients are connected to different nodes, and only the leader knows who is in sync.
        for _ in {1..8}; do
                wait_until gets /topics/orders/partitions/0 '(.replicas | sort) == [1, 2, 3] and (.in_sync | sort) == [1, 2, 3]'
        done
        leader=$(jq .leader "$reply")
        gets /admin/assignment-plan '.moves == [] and (.partitions[0] | .topic == "orders" and (.replicas | length) == 3)'
        wait_until gets /admin/assignment-plan '.balancer.state == "balanced" and (.balancer.nodes | map(.replicas)) == [1, 1, 1]'
        gets /admin/balance '.replace_after_ms == 600000 and .moves == [] and .nodes[0].rack == null'

        curl -sN --noproxy '*' -m 120 "$url/topics/orders/partitions/0/stream?offset=0" >events 3>&- &
        reader=$!
        produce 1 100
        cluster_kill "$leader"
        produce 101 200
        gets '/topics/orders/partitions/0/consume?limit=1000' '[.messages[].value | tonumber] == [range(1; 201)]'
        wait_until grep -q '"offset":199' events
        sed -n 's/^data: //p' events | jq -r .value | cmp - <(seq 200)

        wait_until gets /topics/orders/partitions/0 ".leader != $leader and .in_sync - [$leader] == .in_sync and (.in_sync | length) == 2"
        wait_until gets /cluster/status ".status == \"degraded\" and [.nodes[] | select(.up | not).id] == [$leader]"
        for _ in 1 2; do
                wait_until gets /health '.status == "ok"'
        done

        cluster_kill "$(cluster_live | head -n 1)"
        wait_until eval 'http GET /health; problem 503 "no leader" 2>/dev/null'
}

@test "the gateway goes on when the only node that it was given hangs" {
        cluster_start 3
        DRMQ_BROKERS=$(cluster_address 1) start_gateway --timeout 2s
        wait_until grep "$(cluster_address 3)" "$BATS_FILE_TMPDIR/gateway/log"
        cluster_pause 1
        wait_until produce 1 1
        wait_until gets /topics/orders/partitions/0/consume '.messages[0].value == "1"'
        wait_until gets /cluster/status '.reported_by != 1'
        wait_until gets /health '.status == "ok"'
}

@test "the plan shows a move that cannot finish yet" {
        cluster_start 3
        start_gateway
        drmqctl shards add --replicas 2
        wait_until gets /admin/assignment-plan '.moves == [] and (.shards[2].in_sync | length) == 2'
        spare=$(jq '[1, 2, 3] - .shards[2].replicas | .[0]' "$reply")
        cluster_kill "$spare"
        drmqctl shards alter 2 --replicas 3
        wait_until gets /admin/assignment-plan ".moves == [{shard: 2, add: [$spare], remove: []}]"
}

@test "the gateway starts before its broker, and reports that it is missing" {
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/late/socket
        start_gateway --timeout 100ms
        for request in 'GET /health' 'GET /topics' 'GET /topics/t/partitions/0/consume' 'POST /topics/t/produce'; do
                http "${request% *}" "${request#* }" -d '{"value":1}'
                replies "$code" '.retriable and (.status == 503 or .status == 504)'
        done
        http GET /metrics
        grep -x 'drmq_gateway_broker_up 0' "$reply"

        start_drmqd_as late
        reader=$(cat "$(drmqd_dir late)/pid")
        wait_until eval 'http POST /topics/t/produce -d "{\"value\":1}"; replies 200'
        wait_until eval 'http OPTIONS /health; replies 200'
        wait_until eval 'http GET /metrics; grep -x "drmq_gateway_broker_up 1" "$reply"'
        grep -x 'drmq_gateway_produced_messages_total 1' "$reply"
        grep '^drmq_log_' "$reply"
        perl "$BATS_TEST_DIRNAME/../lib/check-metrics.pl" <"$reply"
        stop_drmqd late
}
