#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs the image as "docker run" would. The suite is the host, and the namespace "app" is the next container.

load runtime
load ../package/toolchain

setup_file() {
        runtime_setup
        attach drmq 10 drmq
        attach app 11 app
        ip -n drmq route add default via 192.0.2.1
        # Publishes port 9092 as 9092 and as 32768, and port 8080. The container's own address is out of the host's reach.
        echo 1 >/proc/sys/net/ipv4/conf/bridge0/route_localnet
        nft -f - <<'END'
table ip publish {
        chain out { type nat hook output priority -100
                ip daddr 127.0.0.1 meta l4proto tcp dnat to 192.0.2.10 : tcp dport map { 9092 : 9092, 32768 : 9092, 8080 : 8080 }; }
        chain post { type nat hook postrouting priority 100; ip saddr 127.0.0.1 ip daddr 192.0.2.10 masquerade; }
        chain direct { type filter hook output priority 0; ip daddr 192.0.2.10 ct status & dnat == 0 drop; }
}
END
}

# An engine gives a new volume the owner and the mode that the image has there.
setup() {
        cp -a "$DRMQ_CONTAINERS/bundle/rootfs/var/lib/drmq" "$BATS_TEST_TMPDIR/volume"
        mkdir "$BATS_TEST_TMPDIR/apply"
        rm -f "$work"/*.log
}
teardown() {
        runtime_teardown
}

start() { # [JQ-OBJECT]
        jq -n --arg dir "$BATS_TEST_TMPDIR" '{env: {}, args: [], mounts: [
                {destination: "/var/lib/drmq", source: "\($dir)/volume", options: ["bind"]},
                {destination: "/etc/drmq/apply.d", source: "\($dir)/apply", options: ["bind", "ro"]}]} + '"${1:-null}" |
                start_container drmq
}

in_app() { timeout 60 ip netns exec app "$@"; }
exits_with() { grep -qsx "$1" "$work/drmq/status"; }

@test "the image's programs are hardened" {
        is_hardened "$DRMQ_CONTAINERS"/bundle/rootfs/usr/local/bin/drmq{d,ctl,-{bench,gateway,mirror,recv,send,snapshot}}
}

@test "the image has OCI labels, with the version of its programs" {
        jq -e --arg version "$(drmqd --version)" '.Labels | .["org.opencontainers.image.licenses"] == "Apache-2.0" and
                (.["org.opencontainers.image.version"] as $labelled | $version | split(" ") | any(. == $labelled))' "$DRMQ_CONTAINERS/image.json"
}

@test "by default a login is required, and any user of group 0 has the socket on a read-only root" {
        start '{user: {uid: 1000650000, gid: 0}, env: {DRMQ_GUESS: "x", DRMQ_PORT: "tcp://a:1"}}'
        wait_until passes_health_check drmq
        runc exec drmq drmq-send t hello
        run -6 drmq-recv -b 127.0.0.1 t -e
        [ "$(grep -o 'Unknown variable [A-Z_]*' "$work/drmq.log" | cut -d ' ' -f 3 | sort | xargs)" = DRMQ_GUESS ]
        stop_container drmq
}

@test "a user that cannot write to the volume is told the remedy" {
        start '{user: {uid: 1234, gid: 1234}}'
        wait_until exits_with 77
        grep 'chown -R 1234:1234 /var/lib/drmq/data' "$work/drmq.log"
}

@test "the development node serves the host and the next container" {
        printf '[topic orders]\npartitions = 3\n' >"$BATS_TEST_TMPDIR/apply/topics.conf"
        start '{args: ["drmqctl", "dev"]}'
        wait_until passes_health_check drmq
        kcat -L -b 127.0.0.1:9092 | grep '"orders" with 3 partitions'
        echo host | timeout 60 kcat -P -b 127.0.0.1:9092 -t t
        echo app | in_app kcat -P -b drmq:9092 -t t
        in_app curl -sSf http://drmq:8080/topics/t/produce -d '{"value":"http"}'
        [ "$(in_app kcat -C -eq -b drmq:9092 -t t | xargs)" = 'host app http' ]
        curl -sSf http://127.0.0.1:8080/dashboard/main.js >/dev/null
        in_app curl -sSf http://drmq:8080/ -d 'Action=CreateQueue&QueueName=q' | grep '>http://drmq:8080/'
        stop_container drmq
}

@test "the manual's recipe works for a port that is known only after the start" {
        script=$(sed -n "s/^  '\(until .*\)'\$/\1/p" "$BATS_TEST_DIRNAME/../../docs/containers.md")
        start "{args: [\"sh\", \"-c\", $(jq -R . <<<"$script")]}"
        run -1 passes_health_check drmq
        runc exec drmq sh -c 'echo 127.0.0.1:32768 >/dev/shm/address'
        wait_until passes_health_check drmq
        kcat -L -b 127.0.0.1:32768 | grep 'at 127.0.0.1:32768'
        echo hello | timeout 60 kcat -P -b 127.0.0.1:32768 -t t
        stop_container drmq
}

@test "a worker is healthy, and an HTTPS gateway is healthy only while it has a node" {
        openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=app -keyout - -out - | install -o 10001 -m 600 /dev/stdin "$BATS_TEST_TMPDIR/pem"
        jq -n --arg pem "$BATS_TEST_TMPDIR/pem" '{env: {DRMQ_BROKERS: "drmq:7000"},
                args: ["drmq-gateway", "--listen=192.0.2.11:8443", "--https-cert=/etc/hostname"],
                mounts: [{destination: "/etc/hostname", source: $pem, options: ["bind", "ro"]}]}' | start_container app
        run -1 passes_health_check app
        start '{env: {DRMQ_AUTH_ANONYMOUS: "admin", DRMQ_NODE_LISTEN: "0.0.0.0:7000"}}'
        for name in drmq app; do wait_until passes_health_check "$name"; done
        stop_container app

        runc exec drmq drmq-send jobs one
        jq -n '{env: {DRMQ_BROKERS: "drmq:7000"}, args: ["drmq-recv", "jobs", "-g", "workers"], mounts: []}' | start_container app
        wait_until grep -x one "$work/app.log"
        passes_health_check app
}

@test "the files are applied at the start, and an invalid one prevents the start" {
        printf '[topic orders]\npartitions = 3\n' >"$BATS_TEST_TMPDIR/apply/topics.conf"
        start
        wait_until passes_health_check drmq
        runc exec drmq drmqctl topics list | grep -P '^orders\t3\t'
        stop_container drmq

        printf '[topic orders]\npartitions = three\n' >"$BATS_TEST_TMPDIR/apply/topics.conf"
        start
        wait_until exits_with 78
        grep 'topics.conf:2' "$work/drmq.log"
}

@test "a node survives a heavy load within 64 MB" {
        start '{memory: (64 * 1024 * 1024), env: {DRMQ_AUTH_ANONYMOUS: "admin"}}'
        wait_until passes_health_check drmq
        grep 'may be killed under load' "$work/drmq.log"
        yes "$(printf '%01000d' 0)" | head -n 40000 >"$BATS_TEST_TMPDIR/lines"
        seq 8 | in_app xargs -P 8 -I % sh -c "drmq-send -b drmq t% <'$BATS_TEST_TMPDIR/lines'"
        seq 8 | in_app xargs -P 8 -I % sh -c "drmq-recv -b drmq t% -e | cmp - '$BATS_TEST_TMPDIR/lines'"
        stop_container drmq
}
