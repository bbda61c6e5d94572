#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The order in which an upgrade restarts units, with mocks of systemd and drmqctl. tests/systemd upgrades real nodes.

load ../lib/drmq

setup() {
        cd "$BATS_TEST_TMPDIR"
        mkdir bin
        PATH=$PWD/bin:$PATH
        mock systemctl 'case $* in
                is-active*) [ ! -e "$3.fails" ] ;;
                *drmqd@*) printf "%s loaded active running\n" drmqd@a.service drmqd@b.service ;;
                *) echo drmq-worker@w.service loaded active running ;;
                esac'
        mock deb-systemd-invoke 'echo "$*" >>calls'
        # Exits with the next number in the file "statuses".
        mock drmqctl 'status=$(head -n 1 statuses); sed -i 1d statuses; echo "${2##*/} $status" >>calls; exit "$status"'
}

mock() { # COMMAND SCRIPT
        printf '#!/bin/sh\n%s\n' "$2" >"bin/$1"
        chmod +x "bin/$1"
}

upgrade() { # STATUS...
        printf '%s\n' "$@" >statuses
        run -0 timeout 60 "$BATS_TEST_DIRNAME/../../debian/restart-instances.sh"
}

called() { # LINE...
        diff <(printf '%s\n' "$@") calls
}

@test "the next node restarts only after the cluster is healthy again, and the workers restart last" {
        upgrade 0 5 1 0 0 0
        called 'a.sock 0' 'restart drmqd@a.service' 'a.sock 5' 'a.sock 1' 'a.sock 0' \
                'b.sock 0' 'restart drmqd@b.service' 'b.sock 0' 'restart drmq-worker@w.service'
}

@test "a cluster that was degraded before the upgrade only has to regain its quorum" {
        upgrade 1 5 1 1 1
        called 'a.sock 1' 'restart drmqd@a.service' 'a.sock 5' 'a.sock 1' \
                'b.sock 1' 'restart drmqd@b.service' 'b.sock 1' 'restart drmq-worker@w.service'
}

@test "a problem that does not affect replication neither stops the upgrade nor hides a lagging replica" {
        # The list now has the values of replication_ok.
        mock drmqctl 'ok=$(head -n 1 statuses); sed -i 1d statuses; echo "$ok" >>calls; echo "{\"replication_ok\":$ok}"; exit 1'
        upgrade true false true true true
        called true 'restart drmqd@a.service' false true true 'restart drmqd@b.service' true 'restart drmq-worker@w.service'
}

@test "a node that cannot be checked delays the upgrade, although the status is healthy" {
        mock drmqctl 'ok=$(head -n 1 statuses); sed -i 1d statuses; echo "$ok" >>calls; echo "{\"replication_ok\":$ok}"'
        upgrade true false true true true
        called true 'restart drmqd@a.service' false true true 'restart drmqd@b.service' true 'restart drmq-worker@w.service'
}

@test "if a node does not come back, the other units keep running" {
        touch drmqd@a.service.fails
        upgrade 0
        called 'a.sock 0' 'restart drmqd@a.service'
        [[ $output == *'drmqd@a.service did not recover'* ]]
}

@test "postinst warns if /usr/local has drmqd or its unit" {
        postinst() {
                DPKG_ROOT=$BATS_TEST_TMPDIR/root sh "$BATS_TEST_DIRNAME/../../debian/drmq.postinst" configure 2>&1
        }

        prints_nothing postinst
        for file in /usr/local/bin/drmqd /usr/local/lib/systemd/system/drmqd@.service; do
                install -D /dev/null "$BATS_TEST_TMPDIR/root$file"
                [[ $(postinst) == *"$file"*'make uninstall'* ]]
                rm "$BATS_TEST_TMPDIR/root$file"
        done
}

@test "postinst makes new clusters require a login only at the first installation, and keeps a changed file" {
        configure() { # [PREVIOUS VERSION]
                DPKG_ROOT=$BATS_TEST_TMPDIR/root sh "$BATS_TEST_DIRNAME/../../debian/drmq.postinst" configure "$@"
        }
        file=$BATS_TEST_TMPDIR/root/etc/drmq/drmq.conf.d/10-new-clusters.conf

        configure 0.1.0
        [ ! -e "$file" ]
        (umask 077 && configure)
        grep -qx initial_anonymous=none "$file"
        [ "$(stat -c %a "$file" "${file%/*}" | xargs)" = '644 755' ]
        echo '# mine' >"$file"
        configure
        [ "$(<"$file")" = '# mine' ]
}
