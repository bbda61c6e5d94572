#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The scenario of tests/kafka/clients.bats with the current versions of the client libraries.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

@test "the Java client and Spring Kafka continue while each node is killed in turn" {
        client_table() { java_clients; }
        run_clients
}

@test "the Python and Go clients continue while each node is killed in turn" {
        client_table() { python_and_go_clients; }
        run_clients
}

has_read() { [ "$(sort -n a.out b.out)" = "$(seq "$1")" ]; }
send_and_read() { # FIRST
        for partition in 0 1 2 3; do drmq-send orders --partition "$partition" $(($1 + partition)); done
        eventually has_read $(($1 + 3))
        eventually group_is orders '.lag == 0'
}

@test "KIP-848 consumers share partitions, outlive the coordinator, and read each message once" {
        drmqctl topics create orders --partitions 4
        drmq-recv orders -g orders --ordered -e
        start a "$python" "$here/python/confluent.py" consumer consume orders
        touch b.out
        send_and_read 1
        start b "$python" "$here/python/confluent.py" consumer consume orders
        eventually group_is orders '[.member_list[].partitions] == [2, 2]'
        send_and_read 5
        [ "$(wc -l <b.out)" = 2 ]

        without_coordinator send_and_read 9
        stop a
        eventually group_is orders '[.member_list[].partitions] == [4]'
        send_and_read 13
}

@test "the Java examples in docs/kafka.md" {
        example docs/kafka.md java 1 >Produce.java
        example docs/kafka.md java 2 >Consume.java
        sed -i 's/"bootstrap.servers"/"enable.metrics.push", false, &/' Produce.java Consume.java
        timeout "$limit" "${kafka_java[@]}" Produce.java
        check_consumer "${kafka_java[@]}" Consume.java
}
