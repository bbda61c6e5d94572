#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Share groups, request by request. Debian has no share consumer; tests/interop runs that of librdkafka.

load ../lib/drmq
load ../lib/cluster
load kafka

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }
teardown() { [ -z "${cluster:-}" ] || cluster_teardown; }

@test "a member is assigned all partitions of its topics as they appear" { py_case share heartbeats; }
@test "a share session checks its epoch, and forgets partitions" { py_case share sessions; }
@test "accept, release and reject lead to done, back-off and dead letters" { py_case share outcomes; }
@test "a member cannot acknowledge what it does not hold" { py_case share foreign_acks; }
@test "a lease runs out unless it is renewed" { py_case share leases; }
@test "max_records is strict, and no partition starves" { py_case share limits; }
@test "a member that is not fetching keeps no messages from drmq-recv --exec" { py_case share idle_member; }
@test "closing a session or its connection releases the messages" { py_case share departures; }
@test "a group that commits offsets cannot be a share group" { py_case share other_mode; }

@test "a share group continues after its leader is killed, and every node describes it" {
        cluster_setup
        cluster_start 3
        drmqctl shards add --replicas 1
        cluster_keep_leaders 0 1 2
        KAFKA=$DRMQ_BROKERS py_case share failover "$cluster"
}
