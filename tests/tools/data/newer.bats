#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Intact data of a newer format: no program calls it corrupt, and no repair discards it.

load ../../lib/drmq

# The directory has packs and checkpoints, and entries after them.
setup_file() {
        start_drmqd
        drmqctl topics create t
        seq 100 | drmq-send t
        seq 100 | drmq-send t
        drmqctl topics purge t --before 100 --yes
        drmqctl clean --wait
        seq 10 | drmq-send t
        drmq-recv t -g g -n 1
        drmqctl topics create later
        drmqctl topics create last
        stop_drmqd d KILL
}

setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() {
        for name in scrubbed cold; do
                [ ! -e "$(drmqd_dir $name)/pid" ] || stop_drmqd $name KILL
                rm -f "$(drmqd_dir $name)/pid"
        done
}

make_newer() { python3 "$BATS_TEST_DIRNAME/newer.py" "$@"; }
contents() { find data -type f ! -name lock ! -name '*.idx' ! -name hardstate ! -name node -exec cksum {} + | sort; }

rejects() { # COMMAND...
        echo "$kind: $*"
        run_timeout "$@"
        [ "$status" -ne 0 ]
        says 'newer format'
        [[ ${stderr,,}${output,,} != *corrupt* ]]
}

# check_repairs KIND
check_repairs() {
        kind=$1
        rm -rf data
        if [ "$kind" = journal ]; then
                tar -xzf "$BATS_TEST_DIRNAME/../../golden/journal/cut.tar.gz"
        else
                cp -a "$(drmqd_dir)/data" data
        fi
        make_newer "$kind" data
        contents >before
        rejects drmqctl log salvage data --to salvaged
        [ ! -e salvaged ]
        rejects drmqctl log accept-loss data --yes
        rejects drmqctl node recover --data-dir data --accept-loss
        contents | diff before -
}

check_all() { # KIND...
        for kind; do
                check_repairs "$kind"
                rejects drmqctl log verify data
                rejects drmq-recv t -e --dir data
                rejects drmqd --data-dir data --port 0 --listen unix:socket
        done
}

@test "unknown operations and kinds of entries" {
        check_all operation group-operation entry-kind
}

@test "unknown versions and sections of checkpoints" {
        check_all checkpoint state section
}

@test "unknown versions of segments, packs, manifests and the journal" {
        check_all segment pack manifest journal
}

@test "a repair rejects a later feature level, even if it knows every entry" {
        check_repairs level
}

@test "backups" {
        for kind in operation entry-kind checkpoint section pack manifest; do
                rm -rf data backup
                cp -a "$(drmqd_dir)/data" data
                make_newer "$kind" data
                # Taking a backup needs less knowledge than verifying it.
                rejects sh -c 'drmq-snapshot create --dir data --to backup && drmq-snapshot verify backup'
                [ ! -e backup ] || rejects drmq-snapshot restore backup --data-dir restored
        done

        cp -a "$(drmqd_dir)/data" intact
        drmq-snapshot create --dir intact --to original
        zstd -dq <original | perl -0777 -pe 's/drmq-snapshot \d\n/drmq-snapshot 9\n/g' | zstd -q >archive
        rejects drmq-snapshot inspect archive
        rejects drmq-snapshot verify archive
        rejects drmq-snapshot restore archive --data-dir restored
}

@test "a backup of a later feature level is rejected only if it has an unknown operation" {
        cp -a "$(drmqd_dir)/data" data
        make_newer level data
        cp -a data copy # a backup closes the last segment
        drmq-snapshot create --dir copy --to known
        drmq-snapshot verify known

        kind=group-operation
        make_newer "$kind" data
        rejects drmq-snapshot create --dir data --to unknown
        rejects drmq-snapshot verify unknown
}

@test "the scrubber reports a newer file, and leaves it alone" {
        dir=$(drmqd_dir scrubbed)
        mkdir "$dir"
        cp -a "$(drmqd_dir)/data" "$dir"
        start_drmqd_as scrubbed
        make_newer pack "$dir/data"
        cksum "$dir"/data/shard-1/*.pack >before
        rejects drmqctl -b "unix:$dir/socket" scrub start --wait
        cksum "$dir"/data/shard-1/*.pack | diff before -
}

@test "the catalog in a bucket" {
        mkdir bucket
        start_drmqd_as cold --set "cold.url=file://$PWD/bucket"
        export DRMQ_BROKERS
        DRMQ_BROKERS=unix:$(drmqd_dir cold)/socket
        drmqctl topics create t --local-retention 1d
        seq 10 | drmq-send t
        drmqctl cold flush --wait
        stop_drmqd cold KILL
        make_newer catalog bucket
        rejects drmq-snapshot restore --from-bucket "file://$PWD/bucket" --data-dir restored
        [ ! -e restored ]
}
