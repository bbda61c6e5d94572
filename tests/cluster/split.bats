#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Splits of shards on three real nodes. tests/unit/cluster/test-split.c has the faults.

load ../lib/drmq
load ../lib/cluster
load ../lib/transactions

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
        cluster_start 3 --set log.segment_size=1M --set log.clean_within=4s
        drmqctl balance pause
}
teardown() {
        end_transaction KILL || true
        cluster_teardown
}

shards_are() { [ "$(drmqctl topics describe "$1" --json | jq -c '[.partitions[].shard]')" = "$2" ]; }
n_ended() { [ "$(cat "$cluster"/*/log | grep -c 'split of shard .* is complete')" -ge "$1" ]; }
is_erased() { ! grep -rqF "$1" "$cluster"/*/data; }

@test "partitions move with their messages and groups, and a purge erases both copies" {
        drmqctl topics create orders --partitions 2
        drmqctl topics create state --cleanup compact
        seq -f 'stays %0500g' 3000 | drmq-send orders --partition 0
        seq -f 'secret %0500g' 3000 | drmq-send orders --partition 1
        drmq-send state -k key old
        drmq-send jobs a b c
        drmq-recv jobs -g workers -n 1

        [ "$(drmqctl shards split 1 orders:1 state jobs --json | jq .shard)" = 2 ]
        cluster_until 60 n_ended 1
        shards_are orders '[1,2]'
        [ "$(drmq-recv jobs -g workers -n 2 | xargs)" = 'b c' ]
        drmq-send state -k key new
        drmqctl clean --wait
        cluster_until 30 shows state new

        cluster_kill "$(cluster_leader 2)" KILL
        diff <(drmq-recv orders -e | sort) <(seq -f 'secret %0500g' 3000; seq -f 'stays %0500g' 3000)
        for node in 1 2 3; do cluster_is_up $node || cluster_node_start $node; done
        drmqctl topics purge orders --yes
        cluster_until 60 is_erased 'secret 0000'
        cluster_wait_healthy
}

@test "retention goes on in both shards, and spares a topic with a policy of its own" {
        starts_above() { [ "$(drmq-recv ring --partition "$1" -n 1 -f '%o')" -gt "$2" ]; }
        drmqctl topics create ring --partitions 2
        drmqctl topics create kept aging --retention 1d
        for topic in kept aging; do seq 100 | drmq-send $topic; done
        for p in 0 1; do seq -f '%0500g' 2000 | drmq-send ring --partition $p; done
        drmqctl config set log.checkpoint_size 1M
        drmqctl config set log.max_bytes 4M
        drmqctl shards split 1 ring:1 kept aging
        cluster_until 60 n_ended 1
        diff <(drmq-recv ring --partition 1 -e) <(seq -f '%0500g' 2000)

        drmqctl topics alter aging --retention 1s
        seq -f '%0500g' 12000 | drmq-send ring --partition 1
        cluster_until 60 starts_above 1 1999
        diff <(drmq-recv ring --partition 0 -e) <(seq -f '%0500g' 2000)
        seq -f '%0500g' 12000 | drmq-send ring --partition 0
        cluster_until 60 starts_above 0 1999
        cluster_until 60 shows aging ''
        diff <(drmq-recv kept -e) <(seq 100)
}

@test "an open transaction delays a split, and bad requests are rejected" {
        drmqctl topics create orders other
        run -1 drmqctl shards split 1 orders:1
        [[ $output == *'orders:1 is not on shard 1'* ]]
        run -2 drmqctl shards split 1
        run -2 drmqctl shards split 1 orders:x
        run ! drmqctl shards split 1 --cancel
        [[ $output == *'no split that can still be cancelled'* ]]

        open_transaction orders
        drmqctl shards split 1 orders
        drmqctl shards split 1 --cancel
        cluster_until 30 grep -q 'split of shard 1 .* was cancelled' "$cluster"/*/log
        drmqctl shards split 1 orders
        drmq-send other x
        shards_are orders '[1]'
        end_transaction
        cluster_until 60 shards_are orders '[2]'
        cluster_until 30 shows orders 'one two'
}

@test "packs that a child has inherited pass a scrub and a verification" {
        seq -f '%0500g' 6000 | drmq-send orders
        drmqctl shards split 1 orders
        cluster_until 60 n_ended 1
        drmqctl scrub start --wait
        cluster_wait_healthy
        cluster_kill 1 TERM
        drmqctl log verify "$(cluster_data 1)"
        diff <(drmq-recv --dir "$(cluster_data 1)" orders -e) <(seq -f '%0500g' 6000)
}
