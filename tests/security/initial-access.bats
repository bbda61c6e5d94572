#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Who needs a login while auth.anonymous is unset. auth.initial_anonymous sets it in a new cluster, and never in an existing one.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        (umask 077 && echo a-secret-for-three-nodes >"$BATS_TEST_TMPDIR/secret")
        echo 'a long password' >"$BATS_TEST_TMPDIR/password"
        secret=(--set "cluster.secret_file=$BATS_TEST_TMPDIR/secret")
        closed=(--set auth.initial_anonymous=none --set "auth.admin_password_file=$BATS_TEST_TMPDIR/password")
}
teardown() {
        [ -z "${pids:-}" ] || { kill "${pids[@]}" && wait "${pids[@]}"; } || true
        cluster_teardown
}

# Creates a network namespace in which a client of 192.0.2.1 has that address too, and so counts as remote.
start_network() {
        unshare -rn true 2>/dev/null || skip 'there are no namespaces'
        cd "$BATS_TEST_TMPDIR" || return
        PATH=$PATH:/usr/sbin unshare -rn sh -ec 'ip link set lo up; ip address add 192.0.2.1/32 dev lo; touch up
                exec tail -f /dev/null' 3>&- &
        pids=($!)
        wait_until test -e up
        enter=(nsenter -t "${pids[0]}" --preserve-credentials -U -n)
}
inside() { timeout 60 "${enter[@]}" "$@"; }
spawn() { # COMMAND...
        "${enter[@]}" "$@" >>log 2>&1 </dev/null 3>&- &
        pids+=($!)
}
ctl() { inside drmqctl -b "unix:$PWD/socket1" "$@"; }
has_status() { [ "$(inside curl -s --noproxy '*' -o body -w '%{http_code}' "${@:3}" "http://$2")" = "$1" ]; }
is_open() { ctl status --json | jq -e .open; }

@test "while auth.anonymous is unset, a node and its gateway admit only local clients without a login" {
        start_network
        spawn drmqd --data-dir data --listen 0.0.0.0:9092 --listen "unix:$PWD/socket1"
        wait_until ctl topics create t
        spawn drmq-gateway -b "unix:$PWD/socket1" --listen '[::]:8080'
        inside drmqctl -b 127.0.0.1 users add ann --password-file password
        ctl acl allow ann read,write --topic t
        inside drmqctl -b 127.0.0.1 schedules add tick t --every 1s
        inside drmq-recv -b 192.0.2.1 --user ann --password-file password t -n 1 --from beginning

        run -6 inside drmq-send -b 192.0.2.1 t x
        [[ $output == *'config set auth.anonymous admin. Log in with DRMQ_USER'* ]]
        run ! inside kcat -L -m 2 -b 192.0.2.1
        grep 'without a SASL login.*config set auth.anonymous admin' log
        has_status 200 127.0.0.1:9092/metrics
        has_status 401 192.0.2.1:9092/metrics
        has_status 200 192.0.2.1:9092/health

        wait_until has_status 200 127.0.0.1:8080/users
        has_status 200 '[::1]:8080/users'
        has_status 401 127.0.0.1:8080/topics -H 'X-Forwarded-For: 127.0.0.1'
        has_status 401 192.0.2.1:8080/topics/t/produce -d '{"value":"x"}'
        grep 'config set auth.anonymous admin. Log in with HTTP Basic' body
        has_status 200 192.0.2.1:8080/topics -u "ann:$(<password)"
        has_status 200 192.0.2.1:8080/health
        run ! is_open

        ctl config set auth.anonymous admin
        inside drmq-send -b 192.0.2.1 t x
        has_status 200 192.0.2.1:8080/users
        is_open
        ctl config unset auth.anonymous
        run -6 inside drmq-send -b 192.0.2.1 t x
        has_status 401 192.0.2.1:8080/users
}

@test "an explicit initial_anonymous=admin is stored, and a gateway on the network shows in the status" {
        start_network
        spawn drmqd --data-dir data --listen "unix:$PWD/socket1" --set auth.initial_anonymous=admin
        wait_until ctl topics create t
        [ "$(ctl config show auth.anonymous | cut -f 2,3)" = $'admin\tcluster' ]
        run ! is_open
        spawn drmq-gateway -b "unix:$PWD/socket1" --listen 0.0.0.0:8080
        wait_until is_open
        has_status 200 192.0.2.1:8080/users
}

@test "while auth.anonymous is unset, a client of the Unix socket keeps its rights on other machines" {
        start_network
        for node in 1 2 3; do
                spawn drmqd --node-id "$node" --data-dir "data$node" --listen "192.0.2.1:909$node" --listen "unix:$PWD/socket$node" \
                        --peers 1:192.0.2.1:9091,2:192.0.2.1:9092,3:192.0.2.1:9093 "${secret[@]}"
        done
        wait_until ctl topics create t
        for node in 1 2 3; do
                inside drmq-send -b "unix:$PWD/socket$node" t x
                inside drmqctl -b "unix:$PWD/socket$node" config set log.max_age "${node}d" 2>&1 | cmp - /dev/null
                run -6 inside drmq-send -b "192.0.2.1:909$node" t x
        done

        # A node that joins an open cluster denies nobody while it catches up.
        ctl config set auth.anonymous admin
        ctl config set cluster.auto_join yes
        n_denials=$(grep -c Denied log)
        spawn drmqd --data-dir data4 --listen 192.0.2.1:9094 --join 192.0.2.1:9091 "${secret[@]}"
        wait_until inside drmqctl -b 192.0.2.1:9094 topics describe t
        [ "$(grep -c Denied log)" = "$n_denials" ]
}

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
