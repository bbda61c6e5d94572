#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# KIP-848 consumers against three nodes: kcat with librdkafka 2.16.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cluster_start 3
        clients=()
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        kill -KILL "${clients[@]}" 2>/dev/null || true
        cluster_teardown
}

start_consumer() { # NAME
        LD_LIBRARY_PATH=$BATS_TEST_DIRNAME/../../build/interop/lib kcat -b "$DRMQ_BROKERS" -G billing -u \
                -X group.protocol=consumer -X auto.offset.reset=earliest orders >"$1.out" 3>&- &
        clients+=($!)
}
group_is() { drmqctl groups describe billing --json | jq -e "$1"; }
has_read() { [ "$(sort -n ./*.out)" = "$(seq "$1")" ]; }
send() { # FIRST
        for partition in 0 1 2 3; do drmq-send orders --partition "$partition" $(($1 + partition)); done
}

@test "consumers share partitions, outlive the coordinator, and read each message once" {
        drmqctl topics create orders --partitions 4
        send 1
        start_consumer a
        cluster_until 60 has_read 4
        start_consumer b
        cluster_until 60 group_is '[.member_list[].partitions] == [2, 2]'
        send 5
        cluster_until 60 has_read 8
        [ "$(wc -l <b.out)" = 2 ]

        cluster_kill "$(cluster_leader 0)" KILL
        send 9
        cluster_until 60 has_read 12
        cluster_until 60 group_is '.lag == 0 and .members == 2'
        kill "${clients[0]}"
        cluster_until 60 group_is '[.member_list[].partitions] == [4]'
        send 13
        cluster_until 60 has_read 16
}
