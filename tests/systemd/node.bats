#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqd@.service and drmqd@.socket under a real systemd.

load machine

setup_file() {
        install_drmq
}

teardown() {
        reset_machine
}

@test "a node starts without configuration, runs as drmq, and keeps its messages across a stop" {
        sudo systemctl enable --now drmqd@node1
        drmq-send greetings hello
        [ "$(ps -o user= -p "$(property drmqd@node1 MainPID)")" = drmq ]
        [ "$(stat -c '%U %a' /var/lib/drmq/node1)" = 'drmq 750' ]
        [ -L /etc/systemd/system/multi-user.target.wants/drmqd@node1.service ]
        wait_until has_property drmqd@node1 StatusText '*leader*'

        systemctl stop drmqd@node1
        has_property drmqd@node1 Result success
        [ ! -e /run/drmq/node1.sock ]
        systemctl start drmqd@node1
        [ "$(all_of greetings -b 127.0.0.1:9092)" = hello ]
}
