#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# The disk of one node of three takes seconds for each sync: it delays no heartbeat. A leader that has it hands over, a
# follower only falls behind; whoever sends notices next to nothing, and nothing is lost.

load ../lib/drmq
load ../lib/cluster
topic=numbers

setup_file() {
        cc -shared -fPIC -O2 -D_GNU_SOURCE -o "$BATS_FILE_TMPDIR/slow-sync.so" \
                "$BATS_TEST_DIRNAME/../preload/slow-sync.c"
        # Each node looks for a file of its own.
        export CLUSTER_DRMQD=$BATS_FILE_TMPDIR/drmqd
        cat >"$CLUSTER_DRMQD" <<-END
		#!/bin/sh
		LD_PRELOAD=$BATS_FILE_TMPDIR/slow-sync.so SLOW_SYNC=\$XDG_RUNTIME_DIR/slow exec drmqd "\$@"
	END
        chmod +x "$CLUSTER_DRMQD"
}
setup() {
        cluster_setup
        cluster_start 3
        cluster_keep_leaders 1
        drmqctl topics create "$topic"
        cluster_load_start "$topic" --rate 10000
        cluster_wait_acked 5000
}
teardown() {
        rm -f "$cluster"/*/slow
        cluster_load_kill
        cluster_teardown
        for i in 1 2 3; do rm -rf "$(cluster_data "$i")"; done
}

# In memory, where syncs are so quick that a node that is alone does them on its loop: until they are slow.
cluster_data() { echo "/dev/shm/$(cluster_name "$1")"; }

slow() { echo "$2" >"$cluster/$1/slow.new" && mv "$cluster/$1/slow.new" "$cluster/$1/slow"; } # NODE MILLISECONDS
quick() { rm "$cluster/$1/slow"; }

# The sum of a metric of all nodes, where the filter selects.
metric() { # JQ
        local i

        for i in 1 2 3; do
                timeout 10 drmqctl -b "$(cluster_address "$i")" metrics --json
        done | jq -s "[.[] | select($1) | .value] | add // 0"
}
elections() { metric '.name == "drmq_elections_total" and .labels.shard == "1"'; }
silences() { metric '.name == "drmq_elections_total" and .labels.shard == "1" and .labels.cause != "transfer"'; }
links() { metric '.name == "drmq_links_total"'; }

settle() {
        cluster_wait_healthy 60
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)"
}

@test "a leader whose disk takes 5 seconds hands over, and delays no heartbeat" {
        leader=$(cluster_leader 1)
        links=$(links) silences=$(silences)
        slow "$leader" 5000
        cluster_wait_leader 1 "$leader"
        cluster_wait_acked 30000 20
        # It was asked to, by who led: nobody waited in silence, and no connection ended.
        [ "$(silences)" = "$silences" ]
        [ "$(links)" = "$links" ]
        # It only falls behind.
        cluster_until 20 lags "$leader"
        quick "$leader"
        settle
        [ "$(links)" = "$links" ]
}

@test "a follower whose disk takes 5 seconds falls behind, and nobody waits for it" {
        follower=$(cluster_follower 1)
        elections=$(elections) links=$(links)
        slow "$follower" 5000
        cluster_until 20 lags "$follower"
        cluster_wait_acked 50000 20
        [ "$(elections)" = "$elections" ]
        [ "$(links)" = "$links" ]
        quick "$follower"
        settle
        [ "$(elections)" = "$elections" ]
}
lags() { # NODE
        timeout 5 drmqctl shards --json --timeout 2s | jq -se "any(.[]; .shard == 1 and .node == $1 and .lag_entries > 0 and .lag_usec > 2000000)"
}
