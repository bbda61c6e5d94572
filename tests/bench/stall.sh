#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
#
# How much zeroing delays synced writes, without a broker (bench-stall.c). It measures DIRECTORY's own file system and, as
# root, ext4 images in it with and without a journal. Takes about 45 seconds.
#
#     tests/bench/stall.sh [DIRECTORY [ROUNDS]]
set -euo pipefail

program=${DRMQ_BUILD:-$(dirname "$0")/../../build}/bench/bench-stall
rounds=${2:-3}
if [ ! -x "$program" ]; then
        echo "stall.sh: $program is missing. Build it with: make bench" >&2
        exit 1
fi

work=$(mktemp -d "${1:-/var/tmp}/drmq-stall.XXXXXX")
device=
detach() {
        if mountpoint -q "$work/mnt"; then umount "$work/mnt"; fi
        if [ -n "$device" ]; then losetup --detach "$device"; fi
        device=
}
trap 'detach; rm -r "$work"' EXIT

measure() { # NAME DIRECTORY
        "$program" "$2" "$rounds" | awk -v name="$1" '{ printf "| %s | %s | %d | %d | %d | %d |\n", name, $1, $2, $3, $4, $5 }'
}

measure_image() { # NAME FEATURE
        mkfs.ext4 -q -F -O "$2" -E nodiscard,lazy_itable_init=0,lazy_journal_init=0 "$work/image"
        device=$(losetup --find --show --direct-io=on "$work/image")
        mount "$device" "$work/mnt"
        measure "$1" "$work/mnt"
        detach
}

echo "| file system | zeroing | median, us | p90, us | p99, us | p99.9, us |"
echo "| --- | --- | --- | --- | --- | --- |"
measure "$(findmnt --noheadings --first-only --output FSTYPE --target "$work") of the directory" "$work"
if [ "$EUID" != 0 ]; then
        echo "stall.sh: The images were not measured, because mounting them needs root." >&2
        exit 1
fi

# The image is written whole, so that no write to it allocates blocks in the file system below.
mkdir "$work/mnt"
dd if=/dev/zero of="$work/image" bs=1M count=400 oflag=direct conv=fsync status=none
measure_image "ext4 image with a journal" has_journal
measure_image "ext4 image without a journal" ^has_journal
