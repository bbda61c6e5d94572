#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The package's checks before an upgrade, with the release's nodes and tools, and a mock of systemctl.
# shellcheck disable=SC2154 # set by the helpers

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        mkdir -p bin etc/drmq run/drmq run/systemd/system
        PATH=$PWD/bin:$DRMQ_RELEASE/build/bin:$PATH
        export DRMQ_CONFIG_PATH=$PWD/etc/drmq
        printf '#!/bin/sh\ncat "%s/units"\n' "$PWD" >bin/systemctl
        chmod +x bin/systemctl
        sed -E "s#/(etc|run)/#$PWD&#g" "$BATS_TEST_DIRNAME/../../debian/drmq.preinst" >preinst
        echo 'drmqd@a.service loaded active running' >units
}

teardown() {
        cluster_teardown
}

# Node 1 is this machine's instance "a".
start_pinned() { # NUMBER OF NODES
        cluster_start "$1" --set cluster.feature_level=13
        ln -s "$(sed -n 's/.*Listening on unix://p' "$cluster/1/log")" run/drmq/a.sock
}

preinst() { # INSTALLED-VERSION
        DPKG_ROOT='' timeout 60 sh preinst upgrade "$1" 99
}

restart_unpinned() { # NODE
        cluster_kill "$1" TERM
        cluster_node_start "$1" --peers "$(cluster_peers_of "$1")"
        cluster_until 20 drmqctl -b "$(cluster_address "$1")" topics describe t
}

is_silent() {
        local said

        said=$(preinst 0.10.0 2>&1) && [ -z "$said" ]
}

@test "a cluster below level 14 stops the upgrade until the level has risen" {
        start_pinned 3
        drmqctl topics create t
        run -1 preinst 0.10.0
        [[ $output == *'cluster at feature level 13'*'stop all nodes'*'version 0.10.0'*'cluster.feature_level=13'* ]]
        cluster_is_healthy

        # Every node that is up offers level 14, but a node that is down keeps the level from rising.
        cluster_kill 3 TERM
        restart_unpinned 2
        restart_unpinned 1
        run -1 preinst 0.10.0
        [[ $output == *'cluster at feature level 13'* && $output != *cluster.feature_level=* ]]

        cluster_node_start 3 --peers "$(cluster_peers_of 3)"
        cluster_until 20 is_silent

        # At level 14, a node that is down is no obstacle.
        cluster_kill 3 TERM
        restart_unpinned 1
        is_silent
}

@test "a single node stops the upgrade only if it is configured for a level below 14" {
        start_pinned 1
        run -1 preinst 0.10.0
        [[ $output == *'Node a has cluster.feature_level=13'* && $output != *'belongs to a cluster'* ]]

        cluster_kill 1 TERM
        cluster_node_start 1 --set cluster.feature_level=14
        cluster_wait_healthy
        is_silent

        # The node has not read this file yet.
        printf '[cluster]\nfeature_level = 12\n' >etc/drmq/a.conf
        run -1 preinst 0.10.0
        [[ $output == *'Node a has cluster.feature_level=12'* ]]
        # The same with a drmqd that lacks --get.
        ln -s "$(type -P false)" bin/drmqd
        run -1 preinst 0.10.0
        [[ $output == *'Node a has cluster.feature_level=12'* ]]
}

@test "a node that does not respond stops only an upgrade from before 0.10.0, and a stopped node stops none" {
        run -1 preinst 0.9.0
        [[ $output == *'Node a does not respond'*'stop it'* ]]
        run -0 preinst 0.10.0
        [[ $output == *'Warning: Node a does not respond'* ]]

        : >units
        prints_nothing preinst 0.9.0
}
