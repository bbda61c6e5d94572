#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The units of docs/examples/shell-pipeline under a real systemd.

load machine

teardown() {
        reset_machine
}

@test "the shell pipeline installs twice, keeps a report while the node is down, and then stores its total" {
        install_drmq
        systemctl start drmqd@node1
        /src/docs/examples/shell-pipeline/install.sh
        /src/docs/examples/shell-pipeline/install.sh
        run -0 systemd-analyze verify sales-collect.{service,timer}
        [ -z "$output" ]
        systemctl is-active sales-collect.timer
        systemctl stop sales-collect.{timer,service}

        systemctl stop drmqd@node1
        printf 'tea,450\ncake,300\n' >/var/spool/sales/monday.csv
        run ! systemctl start sales-collect.service
        [ "$(ls /var/spool/sales)" = monday.csv.sending ]

        systemctl start drmqd@node1
        systemctl start sales-collect.service
        [ -z "$(ls /var/spool/sales)" ]
        wait_within 120 grep -qx 750 /var/lib/drmq-worker/sales-store/monday.total
}
