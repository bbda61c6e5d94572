#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The commit journal in the daemon and the tools. In the fixtures, only the journal has the messages of the topic "last".
# The fixture "journal" has the plain format, and "journal-stamps" the stamped one.

bats_require_minimum_version 1.5.0
load ../../lib/drmq

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
        cd "$BATS_TEST_TMPDIR" || return
        mkdir -p "$(drmqd_dir "$node")"
        tar -xzf "$BATS_TEST_DIRNAME/../../golden/journal/cut.tar.gz"
}

teardown() {
        [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL
}

has_all() { # [OPTION]...
        [ "$(drmq-recv last -e "$@" | xargs)" = "needle-1 needle-2 needle-3" ]
}

use_fixture() { # NAME
        rm -rf data salvaged "$data"
        tar -xzf "$BATS_TEST_DIRNAME/../../golden/$1/cut.tar.gz"
}

needle() { grep -abo needle-3 data/journal | tail -n 1 | cut -d : -f 1; }

overwrite() { dd of=data/journal bs=1 seek="$1" conv=notrunc status=none; } # POSITION

# The position of the newest record.
newest() {
        perl -0777 -ne 'for ($p = 8192; $p < length; $p += 4096) { ($m, $s) = unpack "x4 a4 Q<", substr $_, $p, 16;
                ($max, $at) = ($s, $p) if $m eq "DRJR" && $s >= $max } print $at' data/journal
}

is_rejected() { # WORDS
        run -1 drmqctl log verify data
        [[ $output = *"newest messages may be lost"*"$1"* ]]
        run ! drmq-recv last -e --dir data
        [[ $output = *data/journal* ]]
        run ! timeout 60 drmqd --data-dir data --port 0 --listen "$DRMQ_BROKERS"
        [[ $output = *"data/journal $1"*"drmqctl log salvage"* ]]
}

syncs_after_load() {
        drmq-bench send load --in-flight 1 -n 400 >/dev/null
        drmqctl metrics | awk '$1 == "drmq_journal_syncs_total" { print $2 }'
}

@test "a start replays the journal" {
        run -1 grep -rq needle data/shard-1
        mv data "$data"
        start_drmqd_as "$node"
        has_all
        [ ! -e "$data/journal" ]
}

@test "reading, verifying and salvaging see the journal, and change nothing" {
        cp -a data before
        has_all --dir data
        drmqctl log verify data
        drmqctl log salvage data --to salvaged
        has_all --dir salvaged
        diff -r data before
}

@test "a backup of the directory includes what is in the journal" {
        drmq-snapshot create --dir data --to backup.tar.zst
        drmq-snapshot restore backup.tar.zst --data-dir restored
        has_all --dir restored
}

@test "an unreadable or missing journal is reported, and the rest can be salvaged" {
        for how in 'truncate -s 0' rm; do
                $how data/journal
                run ! drmq-recv last -e --dir data
                [[ $output = *data/journal*"drmqctl log salvage"* ]]
                run ! timeout 60 drmqd --data-dir data --port 0 --listen "$DRMQ_BROKERS"
                [[ $output = *data/journal*"drmqctl log salvage"* ]]
                run ! drmqctl log verify data
                [[ $output = *"commit journal is corrupt or missing"* ]]
                run ! drmqctl log salvage data --to "salvaged by $how"
                [[ $output = *"may lack the newest messages"* ]]
                [ "$(drmq-recv load -e --dir "salvaged by $how" -f '%o\n' | wc -l)" -gt 256 ]
        done
        mv "salvaged by rm" "$data"
        start_drmqd_as "$node"
        echo more | drmq-send load
}

@test "a stamped journal is read and replayed" {
        use_fixture journal-stamps
        run -1 grep -rq needle-1 data/shard-1
        has_all --dir data
        drmqctl log verify data
        mv data "$data"
        start_drmqd_as "$node"
        has_all
}

@test "a flipped bit in the newest record is reported and corrected" {
        for fixture in journal journal-stamps; do
                use_fixture "$fixture"
                printf E | overwrite $(($(newest) + 4))
                [ "$fixture" = journal ] || printf rotten | overwrite "$(needle)"
                run -1 drmqctl log verify data
                [[ $output = *"newest record can be read"* ]]
                has_all --dir data
                mv data "$data"
                start_drmqd_as "$node"
                has_all
                stop_drmqd "$node"
                grep -q 'commit journal .* Check the disk' "$(drmqd_dir "$node")/log"
                drmqctl log verify "$data"
        done
}

@test "a journal that is cut short is reported, and salvage keeps its intact records" {
        for fixture in journal journal-stamps; do
                use_fixture "$fixture"
                truncate -s $(($(needle) / 4096 * 4096)) data/journal
                is_rejected 'is cut short'
                run -7 drmqctl log salvage data --to salvaged
                [ "$(drmq-recv last -e --dir salvaged | xargs)" = "needle-1 needle-2" ]
        done
}

@test "a journal that is garbled, zeroed or another one is reported" {
        use_fixture journal-stamps
        yes | head -c 4096 | overwrite "$(newest)"
        is_rejected 'has a corrupt newest record'

        use_fixture journal-stamps
        dd if=/dev/zero of=data/journal bs=4096 seek=2 count=256 conv=notrunc status=none
        is_rejected 'is partly zeroed'

        tar -xzf "$BATS_TEST_DIRNAME/../../golden/journal/cut.tar.gz" data/journal
        is_rejected 'is from another time'
}

@test "the journal completes a shortened segment, and what it lacks is corruption" {
        segment=data/shard-1/00000000000000000254.log # the journal has all from 48K on
        truncate -s 48K "$segment"
        has_all --dir data
        drmqctl log verify data
        cp -a data "$data"
        start_drmqd_as "$node"
        has_all
        echo more | drmq-send load
        stop_drmqd "$node"
        drmqctl log verify "$data"

        truncate -s 16K "$segment"
        run -7 drmqctl log salvage data --to salvaged
        has_all --dir salvaged
        rm -r "$data"
        mv data "$data"
        run ! drmqctl log verify "$data"
        run drmqctl log accept-loss "$data" --yes
        start_drmqd_as "$node"
        has_all
}

@test "a busy node uses the journal, and a clean stop removes it" {
        start_drmqd_as "$node"
        for _ in {1..20}; do
                n=$(syncs_after_load)
                [ "$n" = 0 ] || break
        done
        [ "$n" -gt 0 ]
        stop_drmqd "$node"
        [ ! -e "$data/journal" ]
        drmqctl log verify "$data"
}

@test "the journal is not used if it is off" {
        start_drmqd_as "$node" --set log.journal_size=off
        [ "$(syncs_after_load)" = 0 ]
        [ "$(syncs_after_load)" = 0 ]
        stop_drmqd "$node"
}
