#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets $cluster
#
# What happens if the first release meets a feature that later releases have.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
        use_node "$node"
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
        cluster_teardown
}

@test "the released tools fail clearly on packs, and write nothing" {
        start_drmqd_as "$node" --set log.segment_size=1M
        fill
        contents >expected
        group_states >states
        drmqctl topics create purged --partitions 8
        seq 100 | sed 's/$/:value/' | drmq-send purged -K :
        drmqctl topics purge purged --yes
        drmqctl clean --wait
        [ -e "$data/shard-1/manifest" ]
        drmq-snapshot create --to new.tar.zst
        old run_timeout drmq-snapshot create --to old.tar.zst
        rejects_format
        stop_drmqd "$node"

        for command in "drmqd --data-dir $data --port 0" "drmq-recv numbers -e --dir $data" \
                "drmqctl log verify $data" "drmqctl log dump $data --shard 1" \
                "drmqctl log salvage $data --to salvaged" "drmqctl log accept-loss $data --yes" \
                "drmq-snapshot create --dir $data --to old.tar.zst" 'drmq-snapshot verify new.tar.zst' \
                'drmq-snapshot restore new.tar.zst --data-dir restored'; do
                echo "$command"
                # shellcheck disable=SC2086 # a list of words
                old run_timeout $command
                rejects_format
        done
        [ -z "$(find . -name 'old.tar*' -o -name 'salvaged*' -o -name 'restored*')" ]
        opens_with_current
}

@test "a replica count is rejected for the released daemon, which would ignore it" {
        old start_drmqd_as "$node"
        old drmqctl topics create wide --partitions 3
        run ! drmqctl topics create replicated --replicas 1
        [[ $output == *'feature level 7'* ]]
        run ! drmqctl topics describe replicated
        drmqctl topics describe wide --json | jq -e 'all(.partitions[]; .replicas == [1] and .in_sync == [1])'
}

@test "a new node without an ID counts as node 1 in a cluster of the release, as it did there" {
        old cluster_start 3
        cluster_kill 1
        cluster_wipe 1
        cluster_node_start 1 --join "$(cluster_brokers 2 3)" --node-id auto
        cluster_wait_healthy
        grep -q 'Node 1 joined an existing cluster' "$cluster/1/log"
}

@test "the comparison of headers finds each kind of incompatible change" {
        local header=$BATS_TEST_DIRNAME/../../lib/drmq.h change expected

        while IFS='|' read -r change expected; do
                sed "$change" "$header" >"$BATS_TEST_TMPDIR/drmq.h"
                run -1 compare_headers "$header" "$BATS_TEST_TMPDIR/drmq.h"
                [[ $output == *"$expected"* ]]
        done <<'EOF'
/^struct drmq_topic_info {/,/^};/s/^};/uint64_t added; };/|sizeof(struct drmq_topic_info) was
s/^struct drmq_node_info {/& uint64_t added;/|offsetof(struct drmq_node_info, node_id) was
s/uint64_t resident_bytes/int64_t resident_bytes/|the type of drmq_node_info.resident_bytes was
s/DRMQ_GROUP_NOT_SET,/& DRMQ_GROUP_ADDED,/|DRMQ_GROUP_BY_ADMIN was 1
s/DRMQ_SETTINGS_MAX 16/DRMQ_SETTINGS_MAX 17/|DRMQ_SETTINGS_MAX was 16
s/drmq_version(void)/drmq_version(int added)/|the type of drmq_version was
EOF
}
