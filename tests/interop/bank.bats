#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Two workers of a group turn each transfer "ACCOUNT AMOUNT" into a debit of that account and a credit of the next one. They
# commit both with the transfer's offset. Each aborts every fifth transaction after its messages are stored.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop
load exactly-once

debits() { awk '{ print $1, -$2 }' input; }
credits() { awk '{ print $1 + 1, $2 }' input; }
start_worker() { start a "${worker[@]}" a; }

run_bank() { # COMMAND...
        worker=("$@")
        create_topics transfers debits credits
        start_input transfers
        start b "${worker[@]}" b
        run_with_crashes debits a start_worker

        has_once debits debits
        has_once credits credits
        [ "$({ drmq-recv debits -e && drmq-recv credits -e; } | awk '{ total += $2 } END { print total }')" = 0 ]
        eventually group_is bank '.lag == 0'
        # The aborted debits were stored.
        [ "$(timeout "$limit" kcat -C -q -e -E -b "$KAFKA" -t debits -X isolation.level=read_uncommitted | wc -l)" -gt "$(wc -l <input)" ]
}

@test "a bank on the Java client, in a KIP-848 group, keeps its total while nodes and a worker are killed" {
        # shellcheck disable=SC2046 # several options
        timeout "$limit" "${kafka_java[@]}" org.apache.kafka.tools.ConfigCommand $(tool_options) \
                --alter --group bank --add-config consumer.session.timeout.ms=10000,consumer.heartbeat.interval.ms=1000
        run_bank "${kafka_java[@]}" Bank
}

@test "a bank on librdkafka keeps its total while nodes and a worker are killed" {
        run_bank "$python" "$here/python/bank.py"
}

@test "a bank on franz-go keeps its total while nodes and a worker are killed" {
        run_bank "$installed/bin/bank"
}

# One request that fails in this way can end a transactional session.
@test "franz-go does not dial a node that is known to be lost" {
        lists_two() { kcat -L -J -b "$(cluster_address "$1")" | jq -e '.brokers | length == 2'; }
        drmqctl topics create transfers
        cluster_kill 3
        for node in 1 2; do eventually lists_two "$node"; done
        KAFKA=$(cluster_address 1) timeout "$limit" "$installed/bin/lost" transfers
}
