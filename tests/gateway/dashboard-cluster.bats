#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard's overview and cluster page during outages.

load dashboard

@test "graphs follow the load, an election is drawn, and the page recovers from outages" {
        start_three
        scenario cluster
}

@test "without a quorum, a login is read-only, or the login page says why there is none" {
        (umask 077 && echo a-secret-for-three-nodes >"$BATS_TEST_TMPDIR/secret")
        start_three --set "cluster.secret_file=$BATS_TEST_TMPDIR/secret"
        add_user boss --admin
        drmq-send orders first second
        drmq-recv orders -g workers -n 1
        drmqctl config set auth.anonymous none
        scenario no-quorum
}
