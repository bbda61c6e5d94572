#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Real file systems and devices that differ from ext4 on 512-byte sectors: btrfs, tmpfs without a size, 4096-byte sectors.

bats_require_minimum_version 1.5.0
load ../lib/crash

setup() {
        crash_setup
        [ "$(id -u)" -eq 0 ] || skip "needs root to mount"
        mnt=$BATS_TEST_TMPDIR/mnt
        data=$mnt/data
        mkdir "$mnt"
        : >"$dir/daemon.log"
}

teardown() {
        crash_teardown
        if mountpoint -q "$mnt"; then umount -l "$mnt"; fi
}

# mount_image TYPE SECTOR_SIZE: the loop device is freed when the file system is unmounted.
mount_image() {
        local image=$BATS_TEST_TMPDIR/$1-$2.img device status=0

        grep -qw "$1" /proc/filesystems || modprobe "$1" || skip "the kernel has no $1"
        truncate -s 300M "$image"
        device=$(losetup --find --show --sector-size "$2" "$image") || skip "cannot set up a loop device"
        "mkfs.$1" -q "$device" >/dev/null && mount "$device" "$mnt" || status=$?
        losetup --detach "$device"
        return "$status"
}

daemon_stop() {
        kill -TERM "$daemon_pid"
        wait "$daemon_pid"
}

# Small files use up what btrfs still has after a large write has failed.
fill() {
        local i

        for ((i = 0; i < 100; i++)); do
                dd if=/dev/zero of="$mnt/filler$i" bs=64k 2>/dev/null || true
                sync -f "$mnt"
                dd if=/dev/zero of="$mnt/small$i" bs=4k conv=fsync 2>/dev/null || true
                [ -s "$mnt/filler$i" ] || [ -s "$mnt/small$i" ] || return 0
        done
        return 1
}

has_nocow() { # PATH...
        [ "$(lsattr -d "$@" | cut -d ' ' -f 1 | grep -c C)" = "$#" ]
}

n_warnings() {
        grep -c 'needs free space to overwrite' "$dir/daemon.log" || true
}

@test "log.sector_size=auto follows the device" {
        for type in ext4 btrfs; do
                for size in 512 4096; do
                        mount_image "$type" "$size"
                        daemon_start
                        for i in 1 2 3; do drmq-send "$topic" "$i"; done
                        daemon_stop
                        # With 4096, every group write with entries ends on a multiple of it.
                        [ "$(drmqctl log dump "$data" --shard 1 --groups | awk '$2 == "group" && $8 > 64 {
                                n += int(($3 + $8 + 511) / 512) % 8 != 0 } END { print n ? 512 : 4096 }')" = "$size" ]
                        umount "$mnt"
                done
        done
}

@test "btrfs: a node survives a disk that another program fills, and restarts on it" {
        mount_image btrfs 512
        mkdir "$data" # as systemd does
        daemon_start
        seq 1000 | drmq-send "$topic"
        has_nocow "$data" "$data"/node "$data"/shard-*/{hardstate,*.log}
        fill

        seq 1001 1010 | drmq-send "$topic"
        daemon_kill
        daemon_start
        check_prefix 1010

        rm "$mnt"/filler*
        sync -f "$mnt"
        seq 1011 500000 | drmq-send "$topic" --timeout 60s
        check_prefix 500000
        [ "$(n_warnings)" = 0 ]
}

@test "btrfs: a directory with copy-on-write gets a warning, and a restored one has none" {
        mount_image btrfs 512
        data=$BATS_TEST_TMPDIR/elsewhere daemon_start
        seq 1000 | drmq-send "$topic"
        daemon_stop
        cp -r "$BATS_TEST_TMPDIR/elsewhere" "$data"

        daemon_start
        [ "$(n_warnings)" = 1 ]
        drmq-snapshot create --to "$BATS_TEST_TMPDIR/backup.tar.zst"
        daemon_stop

        # The remedy from the catalog.
        mkdir "$mnt/copy"
        chattr +C "$mnt/copy"
        cp -a --reflink=never "$data/." "$mnt/copy"
        drmq-snapshot restore "$BATS_TEST_TMPDIR/backup.tar.zst" --data-dir "$mnt/restored"
        for data in "$mnt/copy" "$mnt/restored"; do
                daemon_start
                check_prefix 1000
                has_nocow "$data"/node "$data"/shard-*/{hardstate,*.log}
                daemon_stop
        done
        [ "$(n_warnings)" = 1 ]
}

@test "a tmpfs without a size is not full" {
        mount -t tmpfs -o size=0 tmpfs "$mnt"
        [ "$(stat -f -c %b "$mnt")" = 0 ]
        daemon_options=(--set log.segment_size=1M)
        daemon_start
        seq 1000000 | drmq-send "$topic" --timeout 10s
        check_prefix 1000000
        run ! grep -i 'disk space' "$dir/daemon.log"
}
