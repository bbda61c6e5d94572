#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-snapshot drill: what it reports, when it fails, and that it leaves everything else alone.

load ../../lib/drmq
load ../../lib/cluster

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir tmp bucket
        url=file://$PWD/bucket
}

teardown() {
        if [ -n "${cluster:-}" ]; then
                cluster_teardown
        else
                stop_drmqd d KILL
                rm -r "$(drmqd_dir d)"
        fi
}

# Also checks that neither files nor a process remain.
drill() {
        run_timeout env TMPDIR="$PWD/tmp" "${wrapper[@]}" drmq-snapshot drill --json "$@"
        rmdir tmp
        mkdir tmp
        has_no_node
}
has_no_node() { ! pgrep -f "$PWD/tmp/drmq-drill"; }
reports() { jq -e "$1" <<<"$output"; }
counts() { reports "[.topics[] | {(.topic): .messages}] | add == $1"; }

make_cold_data() {
        start_drmqd --set "cold.url=$url"
        drmqctl topics create events --local-retention 1d
        seq 1000 | drmq-send events --compress none
        drmqctl cold flush --wait
        object=$(find bucket -name '*.pack')
}
corrupt() { printf XXXX | dd of="$1" bs=1 seek=500 conv=notrunc status=none; }

@test "a drill reads every message of the newest backup" {
        start_drmqd
        drmqctl topics create numbers --partitions 3
        drmqctl topics create empty
        drmq-snapshot rotate backups
        seq 9000 | drmq-send numbers
        drmq-send later --delay 30d job
        drmq-send atomic --atomic a b
        newest=$(drmq-snapshot rotate backups --json | jq -r .archive)

        for source in backups "$newest" "file://$PWD/backups" "file://$PWD/$newest"; do
                DRMQ_NODE_ID=9 DRMQ_USER=nobody drill "$source"
                expect 0
                counts '{numbers: 9000, empty: 0, later: 1, atomic: 2}'
                reports ".is_complete and .age_usec > 0 and .restore_usec > 0 and (.source | endswith(\"$newest\"))"
        done
        drill backups --progress
        says '9.?003 messages'

        corrupt "$newest"
        drill backups
        expect 1
        drill bucket
        expect 1
        says 'contains no backup'
        drill -
        expect 2
}

@test "a drill checks the free space before it restores" {
        start_drmqd
        drmq-snapshot create --to backup.tar.zst
        unshare -rm mount -t tmpfs none tmp || skip 'It needs user namespaces'
        wrapper=(unshare -rm sh -c 'mount -t tmpfs -o size=256M none tmp && exec "$@"' -)
        drill backup.tar.zst
        expect 1
        says 'needs .* but only 256M is free'
}

@test "a drill reads cold data, changes nothing in the bucket, and finds what verify cannot" {
        make_cold_data
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        stop_drmqd
        before=$(find bucket -printf '%p %T@\n')
        drill "$url"
        expect 0
        counts '{events: 1000}'
        drill backup.tar.zst --bucket "$url"
        expect 0
        counts '{events: 1000}'
        [ "$(find bucket -printf '%p %T@\n')" = "$before" ]

        drill backup.tar.zst --timeout 1s
        expect 7
        says 'needs --bucket'
        corrupt "$object"
        drmq-snapshot verify backup.tar.zst --bucket "$url"
        drill backup.tar.zst --bucket "$url" --timeout 2s
        expect 7
        says 'topic events: .*is corrupt'
        reports '(.is_complete or .topics[0].is_readable) | not'
}

@test "a bucket alone fails the drill if messages were only on disk, and passes with a backup" {
        make_cold_data
        drmq-send jobs a b
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        drmq-send events more
        drmqctl cold flush --wait
        drill "$url"
        expect 7
        drill backup.tar.zst "$url"
        expect 0
        counts '{events: 1001, jobs: 2}'
}

@test "retention deletes nothing and no schedule fires during a drill" {
        make_cold_data
        drmqctl topics create ticks
        drmqctl schedules add tick ticks --every 1s --value x
        drmqctl topics create short --retention 3s
        drmq-send short a b
        stop_drmqd d KILL
        drmq-snapshot create --dir "$(drmqd_dir d)/data" --to backup.tar.zst --bucket "$url"

        # The first topic holds the drill up for longer than the second one's retention.
        corrupt "$object"
        drill backup.tar.zst --bucket "$url" --timeout 5s
        expect 7
        counts "{events: 0, short: 2, ticks: $(all_of ticks --dir "$(drmqd_dir d)/data" | wc -l)}"
}

@test "an interrupted drill cleans up" {
        make_cold_data
        corrupt "$object"
        TMPDIR=$PWD/tmp drmq-snapshot drill "$url" 3>&- &
        wait_until compgen -G 'tmp/*/socket'
        kill $!
        wait $! || code=$?
        [ "$code" -eq 143 ]
        rmdir tmp
        has_no_node
}

@test "a drill of a cluster's backup uses no address but its own socket" {
        cluster_setup
        cluster_start 3
        seq 100 | drmq-send numbers
        drmq-snapshot create -b "$(cluster_address 2)" --to backup.tar.zst
        wrapper=(ASAN_OPTIONS=detect_leaks=0 strace -f -o calls -e 'trace=connect,bind')
        drill backup.tar.zst
        expect 0
        counts '{numbers: 100}'
        grep 'connect.*drmq-drill' calls
        run ! grep -E "AF_INET|/run/drmq|$cluster/[0-9]" calls
}
