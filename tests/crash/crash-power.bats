#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The power of the disk is cut many times under load: an ext4 file system is shut down without its journal being flushed
# (FS_IOC_SHUTDOWN), so that what was not synced is gone, as ext4 leaves it. Built with the sync skipped, the same test fails.

load ../lib/crash
load ../lib/disk
load ../lib/sort
load ../lib/volume

setup_file() {
        export CUTS=${CUTS:-$(volume 8 30)}
}

setup() {
        crash_setup
        [ "$(id -u)" -eq 0 ] || skip "needs root to mount"
        command -v xfs_io >/dev/null || skip "needs xfs_io"
        mnt=$dir/mnt
        data=$mnt/data
        mkdir -p "$mnt"
        rm -f "$dir/disk.img" # another mount namespace may still have the previous one mounted
        truncate -s 1G "$dir/disk.img"
        mkfs.ext4 -q -F "$dir/disk.img"
        mount -o loop "$dir/disk.img" "$mnt" || skip "cannot mount a loop device"
}

teardown() {
        [ -z "${reader:-}" ] || kill -KILL "$reader" || true
        [ "${#others[@]}" -eq 0 ] || kill -KILL "${others[@]}" || true
        crash_teardown
        if mountpoint -q "$mnt"; then umount -l "$mnt"; fi
}

# From here on every write gets EIO, and what was not synced is lost with the mount.
power_cut() {
        n_acked=$(acked)
        disk_cut "$mnt"
        daemon_kill
        disk_again "$dir/disk.img" "$mnt"
}

@test "a power cut under load loses nothing that was acknowledged" {
        daemon_start
        drmqctl topics create "$topic"
        load_start 50000

        for ((i = 0; i < CUTS; i++)); do
                wait_acked $((RANDOM % 8000 + 1))
                power_cut
                # Every other cut follows direct writes.
                if ((i % 2)); then daemon_options=(); else daemon_options=(--set log.direct_io=always); fi
                daemon_start
                check_prefix "$n_acked"
        done

        load_stop
        check_prefix "$(acked)"
}

# Whether direct writes have passed the end of a segment, and the reader has been served from memory.
takes_bulk_paths() {
        drmqctl metrics | awk '/^drmq_log_direct_bytes_total/ { direct += $2 } /^drmq_log_buffers_read_bytes_total/ { read = $2 }
                END { exit !(direct > 24e6 && read > 0) }'
}

@test "a power cut in a bulk transfer loses nothing that was acknowledged or read" {
        daemon_options=(--set log.direct_io=always --set log.segment_size=16M --set log.sector_size=4096)
        for ((i = 0; i < (CUTS + 3) / 4; i++)); do
                daemon_start
                drmqctl topics create "$topic"
                drmq-recv "$topic" --from beginning >"$dir/read" 3>&- &
                reader=$!
                perl -e '$x = "x" x 8000; print "$_ $x\n" for 1 .. 60000' 3>&- | drmq-send "$topic" --offsets >"$dir/acked" 3>&- &
                load_pid=$!
                deadline=$((SECONDS + 60 * time_factor))
                until takes_bulk_paths; do
                        ((SECONDS < deadline)) || missed_deadline 'direct writes, and reads from their buffers'
                done
                power_cut
                kill -KILL "$load_pid" "$reader" || true
                wait "$load_pid" "$reader" || true
                reader=

                daemon_start
                n_read=$(wc -l <"$dir/read") n_acked=$(acked)
                check_prefix $((n_read > n_acked ? n_read : n_acked))
                daemon_kill
                rm -rf "${mnt:?}"/data
        done
}

takes_backlog_paths() {
        drmqctl metrics | awk '/^drmq_(row_cache_hits|fetch_shared_reads)_total/ && $2 > 0 { n++ } END { exit n != 2 }'
}

@test "a backlog of many partitions that was read before a power cut is the same after it" {
        daemon_start
        drmqctl topics create "$topic" --partitions 200
        seq -f '%.0f:a message that belongs to the backlog' 200000 | drmq-send "$topic" -K :
        seq -f '%.0f:a message that is sent during the read' 300000 3>&- | drmq-send "$topic" -K : 3>&- &
        load_pid=$!
        drmq-recv "$topic" -e -f '%p %o %k %v\n' >"$dir/before"
        takes_backlog_paths
        power_cut
        kill -KILL "$load_pid" || true
        wait "$load_pid" || true

        daemon_start
        drmq-recv "$topic" -e -f '%p %o %k %v\n' >"$dir/after"
        takes_backlog_paths
        [ "$(grep -c backlog "$dir/after")" -eq 200000 ]
        [ -z "$(comm -23 <(sort "$dir/before") <(sort "$dir/after"))" ]
}

@test "a power cut loses nothing that is only in the commit journal" {
        daemon_start
        drmqctl topics create "$topic"
        load_start 50000

        for ((i = 0; i < (CUTS + 3) / 4; i++)); do
                for ((k = 0; k < 20; k++)); do
                        [ ! -e "$data/journal" ] || break
                        drmq-bench send other --in-flight 1 -n 300 >/dev/null
                done
                [ -e "$data/journal" ]
                # --dir reads only what a later write records as committed.
                n_old=$(acked)
                wait_acked 1000
                wait_acked $((RANDOM % 8000 + 1000))
                power_cut
                [ "$(drmq-recv "$topic" -e --dir "$data" | wc -l)" -ge "$n_old" ]
                daemon_start
                check_prefix "$n_acked"
        done
        load_stop
}

@test "a power cut while the cleaner sorts loses nothing" {
        # At this rate, sorting is still under way at each cut.
        daemon_options=(--set log.segment_size=2M --set log.checkpoint_size=1M --set log.clean_rate=4M)
        daemon_start
        drmqctl topics create "$topic" --partitions 100
        for ((i = 0; i < (CUTS + 3) / 4; i++)); do
                drmqctl config set log.sort no
                send_scattered "$topic" $((i * 30000 + 1)) $((i * 30000 + 30000))
                n_old=$(metric_sum drmq_sort_written_bytes_total)
                drmqctl config unset log.sort
                deadline=$((SECONDS + 60 * time_factor))
                until (($(metric_sum drmq_sort_written_bytes_total) > n_old)); do
                        ((SECONDS < deadline)) || missed_deadline 'a sorted pack'
                done
                disk_cut "$mnt"
                daemon_kill
                disk_again "$dir/disk.img" "$mnt"
                compgen -G "$data/shard-1/*.seg"

                daemon_start
                holds_scattered "$topic" 1 $((i * 30000 + 30000))
        done
}

# Whether the log has grown beyond the zeroes that were written for it, and the commit journal is in use.
streams_into_allocated_space() {
        drmqctl metrics | awk '/^drmq_log_written_bytes_total.shard="1"/ { written = $2 } /^drmq_log_zeroed_bytes_total.shard="1"/ { zeroed = $2 }
                /^drmq_journal_written_bytes_total/ { journal = $2 } END { exit !(written > zeroed + 2e6 && journal > 0) }'
}

@test "a power cut loses nothing that the commit journal has written to allocated space" {
        daemon_options=(--set log.segment_size=4M)
        for ((i = 0; i < (CUTS + 3) / 4; i++)); do
                daemon_start
                drmqctl topics create "$topic"
                # A node uses the journal only while it is busy, for which one shard on a slow disk is not enough.
                for k in 1 2 3; do drmqctl shards add; done
                for k in 1 2 3; do
                        drmqctl topics create "other-$k"
                        drmq-bench send "other-$k" --in-flight 1 --duration 2min >/dev/null 2>&1 3>&- &
                        others+=($!)
                done
                # Such small batches keep each group small enough for the journal, even on a busy machine.
                perl -e '$x = "x" x 1000; print "$_ $x\n" for 1 .. 500000' 3>&- |
                        drmq-send "$topic" --batch 8K --timeout 2min --offsets >"$dir/acked" 3>&- &
                load_pid=$!
                deadline=$((SECONDS + 60 * time_factor))
                until streams_into_allocated_space; do
                        ((SECONDS < deadline)) || missed_deadline 'journaled writes to allocated space'
                done
                power_cut
                kill -KILL "$load_pid" "${others[@]}" || true
                wait "$load_pid" "${others[@]}" || true
                others=()

                daemon_start
                check_prefix "$(acked)"
                daemon_kill
                rm -rf "${mnt:?}"/data
        done
}

# Microseconds since 1970.
now() { echo "${EPOCHREALTIME/[.,]/}"; }

@test "with log.sync=1s a power cut takes the last second at most, and no more than the end" {
        daemon_options=(--set log.sync=1s)
        lost=no
        for ((i = 0; i < (CUTS + 5) / 6; i++)); do
                daemon_start
                [ "$(drmqctl status --json | jq -r .sync)" = 1s ]
                drmqctl topics create "$topic" --if-not-exists
                load_start 20000
                wait_acked $((RANDOM % 8000 + 1))
                n_old=$(acked)
                since=$(now)
                until [ $(($(now) - since)) -gt 1500000 ]; do wait_acked 1000; done
                power_cut
                kill -KILL "$load_pid"
                wait "$load_pid" || true

                daemon_start
                check_prefix "$n_old"
                n=$(drmq-recv "$topic" -e --timeout 30s | wc -l)
                echo "# $n_acked acknowledged, $n_old of them a second before the cut, $n there" >&3
                if [ "$n" -lt "$n_acked" ]; then lost=yes; fi
                daemon_kill
                rm -rf "${mnt:?}"/data
        done
        [ "$lost" = yes ] # else it is no test
}

@test "the test notices when the sync is skipped" {
        daemon=$DRMQ_BUILD/planted/bin/drmqd
        # A direct write reaches a loop device even without a sync.
        daemon_options=(--plant skip-fsync --set log.direct_io=never)
        lost=no
        for ((i = 0; i < CUTS; i++)); do
                daemon_start
                drmqctl topics create "$topic" --if-not-exists
                load_start 50000
                wait_acked $((RANDOM % 8000 + 1))
                power_cut
                kill -KILL "$load_pid"
                wait "$load_pid" || true
                if ! daemon_start || ! check_prefix "$n_acked"; then
                        lost=yes
                        break
                fi
                daemon_kill
                rm -rf "${mnt:?}"/data
        done
        [ "$lost" = yes ]
}
