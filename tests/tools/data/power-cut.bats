#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The offline tools see a directory after a power failure as the node's next start does.

bats_require_minimum_version 1.5.0
load ../../lib/drmq

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        segment=$data/shard-1/00000000000000000001.log
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
        cd "$BATS_TEST_TMPDIR" || return

        start_drmqd_as "$node" --set log.sector_size=4096
        for message in one two three; do drmq-send t "$message"; done
        stop_drmqd "$node" KILL
        # The last message's write ends at $end, and the empty group that names it as committed is lost.
        end=$(($(grep -abo three "$segment" | cut -d : -f 1) / 4096 * 4096 + 4096))
        zero "$segment" "$end" 8
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
}

zero() { # FILE POSITION SECTORS
        dd if=/dev/zero of="$1" bs=512 seek=$(($2 / 512)) count="$3" conv=notrunc status=none
}

all_agree_on() { # MESSAGES
        cp -a "$data" before
        drmqctl log verify "$data"
        drmqctl log dump "$data"
        drmqctl log dump "$data" --groups
        drmqctl log salvage "$data" --to salvaged
        drmq-recv t -e --dir "$data" >messages
        [ "$(xargs <messages)" = "$1" ]
        diff -r before "$data"

        cp -a before recovered
        drmqctl node recover --data-dir recovered --accept-loss
        drmq-snapshot create --dir before --to backup.tar.zst
        drmq-snapshot restore backup.tar.zst --data-dir restored
        for dir in salvaged recovered restored; do
                drmq-recv t -e --dir "$dir" | cmp - messages
        done
        start_drmqd_as "$node"
        drmq-recv t -e | cmp - messages
}

@test "an acknowledged message is read although no file names it as committed" {
        all_agree_on 'one two three'
}

@test "a padded write with a hole is incomplete, not corrupt" {
        zero "$segment" $((end - 1024)) 1
        run -0 drmqctl log verify "$data"
        [[ $output = *"incomplete write"* ]]
        all_agree_on 'one two'
}

@test "a destroyed copy of the node file or of a hard state is incomplete, not corrupt" {
        zero "$data/node" 0 8
        zero "$data/shard-1/hardstate" 4096 8
        run -0 drmqctl log verify "$data"
        [ "$(grep -c 'incomplete write of one copy' <<<"$output")" -eq 2 ]
        all_agree_on 'one two three'
}
