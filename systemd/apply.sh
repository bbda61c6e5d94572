#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# apply.sh SYSUSERS TMPFILES — what `make install` does where it installs into the machine it runs on: its libraries and
# units are found at once, and the user and the folders that the units need are there.
# apply.sh --uninstalled — the counterpart for `make uninstall`. It keeps the user, the data and the configuration.
set -eu

if [ "$1" = --uninstalled ]; then
        echo "Messages in /var/lib/drmq, configuration in /etc/drmq and the user drmq were kept."
        [ "$(id -u)" -eq 0 ] || exit 0
        ldconfig
        [ -d /run/systemd/system ] || exit 0
        journalctl --update-catalog
        systemctl daemon-reload
        if systemctl is-active --quiet 'drmqd@*' 'drmq-*@*'; then
                echo "DRMQ units are still running. Stop them with: systemctl stop 'drmq-*@*' 'drmqd@*'" >&2
        fi
        exit 0
fi

if [ "$(id -u)" -ne 0 ]; then
        echo "Not root, skipping system setup. As root, run ldconfig for libdrmq, and systemd-sysusers and systemd-tmpfiles for the units." >&2
        exit 0
fi

ldconfig
[ -d /run/systemd/system ] || exit 0

systemd-sysusers "$1"
systemd-tmpfiles --create "$2"
journalctl --update-catalog
systemctl daemon-reload
