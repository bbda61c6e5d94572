#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers, and by run in the shell of each test
#
# The log of shard 0 is truncated, and everything that reads it starts from a checkpoint.

load ../lib/drmq
load ../lib/access
load ../lib/cluster

small=(--set log.checkpoint_size=1M)

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        cluster_setup
        data=$(cluster_data 1)
}

teardown() {
        [ -z "${reader-}" ] || kill -KILL "$reader"
        cluster_teardown
}

# Writes more than log.checkpoint_size to shard 0.
inflate() { seq -f "%0240g-$1" 4500 | xargs drmqctl topics create >/dev/null; }

# A snapshot closes the segment.
churn() { # NODE
        inflate $((++n_changes)) &&
                drmq-snapshot create --own-shards -b "$(cluster_address "$1")" --to "scratch-$n_changes"
}

is_gone_after_churn() { churn "$1" && [ ! -e "$2" ]; }

# Changes the metadata until all current segments of shard 0 have left this node.
outgrow() { # NODE
        local segments=("$(cluster_data "$1")"/shard-0/*.log)

        cluster_until 20 is_gone_after_churn "$1" "${segments[-1]}"
}

metadata() {
        drmqctl users list --json
        drmqctl acl list --json
}

fill() {
        add_user anna
        drmqctl acl allow anna read --topic numbers
        seq 100 | drmq-send numbers
        metadata >before
}

is_intact() { # NODE
        metadata | diff before -
        TCP=$(cluster_address "$1") as anna drmq-recv numbers -e | diff <(seq 100) -
}

@test "a truncated shard 0 survives a crash, a restore, a salvage, a recovery and a corrupt checkpoint" {
        local step checkpoints

        cluster_start 1 "${small[@]}"
        fill
        for step in crash restore salvage recover checkpoint; do
                outgrow 1
                [ "$step" != restore ] || drmq-snapshot create --to backup
                if [ "$step" = crash ]; then cluster_kill 1; else cluster_kill 1 TERM; fi
                drmqctl log verify "$data"
                drmq-recv --dir "$data" numbers -e | diff <(seq 100) -
                case $step in
                restore)
                        cluster_wipe 1
                        drmq-snapshot restore backup --data-dir "$data"
                        ;;
                salvage)
                        mv "$data" old
                        drmqctl log salvage old --to "$data"
                        ;;
                recover) drmqctl node recover --data-dir "$data" --accept-loss ;;
                checkpoint)
                        checkpoints=("$data"/shard-0/checkpoint-*)
                        truncate -s -1 "${checkpoints[-1]}"
                        ;;
                esac
                cluster_node_start 1
                cluster_wait_healthy
                is_intact 1
        done
}

@test "absent, wiped and new nodes receive a truncated shard 0" {
        local node

        (umask 077 && echo a-secret-for-four-nodes >secret)
        small+=(--set "cluster.secret_file=$PWD/secret")
        cluster_start 3 "${small[@]}"
        cluster_kill 3 TERM
        cluster_ask 1 2
        fill
        # A leader keeps entries for an absent node, so each node truncates as a follower.
        for node in 1 2; do
                cluster_until 20 drmqctl transfer-leader 0 --to $((3 - node))
                outgrow "$node"
        done
        cluster_node_start 3
        cluster_wait_healthy

        cluster_kill 2
        cluster_wipe 2
        cluster_node_start 2
        cluster_wait_healthy

        cluster_add_node 4
        drmqctl node add 4 "$(cluster_address 4)"
        cluster_node_start 4 --join "$(cluster_address 1)" "${small[@]}"
        cluster_wait_healthy

        for node in 2 3 4; do
                grep 'Shard 0 finished catch-up.*files installed' "$cluster/$node/log"
                is_intact "$node"
        done
        cluster_until 20 drmqctl transfer-leader 0 --to 3
        is_intact 3
}

@test "a reader of the directory finds a topic whose entry was truncated while it was stopped" {
        cluster_start 1 "${small[@]}"
        drmq-send early first
        drmq-recv --dir "$data" early late --from beginning >out 3>&- &
        reader=$!
        cluster_until 20 grep first out
        kill -STOP "$reader"
        outgrow 1
        drmq-send late second
        outgrow 1
        kill -CONT "$reader"
        cluster_until 10 grep second out
}

@test "without its checkpoints, a truncated shard 0 is reported as corrupt and the messages are kept" {
        local dir

        cluster_start 1 "${small[@]}"
        fill
        outgrow 1
        cluster_kill 1 TERM
        rm "$data"/shard-0/checkpoint-*
        cp -a "$data" damaged

        : >"$cluster/1/log"
        cluster_node_start 1
        cluster_until 20 grep 'is serving' "$cluster/1/log"
        run ! drmqctl topics list --timeout 1s
        cluster_kill 1 TERM

        run_timeout drmqctl log salvage "$data" --to salvaged
        expect 7
        says 'starts closed'
        run_timeout drmqctl log accept-loss "$data" --yes
        expect 0
        says 'starts closed'
        for dir in salvaged "$data"; do
                drmq-recv --dir "$dir" lost.1 -e | diff <(seq 100) -
        done
        run ! drmqctl log verify damaged
}
