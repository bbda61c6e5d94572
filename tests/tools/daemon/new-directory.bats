#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The targets of drmq-snapshot restore and drmqctl log salvage, and what a kill leaves in them.

load ../../lib/drmq

setup_file() {
        start_drmqd
        seq 100 | drmq-send t
        drmq-snapshot create --to "$BATS_FILE_TMPDIR/archive"
        stop_drmqd
}
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        export XDG_RUNTIME_DIR=$PWD
        export ASAN_OPTIONS=detect_leaks=0 # it does not work under strace
        restore=(drmq-snapshot restore "$BATS_FILE_TMPDIR/archive" --data-dir)
        salvage=(drmqctl log salvage "$(drmqd_dir)/data" --to)
}
teardown() {
        [ ! -e "$(drmqd_dir n)/pid" ] || stop_drmqd n
}

is_complete() { # DIR
        [ -f "$1/node" ] && [ "$(drmq-recv --dir "$1" t -e)" = "$(seq 100)" ]
}

accepts_what_drmqd_accepts() { # COMMAND...
        mkdir -p here disk/lost+found real begun/incoming mounted
        touch disk/lost+found/file begun/lock
        ln -s real link
        (cd here && "$@" .)
        for dir in disk link/ begun new; do "$@" $dir; done
        for dir in here disk real begun new; do is_complete $dir; done
        [ -L link ]
        [ -e disk/lost+found/file ]
        [ -z "$(find . -name unfinished -o -name '*.part*')" ]

        unshare -rm sh -c 'mount -t tmpfs none mounted && "$@" mounted && cp -r mounted copy' sh "$@"
        is_complete copy

        start_drmqd_as n --data-dir disk
        [ "$(all_of t -b "unix:$(drmqd_dir n)/socket")" = "$(seq 100)" ]
}
@test "restore accepts what drmqd accepts" { accepts_what_drmqd_accepts "${restore[@]}"; }
@test "salvage accepts what drmqd accepts" { accepts_what_drmqd_accepts "${salvage[@]}"; }

@test "other people's files are left alone" {
        mkdir -p damaged/shard-0 mine/unfinished used.partial
        touch damaged/lock damaged/shard-0/data mine/unfinished/draft used.partial/{lock,node}
        ln -s damaged linked.partial
        ln -s nowhere dangling
        before=$(find . | sort)
        for dir in damaged mine linked used dangling; do
                run -1 "${restore[@]}" $dir
        done
        [ "$(find . | sort)" = "$before" ]

        mkdir locked
        run -1 flock locked/lock "${restore[@]}" locked
        [[ $output == *"in use by another process"* ]]
}

@test "a failed restore leaves an existing directory usable" {
        mkdir dir
        head -c -10 "$BATS_FILE_TMPDIR/archive" >truncated
        run -1 drmq-snapshot restore truncated --data-dir dir
        [ "$(ls dir)" = lock ]
}

# Kills the command before its first rename, then before its second, and so on, until it gets through.
survives_kills() { # COMMAND...
        local n

        for ((n = 1; n < 50; n++)); do
                rm -rf dir
                mkdir dir
                ! strace -o /dev/null -e trace=/^rename -e "inject=/^rename:signal=KILL:when=$n" "$@" dir || break
                run -78 timeout 10 drmqd --data-dir dir --port 0
                [[ $output == *"holds an unfinished restore or salvage"* ]]
                [ ! -e dir/unfinished/node ] || [ ! -e dir/unfinished/shard-0 ] || is_complete dir/unfinished
                "$@" dir
                is_complete dir
        done
        [ "$n" -gt 3 ]
        is_complete dir
}
@test "drmqd rejects a killed restore, and it can be repeated" { survives_kills "${restore[@]}"; }
@test "drmqd rejects a killed salvage, and it can be repeated" { survives_kills "${salvage[@]}"; }

@test "a missing parent directory is reported with the path that was given" {
        run_timeout "${restore[@]}" n1/n2
        says 'at n1/n2: No such file'
        run_timeout "${salvage[@]}" n1/n2
        says 'at n1/n2: No such file'
}
