#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
#
# Restarts the running nodes after an upgrade, one at a time, and then the running workers. Before the next node restarts,
# replication must be as healthy as it was before. If it is not, the remaining units keep running the previous version.
# deb-systemd-invoke obeys policy-rc.d.
set -eu

recovery_seconds=120

running() { # PATTERN
        systemctl list-units --state=active --plain --no-legend --full "$1" | cut -d ' ' -f 1
}

# Prints 0 if replication is healthy, 1 if it is degraded, and 2 for no quorum or unreachable. Other problems do not
# count: one that only the new version reports must not stop the upgrade, and a lasting one must not hide a replica's lag.
health() { # UNIT
        name=${1#drmqd@}
        status=0
        json=$(timeout 10 drmqctl -b "/run/drmq/${name%.service}.sock" status --json 2>/dev/null) || status=$?
        case $json in
        *'"replication_ok":true'*) status=0 ;;
        *'"replication_ok":false'*) status=$((status > 1 ? status : 1)) ;;
        esac
        echo $((status > 1 ? 2 : status))
}

restart_node() { # UNIT
        before=$(health "$1")
        deb-systemd-invoke restart "$1" || return 1
        deadline=$(($(date +%s) + recovery_seconds))
        while systemctl is-active --quiet "$1"; do
                [ "$(health "$1")" -gt "$before" ] || return 0
                [ "$(date +%s)" -lt "$deadline" ] || break
                sleep 0.2
        done
        return 1
}

for unit in $(running 'drmqd@*.service'); do
        echo "Restarting $unit"
        if ! restart_node "$unit"; then
                echo "drmq: $unit did not recover after its restart, so no further unit was restarted." >&2
                echo "drmq: See 'journalctl -u $unit' and 'drmqctl status'. To try again, run $0" >&2
                # The package itself is installed correctly, so do not fail the upgrade.
                exit 0
        fi
done

for unit in $(running 'drmq-worker@*.service'); do
        echo "Restarting $unit"
        deb-systemd-invoke restart "$unit" || echo "drmq: $unit did not restart. See 'journalctl -u $unit'." >&2
done
