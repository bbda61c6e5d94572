#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The package's checks before an upgrade, with the release's nodes and tools, and mocks of systemctl and journalctl.
# shellcheck disable=SC2154 # set by the helpers

load ../lib/drmq
load ../lib/cluster
load ../lib/tls

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        mkdir -p bin etc/drmq run/drmq run/systemd/system
        PATH=$PWD/bin:$DRMQ_RELEASE/build/bin:$PATH
        export DRMQ_CONFIG_PATH=$PWD/etc/drmq
        cat >bin/systemctl <<END
#!/bin/sh
if [ "\$1" = list-units ]; then cat "$PWD/units"; else cat "$PWD/pid" 2>/dev/null || echo 0; fi
END
        printf '#!/bin/sh\ncat "%s/journal"\n' "$PWD" >bin/journalctl
        chmod +x bin/*
        sed -E "s#/(etc|run)/#$PWD&#g" "$BATS_TEST_DIRNAME/../../debian/drmq.preinst" >preinst
        echo 'drmqd@a.service loaded active running' >units
}

teardown() {
        [ -z "${other:-}" ] || kill "$other"
        cluster_teardown
}

# Node 1 is this machine's instance "a".
start_nodes() { # NUMBER OF NODES, OPTION...
        cluster_start "$@"
        ln -s "$(sed -n 's/.*Listening on unix://p' "$cluster/1/log")" run/drmq/a.sock
        ln -s "$cluster/1/pid" pid
}

start_pinned() { # NUMBER OF NODES
        start_nodes "$1" --set cluster.feature_level=13
}

restart() { # OPTION...
        cluster_kill 1 TERM
        cluster_node_start 1 "$@"
        cluster_until 20 drmqctl -b unix:run/drmq/a.sock config show node.name
}

# Makes the command the only unit.
start_unit() { # UNIT COMMAND...
        [ -z "${other:-}" ] || kill "$other"
        : >journal
        "${@:2}" 2>journal </dev/null 3>&- &
        other=$!
        rm pid
        echo "$other" >pid
        echo "$1 loaded active running" >units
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

@test "settings with which the new version does not start stop the upgrade" {
        mkdir 'status # kept'
        printf '[backup]\nstatus_dir = status # kept\n[log]\nmax_age = 7d # a week\ngroups.initial_rebalance_delay = 0\n' >etc/drmq/drmq.conf
        start_nodes 1
        is_silent

        printf '[auth]\nanonymus = none\n[lgo]\n[log]\nmax_age = 3000\n[backup]\nstatus_dir = "status"\n' >etc/drmq/drmq.conf
        run -1 preinst 0.10.0
        [[ $output == *'Correct these'*anonymus*'[lgo]'*log.max_age=3000*'backup.status_dir="status", which does not exist'* ]]
        prints_nothing preinst 0.11.0

        rm etc/drmq/drmq.conf
        DRMQ_LIMITS_IDLE=30 DRMQ_AUTH_ANONYMUS=none restart --set limits.poll_time=60 --peers 2:127.0.0.1:1
        run -1 preinst 0.10.0
        [[ $output == *limits.idle=30*limits.poll_time=60*'one-node cluster'*'Remove that setting'* ]]
        [[ $output == *'Unknown variable DRMQ_AUTH_ANONYMUS'* ]]

        restart --set limits.poll_time=60s
        drmqctl config set limits.idle 45
        is_silent
        echo 'Cannot read the directory /x: Permission denied. Continuing without any file tls-key in it.' >journal
        run -1 preinst 0.10.0
        [[ $output == *'drmqd@a.service cannot read its directory of credentials'* ]]
}

@test "a node or a gateway on the network stops the upgrade until auth.anonymous is set" {
        step='drmqctl config set auth.anonymous admin'
        start_nodes 1
        is_silent
        tls_setup
        restart "${tls_options[@]}" --set "tls.client_ca_file=$tls/ca.pem" --set tls.require_client_certificate=yes
        run -1 preinst 0.10.0
        [[ $output == *"$step"* ]]
        restart --listen 0.0.0.0:0
        run -1 preinst 0.10.0
        [[ $output == *drmqd@a.service*"$step"* ]]
        $step
        restart --listen 0.0.0.0:0
        is_silent

        drmqctl config unset auth.anonymous
        start_unit drmq-gateway@80.service drmq-gateway --listen 127.0.0.1:0
        cluster_until 20 grep 'Listening on' journal
        is_silent
        DRMQ_BROKERS='' start_unit drmq-gateway@80.service drmq-gateway -b "$(cluster_address 1)" --listen 0.0.0.0:0
        cluster_until 20 grep 'Listening on' journal
        run -1 preinst 0.10.0
        [[ $output == *drmq-gateway@80.service*"$step"* ]]
        $step
        is_silent
}

@test "a mirror without groups stops the upgrade, and the release accepts the step" {
        start_nodes 1
        cluster_add_node 2
        cluster_node_start 2
        source=$(cluster_address 2)
        drmq-send -b "$source" orders 1
        printf 'from = drmq://%s\ntopics = orders\n# groups = *\n' "$source" >m.conf
        start_unit drmq-mirror@m.service drmq-mirror "--config=$PWD/m.conf"
        cluster_until 20 drmqctl topics describe orders
        run -1 preinst 0.10.0
        [[ $output == *'Mirror m does not say'*'"groups = !*"'*m.conf* ]]

        echo 'groups = !*' >>m.conf
        is_silent
        kill "$other"
        wait "$other"
        other=
        start_unit drmq-mirror@m.service drmq-mirror "--config=$PWD/m.conf"
        drmq-send -b "$source" orders 2
        [ "$(timeout 60 drmq-recv orders --from beginning -n 2 | xargs)" = '1 2' ]
}
