#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Backups, drmq-recv --dir and drmqctl log on a directory that has packs and deleted messages.

load ../lib/drmq
load ../lib/cluster
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

small=(--set log.segment_size=1M --set log.checkpoint_size=1M)
topics=(kept wide cut jobs)

lines() { # WORD FIRST LAST
        seq -f "$1-%0200.0f" "$2" "$3"
}

contents() { # [OPTION OF drmq-recv]...
        local topic

        for topic in "${topics[@]}"; do
                all_of "$topic" -f '%t %p %o %T %k %v\n' "$@" | sort || return
        done
}

# The shard gets packs of both kinds. The last purge and the dead range end inside batches, so their bytes stay.
fill() {
        local i

        drmqctl topics create kept --retention forever
        drmqctl topics create wide --partitions 3
        drmqctl topics create jobs --cleanup acked
        for ((i = 0; i < 3; i++)); do
                lines SECRET 1 5000 | drmq-send secret
                lines kept $((i * 500)) $((i * 500 + 499)) | drmq-send kept
                seq 30 | sed 's/.*/key&:value &/' | drmq-send wide -K : -z zstd
        done
        lines kept 1500 11999 | drmq-send kept --batch 256K
        seq 0 99 | drmq-send cut
        drmq-send jobs later --delay 1h
        seq 1 200 | drmq-send jobs
        drmq-recv jobs -g workers -n 150 >/dev/null
        drmqctl topics delete secret --yes
        drmqctl topics purge cut --before 40 --yes
        wait_until has_dead_range
        drmqctl clean --wait
        lines kept 12000 12009 | drmq-send kept
        drmqctl topics purge cut --before 50 --yes
}
has_dead_range() { [ "$(all_of jobs | wc -l)" -eq 51 ]; }

setup_file() {
        start_drmqd "${small[@]}"
        fill
        contents >"$BATS_FILE_TMPDIR/expected"
        drmq-recv kept --from 7000 -n 1 -f %T | sed -E 's/(.*)(...)/@\1.\2/' |
                date -u -f - +%FT%T.%3NZ >"$BATS_FILE_TMPDIR/when"
        drmq-snapshot create --to "$BATS_FILE_TMPDIR/online.tar.zst"
        stop_drmqd
        unset DRMQ_BROKERS
}

teardown_file() {
        stop_drmqd d KILL
}

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        expected=$BATS_FILE_TMPDIR/expected
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        mkdir "$(drmqd_dir "$node")"
        cp -r "$(drmqd_dir)/data" copy

        # The oldest pack of the topic "kept" has its own batches. Others refer to a segment.
        own=$(drmqctl log dump copy --groups | awk '$2 == "pack" && $8 == "batches" { print $3 }' | xargs grep -l kept-0 | sed -n 1p)
        indirect=$(drmqctl log dump copy --groups | awk '$2 == "pack" && $8 == "segment" { print $3; exit }')
        [ -f "$own" ]
        [ -f "$indirect" ]
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
        cluster_teardown
}

start() {
        start_drmqd_as "$node" "${small[@]}"
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
}

# A daemon on $data has the messages, the settings and the group.
serves_all() {
        drmqctl log verify "$data"
        start
        contents | cmp - "$expected"
        drmqctl topics describe kept | grep -q forever
        [ "$(drmq-recv jobs -g workers -n 1)" = 151 ]
        [ "$(drmq-send kept --offsets new)" = $'kept\t0\t12010' ]
        stop_drmqd "$node"
        drmqctl log verify "$data"
}

# Changes a byte in the first message of the file that has the text.
corrupt() { # FILE TEXT
        printf X | dd of="$1" bs=1 conv=notrunc status=none seek="$(grep -abo -m 1 "$2" "$1" | awk -F : 'NR == 1 { print $1 }')"
}

version_of() { # ARCHIVE
        zstd -dc "$1" | tar -xO drmq-snapshot | sed -n 1p
}

@test "an archive of a running and of a stopped node restores packs, settings and deletions" {
        drmq-snapshot create --dir copy --to stopped.tar.zst
        for archive in "$BATS_FILE_TMPDIR/online.tar.zst" stopped.tar.zst; do
                [ "$(version_of "$archive")" = 'drmq-snapshot 2' ]
                drmq-snapshot verify "$archive"
                drmq-snapshot inspect "$archive" --json | jq -e '[.files[].path] | index("shard-1/manifest")'
                rm -rf "$data"
                drmq-snapshot restore "$archive" --data-dir "$data"
                serves_all
        done
}

@test "an archive without a store keeps version 1" {
        start
        drmq-send plain one
        drmq-snapshot create --to plain.tar.zst
        [ "$(version_of plain.tar.zst)" = 'drmq-snapshot 1' ]
}

@test "a held snapshot pins the packs that the cleaner has removed" {
        mv copy "$data"
        start
        drmq-snapshot create --name held
        [ "$(drmq-snapshot list --json | jq .pinned_bytes)" -lt 100000 ]
        drmqctl topics purge kept --yes
        drmqctl clean --wait
        [ "$(drmq-snapshot list --json | jq .pinned_bytes)" -gt 2000000 ]
}

@test "every node of a cluster can be backed up after it has been cleaned" {
        cluster_start 3 "${small[@]}"
        lines SECRET 1 5000 | drmq-send secret
        lines kept 0 999 | drmq-send kept
        drmqctl topics delete secret --yes
        drmqctl clean --wait
        for n in 1 2 3; do
                drmq-snapshot -b "$(cluster_address "$n")" create --own-shards --to "$n.tar.zst"
        done
        follower=$(cluster_follower 1)
        cluster_kill "$follower"
        drmq-snapshot create --dir "$(cluster_data "$follower")" --to stopped.tar.zst

        for archive in 1 2 3 stopped; do
                rm -rf "$data"
                drmq-snapshot restore "$archive.tar.zst" --data-dir "$data"
                start
                drmq-send kept new
                cmp <(all_of kept) <(lines kept 0 999 && echo new)
                stop_drmqd "$node"
                drmqctl log verify "$data"
        done
}

@test "a backup fails if a pack or the manifest is missing, and reports a corrupt pack" {
        for file in "$own" "${indirect%.pack}.seg" copy/shard-1/manifest; do
                mv "$file" away
                run_timeout drmq-snapshot create --dir copy --to partial.tar.zst
                expect 1
                says 'is missing or corrupt'
                [ ! -e partial.tar.zst ]
                mv away "$file"
        done

        for file in "$own" "${indirect%.pack}.seg"; do
                cp "$file" intact
                corrupt "$file" kept-
                run_timeout drmq-snapshot create --dir copy --to bad.tar.zst
                expect 1
                run_timeout drmq-snapshot restore bad.tar.zst --data-dir "$data"
                expect 1
                says "${file##*/} is corrupt"
                rm bad.tar.zst
                mv intact "$file"
        done

        mv copy "$data"
        start
        rm "$data/${own#copy/}"
        run_timeout drmq-snapshot create --to partial.tar.zst
        expect 1
        says 'would be incomplete'
        [ ! -e partial.tar.zst ]
}

@test "--dir prints what the daemon served, from any start" {
        contents --dir copy | cmp - "$expected"
        [ "$(all_of cut --dir copy | sed -n 1p)" = 50 ]
        cmp <(all_of kept --dir copy --from 777) <(lines kept 777 12009)
        cmp <(all_of kept --dir copy --from -4000) <(lines kept 8010 12009)
        first=$(drmq-recv kept --dir copy --from "$(cat "$BATS_FILE_TMPDIR/when")" -n 1 -f %o)
        ((first >= 1500 && first < 12000))
        run_timeout drmq-recv cut --dir copy --from 45 -e
        expect 1
        says 'valid start offsets are 50 to 100'
}

@test "--dir misses nothing if the cleaner replaces the files while it waits for its reader" {
        start
        for ((i = 0; i < 6; i++)); do
                lines SECRET 1 3000 | drmq-send first
                lines SECRET 1 1000 | drmq-send second
                lines kept $((i * 3000)) $((i * 3000 + 2999)) | drmq-send kept
                if ((i == 2)); then
                        drmqctl topics purge first --yes
                        drmqctl clean --wait
                fi
        done

        mkfifo pipe
        timeout 60 drmq-recv kept --dir "$data" -n 19000 >pipe 2>errors 3>&- &
        reader=$!
        exec {fd}<pipe
        read -r line <&"$fd"
        drmqctl topics purge first --yes
        drmqctl topics purge second --yes
        drmqctl clean --wait
        lines kept 18000 18999 | drmq-send kept
        cmp <(echo "$line" && cat <&"$fd") <(lines kept 0 18999)
        wait "$reader"
        [ ! -s errors ]
}

@test "a missing pack is named, and everything else is read and salvaged" {
        rm "$own"
        for command in 'log verify copy' 'log dump copy' "log salvage copy --to $data"; do
                # shellcheck disable=SC2086 # a list of words
                run timeout 30 drmqctl $command
                [ "$status" -ne 0 ]
                grep -q "$own.*the pack is missing" <<<"$output"
        done
        last=$(sed -n 's/.*kept\/0: offsets 0 to \([0-9]*\) are lost.*/\1/p' <<<"$output")
        cmp <(all_of kept --dir "$data") <(lines kept $((last + 1)) 12009)

        run_timeout drmq-recv kept --dir copy -e
        expect 1
        says "kept/0: offsets 0 to $last are corrupt or missing: $own"
        prints "$(lines kept $((last + 1)) 12009)"

        run_timeout drmqctl log accept-loss copy --yes
        says "$own.*the pack is missing"
        run_timeout drmqctl node recover --data-dir copy
        says "$own.*the pack is missing"
}

@test "a corrupt batch in a pack is named, and costs only its own messages" {
        corrupt "$own" kept-
        run_timeout drmqctl log verify copy --json
        expect 1
        jq -es "length == 1 and (.[0] | .file == \"$own\" and .partition == \"kept/0\" and .first_offset == 0)" <<<"$output"
        last=$(jq .last_offset <<<"$output")

        run_timeout drmq-recv kept --dir copy -e
        expect 1
        prints "$(lines kept $((last + 1)) 12009)"
        run_timeout drmqctl log salvage copy --to "$data"
        says "kept/0: offsets 0 to $last are lost"
        cmp <(all_of kept --dir "$data") <(lines kept $((last + 1)) 12009)
}

@test "salvage keeps messages, settings and groups, and brings no deleted message back" {
        run_timeout drmqctl log salvage copy --to "$data"
        expect 0
        contents --dir "$data" | cmp - "$expected"
        run ! grep -rq SECRET "$data"
        serves_all
        start
        drmqctl groups why workers jobs 0 --json | jq -e '.state != "done"'
        [ "$(drmqctl groups list --json | jq -r .group)" = workers ]
}

@test "a lost manifest is named, and salvage finds the packs without it" {
        rm copy/shard-1/manifest
        run_timeout drmqctl log verify copy
        expect 1
        grep -q 'copy/shard-1/manifest.*missing or corrupt' <<<"$output"
        run_timeout drmq-recv kept --dir copy -e
        expect 1
        says 'manifest is missing or corrupt'

        run_timeout drmqctl log salvage copy --to "$data"
        expect 0
        says 'manifest is missing or corrupt'
        serves_all
}

@test "salvage reads the segment of a pack whose rows are gone" {
        rm "$indirect"
        run_timeout drmqctl log salvage copy --to "$data"
        expect 0
        serves_all
}

@test "without checkpoints, salvage and accept-loss keep the messages in packs" {
        rm copy/shard-1/checkpoint-*
        run_timeout drmqctl log salvage copy --to salvaged
        cmp <(all_of kept --dir salvaged) <(lines kept 0 12009)
        [ "$(all_of wide --dir salvaged | wc -l)" -eq 90 ]

        drmqctl log accept-loss copy --yes
        mv copy "$data"
        start
        drmqctl clean --wait
        cmp <(all_of kept) <(lines kept 0 12009)
        [ "$(all_of wide | wc -l)" -eq 90 ]
}

@test "dump lists the batches in packs before the log" {
        drmqctl log dump copy --shard 1 --json >entries
        jq -es '[.[].index] | . == sort' entries
        jq -es "any(.pack == \"${own##*/}\")" entries
        jq -es '[.[].slices[]? | select(.partition == "kept/0") | .messages] | add == 12010' entries
}
