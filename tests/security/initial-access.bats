#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# auth.initial_anonymous restricts a new cluster, and never an existing one.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        (umask 077 && echo a-secret-for-three-nodes >"$BATS_TEST_TMPDIR/secret")
        echo 'a long password' >"$BATS_TEST_TMPDIR/password"
        secret=(--set "cluster.secret_file=$BATS_TEST_TMPDIR/secret")
        closed=(--set auth.initial_anonymous=none --set "auth.admin_password_file=$BATS_TEST_TMPDIR/password")
}
teardown() { cluster_teardown; }

@test "the first node's value holds for the whole cluster, until an administrator changes it" {
        for node in 1 2 3; do cluster_add_node "$node"; done
        cluster_node_start 1 --peers "$(cluster_peers_of 1)" "${secret[@]}" "${closed[@]}"
        for node in 2 3; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" "${secret[@]}" "${closed[@]:2}"
        done
        DRMQ_USER=admin DRMQ_PASSWORD_FILE=$BATS_TEST_TMPDIR/password cluster_wait_healthy
        for node in 1 2 3; do
                run -6 drmq-send -b "$(cluster_address "$node")" orders anonymous
        done

        cluster_ask
        drmqctl config set auth.anonymous admin --user admin --password-file "$BATS_TEST_TMPDIR/password"
        cluster_kill 1 TERM
        cluster_node_start 1
        cluster_wait_healthy
        drmq-send -b "$(cluster_address 1)" orders anonymous
}

@test "the key changes neither an existing node nor the cluster that a node joins" {
        cluster_start 1 "${secret[@]}"
        cluster_kill 1 TERM
        cluster_node_start 1 "${secret[@]}" "${closed[@]:0:2}" --set cluster.auto_join=yes
        cluster_add_node 2
        cluster_node_start 2 --join "$(cluster_address 1)" "${secret[@]}" "${closed[@]:0:2}"
        cluster_wait_healthy
        for node in 1 2; do
                drmq-send -b "$(cluster_address "$node")" orders anonymous
        done
}

@test "nodes without a secret do not create a cluster in which they would reject each other" {
        for node in 1 2; do cluster_add_node "$node"; done
        for node in 1 2; do cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" "${closed[@]}"; done
        cluster_until 30 grep 'cannot bootstrap a cluster that requires logins.*cluster.secret_file' "$cluster/1/log"

        for node in 1 2; do
                cluster_kill "$node" TERM
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" "${closed[@]}" "${secret[@]}"
        done
        DRMQ_USER=admin DRMQ_PASSWORD_FILE=$BATS_TEST_TMPDIR/password cluster_wait_healthy
}

@test "config unset does not open a cluster that was created closed" {
        cluster_add_node 1
        cluster_node_start 1 "${closed[@]}" --listen "unix:$BATS_TEST_TMPDIR/socket"
        run_timeout drmqctl -b "unix:$BATS_TEST_TMPDIR/socket" config unset auth.anonymous
        [ "$status" -ne 0 ]
        says 'anonymous clients would be administrators.*config set auth.anonymous admin'
        run -6 drmq-send -b "$(cluster_address 1)" orders anonymous
}

@test "config unset returns a cluster that was created open to that state" {
        start_drmqd
        drmqctl config set auth.anonymous none
        drmqctl config unset auth.anonymous
        run drmq-send -b "$(cat "$(drmqd_dir)/address")" orders anonymous
        stop_drmqd
        [ "$status" -eq 0 ]
}
