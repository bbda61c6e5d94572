#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Node 3 of three has a disk of 48 MiB. It catches up whenever the live messages fit, and the status says so if they do not.

load ../lib/drmq
load ../lib/cluster

# shellcheck disable=SC2154 # cluster_setup sets it
setup() {
        [ "$(id -u)" -eq 0 ] || skip "needs root to mount"
        cluster_setup
        mkdir -p "$cluster/3/data"
        mount -t tmpfs -o size=48M,mode=700 none "$cluster/3/data" || skip "cannot mount a tmpfs"
        head -c 1500000 /dev/urandom | base64 -w 1000 >"$cluster/lines"
        cluster_start 3 --set log.segment_size=1M --set log.checkpoint_size=2M --set log.reserve=2M --set log.lag_bytes=4M \
                --set log.clean_within=4s
}
teardown() {
        [ -n "${cluster:-}" ] || return 0
        cluster_teardown
        if mountpoint -q "$cluster/3/data"; then umount -l "$cluster/3/data"; fi
}

send() { # MB
        for ((i = 0; i < $1; i += 2)); do drmq-send events --compress none <"$cluster/lines"; done
}
lacks_space() {
        drmqctl status >"$cluster/status" 2>&1 || true
        grep -E "node 3 .*the disk lacks [0-9.]+M for its replicas" "$cluster/status"
}

@test "a node whose disk is over half full returns after the stream has turned over" {
        drmqctl topics create events --partitions 1 --retention-bytes 24M
        send 26
        cluster_wait_healthy 60
        cluster_kill 3
        send 36
        cluster_node_start 3
        cluster_wait_healthy 60
        grep 'Catch-up of shard 1 .* No space left' "$cluster/3/log"
        cluster_sum events
}

@test "a follower whose disk fills first reports what it lacks, and learns of the purge" {
        drmqctl topics create events --partitions 1
        send 60
        cluster_until 60 lacks_space
        [[ $(<"$cluster/status") != *'rejects writes'* ]]
        drmqctl topics purge events --yes
        drmq-send events last
        cluster_wait_healthy 60
        cluster_sum events
}
