#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What drmqctl status, /health and the service manager are told about a cluster that is not well.

load ../../lib/drmq
load ../../lib/cluster
load ../../lib/manager

setup() {
        cluster_setup
        manager_command=()
}
teardown() {
        cluster_teardown # first, because a node may have inherited the manager's input
        manager_stop
}

health() { # NODE
        curl -sS -w '%{http_code}' "http://$(cluster_address "$1")/health" | tr '\n' ' '
}

# Runs status on a terminal, and leaves its lines in $screen.
show_screen() { # NODE
        screen=$BATS_TEST_TMPDIR/screen
        timeout 30 script -qc "drmqctl -b $(cluster_address "$1") status" /dev/null </dev/null | tr -d '\r' >"$screen"
        cat "$screen"
}
# The prompt needs a line too. Only the data directory may wrap, because it is one word.
screen_fits() {
        [ "$(fold -w 80 "$screen" | wc -l)" -le 23 ] && [ "$(grep -v ' Data: ' "$screen" | wc -L)" -le 80 ]
}

is_healthy_somewhere() {
        local i

        for i in 3 2 1; do
                if drmqctl -b "$(cluster_address "$i")" status --json --timeout 200ms >"$BATS_TEST_TMPDIR/status"; then return 0; fi
        done
        return 1
}

@test "after a wipe, status is healthy only when a second node may fail" {
        cluster_start 3
        seq 1000 | drmq-send numbers
        cluster_kill 3
        cluster_wipe 3
        cluster_node_start 3
        cluster_until 20 grep -q 'Node 3 .*joined' "$cluster/3/log"

        cluster_until 30 is_healthy_somewhere
        grep -E 'on nodes .*3 \(old incarnation, to be removed\)' "$cluster"/[123]/log
        cluster_kill 2
        jq -e '.replicas | length == 6 and all(.votes == "yes")' "$BATS_TEST_TMPDIR/status"
        drmq-send numbers 1001 --timeout 10s
        cluster_check_numbers numbers 1001
        [ "$(health 1)" = "ok, but node 2 is down 200" ]
}

@test "a wiped node is not healthy while it hears the leader but has no metadata" {
        cd "$BATS_TEST_TMPDIR"
        cc -shared -fPIC -D_GNU_SOURCE -o slow-sync.so "$BATS_TEST_DIRNAME/../../preload/slow-sync.c"
        cluster_start 3
        cluster_kill 3
        cluster_wipe 3
        echo 100 >slow
        LD_PRELOAD=$PWD/slow-sync.so SLOW_SYNC=$PWD/slow cluster_node_start 3

        hears_leader() { drmqctl -b "$(cluster_address 3)" status --json >status || [ $? = 1 ]; }
        cluster_until 30 grep -q 'Node 3 .*joined' "$cluster/3/log"
        cluster_until 30 hears_leader
        jq -e '.state != "healthy" or (.replicas | length == 6 and all(.votes == "yes"))' status
}

@test "status fits 80x24, shows the resident memory, and keeps its keys in a pipe" {
        cluster_start 3
        cluster_until 10 eval 'show_screen 1 && grep -qx "     State: healthy" "$screen"'
        screen_fits
        grep -qE '^    Memory: [0-9.]+[KMG] resident$' "$screen"
        [ "$(grep -cE '^ +[01]  (leader|follower) +[123] +[0-9]+  3/3 ' "$screen")" = 2 ]

        reported=$(drmqctl -b "$(cluster_address 1)" status --json | jq .resident_bytes)
        actual=$(awk '$1 == "VmRSS:" { print $2 * 1024 }' "/proc/$(cluster_pid 1)/status")
        ((reported > actual * 3 / 4 && reported < actual * 5 / 4))

        drmqctl status | sed '/^$/,$d' | cut -f 1 | paste -sd , | diff - <(
                echo 'State,Node,Node id,Address,Version,Cluster id,Process,Up for,Ready after,Data,Disk free,Disk size,Memory,Connections,Topics,Partitions,Durable,Auto-create,Snapshots,Held for them,Resident memory,Anonymous,Open to the network'
        )

        cluster_kill 2
        cluster_kill 3
        cluster_until 10 eval 'show_screen 1 | tr -s " \n" " " | grep "State: no quorum: .*node 3 is down"'
        screen_fits
}

@test "status drops no problem silently, and repeats the state below a tall screen" {
        cluster_start 1
        for ((i = 2; i <= 25; i++)); do drmqctl node add "$i" "127.0.0.1:$i"; done

        run_timeout drmqctl status --json
        expect 1
        [ "$(jq -r .state <<<"$output" | grep -o 'has not joined yet' | wc -l)" = 24 ]
        show_screen 1
        tail -n 4 "$screen" | tr -s ' \n' ' ' | grep -qE 'State: degraded: node 2 has .*, and [0-9]+ more \(see --json\)'
}

@test "--peers or --join on the directory of a one-node cluster stops the start, and the suggested fix works" {
        cluster_start 1
        drmq-send numbers 1
        cluster_add_node 2

        # After a crash, the node must apply the end of its log before it knows the members.
        for signal in KILL TERM; do
                cluster_kill 1 "$signal"
                for option in "--join=$(cluster_address 2)" "--peers=$(cluster_peers_of 1)"; do
                        XDG_RUNTIME_DIR=$cluster/1 run_timeout drmqd --data-dir "$(cluster_data 1)" --port "$(cat "$cluster/1/port")" "$option"
                        expect 78
                        says "Remove ${option%%=*} .*, or use an empty data directory: .* one-node cluster.*drmqctl node add"
                done
                cluster_node_start 1
                cluster_until 20 drmqctl status
        done

        drmqctl node add 2 "$(cluster_address 2)"
        cluster_kill 1 KILL
        cluster_node_start 1 --peers "$(cluster_peers_of 1)"
        cluster_node_start 2 --peers "$(cluster_peers_of 2)"
        cluster_wait_healthy
        cluster_check_numbers numbers 1

        # A cluster that shrank to one node may keep its command line.
        drmqctl node remove 2 --yes
        touch "$cluster/2/removed"
        cluster_wait_healthy
        cluster_kill 1 TERM
        cluster_node_start 1
        cluster_wait_healthy
}

status_line_matches() { # REGEX
        jq -rR 'fromjson? | .notify[]? | select(startswith("STATUS="))' "$managed/said" | tail -n 1 | grep -E "^STATUS=$1"
}

@test "STATUS and the journal follow the loss and the return of quorum without any client" {
        for i in 1 2 3; do cluster_add_node "$i"; done
        for i in 2 3; do cluster_node_start "$i" --peers "$(cluster_peers_of "$i")"; done
        manager_start -- --node "$(cluster_name 1)" --node-id 1 --data-dir "$(cluster_data 1)" \
                --port "$(cat "$cluster/1/port")" --peers "$(cluster_peers_of 1)"
        tell start
        cluster_until 20 status_line_matches 'Role: '

        cluster_kill 3
        cluster_until 10 status_line_matches 'Degraded: node 3 is down\. Role: '
        cluster_kill 2
        cluster_until 10 status_line_matches 'No quorum: shard 0 has no leader, .*node 3 is down\. Role: (follower|.*candidate)'
        cluster_until 10 grep -q 'Shard 1 has no quorum.* 1 of 3 voters reachable; missing: node 2, node 3$' "$managed/stderr"

        cluster_node_start 2
        cluster_until 10 grep -q 'Shard 1 has a quorum again' "$managed/stderr"
        cluster_until 10 status_line_matches 'Degraded: node 3 is down\. Role: '
}

@test "STATUS shows the last change, and then an idle node does not wake up" {
        manager_start -- --node "$(cluster_name 1)" --data-dir "$BATS_TEST_TMPDIR/data" --port 0
        tell start
        wait_said '.notify == ["READY=1"]'
        drmqctl -b "$(daemon_address)" topics create one
        cluster_until 5 status_line_matches 'Role: leader, term: 2, topics: 1, .* connections: 0$'

        cluster_until 10 stays_asleep "$(daemon_pid)"
}
# Fails if the event loop wakes up within the longest period of the status line's timer.
stays_asleep() { # PID
        local before

        before=$(grep '^voluntary_ctxt_switches' "/proc/$1/status")
        let_time_pass 1.2 'a timer of one second would wake the process'
        grep -qxF "$before" "/proc/$1/status"
}
