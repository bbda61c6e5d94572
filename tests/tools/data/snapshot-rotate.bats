#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-snapshot rotate: which files it keeps, and that a failure costs no backup.

load ../../lib/drmq

setup_file() {
        start_drmqd
        seq 100 | drmq-send numbers
        drmq-snapshot create --to "$BATS_FILE_TMPDIR/old.tar.zst"
}

teardown_file() {
        stop_drmqd
}

setup() {
        dir=$BATS_TEST_TMPDIR/backups
}

old_backups() { # YEAR...
        mkdir -p "$dir"
        for year; do
                cp "$BATS_FILE_TMPDIR/old.tar.zst" "$dir/backup-${year}0101T000000.000Z.tar.zst"
        done
}

@test "rotate creates the directory, keeps the newest backups, and names the new one" {
        for n in 1 2 3; do
                run_timeout drmq-snapshot rotate "$dir" --keep 2 --level 3 --json
                expect 0
                archives[n]=$(jq -r .archive <<<"$output")
        done
        says "Deleted the old backup ${archives[1]}"
        [ "$(echo "$dir"/*)" = "${archives[2]} ${archives[3]}" ]
        drmq-snapshot restore "${archives[3]}" --data-dir "$BATS_TEST_TMPDIR/data"
        all_of numbers --dir "$BATS_TEST_TMPDIR/data" | cmp - <(seq 100)
}

@test "rotate keeps seven backups by default, and leaves other files alone" {
        old_backups {2001..2009}
        touch "$dir"/{backup-before-upgrade.tar.zst,backup-20000101T000000.000Z.tar.zst.keep,notes}
        drmq-snapshot rotate "$dir"
        [ "$(find "$dir" -type f | wc -l)" -eq 10 ]
        [ "$(find "$dir" -name 'backup-200[1-9]*' | sort | head -n 1)" = "$dir/backup-20040101T000000.000Z.tar.zst" ]
}

@test "rotate keeps the new backup if the others are dated later" {
        old_backups 2998 2999
        new=$(drmq-snapshot rotate "$dir" --keep 1 --json | jq -r .archive)
        [ "$(echo "$dir"/*)" = "$new" ]
}

@test "rotate deletes nothing if the new archive cannot be read back, and the next run cleans up" {
        old_backups 2001 2002
        # The leak checker does not work under a tracer.
        run_timeout env ASAN_OPTIONS=detect_leaks=0 strace -f -qq -o /dev/null -P "$dir/unverified.tar.zst" \
                -e trace=read -e inject=read:error=EIO drmq-snapshot rotate "$dir" --keep 1
        expect 1
        says 'unverified.tar.zst.*Input/output error'
        cmp <(cat "$dir"/backup-*) <(cat "$BATS_FILE_TMPDIR"/{old,old}.tar.zst)

        drmq-snapshot rotate "$dir" --keep 1
        drmq-snapshot verify "$dir"/*
}

@test "rotate deletes nothing after bad arguments, without a node, or while another run holds the directory" {
        old_backups 2001 2002
        for keep in 0 '' -1 many; do
                run_timeout drmq-snapshot rotate "$dir" --keep="$keep"
                expect 2
                says 'Option --keep'
        done
        run_timeout drmq-snapshot rotate "$dir" --keep 1 -b "unix:$BATS_TEST_TMPDIR/none" --timeout 200ms
        [[ $status == [45] ]]
        run_timeout flock "$dir" drmq-snapshot rotate "$dir" --keep 1
        expect 1
        says 'Another process is writing a backup'
        cmp <(cat "$dir"/*) <(cat "$BATS_FILE_TMPDIR"/{old,old}.tar.zst)
}

@test "rotate neither counts nor deletes the backups of another cluster, or unreadable ones" {
        old_backups 2001 2002
        echo garbage >"$dir/backup-20000101T000000.000Z.tar.zst"
        start_drmqd_as empty
        for _ in 1 2 3; do
                run_timeout drmq-snapshot rotate "$dir" --keep 2 -b "unix:$(drmqd_dir empty)/socket"
        done
        stop_drmqd empty
        expect 0
        says 'Keeping .*backup-2001.* another cluster or node'
        says 'Keeping .*backup-2000.* cannot be read'
        [ "$(find "$dir" -name 'backup-200[012]*' | wc -l)" -eq 3 ]
        [ "$(find "$dir" -type f | wc -l)" -eq 5 ]
}
