#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What an administrator sees when a node cannot start, reload or stay up.

load machine

setup_file() {
        install_drmq
        remove_package_defaults
}

teardown() {
        systemctl kill --signal=CONT systemd-journald
        ip address flush dev lo to 192.0.2.0/24
        reset_machine
}

# fails_once UNIT STATUS PATTERN - the start fails, is not repeated, and the status line matches the pattern.
fails_once() {
        run ! systemctl start "$1"
        has_property "$1" ActiveState failed
        has_property "$1" ExecMainStatus "$2"
        has_property "$1" NRestarts 0
        run systemctl status --full --lines=0 "$1"
        grep -E "Status: \"Failed: .*$3" <<<"$output"
}

@test "a port conflict stops the unit once, the status names it, and the next start works" {
        systemctl start drmqd@node1
        fails_once drmqd@node2 69 'Cannot listen on 127.0.0.1:9092: .*another process is listening'
        wait_until test ! -e /run/drmq/node2.sock
        configure node2 '[node]' listen=127.0.0.1:9093
        systemctl start drmqd@node2
}

@test "the status names the bad line of a configuration file" {
        configure node1 '[topics]' partitions=many
        fails_once drmqd@node1 78 'node1.conf:2'
}

@test "a node waits for its address, over a restart, and serves when it is assigned" {
        configure node1 '[node]' listen=192.0.2.1:9092 '[auth]' anonymous=admin
        systemctl start --no-block drmqd@node1
        wait_until has_property drmqd@node1 StatusText 'Waiting for address 192.0.2.1:9092: no network interface*'
        systemctl stop drmqd@node1
        has_property drmqd@node1 Result success

        SECONDS=0
        systemctl start --no-block drmqd@node1
        wait_until has_property drmqd@node1 NRestarts 1
        # At this rate, the restarts never reach the limit.
        has_property drmqd@node1 StartLimitIntervalUSec 1min
        [ $((SECONDS * $(property drmqd@node1 StartLimitBurst))) -gt 60 ]
        logged drmqd@node1 'status=75'

        ip address add 192.0.2.1/32 dev lo
        wait_until has_property drmqd@node1 SubState running
        has_property drmqd@node1 NRestarts 1
        drmq-send -b 192.0.2.1:9092 greetings hello
}

@test "a reload with a broken file fails and changes nothing, also if the unit names another file" {
        override drmqd@node1.service ExecStart= 'ExecStart=/usr/bin/drmqd --node=%i --config=/etc/drmq/other.conf'
        configure other '[topics]' partitions=2
        systemctl start drmqd@node1
        pid=$(property drmqd@node1 MainPID)

        configure other '[topics]' partitions=3 auto_create=perhaps
        run ! systemctl reload drmqd@node1
        logged drmqd@node1 'other.conf:3'
        [ "$(drmqctl config show topics.partitions | cut -f 2)" = 2 ]

        configure other '[topics]' partitions=3
        systemctl reload drmqd@node1
        [ "$(drmqctl config show topics.partitions | cut -f 2)" = 3 ]
        has_property drmqd@node1 MainPID "$pid"
        has_property drmqd@node1 SubState running
}

@test "new senders wait for a slow restart after a crash, up to their timeout" {
        # Longer than a client waits for a greeting. The port is not the default, so only the socket can be found.
        override drmqd@node1.service RestartSec=8s
        override drmqd@node2.service RestartSec=8s
        configure node1 '[node]' listen=127.0.0.1:9093
        configure node2 '[node]' listen=unix:/run/drmq/own
        systemctl start drmqd@node1 drmqd@node2
        systemctl kill --signal=KILL drmqd@node1 drmqd@node2
        wait_until has_property drmqd@node1.socket ActiveState inactive
        wait_until has_property drmqd@node2.socket ActiveState inactive
        drmq-send -b unix:/run/drmq/own greetings own 3>&- &
        senders=($!)
        for address in unix:/run/drmq/node1.sock 127.0.0.1:9093; do
                drmq-send -b "$address" greetings "${address%%:*}" 3>&- &
                senders+=($!)
        done
        run_timeout drmq-send -b unix:/run/drmq/node1.sock --timeout 1s greetings late
        expect 5
        has_property drmqd@node1 SubState auto-restart

        for pid in "${senders[@]}"; do
                wait "$pid"
        done
        [ "$(all_of greetings -b 127.0.0.1:9093 | sort | xargs)" = '127.0.0.1 unix' ]
        [ "$(all_of greetings -b unix:/run/drmq/own)" = own ]
}

@test "a sender without -b finds the socket of a node that is restarting" {
        override drmqd@node1.service RestartSec=1s
        configure node1 '[node]' listen=127.0.0.1:9093
        systemctl start drmqd@node1
        systemctl kill --signal=KILL drmqd@node1
        wait_until has_property drmqd@node1.socket ActiveState inactive
        drmq-send greetings hello
}

@test "a sender does not wait for the socket of a node that was stopped or never ran" {
        systemctl start drmqd@node1
        systemctl stop drmqd@node1
        wait_until test ! -e /run/drmq/node1.sock
        run_timeout drmq-send -b unix:/run/drmq/node1.sock,unix:/run/drmq/never.sock --timeout 10min greetings hello
        expect 5
        says 'node1.sock: no such socket'
        says 'never.sock: no such socket'
}

@test "paths outside the sandbox are reported with the setting that allows them" {
        install -d -o drmq -g drmq /srv/queue /home/queue
        for dir in /srv/queue /srv/queue/new /home/queue; do
                configure node1 '[node]' "data_dir=$dir"
                fails_once drmqd@node1 77 "Cannot open data directory $dir: .*ReadWritePaths="
        done
        override drmqd@node1.service ProtectHome=read-only ReadWritePaths=/home/queue
        systemctl start drmqd@node1
        systemctl stop drmqd@node1

        configure node1 '[node]' data_dir=/srv/queue listen=unix:/srv/queue.sock
        fails_once drmqd@node1 69 'Cannot listen on unix:/srv/queue.sock: .*ReadWritePaths='

        configure node1 '[node]' data_dir=/srv/queue
        override drmqd@node1.service ReadWritePaths=/srv/queue
        systemctl start drmqd@node1
        drmq-send greetings hello
}

is_healthy() {
        drmqctl status >/dev/null 2>&1
}

@test "the tools pick one of several instances of a cluster, but not one of several clusters" {
        for n in 1 2; do
                configure "node$n" '[node]' "id=$n" "listen=127.0.0.1:909$n" '[cluster]' peers=1:127.0.0.1:9091,2:127.0.0.1:9092
        done
        systemctl start drmqd@node1 drmqd@node2
        wait_until is_healthy
        drmqctl status --json | jq -e '.node_id == 1'

        configure other '[node]' listen=127.0.0.1:9093
        systemctl start drmqd@other
        run_timeout drmqctl status
        expect 2
        says 'different clusters; choose one with -b: .*node1.sock,.*node2.sock,.*other.sock'
}

@test "the fatal message of a node reaches a journal that was not reading" {
        # Each unknown variable is a warning at every reload, which fills the socket.
        override drmqd@node1.service "Environment=$(seq -s ' ' -f 'DRMQ_TOPICS_UNKNOWN%g=1' 90)" ExecStart= 'ExecStart=env --ignore-signal=XFSZ /usr/bin/drmqd --node=%i'
        systemctl start drmqd@node1
        pid=$(property drmqd@node1 MainPID)
        journalctl --sync
        systemctl kill --signal=STOP systemd-journald
        for _ in {1..10}; do
                drmqd --reload="$pid"
        done

        # The next write to the log fails.
        sudo -u drmq prlimit --pid "$pid" --fsize=0
        drmq-send --timeout 1s greetings hello || true
        wait_until has_property drmqd@node1 NRestarts 1
        systemctl kill --signal=CONT systemd-journald
        [ "$(journal _PID="$pid" -o cat | grep -c 'unknown[0-9]')" -lt 900 ]
        journal _PID="$pid" -p err -o cat | grep 'File too large'
}
