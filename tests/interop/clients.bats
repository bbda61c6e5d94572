#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # scenario.bash sets $root
#
# The scenario of tests/kafka/clients.bats with the Java client, sarama and aiokafka.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario

export CLASSPATH="$root/build/interop/jars/*:$BATS_FILE_TMPDIR"

setup_file() {
        javac -d "$BATS_FILE_TMPDIR" "$BATS_TEST_DIRNAME/clients/Client.java"
        GO111MODULE=off GOPATH=/usr/share/gocode GOCACHE=$root/build/interop/go-cache \
                go build -o "$BATS_FILE_TMPDIR/sarama" "$BATS_TEST_DIRNAME/clients/sarama.go"
}

# The Java producer is idempotent by default. That of sarama 1.22 does not recover once it has run out of retries.
client_table() {
        local python=$root/build/interop/aiokafka/bin/python dir=$BATS_TEST_DIRNAME/clients

        cat <<END
java                once           java Client
sarama              at-least-once  "$BATS_FILE_TMPDIR/sarama"
aiokafka            at-least-once  "$python" "$dir/aio.py"
aiokafka-idempotent once           "$python" "$dir/aio.py"
END
}

@test "every client produces, and consumes in a group, on one node" {
        run_on_one_node
}

@test "every client continues on three nodes when the leader and the coordinator are killed" {
        run_with_failures 1 0
}

@test "the Java examples in docs/kafka.md" {
        start_nodes 1
        example docs/kafka.md java 1 >Produce.java
        example docs/kafka.md java 2 >Consume.java
        timeout 90 java Produce.java
        check_consumer java Consume.java
}
