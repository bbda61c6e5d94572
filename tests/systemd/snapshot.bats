#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The services and timers drmq-snapshot@ and drmq-snapshot-s3@ under a real systemd.

load machine
load ../cold/stores

unit=drmq-snapshot@node1.service
backups=/var/lib/drmq-backups/node1

setup_file() {
        install_drmq
}

setup() {
        systemctl start drmqd@node1
        seq 1000 | drmq-send numbers
}

teardown() {
        store_stop
        reset_machine
}

n_backups() { # [DIRECTORY]
        find "${1:-$backups}" -name 'backup-*' | wc -l
}

@test "the timer is daily and makes up for a missed backup, which restores the node" {
        mkdir -p /var/lib/systemd/timers
        touch -d '3 days ago' /var/lib/systemd/timers/stamp-drmq-snapshot@node1.timer
        # The random delay would apply to the missed backup too.
        mkdir /etc/systemd/system/drmq-snapshot@node1.timer.d
        printf '[Timer]\nRandomizedDelaySec=0\n' >/etc/systemd/system/drmq-snapshot@node1.timer.d/override.conf
        systemctl enable --now drmq-snapshot@node1.timer
        has_property drmq-snapshot@node1.timer TimersCalendar '*OnCalendar=\*-\*-\* 00:00:00*'
        wait_until logged "$unit" "Archive: $backups/backup-"
        [ "$(stat -c '%U %a' "$backups"/*)" = 'drmq 600' ]
        prints_nothing drmq-snapshot list

        systemctl stop drmqd@node1
        rm -r /var/lib/drmq/node1
        drmq-snapshot restore "$backups"/* --data-dir /var/lib/drmq/node1
        systemctl start drmqd@node1
        all_of numbers | cmp - <(seq 1000)
}

@test "the service keeps the last seven backups, and a drop-in changes the number and the directory" {
        for n in {1..8}; do
                systemctl start "$unit"
                [ "$n" -gt 1 ] || first=$(echo "$backups"/*)
        done
        [ "$(n_backups)" -eq 7 ]
        [ ! -e "$first" ]

        install -d -o drmq /srv/backups/node1
        override "$unit" 'Environment=KEEP=2 DIRECTORY=/srv/backups/node1'
        run ! systemctl start "$unit"
        logged "$unit" 'Read-only file system'
        override "$unit" ReadWritePaths=/srv/backups/node1
        for n in 1 2 3; do
                systemctl start "$unit"
        done
        [ "$(n_backups /srv/backups/node1)" -eq 2 ]
}

@test "a full disk, a corrupt log or a stopped node fails the service and leaves the last backup" {
        mkdir -p "$backups"
        mount -t tmpfs -o size=1M tmpfs "$backups"
        override "$unit" Environment=KEEP=1
        systemctl start "$unit"
        good=$(sha256sum "$backups"/*)
        expect_failure() { # PATTERN
                run ! systemctl start "$unit"
                logged "$unit" "$1"
                [ "$(sha256sum "$backups"/backup-*)" = "$good" ]
        }

        head -c 2M /dev/urandom | drmq-send large --file /dev/stdin
        expect_failure 'No space left on device'
        mount -o remount,size=20M "$backups"

        log=$(find /var/lib/drmq/node1/shard-1 -name '*.log' | sort | head -n 1)
        place=$(grep -aobF 500 "$log" | head -n 1)
        printf X | dd of="$log" bs=1 seek="${place%%:*}" conv=notrunc status=none
        expect_failure 'log is corrupt'

        systemctl stop drmqd@node1
        expect_failure 'cannot reach'
        has_property drmqd@node1 ActiveState inactive
        umount "$backups"
}

@test "the cluster is backed up through the socket of each node" {
        systemctl stop drmqd@node1
        rm -r /var/lib/drmq/node1
        start_cluster
        seq 1000 | drmq-send numbers
        drmqctl topics create single --replicas 1
        drmq-send single kept
        systemctl start drmq-snapshot@node{1,2,3}.service
        for n in 1 2 3; do
                drmq-snapshot restore "/var/lib/drmq-backups/node$n"/* --data-dir "$BATS_TEST_TMPDIR/$n"
                all_of numbers --dir "$BATS_TEST_TMPDIR/$n" | cmp - <(seq 1000)
                [ "$(all_of single --dir "$BATS_TEST_TMPDIR/$n")" = kept ]
        done

        # Nodes that use one directory do not delete each other's backups.
        for n in 1 2 1; do
                drmq-snapshot rotate --own-shards "$BATS_TEST_TMPDIR/all" --keep 1 -b "unix:/run/drmq/node$n.sock" || [ $? = 7 ]
        done
        [ "$(n_backups "$BATS_TEST_TMPDIR/all")" -eq 2 ]
}

@test "the service for a bucket rotates backups there, which restore the node, and fails with wrong keys" {
        s3_unit=drmq-snapshot-s3@node1.service
        store_start minio "$BATS_TEST_TMPDIR/store"
        set_secret() {
                printf '%s\n' URL=s3://drmq/node1 "AWS_ENDPOINT_URL=$STORE_ENDPOINT" KEEP=2 \
                        "AWS_ACCESS_KEY_ID=$STORE_ACCESS_KEY" "AWS_SECRET_ACCESS_KEY=$1" |
                        install -m 600 /dev/stdin /etc/drmq/node1.s3-backup
        }

        set_secret "$STORE_SECRET_KEY"
        for n in 1 2 3; do
                systemctl start "$s3_unit"
        done
        keys=$(store_keys node1/)
        [ "$(wc -l <<<"$keys")" -eq 2 ]
        drmq-snapshot restore "$STORE_URL/${keys##*$'\n'}" --credentials-file "$STORE_CREDENTIALS" --data-dir "$BATS_TEST_TMPDIR/data"
        all_of numbers --dir "$BATS_TEST_TMPDIR/data" | cmp - <(seq 1000)

        set_secret wrong
        run ! systemctl start "$s3_unit"
        logged "$s3_unit" 'SignatureDoesNotMatch|credentials'
        [ "$(store_keys node1/)" = "$keys" ]

        install -m 640 -g drmq "$STORE_CREDENTIALS" /etc/drmq/s3
        printf '%s\n' "URL=$STORE_URL/node1" AWS_SHARED_CREDENTIALS_FILE=/etc/drmq/s3 >/etc/drmq/node1.s3-backup
        systemctl reset-failed "$s3_unit"
        systemctl start "$s3_unit"

        systemctl start drmq-snapshot-s3@node1.timer
        has_property drmq-snapshot-s3@node1.timer Unit "$s3_unit"
        has_exposure_at_most "$s3_unit" 15
}

@test "the drill's service reads the newest backup, and fails if it is corrupt" {
        drill=drmq-snapshot-drill@node1.service
        systemctl start "$unit"
        systemctl start "$drill"
        logged "$drill" 'numbers +1,?000 '
        truncate -s -100 "$backups"/backup-*
        run ! systemctl start "$drill"

        systemctl start drmq-snapshot-drill@node1.timer
        has_property drmq-snapshot-drill@node1.timer Unit "$drill"
        systemctl enable drmq-snapshot-drill@node1.timer
        wait_until eval 'drmqctl status --json | jq -e ".problems[0].code == \"drill-failing\""'
        has_exposure_at_most "$drill" 15
}

@test "the backup's exposure is at most 1.0" {
        has_exposure_at_most "$unit" 10
}
