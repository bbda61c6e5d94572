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
        cluster_teardown
}

scenario() {
        cd "$BATS_TEST_TMPDIR"
        node "$BATS_TEST_DIRNAME/../../drmq-gateway/web/tests/$1.js" 3>&-
}

@test "graphs follow the load, an election is drawn, and the page recovers from outages" {
        scenario cluster
}
