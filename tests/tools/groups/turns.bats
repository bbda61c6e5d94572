#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The keys of a fair group take turns.

load ../../lib/drmq
topic=t$BATS_TEST_NUMBER
group=g$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic" --partitions 1 >/dev/null
}
teardown() {
        if mountpoint -q "$(drmqd_dir small)"; then
                stop_drmqd small KILL
                umount -l "$(drmqd_dir small)"
        fi
}

receive() { timeout 60 drmq-recv "$topic" -g "$group" "$@" | xargs; }
# Sends each argument with its first letter as the key.
send_keyed() { printf '%s\n' "$@" | jq -Rc '{key: .[:1], value: .}' | drmq-send "$topic" --json; }
receives() { [[ " $(receive -n 4) " == *" $1 "* ]]; }

@test "keys take turns within a priority, also within a worker's prefetch" {
        send_keyed a1 a2 a3 a4 b1 b2 c1
        drmq-send "$topic" --key a --priority 1 urgent1 urgent2
        [ "$(receive --fair -n 9)" = "urgent1 urgent2 b1 c1 b2 a1 a2 a3 a4" ] # the urgent jobs count for their key
}

@test "a worker with slow commands of one key keeps running those of another" {
        has_run() { [ "$(grep -c q ran)" = 20 ]; }

        # The first commands are slow enough to suspend prefetching. Those of key s last until the lock is released.
        drmq-send "$topic" --priority 1 first first first first
        send_keyed s{1..20} q{1..20}
        exec 8>lock
        flock 8
        timeout 120 drmq-recv "$topic" -g "$group" --fair -P 4 -n 44 \
                --exec 'case $(cat) in f*) sleep 0.3 ;; s*) flock lock true ;; q*) echo q >>ran ;; esac' 3>&- 8>&- &
        wait_until has_run
        flock -u 8
        wait $!
}

@test "a worker says that it has stored --fair" {
        drmq-recv "$topic" -g "$group" --fair -e 2>said
        grep -F "Stored --fair=on for $topic and all workers" said
}

@test "turning it on and off over a backlog neither repeats nor strands a job" {
        seq 100000 | drmq-send "$topic" --key import
        drmq-send "$topic" --key other quiet
        [ "$(receive -n 2)" = "1 2" ]
        drmqctl groups alter "$group" --fair
        wait_until receives quiet
        drmqctl groups why "$group" "$topic" 99999 --json | jq -e '.state == "new"'
        drmqctl groups alter "$group" --fair=off
        timeout 60 drmq-recv "$topic" -g "$group" -e | sort -n >rest
        [ "$(head -n 1 rest)" -lt 50000 ]
        seq "$(head -n 1 rest)" 100000 | cmp - rest
}

@test "stored turns are read, salvaged, and restored from a backup" {
        local node

        mkdir "$(drmqd_dir golden)" "$(drmqd_dir salvaged)" "$(drmqd_dir restored)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../../golden/turns/stopped.tar.gz"
        drmqctl log salvage "$(drmqd_dir golden)/data" --to "$(drmqd_dir salvaged)/data"
        drmq-snapshot create --dir "$(drmqd_dir golden)/data" --to backup.tar
        drmq-snapshot restore backup.tar --data-dir "$(drmqd_dir restored)/data"
        for node in golden salvaged restored; do
                start_drmqd_as $node
                timeout 60 drmq-recv -b "unix:$BATS_FILE_TMPDIR/$node/socket" jobs -g workers --take 1 -n 59 >received
                stop_drmqd $node
                if [ $node = salvaged ]; then # it reads the keys again, and begins a new round
                        [ "$(head -n 4 received | xargs) $(sort -u received | wc -l)" = "a2 b1 c1 a3 59" ]
                else
                        seq 20 | sed 's/.*/a&\nb&\nc&/' | tail -n +2 | diff - received
                fi
        done
}

@test "the checkpoint and the log of a group that counts running jobs are read" {
        local node

        for node in stopped killed; do
                mkdir "$(drmqd_dir $node)"
                tar -C "$(drmqd_dir $node)" -xzf "$BATS_TEST_DIRNAME/../../golden/running-keys/$node.tar.gz"
                drmqctl log dump "$(drmqd_dir $node)/data" | grep 'fewest running'
                drmqctl log verify "$(drmqd_dir $node)/data"
                start_drmqd_as $node
                timeout 60 drmq-recv -b "unix:$BATS_FILE_TMPDIR/$node/socket" jobs -g workers --peek >unfinished
                stop_drmqd $node
                diff <(seq -f slow%g 10 && seq -f quick%g 4 10) <(grep -oE '(slow|quick)[0-9]+' unfinished)
        done
}

@test "reading keys ahead leaves the reserve of a full disk to the workers" {
        mkdir "$(drmqd_dir small)"
        mount -t tmpfs -o size=48M none "$(drmqd_dir small)" || skip 'needs root to mount'
        start_drmqd_as small --set log.segment_size=1M --set log.reserve=4M
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/small/socket
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
        drmqctl groups alter "$group" --fair
        seq 700000 | awk '{ printf "{\"key\":\"%d\",\"value\":\"\"}\n", $1 % 5 }' | drmq-send "$topic" --json
        run ! drmq-send filler --timeout 2s < <(seq -f %0100000g 500)
        [ "$(timeout -k 5 60 drmq-recv "$topic" -g "$group" -n 30000 --take 100 | wc -l)" = 30000 ]
}
