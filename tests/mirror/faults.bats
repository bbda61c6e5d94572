#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Two clusters of three nodes under load, with two mirrors at once.

load ../lib/drmq
load ../lib/cluster
load ../lib/mirror

# side NAME: the cluster helpers work on that cluster from now on.
side() {
        cluster=$BATS_TEST_TMPDIR/$1
        cluster_setup
        [ ! -e "$cluster/1" ] || cluster_ask
}

setup() { cd "$BATS_TEST_TMPDIR"; }
teardown() {
        stop_followers
        cluster_load_kill
        side a
        cluster_teardown
        side b
        cluster_teardown
}

target_end() { b drmqctl topics describe "$topic" --json | jq '.partitions[0].next_offset'; }
has_passed() { [ "$(target_end)" -gt "$1" ] 2>/dev/null; }
keeps_copying() { wait_until has_passed $(($(target_end) + 500)); }
kill_leader() { cluster_kill "$(cluster_leader "$(drmqctl topics describe "$topic" --json | jq '.partitions[0].shard')")"; }

@test "nothing is lost or doubled when the mirrors and the leaders of both sides are killed" {
        side b
        cluster_start 3
        B=$DRMQ_BROKERS
        side a
        cluster_start 3
        A=$DRMQ_BROKERS
        drmqctl topics create "$topic"
        cluster_load_start "$topic" --rate 5000/s
        follow
        follow
        wait_until has_passed 0
        keeps_copying

        stop_followers
        follow
        follow
        keeps_copying
        kill_leader
        keeps_copying
        side b
        kill_leader
        keeps_copying
        mirror --check
        expect 0

        side a
        cluster_load_stop
        b drmqctl mirrors promote "$topic" --timeout 30s
        is_copied || { echo 'Not what was acknowledged: the sides differ' >&2 && false; }
        side b
        cluster_check_prefix "$topic" "$(wc -l <a/acked)"
        run ! grep stopped log
}
