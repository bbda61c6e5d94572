#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster and upgrade.bash set them
#
# A three-node cluster of the release is upgraded and downgraded one node at a time, while released tools send and consume.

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

start_under_load() { # [OPTION]...
        (umask 077 && echo 'the secret of this cluster' >secret)
        old cluster_start 3 --set "cluster.secret_file=$PWD/secret" "$@"
        old drmqctl topics create numbers
        old cluster_load_start numbers --rate 5000
        "$DRMQ_RELEASE/build/bin/drmq-recv" numbers -g workers >consumed 3>&- &
        worker=$!
}

# roll FROM TO: replaces the daemon of one build by that of another on each node.
roll() {
        local node

        for node in 1 2 3; do
                # Each node is stopped as a leader, so that one version hands over to the other.
                lead_from "$node"
                runs_from "$node" "$1"
                is_at_level "$release_level"
                drmqctl node ok-to-stop "$node" --wait
                cluster_kill "$node" TERM
                run -1 drmqctl node ok-to-stop $((node % 3 + 1))
                CLUSTER_DRMQD=$2/bin/drmqd cluster_node_start "$node"
                cluster_wait_healthy 60
                cluster_until 20 curl -sSf --noproxy '*' "http://$(cluster_address "$node")/ready"
                runs_from "$node" "$2"

                # Both versions lead the mixed cluster in turn: this node now, and one of the other version in the next round.
                lead_from "$node"
        done
}

nothing_is_lost() {
        # The sender exits with 0 only if every message was acknowledged.
        cluster_load_stop
        cluster_check_numbers numbers "$(cluster_acked)"
        cluster_until 60 has_consumed "$(cluster_acked)"
}

@test "a rolling upgrade under load fails no send and loses no message" {
        start_under_load
        roll "$DRMQ_RELEASE/build" "$DRMQ_BUILD"
        nothing_is_lost

        for node in 1 2; do grep "Node $node .* is connected over an encrypted link" "$cluster/3/log"; done
        cluster_until 20 is_at_level "$current_level"
        drmqctl topics create later
        cluster_until 20 drmqctl -b "$(cluster_address 1)" topics describe later

        # A node of the release can join only if the feature level is still its own.
        cluster_add_node 4
        old cluster_node_start 4 --join "$(cluster_address 1)" --set "cluster.secret_file=$PWD/secret"
        if ((current_level > release_level)); then
                cluster_until 20 grep 'feature levels .* no level in common' "$cluster/4/log"
                [ "$(drmqctl nodes | wc -l)" -eq 3 ]
        else
                drmqctl node add 4 "$(cluster_address 4)"
                cluster_wait_healthy 60
                [ "$(drmqctl nodes | wc -l)" -eq 4 ]
        fi
}

@test "so does a rolling downgrade, while the feature level is pinned" {
        start_under_load --set "cluster.feature_level=$release_level"
        roll "$DRMQ_RELEASE/build" "$DRMQ_BUILD"
        roll "$DRMQ_BUILD" "$DRMQ_RELEASE/build"
        nothing_is_lost
}

has_everything() { old drmq-recv numbers -e --dir "$(cluster_data 3)" 2>/dev/null | cmp -s - <(seq 300000); }

@test "a released node is repaired and caught up by upgraded nodes" {
        old cluster_start 3 --set log.segment_size=1M --set limits.tail_bytes=1M
        for node in 1 2; do
                cluster_kill "$node" TERM
                cluster_node_start "$node"
                cluster_wait_healthy 60
        done
        drmqctl topics create numbers marked
        # Files are sent only from a log with four closed segments. One command could make batches larger than a segment.
        seq 300000 | split -l 15000 --filter 'drmq-send numbers'
        for value in before needle after; do drmq-send marked "$value"; done
        cluster_wait_healthy 60

        # One corrupt entry is fetched from another replica.
        cluster_kill 3
        file=$(grep -l needle "$(cluster_data 3)"/shard-1/*.log)
        printf rot | dd of="$file" bs=1 seek="$(grep -abo needle "$file" | cut -d : -f 1)" conv=notrunc status=none
        old cluster_node_start 3
        cluster_until 60 grep -q needle "$file"

        # An empty node receives the files.
        cluster_kill 3
        cluster_wipe 3
        old cluster_node_start 3
        cluster_until 60 has_everything
        cluster_until 60 grep -qi 'shard 1\b.*installed' "$(cluster_node_dir 3)/log"
        runs_from 3 "$DRMQ_RELEASE/build"
        cluster_kill 3 TERM
        old drmqctl log verify "$(cluster_data 3)"
}
