#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The unit of docs/tasks.md with drmq-tasks and drmq-tasks-node. It needs `make deps-clients`.

load machine

unit=drmq-tasks@shop.service

block() { # LANGUAGE
        awk -v fence="\`\`\`$1" '/^```/ { inside = $0 == fence && !n++; next } inside' /src/docs/tasks.md
}

setup_file() {
        install_drmq
        useradd --system shop
        mkdir -p /etc/shop /opt/shop/node_modules
        ln -s /src/build/clients/node /opt/shop/node_modules/drmq
        echo PYTHONPATH=/src/clients/python >/etc/shop/drmq.env
        block python >/opt/shop/shop.py
        block js >/opt/shop/shop.mjs
}

teardown() {
        reset_machine
}

is_supervised() { # TASK COMMAND
        block ini >"/etc/systemd/system/$unit"
        override $unit ExecStart= "ExecStart=$2 --processes 1" WatchdogSec=5s WatchdogSignal=KILL RestartSec=0
        systemctl start $unit
        wait_until has_property $unit StatusText 'No gateway responds*'

        systemd-run -q -u drmq-dev@shop drmqctl dev
        wait_until has_property $unit StatusText 'Ready*'
        (cd /src/clients/python && python3 -Bc "import drmq; drmq.Queue('mail').send({'task': '$1', 'args': [1]})")
        wait_until has_property $unit StatusText 'Ready; 0 running, 1 succeeded, 0 failed'
        let_time_pass 6 'longer than WatchdogSec'
        has_property $unit NRestarts 0

        systemctl kill --kill-who=main --signal=STOP $unit
        wait_until has_property $unit StatusText 'Ready; 0 running, 0 succeeded, 0 failed'
        logged $unit 'Watchdog timeout'
        systemctl stop $unit
        has_property $unit Result success
}

@test "drmq-tasks starts without a broker, shows its status, and is restarted if it hangs" {
        is_supervised shop.welcome '/usr/bin/python3 -m drmq shop'
}

@test "so does drmq-tasks-node" {
        is_supervised welcome "$(command -v node) node_modules/drmq/dist/command.js shop.mjs"
}
