#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A disk that is filled and freed under load, on a real small ext4 file system: messages are refused before it is full and
# sent when there is space again, none lost, none doubled; what needs no space goes on meanwhile. And retention under load:
# the folder stays within its bound, and a kill in the middle of dropping loses nothing that was not to go.

load ../lib/crash
load ../lib/volume

setup_file() {
        export FILLS=${FILLS:-$(volume 3 10)}
        export KILLS=${KILLS:-$(volume 6 20)}
}

setup() {
        crash_setup
        [ "$(id -u)" -eq 0 ] || skip "needs root to mount"
        mnt=$dir/mnt
        data=$mnt/data
        mkdir -p "$mnt"
        # Another mount namespace may still hold the previous file system, so each test gets a new image.
        rm -f "$dir/disk.img"
        rm -f "$dir/disk.img" # another mount namespace may still have the previous one mounted
        truncate -s 512M "$dir/disk.img"
        mkfs.ext4 -q -F -m 0 "$dir/disk.img"
        mount -o loop "$dir/disk.img" "$mnt" || skip "cannot mount a loop device"
}

teardown() {
        crash_teardown
        if mountpoint -q "$mnt"; then umount -l "$mnt"; fi
}

# As load_start(), of half a kilobyte each: the number comes first.
load_start_large() { # messages a second
        : >"$dir/acked"
        { seq 1 1000000000 2>/dev/null | awk '{ printf "%d %0500d\n", $1, 0 }' 2>/dev/null |
                exec drmq-send "$topic" --offsets --rate "$1" --timeout 120s >"$dir/acked" 2>"$dir/send.log"; } 3>&- &
        load_pid=$!
        until load_pid=$(pgrep -P "$load_pid" -x drmq-send); do load_pid=$!; done
}

# Until it is so, 60 seconds at most; each try asks the daemon.
until_status() { # PATTERN
        local deadline=$((SECONDS + 60 * time_factor))

        until drmqctl status 2>/dev/null | grep -q "$1"; do
                [ "$SECONDS" -lt "$deadline" ] || { drmqctl status || true; missed_deadline "$1"; } || return
        done
}

n_free() {
        df --output=avail -B1 "$mnt" | tail -n 1
}

# Leaves so many bytes; 0: takes whatever there is to be had.
fill() { # bytes
        local n

        n=$(($(n_free) - $1))
        # the log grows meanwhile
        if [ "$n" -gt 0 ]; then fallocate -l "$n" "$mnt/filler" 2>/dev/null || true; fi
        if [ "$1" -eq 0 ]; then dd if=/dev/zero bs=4k oflag=append conv=notrunc of="$mnt/filler" 2>/dev/null || true; fi
}

# Frees of that what is missing to so many bytes.
unfill() { # bytes
        local n

        n=$(($1 - $(n_free)))
        if [ "$n" -gt 0 ]; then truncate -s "-$n" "$mnt/filler"; fi
}

# Whether the log begins anywhere and goes on, each number once, at least to $1; prints where it begins.
check_suffix() { # acknowledged
        { drmq-recv "$topic" -e --timeout 30s || echo "(drmq-recv:$?)"; } | awk -v acked="$1" '
                function wrong(what) { print what >"/dev/stderr"; bad = 1; exit 1 }
                /^\(drmq-recv:/ { wrong($1 " after " NR - 1 " messages") }
                NR == 1 { first = $1 }
                $1 != first + NR - 1 { wrong("Not what was acknowledged: behind " first + NR - 2 " comes " $1) }
                END {
                        if (bad) exit 1
                        if (first + NR - 1 < acked) wrong("Not what was acknowledged: " acked " were, " first " to " first + NR - 1 " there")
                        print first
                }'
}

# Of the data shard: segments, index files, what is prepared.
n_log_bytes() {
        # a file may go while du looks
        { du -cb "$data"/shard-1 2>/dev/null || true; } | tail -n 1 | cut -f 1
}

@test "a full disk aborts a large atomic send, and delays the output of an ordered pipeline" {
        local deadline=$((SECONDS + 60 * time_factor)) worker

        daemon_start
        drmq-send in a b
        drmq-send "$topic" first
        fill $((104 * 1024 * 1024))
        seq -f '%01000g' 120000 >"$dir/large"
        run timeout 60 drmq-send "$topic" --atomic --timeout 3s <"$dir/large"
        [ "$status" -ne 0 ]
        [[ $output == *'transaction was aborted'* && $output != *'could not be notified'* ]]

        mv "$mnt/filler" "$mnt/filler.first"
        fill $((40 * 1024 * 1024))
        drmq-send other --timeout 1s <"$dir/large" || true # it uses up the space that is already prepared
        timeout 60 drmq-recv in -g g --ordered --lease 3s -e --to "$topic" \
                --exec 'cat; head -c 4M /dev/zero' 2>"$dir/worker.log" 3>&- &
        worker=$!
        until grep -q 'Cannot commit the output' "$dir/worker.log"; do
                [ "$SECONDS" -lt "$deadline" ] || missed_deadline "the worker's report"
                kill -0 "$worker"
        done
        rm "$mnt"/filler*
        wait "$worker"
        [ "$(drmq-recv "$topic" -e | tr -d '\0' | xargs)" = 'first a b' ]
}

@test "a large atomic send into small segments leaves the reserve for its abort" {
        daemon_options=(--set log.segment_size=1M --set log.reserve=3M)
        daemon_start
        drmq-send "$topic" first
        fill $((7 * 1024 * 1024))
        seq -f '%01000g' 20000 >"$dir/large"
        run timeout 60 drmq-send "$topic" --atomic --timeout 3s <"$dir/large"
        [ "$status" -ne 0 ]
        [[ $output == *'transaction was aborted'* && $output != *'could not be notified'* ]]
        [[ $(<"$dir/daemon.log") != *'No disk space is left'* ]]
        [ "$(drmq-recv "$topic" -e)" = first ]
}

@test "a disk that is filled and freed under load costs no message" {
        daemon_options=(--set log.segment_size=1M --set log.reserve=16M)
        daemon_start
        drmqctl topics create "$topic" other
        seq 100 | drmq-send other
        load_start_large 10000

        for ((i = 1; i <= FILLS; i++)); do
                drmqctl topics create "gone$i"
                wait_acked 3000
                # once to the reserve, once to the last byte
                fill $((i % 2 * 8 * 1024 * 1024))
                until_status "^State.*degraded.*rejects writes.*disk"
                n=$(acked)

                # what is there is read; while there is a reserve, positions move and topics go
                check_prefix "$n"
                [ "$(drmq-recv other -n 10 | tail -n 1)" = 10 ]
                if ((i % 2)); then
                        # What was under way is as much as limits.append_bytes, and all that fill() left where it came late: it
                        # gets its space, and positions have the reserve again.
                        for _ in {1..20}; do
                                unfill $((8 * 1024 * 1024))
                                if drmq-recv other --single -g "g$i" -n 10 >"$dir/ten"; then break; fi
                        done
                        [ "$(tail -n 1 "$dir/ten")" = 10 ]
                        for _ in {1..20}; do
                                if drmq-recv other --single -g "g$i" -n 1 >"$dir/eleven"; then break; fi
                        done
                        [ "$(cat "$dir/eleven")" = 11 ]
                        drmqctl topics delete "gone$i" --yes
                fi

                rm "$mnt/filler"
                until_status "^State.*healthy"
                wait_acked 1000
        done

        kill -TERM "$load_pid"
        timeout 180 tail -s 0.02 --pid="$load_pid" -f /dev/null
        check_prefix "$(acked)"

        # It said so, once each time.
        cat "$dir/send.log"
        n=$(grep -c "so new messages are rejected" "$dir/send.log")
        [ "$n" -ge 1 ]
        [ "$n" -le "$FILLS" ]
        grep -q "$data" "$dir/send.log"

        # And so did the daemon, and that there is space again.
        [ "$(grep -c "; new log entries are rejected\|; new messages are rejected" "$dir/daemon.log")" -ge "$FILLS" ]
        [ "$(grep -c "Disk space is available again" "$dir/daemon.log")" -ge "$FILLS" ]
}

@test "a snapshot of a directory on a full disk says so, and ends" {
        daemon_start
        seq 1000 | drmq-send "$topic"
        daemon_kill
        rm -f "$data"/shard-*/*.new
        fill 0
        run timeout 20 drmq-snapshot create --dir "$data" --to "$dir/a"
        [ "$status" -eq 1 ]
        [[ $output == *'No space left on device'* ]]
        rm "$mnt/filler"
        drmq-snapshot create --dir "$data" --to "$dir/a"
        drmq-snapshot verify "$dir/a"
}

@test "log.max_bytes keeps the folder bounded under load" {
        daemon_options=(--set log.segment_size=1M --set log.max_bytes=16M)
        daemon_start
        drmqctl topics create "$topic"
        load_start_large 20000

        for ((i = 0; i < 20; i++)); do
                wait_acked 5000
                n=$(n_log_bytes)
                # What goes waits for a checkpoint, and the load does not wait for it: a slow machine is further behind, but
                # not by as much again.
                [ "$n" -le $((2 * 16 * 1024 * 1024)) ] || { echo "$n bytes"; ls -l "$data/shard-1"; false; }
        done

        kill -TERM "$load_pid"
        timeout 180 tail -s 0.02 --pid="$load_pid" -f /dev/null
        n=$(acked)
        first=$(check_suffix "$n")
        echo "$first of $n"
        [ "$first" -gt 50000 ]
        [ $((n - first)) -gt 15000 ] # most of the 16 MiB is there

        # Everything says the same.
        [ "$(drmqctl offsets "$topic" --at beginning --json | sed 's/.*"offset":\([0-9]*\).*/\1/')" = $((first - 1)) ]
        drmqctl topics describe "$topic" | grep -q "$((first - 1))"
        drmqctl status
        run drmq-recv "$topic" --from 5 -n 1
        [ "$status" -eq 1 ]
        [[ $output == *"$topic/0: offset 5 is no longer available; the first offset is $((first - 1)) and the end offset is $n"* ]]
}

@test "kill -9 in the middle of dropping loses nothing that was to stay" {
        daemon_options=(--set log.segment_size=1M --set log.max_bytes=4M)
        daemon_start
        drmqctl topics create "$topic"
        load_start_large 20000

        for ((i = 0; i < KILLS; i++)); do
                wait_acked $((RANDOM % 4000 + 1000))
                daemon_kill
                daemon_start # asks for the status: damage is said there
        done

        kill -TERM "$load_pid"
        timeout 180 tail -s 0.02 --pid="$load_pid" -f /dev/null
        # Retention may still be catching up. If it overtakes the reader, that rightly fails.
        for _ in 1 2 3 4 5; do
                first=$(check_suffix "$(acked)" 2>"$BATS_TEST_TMPDIR/errors") && break
                cat "$BATS_TEST_TMPDIR/errors"
                grep -q 'is no longer available' "$BATS_TEST_TMPDIR/errors"
        done
        [ "$first" -gt $((KILLS * 500)) ]
        [ "$(n_log_bytes)" -le $(((4 + 4) * 1024 * 1024)) ]
}

@test "a full disk frees itself after a purge" {
        daemon_options=(--set log.segment_size=4M --set log.reserve=16M)
        daemon_start
        for ((i = 0; i < 10; i++)); do
                seq -f 'SECRET-%0500.0f' 6000 | drmq-send flood
                seq $((i * 100 + 1)) $((i * 100 + 100)) | drmq-send "$topic"
        done
        fill $((20 << 20))
        # At the first rejection, the node returns the space that it had prepared, and accepts messages again.
        for _ in 1 2 3; do
                yes "$(seq -f 'SECRET-%0500.0f' 1)" | drmq-send flood --timeout 1s || true
        done
        until_status "^State.*degraded.*rejects writes.*disk"

        drmqctl topics purge flood --yes
        drmq-send "$topic" 1001 --timeout 60s
        timeout 60 sh -c 'while grep -rqs SECRET- "$1"; do :; done' sh "$data"
        [ "$(n_free)" -gt $((40 << 20)) ]
        [ "$(check_suffix 1001)" -eq 1 ]
}
