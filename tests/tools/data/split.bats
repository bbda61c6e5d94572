#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Backups and offline tools on directories whose shards are from before, during and after a split.
# shellcheck disable=SC2154 # cluster.bash and bats set the variables

load ../../lib/drmq
load ../../lib/cluster

lines() { seq -f "$1-%0300.0f" "$2" "$3"; }
has_ended() { cat "$cluster"/*/log | grep -q 'split of shard .* is complete'; }
is_on() { [ "$(drmqctl topics describe moves --json "${@:2}" | jq '.partitions[0].shard')" = "$1" ]; }
has_local() { drmq-recv "$1" -e --dir "$(cluster_data 1)" 2>/dev/null | cmp -s - <(lines "$1" 1 "$2"); }
# keep NAME stops node 1, and copies its directory.
keep() {
        cluster_kill 1 TERM
        rm -r "$(cluster_data 1)/incoming"
        mkdir "$(cluster_data 1)/incoming"
        cp -a --sparse=always "$(cluster_data 1)" "$BATS_FILE_TMPDIR/$1"
        cluster_node_start 1
}

setup_file() {
        cluster_setup
        cluster_start 3 --set log.segment_size=1M --set log.clean_within=2s
        drmqctl balance pause
        for topic in moves stays; do
                drmqctl topics create "$topic"
                lines "$topic" 1 4000 | drmq-send "$topic" --compress none
        done
        drmq-recv moves -g workers -n 10 >/dev/null
        cluster_until 30 has_local stays 4000
        keep before
        cluster_wait_healthy

        # Without this directory, node 1 cannot create the child.
        lines moves 4001 4100 | drmq-send moves
        rm -r "$(cluster_data 1)/incoming"
        touch "$(cluster_data 1)/incoming"
        drmqctl shards split 1 moves
        cluster_until 60 is_on 2 --brokers "$(cluster_address 1)"
        lines stays 4001 4001 | drmq-send stays
        cluster_until 30 has_local stays 4001
        drmq-snapshot create --brokers "$(cluster_address 1)" --timeout 1s 2>"$BATS_FILE_TMPDIR/refusal" || true
        keep during
        [ ! -e "$BATS_FILE_TMPDIR/during/shard-2" ]

        lines moves 4101 4200 | drmq-send moves
        cluster_until 90 has_ended
        cluster_until 30 has_local moves 4200
        cluster_wait_healthy
        drmq-snapshot create --own-shards --to "$BATS_FILE_TMPDIR/online.tar" --brokers "$(cluster_address 1)"
        keep after
        cluster_teardown
}
teardown_file() { cluster_teardown; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() { [ -z "${name:-}" ] || [ ! -e "$(drmqd_dir "$name")/pid" ] || stop_drmqd "$name" KILL; }

# mix BASE [SHARD FROM]... makes the directory "data", and empties the place for the result, $to.
mix() {
        rm -rf data
        cp -a --sparse=always "$BATS_FILE_TMPDIR/$1" data
        for ((i = 2; i < $#; i += 2)); do
                rm -r "data/shard-${!i}"
                cp -a --sparse=always "$BATS_FILE_TMPDIR/${*:i+1:1}/shard-${!i}" data
        done
        name=result$BATS_TEST_NUMBER-$((++n_mixes))
        to=$(drmqd_dir "$name")/data
        mkdir -p "${to%/*}"
}

# serves MOVES STAYS: the result has these numbers of messages of each topic, keeps the group, and can be split again.
serves() {
        local on

        run_timeout drmqctl log verify "$to"
        expect 0
        drmq-recv moves -e --dir "$to" | cmp - <(lines moves 1 "$1")
        start_drmqd_as "$name" --set log.clean_within=2s
        export DRMQ_BROKERS=unix:${to%/*}/socket
        all_of moves | cmp - <(lines moves 1 "$1")
        all_of stays | cmp - <(lines stays 1 "$2")
        [ "$(timeout 30 drmq-recv moves -g workers -n 1)" = "$(lines moves 11 11)" ]
        on=$(drmqctl topics describe stays --json | jq '.partitions[0].shard')
        drmqctl shards split "$on" stays
        wait_until grep -q 'split of shard .* is complete' "${to%/*}/log"
        all_of stays | cmp - <(lines stays 1 "$2")
        stop_drmqd "$name" KILL
        name=
}

restore() {
        rm -f archive
        run_timeout drmq-snapshot create --dir data --to archive
        run_timeout drmq-snapshot restore archive --data-dir "$to"
}
salvage() { run_timeout drmqctl log salvage data --to "$to"; }
recover() {
        mv data "$to"
        run_timeout drmqctl node recover --data-dir "$to" --accept-loss
}

# Each row: the messages of both topics, whether something is reported as missing, and the arguments of mix.
check_mixes() {
        while read -r moves stays is_partial arguments <&4; do
                echo "$1 of $arguments"
                # shellcheck disable=SC2086
                mix $arguments
                "$1"
                if [ "$1" = recover ] || [ "$is_partial" = no ]; then expect 0; else expect 7; fi
                [ "$is_partial" = no ] || says 'lacks any later messages|may lack newer messages'
                serves "$moves" "$stays"
        done 4<<-EOF
		4200 4000 no after 0 before 1 before
		4200 4001 no after 0 during 1 during
		4100 4001 yes during
		4000 4000 yes before 0 after
	EOF
}

@test "a restore has each partition once, whichever side of a split each shard is from" { check_mixes restore; }
@test "so has a salvage" { check_mixes salvage; }
@test "so has a recovery" { check_mixes recover; }

@test "backups from before and after a split are restored together" {
        mix before
        drmq-snapshot create --dir data --to old.tar
        drmq-snapshot restore old.tar "$BATS_FILE_TMPDIR/online.tar" --data-dir "$to"
        serves 4200 4001
}

@test "a partition whose new shard is in no backup comes from an older backup of its old shard" {
        for state in before during; do
                mix "$state"
                drmq-snapshot create --dir data --to "$state.tar" || [ $? = 7 ]
        done
        mix before 0 after 1 after
        drmq-snapshot create --dir data --to new.tar || [ $? = 7 ]

        run_timeout drmq-snapshot restore before.tar new.tar --data-dir "$to"
        expect 0
        says 'come from before.tar'
        serves 4000 4001

        # The newest copy wins, although it has the partition only in its seed.
        mix before
        drmq-snapshot restore new.tar before.tar during.tar --data-dir "$to"
        serves 4100 4001
}

@test "a node that has yet to create the child takes no backup" {
        grep 'try again' "$BATS_FILE_TMPDIR/refusal"
}

@test "a child that shard 0 does not know and that no backup has is reported" {
        mix before 1 after
        restore
        expect 7
        says 'restored empty'
}

@test "drmq-recv --dir follows a partition to the child, or fails" {
        mix after 0 before
        drmq-recv moves stays -e --dir data | sort | cmp - <(lines moves 1 4200 && lines stays 1 4001)
        drmq-recv moves -e --dir data --from 4190 | cmp - <(lines moves 4191 4200)
        mix during 0 before
        run_timeout drmq-recv moves -e --dir data
        expect 1
        says 'has moved to shard 2'
}

@test "a running drmq-recv --dir prints each message once across splits" {
        name=live
        start_drmqd_as live --set log.clean_within=2s
        DRMQ_BROKERS=unix:$(drmqd_dir live)/socket
        export DRMQ_BROKERS
        lines moves 1 10 | drmq-send moves
        timeout 120 drmq-recv moves --dir "$(drmqd_dir live)/data" -n 30 >out 3>&- &
        reader=$!
        wait_until has_lines out 10
        for shard in 1 2; do
                wait_until drmqctl shards split "$shard" moves
                wait_until is_on $((shard + 1))
                lines moves "${shard}1" $((shard + 1))0 | drmq-send moves
        done
        wait "$reader"
        cmp out <(lines moves 1 30)
}
