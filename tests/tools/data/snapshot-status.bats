#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The node watches the results of its backups and drills.

load ../../lib/drmq

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir status
        pid=
}

teardown() {
        [ -z "$pid" ] || kill -KILL "$pid" 2>/dev/null || true
        stop_drmqd d KILL
        rm -r "$(drmqd_dir d)"
}

has_problems() { [ "$(drmqctl status --json | jq -r '[.problems[].text] | join(", ")')" = "$1" ]; }
has_success() { drmqctl metrics | grep -x "drmq_backup_last_success_timestamp_seconds{task=\"$1\"} $2"; }
backup() { drmq-snapshot rotate backups --status status/backup; }

# hang SIZE MINUTES: starts a run that waits for a stopped node, and waits until the node under test has read its files.
hang() {
        drmq-snapshot rotate backups --status status/backup -b "unix:$(drmqd_dir silent)/socket" --timeout 1min 3>&- &
        wait_until eval "[ \"\$(stat -c %s status/backup.unfinished)\" = $1 ]"
        touch -d "$2 minutes ago" status/backup.ok
        wait_until has_success backup "$(stat -c %Y status/backup.ok)"
}

@test "a failed, killed or overdue run is a problem until one succeeds, also after a restart" {
        options=(--set "backup.status_dir=$PWD/status")
        start_drmqd "${options[@]}"
        has_success backup 0
        run ! drmq-snapshot rotate missing/backups --status status/backup
        run ! drmq-snapshot drill missing --status status/drill
        drmqctl config set backup.interval 1h
        wait_until has_problems 'the last backup has failed'

        backup
        wait_until has_problems ''

        start_drmqd_as silent
        pid=$(<"$(drmqd_dir silent)/pid")
        kill -STOP "$pid"
        hang 0 80
        has_problems ''
        kill -KILL $!
        wait_until has_problems 'the last backup has failed'
        hang 1 70
        has_problems 'the last backup has failed'
        kill -KILL $!
        wait $! || true

        backup
        touch -d '100 minutes ago' status/backup.ok
        stop_drmqd
        start_drmqd "${options[@]}"
        has_problems 'the backup is overdue'
        has_success backup "$(stat -c %Y status/backup.ok)"

        run_timeout drmq-snapshot rotate other --status missing/backup
        expect 1
        says 'Cannot record'
        drmq-snapshot verify other/backup-*
}

@test "an enabled timer schedules its task" {
        unshare -rm mount -t tmpfs none /etc/systemd || skip 'It needs user namespaces and /etc/systemd'
        mkdir -p bin systemd/system/timers.target.wants
        printf '#!/bin/sh\nexec unshare -rm sh -c '\''mount --bind %s /etc/systemd && exec "$@"'\'' - %s "$@"\n' \
                "$PWD/systemd" "$(command -v drmqd)" >bin/drmqd
        chmod +x bin/drmqd
        PATH=$PWD/bin:$PATH start_drmqd --set "backup.status_dir=$PWD/status"
        link=systemd/system/timers.target.wants/drmq-snapshot-drill@test-${BATS_FILE_TMPDIR//\//-}-d.timer

        touch unit
        ln -s "$PWD/unit" "$link"
        wait_until eval 'drmqctl metrics | grep -x "drmq_backup_scheduled{task=\"drill\"} 1"'
        has_problems ''
        touch -h -d '30 days ago' "$link"
        touch -d '11 days ago' status/drill.ok
        wait_until has_problems 'the drill is overdue'
        rm "$link"
        wait_until has_problems ''
}
