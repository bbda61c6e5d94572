#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Full load, and nothing goes wrong: then nobody has a reason to elect anybody.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume

setup() { cluster_setup; }
teardown() {
        kill -KILL ${sender:+"$sender"} ${reader:+"$reader"} 2>/dev/null || true
        cluster_teardown
}

# Terms of every shard, as each node knows them: an election makes one higher. And what began elections, as the nodes count.
elections() {
        local i

        for i in $(cluster_live); do
                timeout 20 drmqctl -b "$(cluster_address "$i")" leader --json --timeout 15s >"$cluster/$i/leader" || return
                jq -r '"shard \(.shard) term \(.term)"' "$cluster/$i/leader"
                timeout 20 drmqctl -b "$(cluster_address "$i")" metrics --timeout 15s >"$cluster/$i/metrics" || return
                sed -n "s/^drmq_elections_total/node $i /p" "$cluster/$i/metrics"
        done
}

has_a_million() { [ "$(drmqctl offsets load --json | jq -r .offset)" -gt 1000000 ]; }

@test "full load, written, read and retained, makes no election" {
        cluster_start 3 --set log.max_bytes=2G
        cluster_keep_leaders 0 1
        elections >"$cluster/before"
        grep -q 'shard 1 term' "$cluster/before"
        grep -q 'cause=' "$cluster/before"
        line=$(head -c 100 /dev/zero | tr '\0' x)
        yes "$line" 2>/dev/null | drmq-send load --timeout 60s 2>"$cluster/send.log" 3>&- &
        sender=$!
        drmq-recv load --from end >/dev/null 2>"$cluster/recv.log" 3>&- &
        reader=$!
        let_time_pass "$(volume 8 60)" 'several election timeouts under load'
        cluster_until 60 has_a_million
        stop_sender "$sender" "$cluster/send.log"
        echo "# $(drmqctl offsets load --json | jq -r .offset) messages" >&3
        cluster_wait_healthy 60
        elections >"$cluster/after"
        diff "$cluster/before" "$cluster/after"
}
