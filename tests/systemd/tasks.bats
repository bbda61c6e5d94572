#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The unit of docs/jobs/deploying.md with drmq-tasks and drmq-tasks-node. It needs `make deps-clients`.

load machine

unit=drmq-tasks@shop.service

block() { # LANGUAGE PAGE
        awk -v fence="\`\`\`$1" '/^```/ { inside = $0 == fence && !n++; next } inside' "/src/docs/jobs/$2.md"
}

# A version manager installs in a home directory, which the unit's user cannot enter. The change ends with the container.
open_path_to() { # PROGRAM
        local directory=$1

        while directory=${directory%/*} && [ -n "$directory" ]; do chmod o+x "$directory"; done
}

setup_file() {
        install_drmq
        useradd --system shop
        open_path_to "$DRMQ_PYTHON"
        open_path_to "$DRMQ_NODE"
        mkdir -p /etc/shop /opt/shop/node_modules
        ln -s /src/build/clients/node /opt/shop/node_modules/drmq
        echo PYTHONPATH=/src/clients/python >/etc/shop/jobs.env
        block python first-steps >/opt/shop/shop.py
        block js first-steps >/opt/shop/shop.mjs
}

teardown() {
        reset_machine
}

is_supervised() { # TASK COMMAND
        block ini deploying >"/etc/systemd/system/$unit"
        override $unit ExecStart= "ExecStart=$2 --processes 1" WatchdogSec=5s WatchdogSignal=KILL RestartSec=0
        systemctl start $unit
        wait_until has_property $unit StatusText 'No gateway responds*'

        systemd-run -q -u drmq-dev@shop drmqctl dev
        wait_until has_property $unit StatusText 'Ready*'
        (cd /src/clients/python && "$DRMQ_PYTHON" -Bc "import drmq; drmq.Queue('shop').send({'task': '$1', 'args': [1]})")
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
        is_supervised shop.welcome "$DRMQ_PYTHON -m drmq shop"
}

@test "so does drmq-tasks-node" {
        is_supervised welcome "$DRMQ_NODE node_modules/drmq/dist/command.js shop.mjs"
}

@test "at shutdown a task finishes before the gateway and the node stop, and does not run again" {
        remove_package_defaults
        block ini deploying >"/etc/systemd/system/$unit"
        override $unit ExecStart= "ExecStart=$DRMQ_PYTHON -m drmq slow --processes 1" RuntimeDirectory=shop
        cat /opt/shop/shop.py - >/opt/shop/slow.py <<'END'
@app.task(queue="slow")
def hold():
    import os
    os.system("touch /run/shop/started; until [ -e /run/shop/go ]; do sleep 0.05; done")
END
        systemctl enable drmqd@node1 drmq-gateway@8080 $unit
        run systemd-analyze verify --man=no multi-user.target
        [[ $output != *cycle* ]]
        systemctl start drmqd@node1 drmq-gateway@8080 $unit
        drmq-send slow '{"task":"slow.hold","args":[]}'
        wait_until test -e /run/shop/started
        # Like shutdown.target, this stops them all in one transaction.
        systemd-run -q -p "Conflicts=$unit drmq-gateway@8080.service drmqd@node1.service drmq.target drmq-nodes.target" true
        wait_until has_property $unit SubState stop-sigterm
        has_property drmq-gateway@8080 SubState running
        has_property drmqd@node1 SubState running
        touch /run/shop/go
        wait_until has_property drmqd@node1 ActiveState inactive
        [ "$(journal -o json JOB_TYPE=stop JOB_RESULT=done | jq -r .UNIT | grep "@.*service" | xargs)" = \
                "$unit drmq-gateway@8080.service drmqd@node1.service" ]
        systemctl start drmqd@node1
        prints_nothing drmq-recv slow --peek -g workers
}
