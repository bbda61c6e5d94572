#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets $cluster, and upgrade.bash sets the levels
#
# A log that is padded to 4096-byte sectors is valid for the release: as a directory, in a backup, and when it is sent to
# another node. A log of the release is padded from its first start with the current build.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
        cluster_teardown
}

# The release rejects feature levels above its own, whatever the padding.
padded=(--set log.sector_size=4096 --set log.segment_size=1M --set cluster.feature_level="$release_level")

# group_writes DIR: prints "POSITION FIRST LAST BYTES" for each group write of shard 1.
group_writes() {
        old drmqctl log dump "$1" --shard 1 --groups | awk '$2 == "group" { sub("-", " ", $5); print $3, $5, $8 }'
}

# unaligned DIR [INDEX]: counts the group writes with entries above INDEX that end inside a 4096-byte sector.
unaligned() {
        group_writes "$1" | awk -v from="${2:-0}" '$3 >= $2 && $2 > from { all++; n += int(($1 + $4 + 511) / 512) % 8 != 0 }
                END { print all ? n : "none" }'
}

rot() { # FILE POSITION
        printf 'rot' | dd of="$1" bs=1 seek="$2" conv=notrunc status=none
}

write_padded() {
        use_node "$node"
        start_drmqd_as "$node" "${padded[@]}"
        fill
        contents >expected
}

opens_with_release() {
        old drmqctl log verify "$data"
        old contents --dir "$data" | cmp - expected
        old start_drmqd_as "$node"
        old contents | cmp - expected
        old continues
        stop_drmqd "$node"
        [ "$(grep -ci 'corrupt\|truncated' "$(drmqd_dir "$node")/log")" = 0 ]
}

@test "the released daemon and tools read a padded directory completely" {
        write_padded
        stop_drmqd "$node" KILL
        [ "$(unaligned "$data")" = 0 ]
        opens_with_release
}

@test "the released tools make, verify and restore backups of a padded log" {
        write_padded
        drmq-snapshot create --to current.tar.zst
        old drmq-snapshot create --to running.tar.zst
        stop_drmqd "$node"
        old drmq-snapshot create --dir "$data" --to stopped.tar.zst

        for archive in current running stopped; do
                rm -r "$data"
                old drmq-snapshot verify "$archive.tar.zst"
                old drmq-snapshot restore "$archive.tar.zst" --data-dir "$data"
                opens_with_release
        done
}

@test "a released log continues with padding, and with log.sector_size=512 without it" {
        use_node "$node"
        old start_drmqd_as "$node" --set log.segment_size=1M
        old fill
        old contents >expected
        stop_drmqd "$node" KILL
        last=$(group_writes "$data" | tail -n 1 | cut -d ' ' -f 3)

        start_drmqd_as "$node" "${padded[@]}"
        for i in 1 2 3; do drmq-send more "$i"; done
        stop_drmqd "$node"
        [ "$(unaligned "$data" "$last")" = 0 ]

        start_drmqd_as "$node" "${padded[@]}" --set log.sector_size=512
        for i in 4 5 6; do drmq-send more "$i"; done
        stop_drmqd "$node"
        [ "$(unaligned "$data" "$last")" -gt 0 ]
        opens_with_release
}

@test "a released node is repaired and caught up from padded logs" {
        old cluster_start 3 --set log.segment_size=1M --set limits.tail_bytes=1M
        for i in 1 2; do
                cluster_kill "$i" TERM
                cluster_node_start "$i" "${padded[@]}" --set limits.tail_bytes=1M
                cluster_wait_healthy 60
        done
        drmqctl topics create numbers
        for i in {1..20}; do drmq-send numbers "$i"; done
        # Files are sent only from a log with four closed segments. One command could make batches larger than a segment.
        seq 21 300000 | split -l 15000 --filter 'drmq-send numbers'
        drmq-send marked before
        drmq-send marked needle
        drmq-send marked after
        cluster_wait_healthy 60

        # One corrupt entry is fetched from another replica.
        cluster_kill 3
        file=$(grep -l needle "$(cluster_data 3)"/shard-1/*.log)
        rot "$file" "$(grep -abo needle "$file" | cut -d : -f 1)"
        old cluster_node_start 3
        cluster_until 60 grep -q needle "$file"

        # An empty node receives the segment files.
        cluster_kill 3
        cluster_wipe 3
        old cluster_node_start 3
        cluster_until 60 has_everything 3
        cluster_until 60 grep -qi 'shard 1\b.*installed' "$(cluster_node_dir 3)/log"
        [ "/proc/$(cluster_pid 3)/exe" -ef "$DRMQ_RELEASE/build/bin/drmqd" ]
        cluster_kill 3 TERM
        old drmqctl log verify "$(cluster_data 3)"
        # The padding, which is consecutive empty group writes, has arrived too.
        group_writes "$(cluster_data 3)" | awk '$3 < $2' | cut -d ' ' -f 2 | uniq -c | awk '$1 >= 7 { n++ } END { exit n < 10 }'
}

has_everything() { # NODE
        old drmq-recv numbers -e --dir "$(cluster_data "$1")" 2>/dev/null | cmp -s - <(seq 300000)
}

# bats test_tags=not:c129406b,not:a4424656,not:9354c140,not:5542c23f
@test "the released programs reject a commit journal of a newer format" {
        local fixtures=(journal-stamps)

        ((release_level >= 9)) || fixtures+=(journal)
        for fixture in "${fixtures[@]}"; do
                rm -rf data
                tar -xzf "$BATS_TEST_DIRNAME/../golden/$fixture/cut.tar.gz"
                for command in 'drmq-recv last -e --dir data' 'drmq-snapshot create --dir data --to old.tar.zst' \
                        'drmqctl log verify data' "timeout 60 drmqd --data-dir data --port 0 --listen unix:$PWD/socket"; do
                        # shellcheck disable=SC2086
                        run old $command
                        [ "$status" -ne 0 ]
                        [[ $output = *newer* ]]
                done
        done
}
