#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka consumer groups against one node.

load ../lib/drmq
load kafka

setup_file() { start_kafka_node; }
teardown_file() {
        stop_drmqd
        for name in own seven golden; do [ ! -d "$(drmqd_dir "$name")" ] || stop_drmqd "$name"; done
}
teardown() { [ -z "${member:-}" ] || kill "$member" 2>/dev/null || true; }

# protocol CASE runs it on a new topic with two partitions and the name of the case.
protocol() {
        drmqctl topics create "$1" --partitions 2
        py_case group_protocol "$1" "$1"
}

is_described() { drmqctl groups describe "$1" --json | jq -e "$2"; }
has_metric() { drmqctl metrics | grep -Fx "$1"; }

@test "kcat -G resumes where its group stopped, and the tools show the group" {
        seq 3 | drmq-send orders
        kcat -b "$KAFKA" -G my.billing -X auto.offset.reset=earliest -u orders >"$BATS_TEST_TMPDIR/out" 3>&- &
        member=$!
        wait_until has_lines "$BATS_TEST_TMPDIR/out" 3
        is_described my.billing '.members == 1 and (.positions[0].owner | startswith("rdkafka-"))'
        drmqctl groups list --json | jq -se 'flatten | any(.group == "my.billing" and .members == 1)'
        has_metric 'drmq_offset_group_members{group="my.billing",topic="orders"} 1'
        run_timeout drmqctl groups delete my.billing --yes
        says 'stop them first'
        kill "$member"
        wait "$member"

        seq 4 5 | drmq-send orders
        wait_until has_metric 'drmq_offset_group_lag_messages{group="my.billing",topic="orders"} 2'
        drmqctl groups describe my.billing | grep orders
        [ "$(kc -G my.billing -e -q orders)" = "$(seq 4 5)" ]
        wait_until drmqctl groups reset my.billing orders --to 4 --yes
        [ "$(kc -G my.billing -e -q orders)" = 5 ]
        wait_until drmqctl groups delete my.billing --yes
}

@test "librdkafka consumers share partitions with an eager assignor" {
        drmqctl topics create eager --partitions 4
        py_case group_clients share eager range
}

@test "librdkafka consumers share partitions with the cooperative assignor" {
        drmqctl topics create cooperative --partitions 4
        py_case group_clients share cooperative cooperative-sticky
}

@test "kafka-python resumes, and lists, describes and deletes its group" {
        seq 9 | drmq-send python
        py_case group_clients python_kafka python
}

@test "offsets have errors by partition, and keep their metadata over a restart" {
        start_drmqd_as own
        KAFKA=$(cat "$(drmqd_dir own)/address")
        DRMQ_BROKERS=$KAFKA protocol offsets
        stop_drmqd own
        start_drmqd_as own
        KAFKA=$(cat "$(drmqd_dir own)/address")
        py_case group_protocol stored_offsets offsets
        stop_drmqd own
}

@test "a negative offset reads back, and is the first offset for the tools" {
        seq 5 | drmq-send negative
        drmqctl topics purge negative --before 2 --yes
        py_case group_protocol negative_offsets negative
}

@test "KafkaJS resets offsets, and recovers when its offset has been deleted" {
        seq 5 | drmq-send javascript
        drmqctl topics purge javascript --before 2 --yes
        js group-reset.mjs javascript
}

@test "a directory with a negative offset, leader epochs and a pattern is read" {
        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/kafka-groups/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir golden)/data" --shard 1
        [[ $output == *'committed as -2'*'with leader epoch 7'* ]]
        start_drmqd_as golden
        KAFKA=$(cat "$(drmqd_dir golden)/address") py_case group_protocol golden
        stop_drmqd golden
}

@test "the newest versions name topics by id and report a missing group" { protocol newest_versions; }
@test "an old generation cannot commit" { protocol old_generation; }
@test "a group settles when a member takes an id, joins or is assigned, and vanishes" { protocol vanishing_members; }
@test "a group settles when its leader does not assign or does not join again" { protocol silent_leaders; }
@test "a join of version 0 waits for the other members" { protocol version_zero; }
@test "a static member comes back without a rebalance and fences its predecessor" { protocol static_members; }
@test "a static leader that has restarted gets new partitions" { protocol static_growth; }
@test "groups.initial_rebalance_delay gathers members for the first generation" { protocol initial_delay; }
@test "a join that does not fit is rejected and leaves the group alone" { protocol rejected_joins; }
@test "malformed subscriptions and assignments are passed on unchanged" { protocol damaged_data; }
@test "groups and offsets are deleted only when no member uses them" { protocol administration; }
@test "a group whose members left without a commit can be described and deleted" { protocol uncommitted; }
@test "KIP-848: a partition moves only after its owner has given it up" { protocol consumer_protocol; }
@test "KIP-848: a revocation ends at the rebalance timeout, or at once if nobody has to act" { protocol consumer_revocations; }
@test "KIP-848: a static member's partitions wait for it, until an administrator removes it" { protocol static_consumers; }
@test "KIP-848: a consumer that has not joined commits while the group is empty" { protocol manual_assignment; }
@test "KIP-848: the range assignor divides topics alike" { protocol range_assignor; }
@test "KIP-848: a pattern follows the topics, beside those that are named" { protocol patterns; }

@test "Kafka clients cannot use a lease group as a consumer group" {
        seq 2 | drmq-send leased
        drmq-recv leased -g leased -e
        py_case group_protocol lease_group leased
        drmqctl groups describe leased
}
