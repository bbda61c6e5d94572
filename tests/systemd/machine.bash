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

patience=30

# Installs the packages, or with DRMQ_INSTALL=make the current build. Both install below /usr.
install_drmq() {
        if [ "$DRMQ_INSTALL" = make ]; then
                # The tree is read-only, so make must not try to update anything in it.
                make -s -C /src -o all -o build/packages.mk install PREFIX=/usr
        else
                dpkg -i /src/build/deb/*.deb
        fi
}

# Stops all units of DRMQ, and deletes their configuration, drop-ins and data. After a failure, prints the journal first.
reset_machine() {
        [ -n "${BATS_TEST_COMPLETED:-}" ] || journal -n 60 -o short-precise
        find /etc/systemd/system -name 'drmq*@*' -prune -exec rm -r {} +
        systemctl kill --signal=CONT 'drmq*.service' 2>/dev/null || true
        systemctl stop 'drmq-*@*'
        systemctl stop 'drmqd@*'
        systemctl reset-failed
        systemctl daemon-reload
        find /etc/drmq -type f -delete
        rm -rf /var/lib/drmq/* /var/backups/drmq/*
        journalctl -n 0 -q --cursor-file="$BATS_FILE_TMPDIR/cursor"
}

# journal [OPTION OF JOURNALCTL]... - prints the entries that were written since the last reset_machine.
journal() {
        local cursor=$BATS_FILE_TMPDIR/cursor

        journalctl --sync
        [ ! -s "$cursor" ] || set -- --after-cursor="$(<"$cursor")" "$@"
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
