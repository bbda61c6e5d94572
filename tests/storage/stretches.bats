#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Topics in separate packs, with the real tools. tests/unit/broker/test-broker-stretches.c covers the costs and the times.

load ../lib/drmq
load ../lib/cluster
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

small=(--set log.segment_size=1M --set log.checkpoint_size=1M --set log.scrub_interval=off)

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        cluster_teardown
}

shard() { echo "$(cluster_data "$1")/shard-1"; }
packs_with() { grep -lF "$2" "$(shard "$1")"/*.pack; } # NODE TEXT
cleaner() { drmqctl clean status --json | jq -se "all($1)" >/dev/null; }
stream() { seq -f "stream-%01000.0f" "$1" "$2"; }

# Each of the three topics has messages in every stretch. The file "order" has them in the order of the log.
fill() {
        local i

        drmqctl topics create stream
        drmqctl topics create table --cleanup compact
        drmqctl topics create jobs --cleanup acked --group workers
        for i in 0 1 2 3; do
                stream "${i}000" "${i}699" | tee -a order | drmq-send stream
                echo "value-$i" | tee -a order | drmq-send table -k "key-$i"
                echo "job-$i" | tee -a order | drmq-send jobs
        done
        drmq-send last x
        drmqctl topics delete last --yes
        drmqctl clean --wait
        wait_until is_separated
}

is_separated() {
        local node

        for node in $(cluster_nodes); do
                ! compgen -G "$(shard "$node")/*.seg" >/dev/null || return
        done
}

holds_all() { # [OPTION]...
        local topic

        cmp <(for topic in stream table jobs; do all_of "$topic" "$@"; done | sort) <(sort order)
}

@test "finished jobs and superseded values leave the files on request, and the stream's packs stay" {
        cluster_start 1 "${small[@]}"
        fill
        packs_with 1 stream- >before
        cleaner '.deleted_age_usec == 0 and .old_pack_bytes == 0'

        drmq-recv jobs -g workers -e
        drmq-send table -k key-1 newer
        wait_until prints_nothing all_of jobs
        drmqctl clean --wait
        run -1 grep -rlE 'job-[0-9]|value-1' "$(cluster_data 1)"
        packs_with 1 stream- | cmp - before
        [ "$(all_of table | xargs)" = 'value-0 value-2 value-3 newer' ]
}

@test "--dir, a backup and a salvage without the manifest have every message, in the order of the log" {
        cluster_start 1 "${small[@]}"
        fill
        drmq-snapshot create --to backup.tar.zst
        cluster_kill 1 TERM
        unset DRMQ_BROKERS
        drmq-recv stream table jobs --dir "$(cluster_data 1)" -e | cmp - order

        drmq-snapshot restore backup.tar.zst --data-dir restored
        drmqctl log verify restored
        holds_all --dir restored

        rm restored/shard-1/manifest
        run drmqctl log salvage restored --to salvaged
        holds_all --dir salvaged
}

@test "a missing pack costs only its own topic, and two missing siblings are fetched from other replicas" {
        cluster_start 3 "${small[@]}"
        fill
        cluster_kill 2 TERM
        rm "$(packs_with 2 job-2)"
        run_timeout drmq-recv jobs --dir "$(cluster_data 2)" -e
        [ "$status" -ne 0 ]
        [ "$(drmq-recv table --dir "$(cluster_data 2)" -e | wc -l)" -eq 4 ]

        rm "$(packs_with 2 value-2)"
        cluster_node_start 2 "${small[@]}"
        wait_until packs_with 2 job-2
        wait_until packs_with 2 value-2
        [ "$(packs_with 2 job-2)" != "$(packs_with 2 value-2)" ]
        cluster_wait_healthy
        cluster_kill 2 TERM
        unset DRMQ_BROKERS
        drmqctl log verify "$(cluster_data 2)"
        holds_all --dir "$(cluster_data 2)"
}

written_bytes() { drmqctl clean status --json | jq -s 'map(.written_bytes) | add'; }
holds_one() { [ "$(all_of "$1")" = "$2" ]; } # TOPIC VALUE

@test "a topic with a short lag or tombstone retention is compacted without the table beside it" {
        local before i topic

        cluster_start 1 --set log.segment_size=8M --set log.clean_within=1s
        drmqctl topics create table --cleanup compact
        drmqctl topics create lag --cleanup compact --max-compaction-lag 1s
        drmqctl topics create tombstones --cleanup compact --tombstone-retention 1s
        seq 4000 | awk '{ printf "%d:%01000d\n", $1, 0 }' | drmq-send table -K :
        drmqctl clean --wait
        before=$(written_bytes)

        for topic in lag tombstones; do
                for i in 1 2; do
                        drmq-send table -k "$i" "$topic"
                        drmq-send "$topic" -K : k:old "k:$i"
                        wait_until holds_one "$topic" "$i"
                done
        done
        (($(written_bytes) - before < 100000))

        drmqctl clean --wait
        [ "$(all_of table -f '%k\n' | grep -cx 1)" -eq 1 ]
}

@test "deleting one of 100 equal topics writes at most a quarter of the shard" {
        local before

        cluster_start 1 --set log.segment_size=8M
        drmqctl topics create t{1..100}
        seq 4000 | awk '{ printf "{\"topic\":\"t%d\",\"value\":\"%01000d\"}\n", $1 % 100 + 1, $1 }' | drmq-send t1 --json
        drmqctl topics delete t100 --yes
        drmqctl clean --wait
        before=$(written_bytes)

        drmqctl topics delete t50 --yes
        drmqctl clean --wait
        (($(written_bytes) - before <= 4000000 / 4))
        run -1 grep -rq "$(printf %01000d 3949)" "$(cluster_data 1)"
        [ "$(all_of t51 | wc -l)" -eq 40 ]
}
