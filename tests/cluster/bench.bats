#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-bench while a cluster loses its leader.

load ../lib/drmq
load ../lib/cluster

setup() { cluster_setup; }

teardown() {
        [ -z "${child:-}" ] || kill -KILL "$child" 2>/dev/null || true
        cluster_teardown
}

stored() { drmqctl offsets load --json | jq -s 'map(.offset) | add // 0'; }
has_stored() { [ "$(stored)" -ge "$1" ]; }

@test "failover continues after the leader is killed, and finds every message" {
        cluster_start 3
        drmq-bench failover load --duration 1h --json >"$BATS_TEST_TMPDIR/result" 3>&- &
        child=$!
        cluster_until 30 has_stored 10
        leader=$(cluster_leader 1)
        cluster_kill "$leader"
        cluster_wait_leader 1 "$leader"
        cluster_until 30 has_stored $(($(stored) + 100))
        kill -TERM "$child"
        wait "$child" || status=$?
        [ "$status" = 143 ]
        child=
        cat "$BATS_TEST_TMPDIR/result"
        jq -es ".[0] | .sent == $(stored) and .messages == .sent and .failed + .lost + .duplicated + .out_of_order == 0" \
                "$BATS_TEST_TMPDIR/result"
}

@test "failover reports what it has if the cluster never comes back" {
        cluster_start 1
        drmq-bench failover load --in-flight 1 --duration 1h --timeout 3s --json >"$BATS_TEST_TMPDIR/result" 3>&- &
        child=$!
        cluster_until 30 has_stored 2
        cluster_kill 1
        kill -TERM "$child"
        status=0
        wait "$child" || status=$?
        child=
        [[ $status == [45] ]]
        jq -es '.[0] | .messages >= 1 and (has("lost") | not)' "$BATS_TEST_TMPDIR/result"
}
