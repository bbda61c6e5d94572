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
        mkdir "$cluster/bucket"
        cluster_start 3 --set log.segment_size=1M --set log.checkpoint_size=2M --set log.reserve=2M --set log.lag_bytes=4M \
                --set log.clean_within=4s --set cold.url="file://$cluster/bucket"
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

is_pruned() { [ "$(od -An -tu4 -j8 -N4 "$cluster/3/data/shard-1/manifest")" -eq 4 ]; }
has_freed() { is_pruned && ! grep -rq 'tiered-1-\|moved-1-' "$cluster/3/data"; }
has_split() { [ "$(drmqctl topics describe moved --json | jq '[.. | .shard? // empty][0]')" -eq 2 ]; }
is_evicted() { ! grep -rq tiered-1- "$cluster"/[12]/data; }
lines() { seq -f "$1-%.0f-$(printf %01000d 0)" "$2" "$3"; } # TOPIC FIRST LAST

@test "a replica that has freed evicted and moved messages catches up, or is recovered with the bucket or a report of the loss" {
        local url=file://$cluster/bucket data=$cluster/3/data archive=$cluster/copy.tar.zst name node

        drmqctl topics create kept moved events --partitions 1
        drmqctl topics create tiered --partitions 1 --local-retention 1d
        for name in tiered moved; do lines "$name" 1 2000 | drmq-send "$name" --compress none; done
        drmq-send kept kept-message
        cluster_wait_healthy
        cluster_kill 3 TERM
        fallocate -l $(($(df -B1 --output=avail "$data" | tail -n 1) - 4000000)) "$data/ballast"

        send 12
        lines moved 2001 14000 | drmq-send moved --compress none
        lines tiered 2001 2100 | drmq-send tiered --compress none
        drmqctl cold flush
        cluster_until 60 is_evicted
        drmqctl shards split 1 moved
        cluster_until 60 has_split
        cluster_node_start 3
        cluster_until 60 has_freed
        cluster_kill 3
        rm "$data/ballast"
        cp -a "$data" "$cluster/pruned"
        cluster_node_start 3
        cluster_wait_healthy 60
        all_of tiered --read-from 3 | cmp - <(lines tiered 1 2100)
        all_of moved --read-from 3 | cmp - <(lines moved 1 14000)

        # The other nodes are lost before it has caught up.
        for node in 3 2 1; do cluster_kill "$node"; done
        find "$data" -mindepth 1 -delete
        cp -a "$cluster/pruned/." "$data"

        # The exit status is 7 because the archive lacks the new shard.
        run -7 drmq-snapshot create --dir "$data" --to "$archive"
        run -7 drmq-snapshot restore "$archive" --data-dir "$cluster/restored"
        [[ $output == *'Shard 1 was catching up on a full disk'* && $output == *'tiered/0: offsets 0 to '*'only in cold storage'* ]]
        run drmq-snapshot restore "$archive" --from-bucket "$url" --data-dir "$cluster/merged"
        [[ $output == *Restored* && $output != *tiered/0* ]]

        run -1 drmq-recv --dir "$data" tiered -e
        [[ $output == *'in cold storage, which --dir cannot read'* && $output == *'Shard 1 was catching up on a full disk'* ]]
        run -2 drmqctl node recover --data-dir "$data" --accept-loss
        [[ $output == *'Shard 1 was catching up on a full disk'* && $output == *'add --from-bucket'* ]]
        is_pruned

        run -0 drmqctl node recover --data-dir "$data" --accept-loss --from-bucket "$url"
        [[ $output != *'only in cold storage'* ]]
        run ! is_pruned
        cluster_node_start 3
        DRMQ_BROKERS=$(cluster_address 3)
        export DRMQ_BROKERS
        all_of tiered | cmp - <(lines tiered 1 2000)
        [ "$(all_of kept)" = kept-message ]
        drmq-send moved next
        [ "$(all_of moved | tail -n 1)" = next ]
        drmqctl cold takeover "$(sed -n 's/^cluster //p' "$data/origin")" --force --yes
        lines tiered 2001 2010 | drmq-send tiered
        cluster_until 30 drmqctl cold flush --wait
        all_of tiered | cmp - <(lines tiered 1 2010)
        cluster_kill 3 TERM
        run -7 drmqctl log verify "$data" # it cannot read the bucket
}

# Writes a random share of 24,000 keys, with values of 1 KB. The file "sent" gets them too.
update() { # PERCENT
        awk -v share="$1" 'BEGIN { srand(share) } { line[NR] = $0 }
                END { for (i = 0; i < 24000; i++) if (rand() * 100 < share) print i ":" share line[i % NR + 1] }' "$cluster/lines" |
                tee -a "$cluster/sent" | drmq-send table -K : --compress none
}
# All three replicas have the same entries. The status may also warn of the nearly full disk.
is_level() {
        { drmqctl status || true; } |
                awk -F'\t' '$1 == 1 && $4 == "yes" && $5 ~ /^(leader|replicate)$/ && ++n[$7] == 3 { found = 1 } END { exit !found }'
}
latest() { awk -F: '{ last[$1] = $2 } END { for (k in last) if (last[k] != "") print k, last[k] }' | sort | sha256sum; }
has_table() { [ "$(timeout 60 drmq-recv table -e --read-from 3 -f '%k:%v\n' | latest)" = "$(latest <"$cluster/sent")" ]; }

@test "a node whose disk is over half full returns after the keys of a table were overwritten" {
        mount -o remount,size=32M "$cluster/3/data"
        drmqctl topics create table --partitions 1 --cleanup compact
        update 100
        for share in 30 101; do
                cluster_until 60 is_level
                drmqctl clean --wait
                cluster_kill 3
                update "$share"
                cluster_node_start 3
                cluster_until 90 is_level
                has_table
        done
        grep 'No space left' "$cluster/3/log"
}

@test "a node that is back from an old image keeps its table, although tombstones were dropped" {
        drmqctl topics create table --partitions 1 --cleanup compact --tombstone-retention 1s
        update 100
        cluster_until 60 is_level
        drmqctl clean --wait
        cluster_kill 3 TERM
        cp -a "$cluster/3/data/shard-1" "$cluster/image"
        cluster_node_start 3
        cluster_until 60 is_level

        for key in 5 12000 23000; do
                drmq-send table -k "$key" --tombstone
                echo "$key:" >>"$cluster/sent"
        done
        echo 0:last | tee -a "$cluster/sent" | drmq-send table -K :
        has_no_tombstones() { [ "$(drmq-recv table -e --read-from "$1" -f '%k\n' | wc -l)" -eq 23997 ]; }
        for node in 1 2; do cluster_until 60 has_no_tombstones "$node"; done
        cluster_kill 3 TERM
        rm -r "$cluster/3/data/shard-1"
        cp -a "$cluster/image" "$cluster/3/data/shard-1"
        update 1
        drmqctl clean --wait || true # node 3 is down
        cluster_node_start 3
        cluster_until 90 is_level
        has_table
        grep 'No space left' "$cluster/3/log"
}
