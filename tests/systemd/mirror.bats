#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-mirror@.service under a real systemd.

load machine

unit=drmq-mirror@primary.service

setup_file() {
        install_drmq
}

teardown() {
        reset_machine
}

on() { DRMQ_BROKERS=unix:/run/drmq/$1.sock "${@:2}"; } # NODE COMMAND...
has_copied() { [ "$(on standby all_of orders | xargs)" = "$1" ]; }

@test "the confined mirror logs in, resumes after a crash, and is not restarted for a bad file" {
        configure primary '[node]' listen=127.0.0.1:9091
        configure standby '[node]' listen=127.0.0.1:9092
        systemctl start drmqd@primary drmqd@standby
        echo 'a long password' | install -D -g drmq -m 640 /dev/stdin /etc/drmq/mirrors/primary.password
        on primary drmqctl users add standby --admin --password-file /etc/drmq/mirrors/primary.password
        on primary drmq-send orders one
        configure mirrors/primary '[mirror]' 'from = drmq://127.0.0.1:9091' 'from_user = standby' \
                'from_password_file = /etc/drmq/mirrors/primary.password' 'brokers = unix:/run/drmq/standby.sock' 'topics = *' 'groups = *'

        systemctl start "$unit"
        wait_until has_copied one
        wait_until has_property "$unit" StatusText '1 mirrored, 0 failed, lag 0'
        override "$unit" RestartSec=100ms
        crash "$unit"
        on primary drmq-send orders two
        wait_until has_copied 'one two'
        systemctl stop "$unit"
        has_property "$unit" Result success
        has_exposure_at_most "$unit" 15

        echo 'topcs = *' >>/etc/drmq/mirrors/primary.conf
        run ! systemctl start "$unit"
        has_property "$unit" ActiveState failed
        has_property "$unit" ExecMainStatus 2
        logged "$unit" 'primary.conf:8'
}
