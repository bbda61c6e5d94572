#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A single node that listens on a wildcard address, with clients in other network namespaces. 1 is the node's, 2 is another
# machine's, and the bridge's is the gateway, as a container's host is.

load ../lib/drmq
load ../lib/net

setup_file() {
        net_is_there >"$BATS_FILE_TMPDIR/why" || { lacks "$(<"$BATS_FILE_TMPDIR/why")" && return; }
        net_begin
        net_add 1
        net_add 2
        ip -n "$CLUSTER_NET-1" route replace default via 10.77.0.254
}
setup() { skip_where_it_lacks; }
teardown() { [ -z "${node:-}" ] || { kill "$node" && wait "$node"; }; }
teardown_file() { [ -z "${CLUSTER_NET:-}" ] || net_end; }

on() { timeout 60 nsenter --net="/run/netns/$CLUSTER_NET$1" "${@:2}"; }

start_node() { # ADDRESS ENV-ARGUMENT...
        env "${@:2}" nsenter --net="/run/netns/$CLUSTER_NET-1" drmqd --data-dir "$BATS_TEST_TMPDIR/data" --listen "$1" \
                --set auth.anonymous=admin \
                --listen "unix:$BATS_TEST_TMPDIR/socket" --set "node.address_file=$BATS_TEST_TMPDIR/nodes" </dev/null 3>&- &
        node=$!
        wait_until drmqctl -b "unix:$BATS_TEST_TMPDIR/socket" leader
}

is_given() { # NAMESPACE BOOTSTRAP ADDRESS
        on "$1" kcat -L -m 30 -b "$2" | grep -F "broker 1 at $3"
        on "$1" "$DRMQ_BUILD/bin/drmqctl" -b "$2" nodes | grep -F "$3"
}

@test "each client is given the address that it connected to" {
        start_node '[::]:9092' KUBERNETES_SERVICE_HOST=none
        is_given -2 10.77.0.1 10.77.0.1:9092
        is_given '' 10.77.0.1 10.77.0.1:9092
        is_given -1 127.0.0.1 127.0.0.1:9092
        seq 3 | on -2 kcat -P -b 10.77.0.1 -t t
        drmqctl -b "unix:$BATS_TEST_TMPDIR/socket" config set groups.initial_rebalance_delay 0s
        [ "$(on -2 kcat -q -b 10.77.0.1 -G g -X auto.offset.reset=earliest -c 3 t)" = "$(seq 3)" ]
}

@test "in a container, clients on the host are given the loopback address" {
        start_node 0.0.0.0:9092 -u KUBERNETES_SERVICE_HOST container=test
        is_given -2 10.77.0.1 10.77.0.1:9092
        is_given '' 10.77.0.1 127.0.0.1:9092
        is_given -1 10.77.0.1 127.0.0.1:9092
        drmqctl -b "unix:$BATS_TEST_TMPDIR/socket" nodes | grep -F 127.0.0.1:9092
        wait_until grep -sx 127.0.0.1:9092 "$BATS_TEST_TMPDIR/nodes"
}
