#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --ordered --to and drmq-send --atomic on three nodes and two data shards, while processes are killed.
# shellcheck disable=SC2016 # commands are expanded by the worker's shell

load ../../lib/drmq
load ../../lib/cluster
load ../../lib/volume

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        # shellcheck disable=SC2034 # for lib/cluster.bash
        cluster=$BATS_TEST_TMPDIR/cluster
        cluster_setup
        cluster_start 3
        drmqctl shards add --replicas 3
        workers=()
}

teardown() {
        kill -KILL "${workers[@]}" 2>/dev/null || true
        cluster_teardown
}

start_worker() {
        drmq-recv in -g copy --ordered --lease 2s -P 2 --to out --exec 'read -r n; echo "$n"' 2>>workers.log 3>&- &
        workers+=($!)
}

copied() { all_of out 2>/dev/null | wc -l; }
has_copied() { [ "$(copied)" -ge "$1" ]; }
lag_is_zero() { [ "$(drmqctl groups list --json | jq -s 'map(.lag) | add')" = 0 ]; }

@test "each input gives one output, in order, although workers and leaders are killed" {
        local rounds n leader

        rounds=$(volume 2 10)
        n=$((rounds * 400))
        drmqctl topics create in --partitions 4
        drmqctl topics create out --partitions 4
        seq "$n" | sed 's/.*/&:&/' | drmq-send in -K : --atomic

        start_worker
        for round in $(seq "$rounds"); do
                start_worker
                wait_until has_copied $((round * 400 - 350))
                kill -KILL "${workers[round - 1]}"
                leader=$(cluster_leader $((round % 2 + 1)))
                cluster_kill "$leader"
                wait_until has_copied $((round * 400 - 200))
                cluster_node_start "$leader"
                cluster_wait_healthy
        done
        wait_until lag_is_zero
        wait_until has_copied "$n"
        cat workers.log
        diff <(all_of in -f '%p %k %v\n' | sort -s -n -k 1,1) <(all_of out -f '%p %k %v\n' | sort -s -n -k 1,1)
}
