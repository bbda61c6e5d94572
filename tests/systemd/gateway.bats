#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-gateway@.socket and drmq-gateway@.service under a real systemd.

load machine

unit=drmq-gateway@8080.service

setup_file() {
        install_drmq
}

teardown() {
        reset_machine
}

request() { # PATH [CURL OPTION]...
        curl -sSf --noproxy '*' -m 30 -u 'web:a long password' "${@:2}" "http://127.0.0.1:8080$1"
}

@test "a request starts the confined gateway, and the socket outlives a crash" {
        # Installing opens no port.
        has_property drmq-gateway@8080.socket ActiveState inactive
        has_property drmq-gateway@8080.socket UnitFileState disabled

        echo 'DRMQ_GATEWAY_OPTIONS=--allow-host queue.example' >/etc/drmq/gateway.env
        systemctl start drmqd@node1 drmq-gateway@8080.socket
        echo 'a long password' >"$BATS_TEST_TMPDIR/password"
        drmqctl users add web --admin --password-file "$BATS_TEST_TMPDIR/password"
        has_property "$unit" ActiveState inactive
        request /topics/orders/produce -d '{"value":"one"}' -H 'Host: queue.example'
        has_property "$unit" ActiveState active
        has_property "$unit" StatusText '*127.0.0.1:9092'

        pid=$(property "$unit" MainPID)
        kill -KILL "$pid"
        wait_until test ! -e "/proc/$pid"
        request /topics/orders/produce -d '{"value":"two"}'
        request /topics | grep '"name":"orders"'
        [ "$(all_of orders | xargs)" = 'one two' ]
        # The gateway has no rights of its own.
        if [ -e "$package_defaults" ]; then
                [ "$(curl -s --noproxy '*' -o /dev/null -w '%{http_code}' http://127.0.0.1:8080/topics)" = 401 ]
        fi

        systemctl stop "$unit"
        has_property "$unit" Result success
        has_exposure_at_most "$unit" 15
}
