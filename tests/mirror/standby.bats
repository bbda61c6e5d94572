#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The commands of docs/standby.md, and a standby's logins, disk and versions.

load ../lib/drmq
load ../lib/mirror
load ../lib/tls
load ../lib/access

setup_file() {
        tls_setup
        start_sides "${tls_options[@]}"
}
teardown_file() { stop_sides; }
setup() { cd "$BATS_TEST_TMPDIR"; }
teardown() {
        stop_followers
        [ ! -e "$(drmqd_dir old)/pid" ] || stop_drmqd old
        if mountpoint -q "$(drmqd_dir small)"; then
                stop_drmqd small KILL
                umount "$(drmqd_dir small)"
        fi
}

# step N: runs the Nth shell block of the guide.
step() {
        awk -v n="$1" '/^```/ { on = $0 == "```sh" && ++i == n; next } on' "$BATS_TEST_DIRNAME/../../docs/standby.md" >step.sh
        [ -s step.sh ]
        timeout 60 bash -e step.sh
}
next_job() { "$1" drmq-recv jobs -g workers -n 1 --take 1; }

@test "docs/standby.md: set up, fail over and fail back" {
        a drmq-send jobs 1 2
        step 1
        [ "$(next_job a)" = 1 ]
        step 2
        b drmq-send jobs 3
        [ "$(next_job b)" = 2 ]
        step 3
        run ! a drmq-send jobs rejected
        b drmq-send jobs 4
        step 4
        a drmq-send jobs 5
        run ! b drmq-send jobs rejected
        [ "$(next_job a)" = 3 ]
        [ "$(a drmq-recv jobs -e | xargs)" = '1 2 3 4 5' ]
}

@test "a forced promotion fences a running mirror" {
        a drmq-send "$topic" 1
        follow
        wait_until is_copied
        kill -STOP "$follower"
        a drmq-send "$topic" 2
        b drmqctl mirrors promote "$topic" --force
        kill -CONT "$follower"
        wait_until grep -q 'was promoted' log
        [ "$(b drmq-recv "$topic" -e)" = 1 ]
}

@test "each side has its own login, and needs only the documented rights" {
        local from target
        from=tls://$(tls_address "$(drmqd_dir a)/log")
        target=$(cat "$(drmqd_dir b)/address")
        a drmq-send "$topic" secret
        a drmqctl groups commit reader "$topic" 1
        DRMQ_BROKERS=$A add_user out
        DRMQ_BROKERS=$B add_user in
        a drmqctl acl allow out read --topic "$topic" --group reader
        local options=(--from-ca "$tls/ca.pem" --from-user out --user in --password-file "$(password_file in)" -e)

        A=$from B=$target mirror "${options[@]}" --from-password-file "$(password_file in)"
        expect 6
        options+=(--from-password-file "$(password_file out)")
        A=$from B=$target mirror "${options[@]}"
        expect 7
        says 'cannot be created on the target'
        b drmqctl acl allow in read,write,manage --topic "$topic"
        b drmqctl acl allow in read --group reader
        A=$from B=$target mirror "${options[@]}"
        expect 0
        mirror --check
        expect 0

        a drmq-recv "$topic" -g "$topic" -n 1
        a drmqctl groups alter "$topic" --tries 2
        a drmqctl acl allow out read --group "$topic"
        b drmqctl acl allow in read --group "$topic"
        A=$from B=$target mirror "${options[@]}"
        expect 7
        says "the settings of group $topic cannot be copied"
        b drmqctl acl allow in manage --group "$topic"
        A=$from B=$target mirror "${options[@]}"
        expect 0

        a drmq-send "$topic" more
        a drmq-send "$topic-free" more
        a drmqctl acl allow out read --topic "$topic-free"
        b drmqctl acl allow in read,write,manage --topic "$topic-free"
        b drmqctl acl revoke in write --topic "$topic"
        A=$from B=$target mirror "${options[@]}"
        expect 7
        says "$topic stopped: the target rejects its messages"
        is_copied "$topic-free"
}

@test "the mirror waits while the target's disk is full" {
        local B=unix:$BATS_FILE_TMPDIR/small/socket disk=$BATS_FILE_TMPDIR/small

        mkdir "$disk"
        mount -t tmpfs -o size=64M none "$disk" || skip "it takes root to mount a file system"
        start_drmqd_as small --set log.segment_size=1M --set log.reserve=4M
        a drmq-send "$topic" 1
        follow
        wait_until is_copied
        run ! dd if=/dev/zero of="$disk/filler" bs=1M
        seq -f '%0100000g' 50 | a drmq-send "$topic"
        wait_until grep -qiE 'Cannot append.*(disk|space)' log
        rm "$disk/filler"
        wait_until is_copied
}

@test "--no-hold frees a target that is full of jobs that the source has finished" {
        local B=unix:$BATS_FILE_TMPDIR/small/socket disk=$BATS_FILE_TMPDIR/small
        is_empty() { a drmqctl topics describe "$topic" --json | jq -e '.messages == 0'; }

        mkdir -p "$disk"
        mount -t tmpfs -o size=32M none "$disk" || skip "it takes root to mount a file system"
        start_drmqd_as small --set log.segment_size=1M --set log.reserve=8M
        a drmqctl topics create "$topic" --partitions 1 --cleanup acked --group g
        seq -f '%0100000g' 400 | a drmq-send "$topic" --compress none
        follow
        wait_until grep -q 'Cannot append.*--no-hold' log
        a drmq-recv "$topic" -g g -e -f ''
        wait_until is_empty
        seq -f '%0100000g' 50 | a drmq-send "$topic" --compress none
        stop_followers
        mirror -e --no-hold
        expect 0
        is_copied
}

@test "a released broker can be the source and the target" {
        local release old=unix:$BATS_FILE_TMPDIR/old/socket

        for release in ${DRMQ_RELEASES:?is set by make check-mirror}; do
                topic=${release##*/}
                rm -rf "$(drmqd_dir old)"
                PATH=$release/build/bin:$PATH start_drmqd_as old
                A=$old a drmq-send "$topic" 1 2 3
                A=$old a drmq-recv "$topic" -g workers -n 1 --take 1
                A=$old a drmq-recv "$topic" --single -g reader -n 2
                A=$old mirror -e
                expect 0
                A=$old is_copied
                [ "$(b drmq-recv "$topic" -g workers -n 1)" = 2 ]
                [ "$(b drmq-recv "$topic" --single -g reader -e)" = 3 ]
                a drmq-send "$topic-back" 4 5
                B=$old topic=$topic-back mirror -e
                expect 0
                B=$old is_copied "$topic-back"
                stop_drmqd old
        done
}

@test "a cluster below feature level 14 is rejected, and the error names its side" {
        local release=${DRMQ_RELEASES:?is set by make check-mirror} old=unix:$BATS_FILE_TMPDIR/old/socket

        release=${release##* }
        rm -rf "$(drmqd_dir old)"
        PATH=$release/build/bin:$PATH start_drmqd_as old --set cluster.feature_level=13
        A=$old a "$release/build/bin/drmq-send" "$topic" old
        for from in "drmq://$old" "$(cat "$(drmqd_dir old)/address")"; do
                run_timeout drmq-mirror --from "$from" -b "$B" --topics "$topic" --groups '!*'
                expect 1
                says "Cannot read from $from: .*below feature level 14.*Upgrade all nodes"
        done
        run ! b drmqctl topics describe "$topic"

        a drmq-send "$topic-new" new
        B=$old mirror
        expect 1
        says 'Cannot use the target: .*below feature level 14.*Upgrade all nodes'
        B=$old run ! b "$release/build/bin/drmqctl" topics describe "$topic-new"
}

@test "a running mirror follows splits of the source and of the target" {
        shard_of() { "$1" drmqctl topics describe "$topic" --json | jq ".partitions[$2].shard"; }
        has_moved() { [ "$(shard_of "$1" "$2")" != "$3" ]; }
        has_all() { cmp -s <(a drmq-recv "$topic" -e | sort) <(b drmq-recv "$topic" -e | sort); }
        send_both() { for p in 0 1; do seq -f "$1-$p-%.0f" 100 | a drmq-send "$topic" --partition "$p"; done; }

        a drmqctl topics create "$topic" --partitions 2
        send_both first
        follow
        for side in a b; do
                wait_until has_all
                shard=$(shard_of "$side" 1)
                "$side" drmqctl shards split "$shard" "$topic:1"
                send_both "during-$side"
                wait_until has_moved "$side" 1 "$shard"
                send_both "after-$side"
        done
        wait_until has_all
        [ "$(b drmq-recv "$topic" -e | wc -l)" = 1000 ]
        run ! grep 'rejects' log
}
