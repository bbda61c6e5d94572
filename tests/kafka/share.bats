#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Share groups, request by request. Debian has no share consumer; tests/interop runs those of Java and librdkafka.

load ../lib/drmq
load ../lib/cluster
load kafka

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }
teardown() { [ -z "${cluster:-}" ] || cluster_teardown; }

@test "a member is assigned all partitions of its topics as they appear" { py_case share heartbeats; }
@test "a share session checks its epoch, and forgets partitions" { py_case share sessions; }
@test "a session continues on a second connection, and ends with the first" { py_case share second_connection; }
@test "accept, release and reject lead to done, back-off and dead letters" { py_case share outcomes; }
@test "a member cannot acknowledge what it does not hold" { py_case share foreign_acks; }
@test "a lease runs out unless it is renewed" { py_case share leases; }
@test "max_records is strict, and no partition starves" { py_case share limits; }
@test "a member that is not fetching keeps no messages from drmq-recv --exec" { py_case share idle_member; }
@test "closing a session or its connection releases the messages" { py_case share departures; }
@test "the heartbeat says why a group cannot be a share group" { py_case share other_mode; }
@test "a group that a share consumer creates has no breaker" { py_case share breaker; }
@test "one busy partition of 100 fills a response" { py_case share busy_partitions; }
@test "higher priorities are acquired first" { py_case share priorities; }
@test "a limit per key holds for the compressed batches of a Kafka producer" { py_case share per_key; }
@test "only the first batch may exceed max_bytes" { py_case share max_bytes; }
@test "a group name may have dots, also in drmqctl" { py_case share dotted_name; }
@test "a share consumer gets advanced and retried jobs, and a consumer no retry" { py_case share single_jobs; }
@test "group configs are validated, stored and listed" { py_case share_admin validation; }
@test "a group whose name only Kafka allows does not break drmqctl export" { py_case share_admin export; }
@test "share.auto.offset.reset says where a new group starts" { py_case share_admin starts; }
@test "the share configs take effect in a running session" { py_case share_admin share_settings; }
@test "drmqctl groups alter overrides the configs, and limits a share consumer" { py_case share_admin altered; }
@test "the consumer configs take effect for a running member" { py_case share_admin consumer_settings; }
@test "a share group is listed, described, reset and deleted" { py_case share_admin offsets; }

@test "a share consumer gets messages from cold storage" {
        start_drmqd_as cold --set "cold.url=file://$BATS_TEST_TMPDIR"
        KAFKA=$(cat "$(drmqd_dir cold)/address")
        DRMQ_BROKERS=$KAFKA run py_case share cold
        stop_drmqd cold
        [ "$status" -eq 0 ]
}

@test "a directory with group configs and a group without a breaker is read" {
        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/share-groups/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir golden)/data" --shard 0
        [[ $output == *'group go.ld: set share.record.lock.duration.ms to 40000'* ]]
        run drmqctl log dump "$(drmqd_dir golden)/data" --shard 1
        [[ $output == *'create or reset go.ld'*'joins go.ld'* ]]
        start_drmqd_as golden
        KAFKA=$(cat "$(drmqd_dir golden)/address") py_case share_admin golden
        stop_drmqd golden
}

@test "a share group continues after its leader is killed, and every node manages it" {
        cluster_setup
        cluster_start 3
        drmqctl shards add --replicas 1
        cluster_keep_leaders 0 1 2
        KAFKA=$DRMQ_BROKERS py_case share_admin any_node
        KAFKA=$DRMQ_BROKERS py_case share failover "$cluster"
}

@test "running share jobs survive transfers, the return to a preferred leader, a split, a move and a stop" {
        cluster_setup
        cluster_start 3 --set cluster.spread_after=off # the cases name shard 1, and split it themselves
        cluster_keep_leaders 1
        for name in short_job_delays_transfer long_job_outlives_transfer long_job_delays_preferred_leader \
                jobs_outlive_split job_delays_move_of_only_replica; do
                KAFKA=$DRMQ_BROKERS py_case share "$name"
        done
        KAFKA=$DRMQ_BROKERS py_case share short_job_delays_stop "$cluster"
}
