#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A cluster from the "drmqctl cluster init" of a release.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        # The paths of the sockets must be short.
        top=$(mktemp -d /tmp/drmq-setup.XXXXXX)
        cd "$top" || return
        mapfile -t ports < <(cluster_ports 9)
}

teardown() {
        cat ./*/*.pid 2>/dev/null | xargs -r kill -KILL || true
        cd / && rm -rf "$top"
}

on() { drmqctl -b "unix:$top/$1/node1.sock" "${@:2}"; }
set_up() { old drmqctl cluster "${@:2}" --dir "$1" --advertise "127.0.0.1:${ports[$1 - 1]}" --tls-port "${ports[$1 + 2]}" --https-port "${ports[$1 + 5]}"; }
has_notices() { on 1 status --json | jq -en --argjson n "$1" 'input.problems | length == $n and all(.code == "config-changed")'; }
lists_gateways() { drmqctl cluster client app app --dir 1 --format jobs && grep 'https://.*,.*,' app/jobs.env; }

@test "after an upgrade, the status names the machines whose gateways still need cluster address" {
        set_up 1 init >token
        for n in 2 3; do set_up "$n" join "127.0.0.1:${ports[3]}" token; done
        on 1 users add app --admin --no-password
        for n in 1 2 3; do
                wait_until on "$n" node ok-to-stop
                kill "$(<"$n/drmqd.pid")"
                wait_until flock -n "$n/data/lock" true
                # As with --dir, the process holds a lock on its PID file.
                python3 -c 'import fcntl, os, sys; f = open(sys.argv[1], "w"); fcntl.lockf(f, fcntl.LOCK_EX); print(os.getpid(), file=f, flush=True)
os.set_inheritable(f.fileno(), True); os.execvp("drmqd", sys.argv[2:])' "$n/drmqd.pid" drmqd --node node1 --config "$top/$n/node1.conf" 2>>"$n/drmqd.log" 3>&- &
                wait_until on "$n" status
        done
        wait_until has_notices 3
        run_timeout drmqctl cluster client app app --dir 1 --format jobs
        expect 1
        says 'knows only the gateway'

        for n in 1 2 3; do drmqctl cluster address --dir "$n"; done
        wait_until has_notices 0
        wait_until lists_gateways
}
