#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Power cuts of whole machines: each of three nodes has a kernel of its own (User-Mode Linux), with a disk image, ext4 on it
# and a network card. kill -9 of that kernel takes along what it had not written: its page cache, a write half done. What
# was synced is in the image. Such a kernel has one processor and slow system calls: nothing here is about speed.

load ../lib/drmq
load ../lib/cluster
load ../lib/net
load ../lib/volume

setup_file() {
        if ! net_is_there >"$BATS_FILE_TMPDIR/why"; then
                lacks "$(cat "$BATS_FILE_TMPDIR/why")"
        elif ! command -v linux.uml >/dev/null; then
                lacks "there is no User-Mode Linux (Debian's user-mode-linux)"
        elif ! command -v mkfs.ext4 >/dev/null; then
                lacks "there is no mkfs.ext4"
        else
                net_begin
                uml_preload=$(cd "$BATS_FILE_TMPDIR" && preload whole-xstate)
                export uml_preload
                kernel_starts || lacks "User-Mode Linux does not start here"
        fi
}
teardown_file() {
        [ -z "${CLUSTER_NET:-}" ] || net_end
}

setup() {
        skip_where_it_lacks
        cluster_setup
}
teardown() {
        cluster_load_kill
        cluster_teardown
}

# ---- lib/cluster.bash, with machines for processes: a node's pid is its kernel's ----

# kernel FOLDER [ARGUMENT]... — with the root of this machine, read-only, and FOLDER/init for a first process. Its own
# processes end with it; the lock is free when the last one has.
kernel() {
        local dir=$1
        shift

        exec nsenter --net="/run/netns/$CLUSTER_NET" flock --no-fork --wait 30 "$dir/lock" \
                unshare --mount --propagation private --pid --fork --kill-child=KILL --mount-proc \
                env "LD_PRELOAD=$uml_preload" linux.uml mem=256M uml_dir="$dir/" rootfstype=hostfs rootflags=/ ro init="$dir/init" \
                con=null con0=null,fd:1 ssl=null quiet "$@"
}

# first_process FOLDER COMMAND... — the machine ends with it.
first_process() {
        local dir=$1
        shift

        {
                printf '%s\n' '#!/bin/sh' 'export PATH=/usr/sbin:/usr/bin:/sbin:/bin' 'mount -t proc proc /proc' \
                        'mount -t tmpfs tmpfs /run'
                printf '%s\n' "$@" 'echo o >/proc/sysrq-trigger' 'exec tail -f /dev/null'
        } >"$dir/init"
        chmod +x "$dir/init"
}

kernel_starts() {
        local dir=$BATS_FILE_TMPDIR/trial

        mkdir "$dir"
        first_process "$dir" 'echo it is up'
        (timeout --foreground --signal=KILL 60 bash -c "$(declare -f kernel); kernel '$dir'" </dev/null 3>&- || true) | grep -q 'it is up'
}

cluster_data() { echo /mnt/data; }
cluster_node_start() { # NODE [OPTION]...
        local node=$1 dir=$cluster/$1
        shift

        [ "$#" -eq 0 ] || printf '%q ' "$@" >"$dir/options"
        if [ ! -e "$dir/disk" ]; then
                truncate -s 2G "$dir/disk"
                mkfs.ext4 -q -F "$dir/disk"
        fi
        if ! ip -n "$CLUSTER_NET" link show "tap$node" >/dev/null 2>&1; then
                ip -n "$CLUSTER_NET" tuntap add dev "tap$node" mode tap
                ip -n "$CLUSTER_NET" link set "tap$node" master br0 up
        fi
        first_process "$dir" \
                'mount -t ext4 /dev/ubda /mnt' \
                'ip link set lo up' \
                "ip addr add 10.77.0.$node/24 dev eth0" \
                'ip link set eth0 up' \
                "$(command -v drmqd) --node node$node --node-id $node --data-dir /mnt/data --listen $(cluster_address "$node") \
                        --set cluster.secret_file=$BATS_FILE_TMPDIR/secret --set log.reserve=64M --set auth.anonymous=admin \
                        --set log.segment_size=16M $(cat "$dir/options")"
        kernel "$dir" "ubda=$dir/disk" "eth0=tuntap,tap$node" >>"$dir/log" 2>&1 </dev/null 3>&- &
        echo $! >"$dir/pid"
        disown
}

@test "a machine that loses its power under load, leader or follower: nothing acknowledged is lost" {
        local round node

        cluster_start 3
        cluster_load_start numbers --rate 5000
        cluster_wait_acked 2000 120
        for round in $(seq "$(volume 1 2)"); do
                node=$(cluster_leader 1)
                cluster_kill "$node"
                cluster_wait_acked 2000 120
                cluster_node_start "$node"
                cluster_wait_healthy 120

                node=$(cluster_follower 1)
                cluster_kill "$node"
                cluster_wait_acked 2000 120
                cluster_node_start "$node"
                cluster_wait_healthy 120
        done
        cluster_load_stop
        cluster_wait_healthy 120
        cluster_check_numbers numbers "$(cluster_acked)"
}

@test "all machines lose their power at once under load: nothing acknowledged is lost" {
        local round i pids

        cluster_start 3
        for round in $(seq "$(volume 1 2)"); do
                cluster_load_start "numbers-$round" --rate 5000
                cluster_wait_acked 5000 120
                mapfile -t pids < <(for i in 1 2 3; do cluster_pid "$i"; done)
                kill -KILL "${pids[@]}"
                cluster_load_kill
                for i in 1 2 3; do cluster_kill "$i"; done
                for i in 1 2 3; do cluster_node_start "$i"; done
                cluster_wait_healthy 120
                cluster_check_prefix "numbers-$round" "$(cluster_acked)"
        done
}
