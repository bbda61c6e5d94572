# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers for the suites that run as root inside the container of container.sh. See README.md.

# These helpers install packages and delete data, which must never happen on a real machine.
if [ ! -e /etc/drmq-test-container ]; then
        echo "This suite runs only in a container. Use: make check-systemd TESTS=${BATS_TEST_FILENAME#"$PWD/"}" >&2
        exit 1
fi

load ../lib/drmq
load ../lib/sender

# A first installation of the package writes this file, which makes new clusters require a login over TCP.
package_defaults=/etc/drmq/drmq.conf.d/10-new-clusters.conf

# Installs the packages, or with DRMQ_INSTALL=make the current build. Both install below /usr.
install_drmq() {
        if [ "$DRMQ_INSTALL" = make ]; then
                # The tree is read-only, so make must not try to update anything in it.
                make -s -C /src -o product -o build/packages.mk install PREFIX=/usr
        else
                dpkg -i /src/build/deb/*.deb
        fi
}

# Makes the machine like one that was upgraded from the first release, where new clusters need no login.
remove_package_defaults() {
        rm -f "$package_defaults"
}

# Stops all units of DRMQ, and deletes their configuration, drop-ins, data and journal. The package's defaults stay. After
# a failure, prints the journal first.
reset_machine() {
        [ -n "${BATS_TEST_COMPLETED:-}" ] || journal -n 40 -o short-precise --no-hostname
        find /etc/systemd/system -name 'drmq*@*' -prune -exec rm -r {} +
        systemctl kill --signal=CONT 'drmq*.service' 2>/dev/null || true
        systemctl -q stop 'drmq-*@*'
        systemctl -q stop 'drmqd@*'
        systemctl reset-failed
        systemctl daemon-reload
        find /etc/drmq ! -type d ! -path "$package_defaults" -delete
        rm -rf /var/lib/drmq/* /var/lib/drmq-{backups,status} /var/lib/{,private/}drmq-{worker,mirror}
        journalctl --sync
        journalctl -q --rotate --vacuum-size=1
}

# journal [OPTION OF JOURNALCTL]... - prints the entries that were written since the last reset_machine.
journal() {
        journalctl --sync
        journalctl -q --all "$@"
}

# logged UNIT PATTERN - succeeds if a message of the unit, or about it, matches the extended regular expression.
logged() {
        journal -u "$1" -o cat | grep -E -- "$2" >/dev/null
}

# has_event NAME FILTER - succeeds if the jq filter holds for an entry with the id DRMQ_MESSAGE_NAME of messages.h.
has_event() {
        local id

        id=$(sed -n "s/^#define DRMQ_MESSAGE_$1 \"\(.*\)\"/\1/p" /src/lib/base/messages.h)
        journal -o json MESSAGE_ID="$id" | jq -e -s "any($2)" >/dev/null
}

property() { # UNIT NAME
        systemctl show --value -p "$2" "$1"
}

# has_property UNIT NAME PATTERN - the pattern is a shell pattern.
has_property() {
        # shellcheck disable=SC2053
        [[ $(property "$1" "$2") == $3 ]]
}

# override UNIT LINE... - adds the lines to the [Service] section of the unit, as `systemctl edit` would.
override() {
        mkdir -p "/etc/systemd/system/$1.d"
        printf '%s\n' '[Service]' "${@:2}" >>"/etc/systemd/system/$1.d/override.conf"
        systemctl daemon-reload
}

# configure NODE LINE... - writes the node's configuration file.
configure() {
        printf '%s\n' "${@:2}" >"/etc/drmq/$1.conf"
}

# crash UNIT - kills the main process, and waits until systemd has started another.
crash() {
        local restarts

        restarts=$(property "$1" NRestarts)
        systemctl kill --kill-who=main --signal=KILL "$1"
        wait_until has_property "$1" NRestarts $((restarts + 1))
        wait_until has_property "$1" SubState running
}

is_healthy() {
        drmqctl status >/dev/null 2>&1
}

# Configures node1, node2 and node3 as one cluster, with a secret that belongs to the user drmq.
configure_cluster() {
        local n

        head -c 32 /dev/urandom | base64 | install -o drmq -m 600 /dev/stdin /etc/drmq/secret
        for n in 1 2 3; do
                configure "node$n" '[node]' "id=$n" "listen=127.0.0.1:909$n" \
                        '[cluster]' peers=1:127.0.0.1:9091,2:127.0.0.1:9092,3:127.0.0.1:9093 secret_file=/etc/drmq/secret
        done
}

# Starts that cluster, and sets $DRMQ_BROKERS to addresses that need no login. The first start must not wait for the others.
start_cluster() {
        configure_cluster
        export DRMQ_BROKERS=127.0.0.1:9091,127.0.0.1:9092,127.0.0.1:9093
        [ ! -e "$package_defaults" ] || DRMQ_BROKERS=unix:/run/drmq/node1.sock,unix:/run/drmq/node2.sock,unix:/run/drmq/node3.sock
        systemctl start drmqd@node1
        wait_until has_property drmqd@node1 StatusText 'Waiting for other nodes*'
        systemctl start drmqd@node2 drmqd@node3
        wait_until is_healthy
}

# has_exposure_at_most UNIT TENTHS - also checks that systemd finds no mistake in the unit.
has_exposure_at_most() {
        local report status=0

        report=$(systemd-analyze security --threshold="$2" "$1") || status=$?
        echo "$report"
        sed -n 's/.*Overall exposure/# Overall exposure/p' <<<"$report" >&3
        [ "$status" -eq 0 ]
        report=$(systemd-analyze verify "$1" 2>&1)
        diff /dev/null <(printf %s "$report")
}

# start_load TOPIC BROKERS [RATE] - sends and receives consecutive numbers until check_load. Both tools run as units,
# so reset_machine ends them after a failure.
start_load() {
        local file=$BATS_TEST_TMPDIR/$1

        echo "$2" >"$file.brokers"
        drmqctl -b "$2" topics create "$1"
        systemd-run -q -u "drmq-sender@$1" -p StandardOutput="file:$file.acknowledged" -p StandardError="file:$file.send-errors" \
                bash -c "exec drmq-send -b $2 $1 --offsets < <(perl /src/tests/systemd/count.pl ${3:-5000})"
        systemd-run -q -u "drmq-receiver@$1" -p StandardOutput="file:$file.received" -p StandardError="file:$file.recv-errors" \
                drmq-recv -b "$2" "$1"
        wait_until has_lines "$file.received" 1
}

# await_progress TOPIC... - waits until the load has got more messages through.
await_progress() {
        local topic n

        for topic; do
                n=$(cat "$BATS_TEST_TMPDIR/$topic.acknowledged" 2>/dev/null | wc -l)
                wait_until has_lines "$BATS_TEST_TMPDIR/$topic.received" $((n + 500))
        done
}

# check_load TOPIC... - ends the load. Each acknowledged message must be stored and received once and in order, and
# neither tool may have reported an error.
check_load() {
        local topic file n

        for topic; do
                file=$BATS_TEST_TMPDIR/$topic
                systemctl kill --kill-who=main "drmq-sender@$topic"
                wait_until has_property "drmq-sender@$topic" MainPID 0
                n=$(wc -l <"$file.acknowledged")
                wait_until has_lines "$file.received" "$n"
                systemctl stop "drmq-receiver@$topic"
                cmp "$file.received" <(seq "$n")
                cmp <(all_of "$topic" -b "$(<"$file.brokers")") <(seq "$n")
                diff /dev/null <(sender_errors "$file.send-errors" && cat "$file.recv-errors")
        done
}

# start_user NAME - creates an ordinary user, and starts the user's service manager.
start_user() {
        useradd --create-home "$1"
        systemctl start "user@$(id -u "$1")"
}

# as_user NAME COMMAND...
as_user() {
        setpriv --reuid "$1" --regid "$1" --init-groups --reset-env env -C "/home/$1" XDG_RUNTIME_DIR="/run/user/$(id -u "$1")" "${@:2}"
}
