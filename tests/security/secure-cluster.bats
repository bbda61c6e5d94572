#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Follows "Secure a running cluster" in docs/security.md while clients send and receive.

load ../lib/drmq
load ../lib/cluster

docs=$BATS_TEST_DIRNAME/../../docs

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        declare -gA clients=()
}
teardown() {
        [ "${#clients[@]}" -eq 0 ] || kill -KILL "${clients[@]}" || true
        cluster_teardown
}

# block PAGE START - prints the page's first code block after the line that begins with START.
block() {
        awk -v start="$2" 'index($0, start) == 1 { found = 1 } found && /^```/ { if (fences++) exit; next } fences' "$docs/$1" | grep .
}
step() { # NUMBER
        local commands

        commands=$(block security.md "**$1. ")
        eval "$commands"
}

# Like the real one, this drops the caller's environment. The daemon's user stands in for root.
sudo() { env -i PATH="$PATH" DRMQ_BROKERS="unix:$cluster/1/socket" "$@"; }

start_node() { # NODE [OPTION]...
        cluster_node_start "$1" --peers "$(cluster_peers_of "$1")" --set "cluster.secret_file=$PWD/secret" \
                --listen "unix:$cluster/$1/socket" "${@:2}"
}

# start_clients TOPIC BROKERS - sends and receives consecutive numbers.
start_clients() {
        drmq-send -b "$2" "$1" --offsets --timeout 60s < <(exec perl "$BATS_TEST_DIRNAME/../systemd/count.pl" 2000 3>&-) \
                >"$1.acknowledged" 2>"$1.send-errors" 3>&- &
        clients[send-$1]=$!
        drmq-recv -b "$2" "$1" --timeout 60s >"$1.received" 2>"$1.recv-errors" 3>&- &
        clients[recv-$1]=$!
        wait_until has_lines "$1.received" 1
}

await_progress() { # TOPIC
        wait_until has_lines "$1.received" $(($(wc -l <"$1.acknowledged") + 200))
}

# Both clients must still be running, and each acknowledged message must have arrived once and in order.
stop_clients() { # TOPIC
        local n

        await_progress "$1"
        stop_sender "${clients[send-$1]}" "$1.send-errors"
        n=$(wc -l <"$1.acknowledged")
        wait_until has_lines "$1.received" "$n"
        kill "${clients[recv-$1]}"
        wait "${clients[recv-$1]}"
        unset "clients[send-$1]" "clients[recv-$1]"
        cmp "$1.received" <(seq "$n")
        diff /dev/null <(sender_errors "$1.send-errors" && cat "$1.recv-errors")
}

has_no_anonymous_client() {
        step 4 >listed
        grep -qw billing listed && ! grep -qw anonymous listed
}

@test "an open cluster gets TLS, users and auth.anonymous=none under load, and no client fails" {
        block tls.md '## Make a private CA' | bash -e
        (umask 077 && for file in secret ops.password billing.password; do openssl rand -base64 32 >"$file"; done)
        mapfile -t ports < <(cluster_ports 6)
        for node in 1 2 3; do
                mkdir "$cluster/$node"
                echo "${ports[node - 1]}" >"$cluster/$node/port"
        done
        for node in 1 2 3; do start_node "$node"; done
        cluster_wait_healthy
        sudo drmqctl topics create orders-old
        sudo drmqctl topics create orders-new
        start_clients orders-old "$(cluster_brokers)"

        for node in 1 2 3; do
                cluster_kill "$node" TERM
                start_node "$node" --listen "tls://127.0.0.1:${ports[node + 2]}" --set "tls.certificate_file=$PWD/node.pem" \
                        --set "tls.key_file=$PWD/node.key"
                cluster_wait_healthy
                await_progress orders-old
        done

        step 2
        step 3
        secure=tls://127.0.0.1:${ports[3]},tls://127.0.0.1:${ports[4]},tls://127.0.0.1:${ports[5]}
        start_clients orders-new "$secure"
        # The socket is a follower's, so these clients must also connect to another node.
        sudo drmqctl topics create local
        DRMQ_USER='' DRMQ_PASSWORD_FILE='' start_clients local "unix:$cluster/$(cluster_follower 1)/socket"
        run -6 drmq-send -b "$secure" payroll denied

        await_progress orders-old
        step 4 | grep -w anonymous
        stop_clients orders-old
        wait_until has_no_anonymous_client

        step 5
        for node in 1 2 3; do
                run -6 env -u DRMQ_USER -u DRMQ_PASSWORD_FILE drmq-recv -b "$(cluster_address "$node")" orders-old -e
        done
        stop_clients orders-new
        stop_clients local
        drmq-recv -b "$secure" orders-old -g billing -n 1
        DRMQ_USER=ops DRMQ_PASSWORD_FILE=ops.password drmqctl -b "$secure" users list
}
