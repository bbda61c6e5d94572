#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster and upgrade.bash set them
#
# A three-node cluster of the release is upgraded one node at a time, while released tools send and consume.

load ../lib/drmq
load ../lib/cluster
load upgrade

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        kill -KILL ${worker:+"$worker"} 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
}

runs_from() { # NODE BUILD
        [ "/proc/$(cluster_pid "$1")/exe" -ef "$2/bin/drmqd" ]
}

lead_from() { # NODE
        local shard

        for shard in 0 1; do
                cluster_until 20 drmqctl transfer-leader "$shard" --to "$1"
        done
        cluster_wait_acked 2000
}

has_consumed() { # N
        [ "$(sort -nu consumed | head -n "$1" | tail -n 1)" = "$1" ]
}

@test "a rolling upgrade under load fails no send and loses no message" {
        # With a secret, upgraded nodes encrypt their links, and use the old handshake with nodes of the first release.
        (umask 077 && echo 'the secret of this cluster' >secret)
        old cluster_start 3 --set "cluster.secret_file=$PWD/secret"
        old drmqctl topics create numbers
        old cluster_load_start numbers --rate 5000
        "$DRMQ_RELEASE/build/bin/drmq-recv" numbers -g workers >consumed 3>&- &
        worker=$!

        for node in 1 2 3; do
                # Each node is stopped as a leader, so that the release hands over to the current build.
                lead_from "$node"
                runs_from "$node" "$DRMQ_RELEASE/build"
                run ! grep "All nodes support feature level $current_level" "$cluster"/[123]/log
                drmqctl node ok-to-stop "$node" --wait
                cluster_kill "$node" TERM
                run -1 drmqctl node ok-to-stop $((node % 3 + 1))
                cluster_node_start "$node"
                cluster_wait_healthy 60
                cluster_until 20 curl -sSf --noproxy '*' "http://$(cluster_address "$node")/ready"
                runs_from "$node" "$DRMQ_BUILD"

                # Both versions lead the mixed cluster in turn: this node now, and a released one in the next round.
                lead_from "$node"
        done

        # The sender exits with 0 only if every message was acknowledged.
        cluster_load_stop
        cluster_check_numbers numbers "$(cluster_acked)"
        cluster_until 60 has_consumed "$(cluster_acked)"

        for node in 1 2; do grep "Node $node .* is connected over an encrypted link" "$cluster/3/log"; done
        cluster_until 20 grep -q "All nodes support feature level $current_level" "$cluster"/[123]/log
        drmqctl topics create later
        cluster_until 20 drmqctl -b "$(cluster_address 1)" topics describe later
        cluster_add_node 4
        old cluster_node_start 4 --join "$(cluster_address 1)" --set "cluster.secret_file=$PWD/secret"
        if [ "$release_level" -lt 7 ]; then
                cluster_until 20 grep 'Node 4 .* cannot encrypt its links' "$cluster/1/log"
        else
                cluster_until 20 grep 'feature levels .* no level in common' "$cluster/4/log"
                [ "$(drmqctl nodes | wc -l)" -eq 3 ]
        fi
}
