#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # scenario.bash sets $root
#
# Unmodified Kafka clients with their default settings, and the examples in the documentation.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume
load scenario

export NODE_PATH=$root/build/kafka-node/node_modules RSYSLOG_DIR=$root/build/rsyslog

# None of these producers is idempotent by default, and kafka-python 2.0 cannot be.
client_table() {
        local dir=$BATS_TEST_DIRNAME/clients

        cat <<END
kcat                    at-least-once  bash "$dir/kcat.sh"
kcat-idempotent         once           bash "$dir/kcat.sh"
confluent               at-least-once  /usr/bin/python3 "$dir/confluent.py"
confluent-idempotent    once           /usr/bin/python3 "$dir/confluent.py"
kafka-python            at-least-once  /usr/bin/python3 "$dir/kafka_python.py"
kafkajs                 at-least-once  node "$dir/kafkajs.cjs"
kafkajs-idempotent      once           node "$dir/kafkajs.cjs"
platformatic            at-least-once  node "$dir/platformatic.cjs"
platformatic-idempotent once           node "$dir/platformatic.cjs"
rsyslog                 at-least-once  bash "$dir/rsyslog.sh"
rsyslog-idempotent      once           bash "$dir/rsyslog.sh"
END
}

@test "every client produces, and consumes in a group, on one node" {
        run_on_one_node
}

@test "every client continues on three nodes when the leader is killed" {
        read -ra shards <<<"$(volume 1 '1 0')"
        run_with_failures "${shards[@]}"
}

@test "every client passes a marker, an aborted batch, an expired message and a tombstone at a partition's end" {
        start_nodes 1
        client_table | ends clients
}

@test "the Kafka example in the README" {
        start_nodes 1
        example README.md shell 1 >example.sh
        timeout 60 bash -e -o pipefail example.sh >printed
        head -n 2001 printed | cmp - <(seq 1000 && seq 1000 && echo hello)
        tail -n +2002 printed | grep -w 1001
}

@test "the Python examples in docs/kafka.md" {
        start_nodes 1
        example docs/kafka.md python 1 >producer.py
        example docs/kafka.md python 2 >consumer.py
        timeout 60 /usr/bin/python3 producer.py
        check_consumer /usr/bin/python3 consumer.py
}

@test "the JavaScript examples in docs/kafka.md" {
        start_nodes 1
        ln -s "$NODE_PATH" node_modules
        example docs/kafka.md js 1 >producer.mjs
        example docs/kafka.md js 2 >consumer.mjs
        timeout 60 node producer.mjs
        check_consumer node consumer.mjs
}
