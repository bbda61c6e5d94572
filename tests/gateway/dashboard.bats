#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard in Chromium, against a cluster of three nodes. The scenarios are in drmq-gateway/web/tests.

load gateway

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        start_gateway
}

teardown_file() {
        stop_gateway
        [ ! -e "$(drmqd_dir d)/pid" ] || stop_drmqd
        [ ! -e "$(drmqd_dir secured)/pid" ] || stop_drmqd secured
        cluster_teardown
}

scenario() {
        cd "$BATS_TEST_TMPDIR"
        node "$BATS_TEST_DIRNAME/../../drmq-gateway/web/tests/$1.js" 3>&-
}

@test "topics: empty state, creating, sending, tailing, settings, confirmations, and markup as text" {
        scenario topics
}

@test "groups: leases, explanations, dead letters, redrive, pause and resume" {
        scenario groups
}

@test "graphs follow the load, an election is drawn, and the page recovers from outages" {
        # The scenario counts shards and replicas, and the first test has left a shard with two replicas.
        stop_gateway
        cluster_teardown
        rm -r "${cluster:?}"/[0-9]*
        cluster_start 3
        start_gateway
        scenario cluster
}

@test "10,000 topics make neither the page nor the feed large" {
        stop_gateway
        cluster_teardown
        start_drmqd
        start_gateway
        seq -f 'topic-%05g' 10000 | drmqctl topics create - >/dev/null
        scenario many-topics
}

@test "logging in and out, denials, the end of a session, and the warning about open access" {
        stop_gateway
        cluster_teardown
        start_drmqd_as secured
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/secured/socket
        start_gateway
        drmqctl topics create orders secrets
        echo 'the secret of reader' | drmqctl users add reader --password-file -
        drmqctl acl allow reader read --topic orders
        scenario login
}
