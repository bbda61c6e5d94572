#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# TLS in a cluster: the addresses that clients are given, and the links between nodes.
# shellcheck disable=SC2154 # set by the helpers

load ../lib/drmq
load ../lib/cluster
load ../lib/tls

setup_file() {
        tls_setup
        tls_ca other-ca
        tls_certificate stranger IP:127.0.0.1 other-ca
        tls_certificate elsewhere DNS:elsewhere.example.org
        (umask 077 && echo 'the secret of this cluster' >"$tls/secret")
}

setup() {
        cluster_setup
        secret=(--set "cluster.secret_file=$tls/secret")
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${tracer:-}" ] || kill "$tracer" 2>/dev/null || true
        cluster_teardown
}

restart() { # NODE OPTION...
        cluster_kill "$1" TERM
        cluster_node_start "$1" --peers "$(cluster_peers_of "$1")" "${@:2}"
}

says_in_log() { # NODE PATTERN
        cluster_until 20 grep -E "$2" "$cluster/$1/log"
}

# Whether a follower receives a message in the clear.
is_readable_on_links() {
        local follower

        follower=$(cluster_follower 1)
        strace -f -e trace=recvfrom -s 100000 -o trace -p "$(cluster_pid "$follower")" 2>attached 3>&- &
        tracer=$!
        wait_until grep -q attached attached
        drmq-send -b "$(cluster_address "$(cluster_leader 1)")" t "confidential $1"
        cluster_until 20 grep -rqa "confidential $1" "$(cluster_data "$follower")"
        kill "$tracer"
        wait "$tracer" || true
        grep -q recvfrom trace
        if grep -q "confidential $1" trace; then echo yes; else echo no; fi >readable
}

knows_all() { # ADDRESS
        [ "$(drmqctl -b "$1" nodes --json | jq -r .address)" = "$addresses" ]
}

@test "a TLS client is sent to the TLS addresses of all nodes" {
        local i follower kafka=(-X security.protocol=ssl -X "ssl.ca.location=$tls/ca.pem")

        export DRMQ_CA=$tls/ca.pem
        cluster_start 3 "${secret[@]}" "${tls_options[@]}" --set "tls.node_ca_file=$tls/ca.pem" --set node.io_threads=2
        addresses=$(for i in 1 2 3; do echo "tls://$(tls_address "$cluster/$i/log")"; done)
        for i in $addresses; do cluster_until 20 knows_all "$i"; done
        follower=$(tls_address "$cluster/$(cluster_follower 1)/log")

        seq 1000 | drmq-send -b "tls://$follower" numbers
        seq 1001 2000 | timeout 30 kcat -b "$follower" "${kafka[@]}" -P -t numbers
        cluster_check_numbers numbers 2000
        drmqctl -b "tls://$follower" status
        [ "$(drmqctl nodes --json | jq -r .address | paste -sd ,)" = "$(cluster_brokers)" ]
        # Only the connection that asks is on an I/O thread: the links are not.
        cluster_until 20 eval "drmqctl -b tls://$follower metrics | grep -x 'drmq_io_thread_connections 1'"

        # A node with the secret is still rejected if its certificate is wrong.
        restart 2 "${secret[@]}" --set "tls.certificate_file=$tls/stranger.pem" --set "tls.key_file=$tls/stranger.key"
        says_in_log 3 'TLS with node 2 .* its certificate is not signed by a trusted CA'
        says_in_log 2 'TLS with node 1 .* whose CA it does not trust'
        restart 2 "${secret[@]}" --set "tls.certificate_file=$tls/elsewhere.pem" --set "tls.key_file=$tls/elsewhere.key"
        says_in_log 3 'TLS with node 2 .* not valid for host 127.0.0.1'
}

@test "status reports another node that has rejected its new certificate" {
        reports_it() { drmqctl -b "$(cluster_address 1)" status | grep 'degraded: node 2 has an expired, rejected or unsuitable TLS'; }

        cp "$tls/node.pem" "$tls/node.key" .
        cluster_start 2 "${secret[@]}"
        restart 2 "${secret[@]}" --set "tls.certificate_file=$PWD/node.pem" --set "tls.key_file=$PWD/node.key"
        cluster_wait_healthy
        : >node.pem
        cluster_until 20 reports_it
        cp "$tls/node.pem" .
        cluster_wait_healthy
}

@test "links are encrypted if the nodes have a secret" {
        local i

        cluster_start 3
        is_readable_on_links before
        [ "$(cat readable)" = yes ]

        for i in 1 2 3; do cluster_kill "$i" TERM; done
        for i in 1 2 3; do cluster_node_start "$i" --peers "$(cluster_peers_of "$i")" "${secret[@]}"; done
        cluster_wait_healthy
        is_readable_on_links after
        [ "$(cat readable)" = no ]
}
