#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A service that names no brokers waits for its own cluster, and never moves to another.

load machine

unit=drmq-worker@copy.service
record=/var/lib/drmq-worker/copy/.drmq-cluster

setup_file() {
        install_drmq
}

setup() {
        configure workers/copy topic=in group=workers 'command=drmq-send out'
        configure other '[node]' listen=127.0.0.1:9093
        override $unit RestartSec=100ms
}

teardown() {
        reset_machine
}

on() { DRMQ_BROKERS=unix:/run/drmq/$1.sock "${@:2}"; } # NODE COMMAND...
has() { [ "$(on "$1" all_of "$2" | xargs)" = "$3" ]; } # NODE TOPIC MESSAGES

@test "a worker that starts just before its node uses the socket, and not the port that would deny it" {
        configure node1 '[auth]' initial_anonymous=none
        systemctl start --no-block $unit
        wait_until has_property $unit MainPID '[1-9]*'
        systemctl start drmqd@node1
        drmq-send in 1
        wait_until has node1 out 1

        systemctl stop drmqd@node1
        systemctl restart $unit
        systemctl start drmqd@node1
        drmq-send in 2
        wait_until has node1 out '1 2'
}

@test "a worker, its commands and a mirror stay with their cluster beside another, until the record is removed" {
        configure source '[node]' listen=127.0.0.1:9091
        configure mirrors/m '[mirror]' from=drmq://127.0.0.1:9091 topics=orders 'groups=*'
        override drmq-mirror@m.service RestartSec=100ms
        remove_package_defaults
        systemctl start drmqd@node1 drmqd@source
        rm /run/drmq/source.sock
        drmq-send -b 127.0.0.1:9091 orders a
        systemctl start $unit drmq-mirror@m

        systemctl stop drmqd@node1
        systemctl start drmqd@other
        on other drmq-send in foreign
        systemctl restart --no-block $unit drmq-mirror@m
        wait_until logged $unit 'Waiting for the cluster at unix:/run/drmq/node1.sock'
        wait_until logged drmq-mirror@m 'Waiting for the cluster at unix:/run/drmq/node1.sock'
        systemctl start drmqd@node1
        systemctl restart $unit
        on node1 drmq-send in own
        drmq-send -b 127.0.0.1:9091 orders b
        wait_until has node1 out own
        wait_until has node1 orders 'a b'
        [ "$(on other drmqctl topics list | cut -f 1)" = in ]

        systemctl stop $unit drmqd@node1
        rm $record
        systemctl start $unit
        wait_until has other out foreign
}

@test "a worker follows its cluster to another socket" {
        systemctl start drmqd@node1
        systemctl start $unit
        systemctl stop $unit drmqd@node1
        mv /var/lib/drmq/{node1,other}
        systemctl start drmqd@other drmqd@node1
        systemctl start $unit
        on other drmq-send in 1
        wait_until has other out 1
}

@test "a worker uses a node that has only the default port, but not another cluster that takes this port" {
        remove_package_defaults
        systemctl start drmqd@node1
        rm /run/drmq/node1.sock
        systemctl start $unit
        drmq-send in 1
        wait_until all_of out --fail-if-empty
        systemctl stop $unit drmqd@node1
        systemctl start drmqd@second
        systemctl start $unit
        wait_until logged $unit '127.0.0.1:9092 now belongs to another cluster'
}
