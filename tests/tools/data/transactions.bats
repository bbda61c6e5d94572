#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The offline tools on directories with committed, aborted and open transactions (tests/golden/make-transactions.sh).

load ../../lib/drmq

golden=$BATS_TEST_DIRNAME/../../golden/transactions

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        mkdir "$(drmqd_dir "$node")"
        for state in early killed stopped; do
                mkdir $state
                tar -C $state --strip-components=1 -xzf "$golden/$state.tar.gz"
        done
}

teardown() {
        [ -z "${reader-}" ] || kill "$reader" 2>/dev/null || true
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node"
}

serve() {
        start_drmqd_as "$node"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
}

values() { timeout 60 drmq-recv t -e -f '%p%v\n' "$@" | sort | xargs; }
ended='0first 0plain 0second 1first 1second'

@test "--dir hides aborted messages and stops at an open transaction" {
        for state in killed stopped; do
                drmqctl log verify $state
                [ "$(values --dir $state 2>stderr)" = '0first 0second 1first 1second' ]
                grep 't/0 was read up to offset 6, where a transaction is open' stderr
        done
}

@test "log dump labels batches and describes every operation" {
        drmqctl log dump killed >entries
        for text in ' committed' ' aborted' ' open ' commit-marker abort-marker 'ids of slot' 'of bank: committing' \
                'commit transaction' 'copier at t/0 3 if producer'; do
                grep -q -- "$text" entries
        done
        run ! grep unknown entries
}

@test "a reader that follows a directory continues when the transaction has timed out" {
        mv stopped "$data"
        drmq-recv t --dir "$data" --from beginning -f '%p%v\n' >followed 3>&- &
        reader=$!
        wait_until has_lines followed 4
        serve
        wait_until has_lines followed 5
        [ "$(sort followed | xargs)" = "$ended" ]
        [ "$(values)" = "$ended" ]
}

@test "restore and salvage abort the open transaction and its offset" {
        drmq-snapshot create --dir killed --to backup.tar.zst
        for command in "drmq-snapshot restore backup.tar.zst --data-dir" "drmqctl log salvage killed --to"; do
                # shellcheck disable=SC2086 # a list of words
                run_timeout $command "$data"
                expect 0
                says 'Aborted the open transaction of "bank"'
                drmqctl log verify "$data"
                [ "$(values --dir "$data")" = "$ended" ]
                serve
                [ "$(values)" = "$ended" ]
                [ "$(drmq-recv t -e --partition 0 --single -g copier -f '%o\n' | xargs)" = '2 7' ]
                drmqctl topics describe t --json | jq -e '[.partitions[].live_messages] == [3, 2]'
                stop_drmqd "$node"
                rm -r "$data"
        done
}

@test "restore and salvage report a transaction that only one shard has" {
        for shard in 1 2; do
                cp -a stopped split
                rm -r split/shard-$shard
                cp -a early/shard-$shard split
                drmq-snapshot create --dir split --to $shard.tar.zst
                run_timeout drmq-snapshot restore $shard.tar.zst --data-dir restored
                expect 7
                says 'transaction of "bank" may be only partly present'
                drmq-snapshot restore $shard.tar.zst --data-dir accepted --accept-split
                run_timeout drmqctl log salvage split --to salvaged
                expect 7
                says 'partly present'
                rm -r split restored accepted salvaged
        done
}

@test "restore reports a split transaction whose id has been forgotten" {
        serve
        drmqctl shards add
        drmqctl topics create t --partitions 2
        seq 20 | sed 's/.*/&:before/' | drmq-send t -K : --atomic
        stop_drmqd "$node"
        cp -a "$data" before
        serve
        seq 20 | sed 's/.*/&:split/' | drmq-send t -K : --atomic
        prints_nothing drmqctl transactions list
        stop_drmqd "$node"

        drmq-snapshot create --dir "$data" --to whole.tar.zst
        drmq-snapshot restore whole.tar.zst --data-dir whole
        for shard in 1 2; do
                cp -a "$data" split
                rm -r split/shard-$shard
                cp -a before/shard-$shard split
                drmq-snapshot create --dir split --to $shard.tar.zst
                run_timeout drmq-snapshot restore $shard.tar.zst --data-dir restored
                expect 7
                says 'may be only partly present'
                rm -rf split restored
        done
}

# damage_entry DIR TEXT overwrites the last occurrence of TEXT in the last segment of each data shard.
damage_entry() {
        local shard files position

        for shard in 1 2; do
                files=("$1/shard-$shard"/*.log)
                position=$(grep -abo "$2" "${files[-1]}" | tail -n 1 | cut -d: -f1)
                printf X | dd of="${files[-1]}" bs=1 seek="$position" conv=notrunc status=none
        done
}

@test "a lost entry makes no aborted or open message visible" {
        damage_entry killed bank
        run_timeout drmq-recv t -e --dir killed
        expect 1
        [[ $output != *aborted* && $output != *open* ]]
        run_timeout drmqctl log salvage killed --to salvaged
        expect 7
        [ "$(values --dir salvaged)" = "$ended" ]
        run_timeout drmqctl log accept-loss killed --yes
        expect 0
        drmqctl log dump killed 2>/dev/null | grep 'forget transactional id bank'
        [ "$(values --dir killed)" = "$ended" ]
}
