#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-worker@.service under a real systemd.

load machine

unit=drmq-worker@billing.service
home=/var/lib/drmq-worker/billing

setup_file() {
        install_drmq
}

setup() {
        systemctl start drmqd@node1
}

teardown() {
        reset_machine
}

# worker COMMAND [LINE]... - writes the worker's file.
worker() {
        printf '%s\n' topic=orders group=billing "command=$1" "${@:2}" >/etc/drmq/workers/billing.conf
}

# The command records that it has started, and then waits until the file "go" exists.
blocks='echo "$DRMQ_OFFSET" >>started; until [ -e go ]; do sleep 0.05; done'

# Prints the messages that the group has not finished.
unfinished() {
        drmq-recv orders --peek -g billing -f '%v\n'
}

is_finished() {
        [ -z "$(unfinished)" ]
}

# With tries=1, one failed attempt would have made a dead letter.
expect_no_failed_attempt() { # MESSAGE...
        [ "$(drmq-recv orders -g billing -e | sort | xargs)" = "$*" ]
        run ! all_of dlq.billing.orders --fail-if-empty
}

@test "the command reaches the shell as written, and its output reaches the journal" {
        cat >/etc/drmq/workers/billing.conf <<'END'
topic=orders
group=billing
command=printf '<%s>' "$(cat)" '%i %n 100%' '$HOME ${USER} $$' 'a\tb\\' "it's  #;=" 'ä€' "$DRMQ_KEY" "${NOTIFY_SOCKET-unset}"; echo
END
        systemctl start "$unit"
        drmq-send orders -k '$(id)' '`id`'
        wait_until logged "$unit" '^<'
        [ "$(journal -u "$unit" -o cat | grep '^<')" = '<`id`><%i %n 100%><$HOME ${USER} $$><a\tb\\><it'\''s  #;=><ä€><$(id)><unset>' ]
        wait_until is_finished
}

@test "commands run in parallel, and a stop lets them finish" {
        worker "$blocks" parallelism=3 tries=1
        drmq-send orders 1 2 3 4 5
        systemctl start "$unit"
        wait_until has_lines "$home/started" 3
        systemctl stop --no-block "$unit"
        wait_until has_property "$unit" SubState stop-sigterm
        touch "$home/go"
        wait_until has_property "$unit" ActiveState inactive
        [ "$(wc -l <"$home/started")" -eq 3 ]
        expect_no_failed_attempt 4 5
}

@test "a stop that has to end the commands counts no attempt, even if they ignore SIGTERM" {
        worker "[ \$DRMQ_OFFSET = 0 ] || trap '' TERM; $blocks" parallelism=2 tries=1 stop_timeout=100ms
        drmq-send orders 1 2 3
        systemctl start "$unit"
        wait_until has_lines "$home/started" 2
        systemctl stop "$unit"
        has_property "$unit" ActiveState inactive
        run ! pgrep -f 'until \[ -e go'
        expect_no_failed_attempt 1 2 3
}

@test "at shutdown the worker finishes before its node stops" {
        worker "$blocks" tries=1
        drmq-send orders 1
        systemctl start "$unit"
        wait_until has_lines "$home/started" 1
        # A shutdown stops the services and their slices in one transaction.
        systemctl stop --no-block 'system-drmq\x2dworker.slice' system-drmqd.slice
        wait_until has_property "$unit" SubState stop-sigterm
        has_property drmqd@node1 SubState running
        touch "$home/go"
        wait_until has_property drmqd@node1 ActiveState inactive
        has_property "$unit" ActiveState inactive
        systemctl start drmqd@node1
        is_finished
}

@test "a node that is stopped together with a worker waits for it, and alone leaves it running" {
        worker "$blocks" tries=1
        drmq-send orders 1
        systemctl start "$unit"
        wait_until has_lines "$home/started" 1
        pid=$(property "$unit" MainPID)
        systemctl restart drmqd@node1
        has_property "$unit" MainPID "$pid"
        has_property "$unit" SubState running

        systemctl stop --no-block drmqd@node1 "$unit"
        wait_until has_property "$unit" SubState stop-sigterm
        # ExecStop= polls every 0.2 s only after it has found a stopping worker. The node must still serve then.
        wait_until pgrep -fx '[a-z]+ 0\.2'
        drmq-send --timeout 5s other hello
        touch "$home/go"
        wait_until has_property drmqd@node1 ActiveState inactive
        has_property "$unit" ActiveState inactive
        systemctl start drmqd@node1
        is_finished
}

# A unit that is going to be restarted is "activating", not "failed".
expect_one_error() { # PATTERN
        wait_until has_property "$unit" ActiveState failed
        has_property "$unit" NRestarts 0
        systemctl status "$unit" --full | grep -E -- "$1"
}

@test "a missing, broken or unreadable file fails the start once, with one error" {
        run ! systemctl start "$unit"
        expect_one_error 'billing.conf: Cannot read the file: No such file'
        worker true parallelism=many
        run ! systemctl start "$unit"
        expect_one_error "billing.conf:4: parallelism: 'many' is not a number"
        worker true
        chmod 600 /etc/drmq/workers/billing.conf
        run ! systemctl start "$unit"
        expect_one_error 'billing.conf: Cannot read the file: Permission denied'
        [ "$(journal -t drmq-recv -o cat | wc -l)" -eq 3 ]

        chgrp drmq /etc/drmq/workers/billing.conf
        chmod 640 /etc/drmq/workers/billing.conf
        systemctl start "$unit"
}

@test "a command that does not exist costs no attempt, and runs once it is installed" {
        worker /usr/local/bin/missing tries=1
        drmq-send orders 1
        systemctl start "$unit"
        wait_until logged "$unit" 'missing: not found'
        wait_until has_property "$unit" StatusText 'The command cannot be run;*'
        ln -s /bin/true /usr/local/bin/missing
        wait_until has_property "$unit" StatusText 'Ready; 0 running, 1 succeeded, 0 failed'
        has_property "$unit" NRestarts 0
}

@test "the worker starts before its node, and recovers from a crash and from the deletion of its topic" {
        systemctl stop drmqd@node1
        override "$unit" RestartSec=100ms
        worker 'cat >>billed; echo >>billed'
        systemctl start "$unit"
        wait_until logged "$unit" 'cannot reach'
        systemctl start drmqd@node1
        drmqctl topics create orders
        wait_until drmqctl groups describe billing
        drmqctl topics delete orders --yes
        wait_until logged "$unit" 'orders.*(deleted|no such topic)'
        drmq-send orders 1
        wait_until has_lines "$home/billed" 1
        crash "$unit"
        drmq-send orders 2
        wait_until grep -qx 2 "$home/billed"
}

@test "the worker waits for a new cluster of local nodes, and it and the tools work while one node hangs" {
        systemctl stop drmqd@node1
        rm -r /var/lib/drmq/node1
        configure_cluster
        override "$unit" RestartSec=100ms
        worker 'cat >>billed; echo >>billed'
        systemctl start drmqd@node{1,2} "$unit"
        wait_until logged "$unit" 'does not belong to a cluster yet'
        systemctl start drmqd@node3
        wait_until is_healthy
        drmq-send orders 1
        wait_until has_lines "$home/billed" 1

        # The tools' own timeout is 30 seconds.
        for n in 3 1; do
                systemctl kill --signal=STOP "drmqd@node$n"
                systemctl restart "$unit"
                timeout 20 drmq-send orders "without-$n"
                wait_until grep -qx "without-$n" "$home/billed"
                run timeout 20 drmqctl status
                [ "$status" -eq 1 ]
                systemctl kill --signal=CONT "drmqd@node$n"
                wait_until is_healthy
        done

        # A hung node of another cluster is not mistaken for the member whose name it has taken.
        systemctl stop "$unit" drmqd@node3
        rm -r /var/lib/drmq/node3
        configure node3 '[node]' listen=127.0.0.1:9094
        systemctl start drmqd@node3
        wait_until drmqctl -b unix:/run/drmq/node3.sock status
        run -2 drmq-send orders misdirected
        systemctl kill --signal=STOP drmqd@node3
        run -5 drmq-send --timeout 1s orders misdirected
}

@test "the command has its own directory and the node's socket, but not the node's data or other directories" {
        install -d -m 777 /srv/invoices /home/open
        worker 'for dir in . /srv/invoices /home/open; do touch $dir/file && echo "wrote $dir"; done; \' \
                'ls /var/lib/drmq/node1 && echo "read the data"; drmq-send -b unix:/run/drmq/node1.sock users "$(id -un)"'
        drmq-send orders 1
        systemctl start "$unit"
        wait_until is_finished
        systemctl stop "$unit"
        [ "$(journal -u "$unit" -o cat | grep -E '^(wrote|read)')" = 'wrote .' ]

        # The drop-in of drmq-worker(5).
        useradd billing
        override "$unit" User=billing ReadWritePaths=/srv/invoices
        drmq-send orders 2
        systemctl start "$unit"
        wait_until is_finished
        [ "$(stat -c %U /srv/invoices/file)" = billing ]
        [ "$(all_of users | xargs)" = 'drmq-w-billing billing' ]
}

@test "each worker has its own user, and cannot read the environment of another" {
        worker true
        systemctl start "$unit"
        name=Has_24-characters-123456
        printf '%s\n' topic=orders group=second to=results \
                "command=cat /proc/$(property "$unit" MainPID)/environ >/dev/null && echo read || echo denied" \
                >"/etc/drmq/workers/$name.conf"
        drmqctl topics create results
        systemctl start "drmq-worker@$name"
        drmq-send orders 1
        [ "$(timeout 30 drmq-recv results -n 1)" = denied ]
}

@test "a worker whose name makes no valid user name starts only with another User=" {
        worker true
        for name in billing.eu has-25-characters-1234567; do
                cp /etc/drmq/workers/{billing,"$name"}.conf
                run ! systemctl start "drmq-worker@$name.service"
                logged "drmq-worker@$name.service" 'Invalid argument'
                systemctl stop "drmq-worker@$name.service"
                override "drmq-worker@$name.service" "User=drmq-w-${#name}"
                systemctl start "drmq-worker@$name.service"
        done
}

@test "the worker's exposure is at most 2.0" {
        has_exposure_at_most "$unit" 20
}
