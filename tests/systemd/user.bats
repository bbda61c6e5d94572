#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The user units, beside a node of the system that the user cannot open.

load machine

setup_file() {
        install_drmq
        start_user anna
}

teardown() {
        reset_machine
}

anna() { as_user anna "$@"; }
is_in_state() { [ "$(anna systemctl --user show --value -p SubState "$1")" = "$2" ]; }

@test "a user's tools and worker find the user's own node, which is private and stops after the worker" {
        manager=user@$(id -u anna)
        systemctl start drmqd@node1
        run -6 anna drmq-send jobs denied
        [[ $output == *"join the socket's group"* ]]

        printf '%s\n' topic=jobs group=workers 'command=cat >>started; until [ -e go ]; do sleep 0.05; done' |
                anna sh -c 'mkdir -p .config/drmq/workers && cat >.config/drmq/workers/w.conf'
        anna systemctl --user enable --now drmq-worker@w
        anna systemctl --user enable --now drmqd@node1
        anna drmq-send jobs one
        wait_until grep -q one /home/anna/started
        prints_nothing drmqctl topics list
        [ "$(ss -Hltnp | grep -c drmqd)" -eq 1 ]
        [ "$(stat -c %a /home/anna/.local/state/drmq/node1)" = 700 ]
        anna systemctl --user reload drmqd@node1

        systemctl stop --no-block "$manager"
        wait_until is_in_state drmq-worker@w stop-sigterm
        is_in_state drmqd@node1 running
        touch /home/anna/go
        wait_until has_property "$manager" ActiveState inactive
        systemctl start "$manager"
        wait_until is_in_state drmq-worker@w running
        anna drmq-send jobs two --wait-result --timeout 30s
        [ "$(</home/anna/started)" = onetwo ]
}
