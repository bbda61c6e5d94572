#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The scripts of the container deployment, without a container. tests/containers runs the image itself.

load ../../lib/drmq
load ../../lib/tls

deploy=$BATS_TEST_DIRNAME/../../../deploy
entry=$deploy/container/drmq-container

setup() {
        export XDG_RUNTIME_DIR=$BATS_TEST_TMPDIR DRMQ_APPLY_DIR=$BATS_TEST_TMPDIR/apply
}

teardown() {
        [ -z "${waiting:-}" ] || kill "$waiting"
        [ ! -e "$(drmqd_dir)/pid" ] || stop_drmqd
}

# in_pod NAME [VARIABLE=VALUE]... - prints the arguments and settings that drmqd would get.
in_pod() {
        printf '#!/bin/sh\necho "$@"; env | grep -E "^DRMQ_(NODE|CLUSTER)_" | sort\n' | install /dev/stdin "$BATS_TEST_TMPDIR/drmqd"
        run --separate-stderr env PATH="$BATS_TEST_TMPDIR:$PATH" DRMQ_POD_NAME="$1" DRMQ_POD_DOMAIN=nodes.svc "${@:2}" "$entry" --debug
}

@test "a pod's name gives its ID and address, and all pods get the same peers" {
        in_pod my-queue-10
        expect 0
        diff - <(echo "$output") <<'END'
--debug
DRMQ_CLUSTER_AUTO_JOIN=yes
DRMQ_CLUSTER_PEERS=1:my-queue-0.nodes.svc:9092,2:my-queue-1.nodes.svc:9092,3:my-queue-2.nodes.svc:9092
DRMQ_NODE_ADVERTISE=my-queue-10.nodes.svc:9092
DRMQ_NODE_ID=11
END
        in_pod q-0 DRMQ_POD_INITIAL_NODES=2
        grep -x DRMQ_CLUSTER_PEERS=1:q-0.nodes.svc:9092,2:q-1.nodes.svc:9092 <<<"$output"
        in_pod ''
        [ "$output" = --debug ]
}

@test "wrong settings of a pod are reported" {
        in_pod drmq-7d9f-x2k
        expect 78
        [[ $stderr == *'must end in the ordinal'* ]]
        in_pod drmq-0 DRMQ_POD_DOMAIN=
        expect 78
        in_pod drmq-0 DRMQ_POD_INITIAL_NODES=three
        expect 78
}

@test "the health check tells a serving node from a waiting one and from a stopped one" {
        start_drmqd
        port=$(sed 's/.*://' "$(drmqd_dir)/address")
        wait_until "$entry" ready "$port"
        [ "$("$entry" ready "$port")" = ok ]
        DRMQ_POD_NAME=127.0 DRMQ_POD_DOMAIN=0.1 "$entry" reachable "$port"
        DRMQ_POD_NAME=127.0 DRMQ_POD_DOMAIN=0.2 run -1 "$entry" reachable "$port"
        stop_drmqd
        run -1 "$entry" alive "$port"

        drmqd --node-id 1 --data-dir "$BATS_TEST_TMPDIR/data" --port 0 --listen "unix:$BATS_TEST_TMPDIR/socket" \
                --peers "2:unix:$BATS_TEST_TMPDIR/absent" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        waiting=$!
        wait_until grep -q 'Listening on 127.0.0.1' "$BATS_TEST_TMPDIR/log"
        port=$(sed -n 's/.*Listening on 127.0.0.1:\([0-9]*\).*/\1/p' "$BATS_TEST_TMPDIR/log")
        wait_until "$entry" alive "$port"
        run -1 "$entry" ready "$port"
}

@test "files that cannot be applied yet leave the node serving and the container unhealthy" {
        unshare -rm true || skip 'It needs user namespaces'
        cd "$BATS_TEST_TMPDIR"
        node=(drmqd --config /dev/null --data-dir data --port 0 --listen "unix:$PWD/socket" --set auth.anonymous=none)
        mkdir apply
        printf '[topic orders]\nreplicas = many\n' >apply/a.conf
        DRMQ_GUESS=x run_timeout "$entry" "${node[@]}"
        expect 78
        says 'a.conf:2'
        says 'Unknown variable DRMQ_GUESS,'

        printf '[topic orders]\nreplicas = 3\n' >apply/a.conf
        unshare -rm "$entry" "${node[@]}" 2>log </dev/null 3>&- &
        waiting=$!
        health() { nsenter --preserve-credentials -U -m -t "$waiting" "$entry" health; }
        wait_until grep -q 'will try again.*fewer than 3 nodes' log
        run -1 health
        [[ $output == *'is not applied yet'* ]]

        printf '[topic orders]\nreplicas = 1\n' >apply/a.conf
        wait_until health
        drmqctl -b unix:socket topics list | grep ^orders

        # A change that can delete messages waits for the command that the log names.
        kill "$waiting"
        wait "$waiting"
        echo 'retention = 1d' >>apply/a.conf
        unshare -rm "$entry" "${node[@]}" 2>log </dev/null 3>&- &
        waiting=$!
        wait_until grep -q "To confirm, .*: drmqctl apply --yes $DRMQ_APPLY_DIR" log
        drmqctl -b unix:socket apply --yes "$DRMQ_APPLY_DIR" | grep retention
        wait_until health
}

@test "make-secrets.sh writes different secrets into a private directory, and keeps them" {
        cd "$BATS_TEST_TMPDIR"
        "$deploy/make-secrets.sh" secrets
        before=$(grep -Ehx '[0-9a-f]{64}' secrets/*)
        [ "$(sort -u <<<"$before" | wc -l)" -eq 4 ]
        [ "$(stat -c %a secrets)" = 700 ]
        "$deploy/make-secrets.sh" secrets
        [ "$(grep -h . secrets/*)" = "$before" ]
}

@test "the Kubernetes gateway accepts each name of its service, and no other" {
        mapfile -t options < <(sed -n 's/[$](POD_NAMESPACE)/queues/; s/^ *- \(--allow-host=.*\)/\1/p' "$deploy/kubernetes/gateway.yaml")
        log=$BATS_TEST_TMPDIR/gateway
        drmq-gateway -b "unix:$BATS_TEST_TMPDIR/absent" --listen 127.0.0.1:0 "${options[@]}" >"$log" 2>&1 </dev/null 3>&- &
        waiting=$!
        wait_until grep -q 'Listening on http' "$log"
        status_for() {
                curl -s --noproxy '*' -m 10 -o /dev/null -w '%{http_code}' -H "Host: $1:8080" \
                        "$(sed -n 's/.*Listening on //p' "$log")metrics?scope=gateway"
        }

        for name in drmq-gateway{,.queues{,.svc{,.cluster.local}}}; do
                [ "$(status_for "$name")" = 200 ]
        done
        [ "$(status_for drmq-gateway.other.svc.cluster.local)" = 403 ]
}

@test "the container is not healthy before its node has started" {
        unshare -rm true || skip 'It needs user namespaces'
        cd "$BATS_TEST_TMPDIR"
        mkdir apply bin
        touch apply/a.conf
        # This holds the entry point in its check of the files.
        printf '#!/bin/sh\necho $$ >checking; exec tail -f /dev/null\n' >bin/drmqctl
        chmod +x bin/drmqctl
        PATH=$PWD/bin:$PATH unshare -rm "$entry" drmqd 2>log </dev/null 3>&- &
        waiting=$!
        wait_until test -s checking
        run nsenter --preserve-credentials -U -m -t "$waiting" "$entry" health
        kill "$(<checking)"
        [[ $status == 1 && $output == *'has not started yet'* ]]
}

@test "the health check speaks TLS to a TLS port, and reads the table of sockets once" {
        unshare -rm true || skip 'It needs user namespaces'
        cd "$BATS_TEST_TMPDIR"
        tls_setup
        health() { nsenter --preserve-credentials -U -m -t "$waiting" "$entry" health; }
        unshare -rm "$entry" drmqd --config /dev/null --data-dir data --listen "unix:$PWD/socket" "${tls_options[@]}" 2>log </dev/null 3>&- &
        waiting=$!
        wait_until drmqctl -b unix:socket leader
        wait_until health
        drmqctl -b unix:socket metrics | grep -x 'drmq_tls_handshake_failures_total 0'
        kill "$waiting"
        wait "$waiting"

        # This node has no quorum, and 50 clients.
        unshare -rm "$entry" drmqd --config /dev/null --node-id 1 --data-dir other --port 0 --listen "unix:$PWD/socket" \
                --peers "2:unix:$PWD/absent" 2>log </dev/null 3>&- &
        waiting=$!
        wait_until grep -q 'Listening on 127.0.0.1' log
        port=$(sed -n 's/.*Listening on 127.0.0.1:\([0-9]*\).*/\1/p' log)
        # shellcheck disable=SC2034 # the connections stay open until the test ends
        for _ in {1..50}; do exec {client}<>"/dev/tcp/127.0.0.1/$port"; done
        run -1 nsenter --preserve-credentials -U -m -t "$waiting" bash -x "$entry" health
        [[ $output == *'HTTP/1.1 503'* && $(grep -c /net/tcp <<<"$output") == 1 ]]
}

@test "a directory that cannot be read prevents the start, and a missing one does not" {
        unshare -r true || skip 'It needs user namespaces'
        cd "$BATS_TEST_TMPDIR"
        # Without a mapping for its user, even root has no capabilities on files.
        start() { # COMMAND...
                : >log
                CREDENTIALS_DIRECTORY=$PWD/secrets unshare -U "$entry" "$@" 2>log </dev/null 3>&- &
                waiting=$!
                wait_until grep -q 'Listening on' log
                kill "$waiting"
                wait "$waiting"
                waiting=
        }
        node=(drmqd --config /dev/null --data-dir data --port 0 --listen "unix:$PWD/socket")
        start "${node[@]}"
        mkdir -m 0 apply secrets
        refuses() { # STATUS DIRECTORY COMMAND...
                CREDENTIALS_DIRECTORY=$PWD/secrets run_timeout unshare -U "$entry" "${@:3}"
                expect "$1"
                says "the directory $PWD/$2: Permission denied. Give user"
        }
        refuses 78 apply "${node[@]}"
        refuses 78 apply dev
        rmdir apply
        refuses 78 secrets "${node[@]}"
        refuses 78 secrets "${node[@]}" --check-config
        refuses 2 secrets drmq-gateway -b "unix:$PWD/socket" --listen 127.0.0.1:0
        rmdir secrets
}
