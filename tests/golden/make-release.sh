#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2034 # it shares variables with the loaded files
#
# DRMQ_RELEASE=TREE tests/golden/make-release.sh: writes the fixtures of the release that is built in TREE. See releases/README.md.

load ../upgrade/state
load ../lib/sort

release=$(realpath "${DRMQ_RELEASE:?is the built tree of a release}")
level=$(highest_level "$release")
out=$BATS_TEST_DIRNAME/releases/$(version_of "$release")

setup() {
        PATH=$release/build/bin:$PATH
        node=n$BATS_TEST_NUMBER
        mkdir -p "$out" "$(drmqd_dir "$node")"
        echo "$level" >"$out/level"
        cd "$BATS_TEST_TMPDIR" || return
        # The fixtures are a year old from the start, so a test that depends on their age fails at once.
        LD_PRELOAD=$(preload earlier-clock)
        export LD_PRELOAD EARLIER_SECONDS=$((365 * 86400))
        cd "$(drmqd_dir "$node")" || return
        mkdir client
}

teardown() {
        end_transaction KILL
        stop_gateway
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
        cluster_teardown
}

needs_level() { ((level >= $1)) || skip "the release has no such state"; }

# fill PART...
fill() {
        printf '%s\n' "$@" >parts
        cd client || return
        start_gateway_for "$@"
        for_parts fill "$@"
        stop_gateway
        cd ..
        for_parts show "$@" >expected
}

# save NAME FILE...
save() {
        tar --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$(date +%s)" -c parts expected client "${@:2}" | zstd -q19f -o "$out/$1.tar.zst"
}

@test "killed, stopped, backups" {
        local options=()

        ((level < 7)) || options=(--set node.rack=r1)
        start_node "$node" "${options[@]}"
        # shellcheck disable=SC2046 # words
        fill $(parts_at "$level")
        own_shards=()
        [[ $(drmq-snapshot help create 2>&1) != *--own-shards* ]] || own_shards=(--own-shards)
        drmq-snapshot create "${own_shards[@]}" --to running.tar.zst
        ((level < 11)) || drmq-snapshot create --cluster --to cluster.tar.zst
        if ((level >= 8)); then
                drmqctl topics create open
                open_transaction open --transaction-timeout 15min
        fi
        ((level < 9)) || wait_until kill_with_journal "$node"
        ((level < 9)) || mv sent client
        stop_drmqd "$node" KILL
        end_transaction KILL
        save killed data

        start_node "$node" "${options[@]}"
        stop_drmqd "$node"
        save stopped data

        drmq-snapshot create --dir data --to stopped.tar.zst
        rm -f client/sent
        # The archives are compressed together, because they have much in common.
        zstd -qd --rm ./*.tar.zst
        save backups ./*.tar
}

@test "checkpoint-4" {
        start_node "$node" --set cluster.feature_level=2
        fill messages
        stop_drmqd "$node"
        checkpoints=(data/shard-1/checkpoint-*)
        (($(od -A n -t u1 -j 64 -N 1 "${checkpoints[-1]}") == 4))
        save checkpoint-4 data
}

@test "cluster" {
        cluster=$PWD
        cluster_setup
        # No test is given these ports by cluster_ports.
        cluster_ports() { seq 19001 19003; }
        cluster_start 3 --set log.segment_size=1M
        fill settings messages
        cluster_wait_healthy
        cluster_kill 3 TERM
        cluster_ask 1 2
        seq 1000 | drmq-send missed
        for i in 1 2; do cluster_kill "$i" TERM; done
        save cluster [123]/{data,options,port}
}

@test "batch" {
        needs_level 10
        start_node "$node"
        fill split batch
        stop_drmqd "$node" KILL
        save batch data
}

@test "bucket" {
        needs_level 8
        mkdir bucket
        start_node "$node" --set "cold.url=file://$PWD/bucket"
        drmqctl topics create events --local-retention 1s
        seq 100 | drmq-send events
        drmqctl cold flush --wait
        drmqctl clean --wait
        drmqctl cold flush --wait
        all_of events -f '%o %T %v\n' >expected
        stop_drmqd "$node"
        touch parts
        save bucket data bucket
}

has_adopted() { compgen -G 'data/shard-1/*.seg' >/dev/null; }

@test "adopted" {
        needs_level 12
        options=(--set log.checkpoint_size=1M)
        ((level < 13)) || options+=(--set log.sort=no)
        start_node "$node" "${options[@]}"
        drmqctl topics create t --partitions 50 --retention 30d
        for ((i = 0; i < 10000; i += 1000)); do send_scattered t $((i + 1)) $((i + 1000)); done
        wait_until has_adopted
        all_of t | LC_ALL=C sort | sha256sum >expected
        stop_drmqd "$node"
        touch parts
        save adopted data
}

@test "outbox" {
        needs_level 11
        top=$BATS_TEST_DIRNAME/../..
        # PostgreSQL runs as another user, who cannot read the preloaded library.
        env -u LD_PRELOAD PYTHONPATH="$release/clients/python:$top/tests/lib" \
                "$top/build/clients/venv/bin/python" -B "$top/tests/upgrade/outbox.py" make "$level" 3>&-
        touch parts
        save outbox postgres.sql sqlite.sql
}
