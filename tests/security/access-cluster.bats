#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Access control in a cluster of three nodes.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers, and by run in the shell of each test

load ../lib/drmq
load ../lib/cluster
load ../lib/access
load ../lib/tls

setup() {
        cluster_setup
        (umask 077 && echo a-secret-for-three-nodes >"$BATS_TEST_TMPDIR/secret")
}
teardown() { cluster_teardown; }

socket_of() { echo "unix:$cluster/$1/socket"; }
start_open() {
        # Each node gets a socket in its own folder.
        # shellcheck disable=SC2016
        printf '#!/bin/sh\nexec drmqd "$@" --listen "unix:$XDG_RUNTIME_DIR/socket"\n' >"$BATS_TEST_TMPDIR/drmqd"
        chmod +x "$BATS_TEST_TMPDIR/drmqd"
        export CLUSTER_DRMQD=$BATS_TEST_TMPDIR/drmqd
        cluster_start 3 --set "cluster.secret_file=$BATS_TEST_TMPDIR/secret"
}
start_secured() {
        start_open
        export DRMQ_BROKERS
        DRMQ_BROKERS=$(socket_of "$(cluster_follower 0)")
        add_user billing
        drmqctl acl allow billing read,write --topic orders
        drmq-send orders first
        run_timeout drmqctl config set auth.anonymous none
        expect 0
        silent
}

@test "the owner administers through the socket of any node, and a change holds on every node at once" {
        start_secured
        for node in 1 2 3; do
                DRMQ_BROKERS=$(socket_of "$node")
                add_user "user$node"
                drmqctl acl allow "user$node" write --topic "topic$node"
                TCP=$(cluster_address $((node % 3 + 1)))
                as "user$node" drmq-send "topic$node" hello
                [ "$(drmq-recv "topic$node" -e)" = hello ]
                denied "user$node" "User user$node may not" drmq-send orders x
                denied anonymous 'User anonymous may not' drmq-send orders x
        done
        wait_within 10 drmqctl status
        drmqctl clean status
        cat "$cluster"/*/log | grep -qE 'User uid:[0-9]+ \(127\.0\.0\.1:[0-9]+\) requested to add user'
}

@test "a node that is cut off keeps its rules" {
        start_secured
        TCP=$(cluster_address 1)
        [ "$(as billing drmq-recv orders -n 1 --from beginning)" = first ]
        wait_until sh -c "drmqctl -b $(socket_of 1) config show auth.anonymous | grep -q none"
        for node in 2 3; do cluster_kill "$node" KILL; done
        has_no_quorum() { drmqctl -b "$(socket_of 1)" status 2>&1 | grep -qi 'no quorum'; }
        wait_until has_no_quorum

        as billing drmqctl topics list | grep -w orders
        denied anonymous 'User anonymous may not' drmq-send orders x
}

@test "a node that restarts without a quorum serves only its owner" {
        start_secured
        TCP=$(cluster_address 1)
        wait_until sh -c "drmqctl -b $(socket_of 1) config show auth.anonymous | grep -q none"
        for node in 1 2 3; do cluster_kill "$node" KILL; done
        cluster_node_start 1
        wait_until drmqctl -b "$(socket_of 1)" nodes

        for user in anonymous billing; do
                run --separate-stderr as "$user" drmq-recv orders -n 1 --from beginning --timeout 1s
                [ "$status" -ne 0 ]
                [ -z "$output" ]
        done
        [ "$(curl -s --noproxy '*' -o /dev/null -w '%{http_code}' "http://$TCP/metrics")" != 200 ]

        cluster_node_start 2
        [ "$(as billing drmq-recv orders -n 1 --from beginning)" = first ]
}

@test "a node that missed the closing of the cluster waits for a leader before it serves anyone" {
        local started

        start_open
        drmq-send orders first
        cluster_until 20 grep -rqa first "$(cluster_data 3)"
        [ "$(drmq-recv -b "$(cluster_address 3)" orders -n 1 --from beginning)" = first ]
        cluster_kill 3 TERM
        DRMQ_BROKERS=$(socket_of 1)
        drmqctl config set auth.anonymous none
        cluster_kill 1
        cluster_kill 2

        # Without a leader it cannot tell this cluster from an open one, whose messages it must serve in the end.
        started=$SECONDS
        cluster_node_start 3
        TCP=$(cluster_address 3)
        wait_until as anonymous drmqctl nodes
        as anonymous drmqctl topics list | grep -q orders
        [ $((SECONDS - started)) -ge 4 ]

        cluster_kill 3
        cluster_node_start 1
        cluster_node_start 2
        drmqctl topics create later
        cluster_node_start 3
        never_serves_anonymous
}

# Asks from the start of a node until the request is denied.
never_serves_anonymous() {
        local deadline=$((SECONDS + 60 * time_factor))

        while [ "$SECONDS" -lt "$deadline" ]; do
                run as anonymous drmqctl topics delete orders --yes --timeout 200ms
                [ "$status" -ne 0 ] || return
                [ "$status" -ne 6 ] || break
        done
        [ "$status" -eq 6 ] || missed_deadline 'the denial' || return
        drmqctl topics describe orders
}

@test "a node that is rebuilt, and one that joins, are never open" {
        start_secured
        DRMQ_BROKERS=$(socket_of 1)
        cluster_kill 3
        cluster_wipe 3
        cluster_node_start 3
        TCP=$(cluster_address 3)
        never_serves_anonymous

        cluster_add_node 4
        drmqctl node add 4 "$(cluster_address 4)"
        cluster_node_start 4 --join "$(cluster_address 1)" --set "cluster.secret_file=$BATS_TEST_TMPDIR/secret"
        TCP=$(cluster_address 4)
        never_serves_anonymous
}

@test "a required client certificate closes the plain port to all but nodes and the socket's tickets" {
        local node

        tls_setup
        tls_certificate billing
        start_open
        add_user billing
        drmqctl acl allow billing read,write --topic orders
        for node in 1 2 3; do
                cluster_kill "$node" TERM
                printf '%s\n' "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem" \
                        --set tls.require_client_certificate=yes >>"$cluster/$node/options"
        done
        for node in 1 2 3; do cluster_node_start "$node"; done

        for node in 1 2 3; do
                wait_until drmqctl -b "$(socket_of "$node")" status
                drmq-send -b "$(socket_of "$node")" orders "$node"
        done
        TCP=$(cluster_address 1)
        denied anonymous 'requires a client certificate' drmq-recv orders -e
        denied billing 'requires a client certificate' drmq-recv orders -e
        curl -fsS --noproxy '*' "http://$TCP/health"
        [ "$(drmq-recv -b "tls://$(tls_address "$cluster/1/log")" --ca "$tls/ca.pem" --cert "$tls/billing.pem" \
                --cert-key "$tls/billing.key" orders -n 3 --from beginning | xargs)" = "1 2 3" ]
}

@test "a Kafka group's offsets on another node obey the client's rules" {
        start_secured
        add_user root --admin
        drmqctl acl allow billing read --group billing
        drmq-send secrets hidden
        drmqctl transfer-leader 0 --to 1
        drmqctl transfer-leader 1 --to 2
        KAFKA=$(cluster_address 3) timeout 120 /usr/bin/python3 -B "$BATS_TEST_DIRNAME/kafka_forwarded.py"
}

@test "a user is charged for the partitions that another node requests for it" {
        count() { drmqctl topics list | grep -c "^$1"; }
        is_reported() { ! drmqctl status >"$BATS_TEST_TMPDIR/status" && grep -q 'wait for a topic' "$BATS_TEST_TMPDIR/status"; }

        start_secured
        drmqctl config set limits.partitions 24
        drmqctl topics create filler --partitions 17
        drmqctl acl allow billing read --group '*'
        add_user maker
        drmqctl acl allow maker write --topic 'made*'
        drmqctl transfer-leader 0 --to 1
        drmqctl transfer-leader 1 --to 2
        TCP=$(cluster_address 3)
        for i in 1 2 3 4; do jobs_fail as billing drmq-recv orders -g "g$i" --exec 'exit 100' -n 1; done
        wait_until is_reported
        [ "$(count dlq)" -le 3 ]
        for i in 1 2 3; do
                timeout 30 kcat -b "$TCP" -L -t "made$i" -X security.protocol=SASL_PLAINTEXT -X sasl.mechanism=SCRAM-SHA-256 \
                        -X sasl.username=maker -X 'sasl.password=the secret of maker'
        done
        [ "$(count made)" -ge 1 ]
        drmqctl topics create last
}

@test "a restored cluster is still closed, and its users and a new node work" {
        local node

        start_secured
        drmq-snapshot create --own-shards -b "$(socket_of 2)" --to "$BATS_TEST_TMPDIR/backup"
        for node in 1 2 3; do
                cluster_kill "$node"
                cluster_wipe "$node"
        done
        drmq-snapshot restore "$BATS_TEST_TMPDIR/backup" --data-dir "$(cluster_data 2)"
        cluster_node_start 2
        DRMQ_BROKERS=$(socket_of 2)
        TCP=$(cluster_address 2)
        never_serves_anonymous

        drmqctl node add 3 "$(cluster_address 3)"
        cluster_node_start 3 --join "$TCP" --set "cluster.secret_file=$BATS_TEST_TMPDIR/secret"
        TCP=$(cluster_address 3)
        never_serves_anonymous
        as billing drmq-send orders second
        [ "$(as billing drmq-recv orders -n 2 --from beginning | xargs)" = "first second" ]
}

@test "a cluster without a secret cannot be closed, because anyone could pose as a node" {
        cluster_start 2
        run_timeout drmqctl config set auth.anonymous none
        expect 1
        says 'cluster.secret_file'
}

@test "an anonymous client that closes the cluster is told so, without a denial" {
        cluster_start 1
        run_timeout drmqctl config set auth.anonymous none
        expect 0
        says '^drmqctl: auth.anonymous is now none, so further administration needs a login'
        [[ $stderr != *'may not'* ]]
}
