#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Nodes that know each other, and are known to clients, by host names: what these mean is looked up again at each
# connection. The names stand in a file that daemons and tools have in place of /etc/hosts, each in a mount namespace of
# its own: nothing of the machine's own names is touched.

load ../lib/drmq
load ../lib/cluster
topic=numbers

setup_file() {
        local tool

        unshare -m true 2>/dev/null || {
                lacks "there are no mount namespaces, or it takes root"
                return 0
        }

        export NAMES=$BATS_FILE_TMPDIR/hosts
        mkdir "$BATS_FILE_TMPDIR/bin"
        for tool in drmqd drmqctl drmq-send drmq-recv; do
                cat >"$BATS_FILE_TMPDIR/bin/$tool" <<-END
			#!/bin/sh
			exec unshare -m sh -c '
			        mount --bind "\$NAMES" /etc/hosts &&
			        { [ -z "\$NAME_SERVERS" ] || mount --bind "\$NAME_SERVERS" /etc/resolv.conf; } && exec "\$@"
			' sh "$(command -v "$tool")" "\$@"
		END
                chmod +x "$BATS_FILE_TMPDIR/bin/$tool"
        done
        export PATH=$BATS_FILE_TMPDIR/bin:$PATH
}
setup() {
        skip_where_it_lacks
        cluster_setup
}
teardown() {
        cluster_load_kill
        cluster_teardown
        [ ! -e "$BATS_TEST_TMPDIR/name-server" ] || kill "$(cat "$BATS_TEST_TMPDIR/name-server")"
}

cluster_address() { echo "node-$1.test:$(cat "$cluster/$1/port")"; }

# Node i is at 127.0.PLACE.i.
place() { # NODE PLACE
        local i

        echo "$2" >"$cluster/$1/place"
        # The file stays the same one: it is mounted.
        for i in $(cluster_nodes); do echo "127.0.$(cat "$cluster/$i/place").$i node-$i.test"; done >"$BATS_FILE_TMPDIR/hosts.new"
        cat "$BATS_FILE_TMPDIR/hosts.new" >"$NAMES"
}
start() { # NODE
        cluster_node_start "$1" --peers "$(cluster_peers_of "$1")" --advertise "$(cluster_address "$1")" \
                --listen "127.0.$(cat "$cluster/$1/place").$1:$(cat "$cluster/$1/port")"
}
# The tools are wrapped, and so is what is signalled: the daemon has the pid of its wrapper, which it replaced.
move() { # NODE PLACE
        cluster_kill "$1" TERM
        place "$1" "$2"
        start "$1"
        cluster_wait_healthy 60
}

# Nodes 1 to 3, which know each other by name.
start_three() {
        local ports i

        mapfile -t ports < <(cluster_ports 3)
        for i in 1 2 3; do
                mkdir -p "$cluster/$i"
                echo "${ports[i - 1]}" >"$cluster/$i/port"
                echo 1 >"$cluster/$i/place"
        done
        place 1 1
        if [ -n "${NAME_SERVERS:-}" ]; then : >"$NAMES"; fi
        for i in 1 2 3; do start "$i"; done
        cluster_ask
        cluster_wait_healthy
}

@test "nodes whose names mean other addresses from now on are found again, by nodes and by clients" {
        start_three
        drmqctl topics create "$topic"
        cluster_load_start "$topic" --rate 5000
        cluster_wait_acked 1000

        # Each node moves, and leads once it is ready at its new address. The sender, which has run all the time, finds it.
        for i in 1 2 3; do move "$i" 2; done
        for i in 1 2 3; do
                cluster_until 60 curl -fsS --noproxy '*' -m 5 "http://127.0.2.$i:$(cat "$cluster/$i/port")/ready"
                cluster_until 20 drmqctl transfer-leader 1 --to "$i"
                [ "$(cluster_leader 1)" = "$i" ]
                cluster_wait_acked 5000
        done
        # Nobody is at an old address.
        for i in 1 2 3; do
                run_timeout drmqctl -b "127.0.1.$i:$(cat "$cluster/$i/port")" status --timeout 1s
                expect 5
        done
        [ "$(drmqctl nodes --json | jq -r .address | sort | tr '\n' ' ')" = "$(for i in 1 2 3; do cluster_address "$i"; done | sort | tr '\n' ' ')" ]
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)"
}

@test "a dead name server keeps nobody apart, as long as the next one knows the names" {
        if grep -Eq '^hosts:.*\bresolve\b' /etc/nsswitch.conf; then skip "names are not looked up by resolv.conf(5)"; fi
        # Of all 127.0.0.0/8 hardly anybody else has these.
        dead=127.53.$((RANDOM % 256)).1 live=127.53.$((RANDOM % 256)).2
        perl "$BATS_TEST_DIRNAME/../lib/name-server.pl" "$dead" "$live" >"$BATS_TEST_TMPDIR/said" 3>&- &
        echo $! >"$BATS_TEST_TMPDIR/name-server"
        disown
        wait_until has_lines "$BATS_TEST_TMPDIR/said" 1
        export NAME_SERVERS=$BATS_TEST_TMPDIR/resolv.conf
        printf 'nameserver %s\n' "$dead" "$live" >"$NAME_SERVERS"
        # A look-up takes a second.
        cluster_is_healthy() { drmqctl status --timeout 5s; }

        start_three
        seq 1000 | drmq-send "$topic"

        # Who comes back finds the others, and a client whoever leads now.
        leader=$(drmqctl leader 1 --json | jq .leader)
        cluster_kill "$leader"
        seq 1001 2000 | drmq-send "$topic"
        start "$leader"
        cluster_wait_healthy
        [ "$(all_of "$topic")" = "$(seq 2000)" ]
}
