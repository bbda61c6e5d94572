#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The life of the packages under a real systemd: installation, upgrade, removal and purge.

load machine

teardown() {
        reset_machine
}

write_worker() {
        cat >/etc/drmq/workers/billing.conf <<'END'
topic=orders
group=billing
command=cat
parallelism=4
to=invoices
tries=1
END
}

has_messages() { # TOPIC N
        [ "$(all_of "$1" 2>/dev/null | wc -l)" -ge "$2" ]
}

# Repacks the packages with a higher version, into the current directory.
build_next_version() {
        local package version

        version=$(dpkg-query -W -f '${Version}' drmq)
        for package in /src/build/deb/*.deb; do
                dpkg-deb --raw-extract "$package" tree
                sed -i "s/^Version: .*/&+next/; s/(= $version)/(= $version+next)/g" tree/DEBIAN/control
                dpkg-deb -Znone --build tree .
                rm -r tree
        done
}

@test "the four commands install DRMQ and start a node, a worker and the backups" {
        cd /src
        sudo apt install ./build/deb/*.deb </dev/null
        [ -z "$(systemctl list-units --no-legend 'drmq*@*')" ]
        write_worker
        sudo systemctl enable --now drmqd@node1
        sudo systemctl enable --now drmq-worker@billing
        sudo systemctl enable --now drmq-snapshot@node1.timer

        drmq-send orders order-1
        wait_until has_messages invoices 1
        has_property drmq-snapshot@node1.timer SubState waiting
        sudo systemctl start drmq-snapshot@node1
        drmq-snapshot verify /var/lib/drmq-backups/node1/*
}

@test "after a first installation the group drmq uses the socket, and TCP needs a login" {
        install_drmq
        useradd --groups drmq member
        systemctl start drmqd@node1
        cd /tmp

        sudo -u member drmq-send orders first
        sudo -u member drmqctl topics create accounts
        sudo -u member drmqctl status
        run -6 sudo -u member drmqctl config set auth.anonymous admin
        drmqctl users add "uid:$(id -u member)" --admin --no-password
        sudo -u member drmqctl config set log.max_age 7d

        run_timeout drmq-recv -b 127.0.0.1:9092 orders -e
        expect 6
        says 'Log in with DRMQ_USER.*drmqctl users add'
        curl -sSf --noproxy '*' http://127.0.0.1:9092/health

        echo 'a long password' >"$BATS_TEST_TMPDIR/password"
        drmqctl users add billing --password-file "$BATS_TEST_TMPDIR/password"
        drmqctl acl allow billing read --topic orders
        [ "$(all_of orders -b 127.0.0.1:9092 --user billing --password-file "$BATS_TEST_TMPDIR/password")" = first ]
}

@test "neither an upgrade nor a first installation over existing data changes who may connect" {
        install_drmq
        remove_package_defaults
        systemctl start drmqd@node1
        drmq-send -b 127.0.0.1:9092 orders before

        cd "$BATS_TEST_TMPDIR"
        build_next_version
        dpkg -i ./*.deb
        [ ! -e "$package_defaults" ]
        drmq-send -b 127.0.0.1:9092 orders upgraded

        dpkg --purge drmq libdrmq-dev libdrmq0
        install_drmq
        [ -e "$package_defaults" ]
        systemctl start drmqd@node1
        [ "$(all_of orders -b 127.0.0.1:9092 | xargs)" = 'before upgraded' ]
}

# upgrade_under_load BROKERS NODE... - each unit must get a new process, and no message may be lost, repeated or failed.
upgrade_under_load() {
        local unit units=("${@:2}" drmq-worker@billing) n
        local -A pids

        write_worker
        echo "brokers=$1" >>/etc/drmq/workers/billing.conf
        systemctl start drmq-worker@billing
        start_load numbers "$1"
        start_load orders "$1" 200
        for unit in "${units[@]}"; do
                pids[$unit]=$(property "$unit" MainPID)
        done

        cd "$BATS_TEST_TMPDIR" || return
        build_next_version
        dpkg -i ./*.deb
        [[ $(dpkg-query -W -f '${Version}' drmq) == *+next ]]
        for unit in "${units[@]}"; do
                has_property "$unit" SubState running
                [ "$(property "$unit" MainPID)" != "${pids[$unit]}" ]
                has_property "$unit" NRestarts 0
        done

        await_progress numbers
        check_load numbers orders
        n=$(all_of orders | wc -l)
        wait_until has_messages invoices "$n"
        cmp <(all_of invoices | sort -n) <(seq "$n")
}

@test "an upgrade of one node under load loses nothing" {
        install_drmq
        systemctl start drmqd@node1
        upgrade_under_load unix:/run/drmq/node1.sock drmqd@node1
        run -6 drmq-send -b 127.0.0.1:9092 orders anonymous
}

@test "an upgrade of three nodes under load loses nothing" {
        install_drmq
        start_cluster
        upgrade_under_load "$DRMQ_BROKERS" drmqd@node{1,2,3}
}

@test "remove and purge stop the units, and keep the messages, the backups and the configuration" {
        install_drmq
        write_worker
        for action in remove purge; do
                systemctl enable --now drmqd@node1 drmq-worker@billing drmq-snapshot@node1.timer
                seq 1000 | drmq-send "before-$action"
                systemctl start drmq-snapshot@node1

                dpkg "--$action" drmq libdrmq-dev libdrmq0
                [ ! -e /usr/bin/drmqd ]
                [ -z "$(systemctl list-units --no-legend --state=active 'drmq*@*')" ]
                [ "$action" = remove ] || [ -z "$(find /etc/systemd/system -name 'drmq*@*')" ]
                [ "$action" = remove ] || [ ! -e "$package_defaults" ]
                [ -e /etc/drmq/workers/billing.conf ]

                install_drmq
                systemctl start drmqd@node1
                all_of before-remove | cmp - <(seq 1000)
                all_of "before-$action" | cmp - <(seq 1000)
        done
        [ "$(find /var/lib/drmq-backups/node1 -name 'backup-*' | wc -l)" -eq 2 ]
}
