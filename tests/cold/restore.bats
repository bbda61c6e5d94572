#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Restoring from the bucket, backups that depend on it, and backups that are stored in it.
# shellcheck disable=SC2154 # cold.bash and bats set the variables

load cold
load ../lib/access

setup_file() { bucket_start; }
teardown_file() { store_stop; }

setup() {
        use_prefix "prefix$BATS_TEST_NUMBER"
        cd "$BATS_TEST_TMPDIR" || return
        start_node original
        drmqctl topics create events --local-retention 1d
        send_lines events 1 8000
}

teardown() {
        for name in "${nodes[@]}"; do stop_drmqd "$name" KILL; done
}

name_of() { echo "$1$BATS_TEST_NUMBER"; }
data_of() { echo "$(drmqd_dir "$(name_of "$1")")/data"; }
ask() {
        local dir

        dir=$(drmqd_dir "$(name_of "$1")")
        export DRMQ_BROKERS=unix:$dir/socket
        TCP=$(cat "$dir/address")
}
start_node() { # NAME [OPTION]...
        nodes+=("$(name_of "$1")")
        start_drmqd_as "$(name_of "$1")" "${cold[@]}" "${@:2}"
        ask "$1"
}
restore() { # NAME ARGUMENT...
        mkdir -p "$(data_of "$1")"
        run_timeout drmq-snapshot restore --json --data-dir "$(data_of "$1")" "${@:2}"
}
health_says() { curl -s --noproxy '*' "http://$TCP/health" | grep "$1" >/dev/null; }
reports() { jq -e "$1" <<<"$output"; }

@test "a cluster is restored from the bucket alone" {
        add_user app --admin
        drmq-recv events -g workers -n 3000 >/dev/null
        drmqctl topics create local
        send_lines local 1 5
        drmqctl topics create stopped --local-retention 1d
        send_lines stopped 1 10
        flush
        drmqctl topics alter stopped --local-retention default
        send_lines stopped 11 30
        flush
        old=$(cluster_id)
        stop_drmqd "$(name_of original)" KILL

        restore second --from-bucket "$url"
        expect 7
        reports ".origin_cluster_id == \"$old\" and .cluster_id != \"$old\" and .missing_messages == 25 and .missing_objects == 0"
        reports '[.missing[] | [.topic, .first_offset, .last_offset]] == [["local", 0, 4], ["stopped", 10, 29]]'
        says 'will be assigned again'
        says "cold takeover $old"
        run_timeout drmqctl log verify "$(data_of second)"
        says ' 0 damaged'

        start_node second
        denied anonymous . drmq-recv events -e
        denied app . drmq-recv events -e
        drmqctl config set auth.anonymous none
        as app drmq-recv events -e | cmp - <(lines events 1 8000)
        drmq-recv events -g workers -n 5000 | cmp - <(lines events 3001 8000)

        # The offsets of the missing messages are not assigned again.
        send_lines local 6 6
        send_lines stopped 11 11
        [ "$(all_of local --json | jq .offset)" -eq 5 ]
        [ "$(all_of stopped --json | jq .offset | tail -n 2 | xargs)" = '9 30' ]
        timeout 30 drmq-recv stopped -g new -n 11 | cmp - <(lines stopped 1 11)

        # After the takeover, the bucket restores the second cluster, with the objects of the first.
        drmqctl cold takeover "$old" --yes
        drmqctl topics alter stopped --local-retention 1d
        send_lines events 8001 8100
        flush
        stop_drmqd "$(name_of second)"
        restore third --from-bucket "$url"
        reports '[.missing[].topic] == ["local"]'
        start_node third
        holds events 1 8100
        holds stopped 1 11
}

@test "other nodes can join a cluster that was restored from the bucket" {
        flush
        restore second --from-bucket "$url"
        start_node second --set cluster.auto_join=yes
        drmqctl config set auth.anonymous admin
        start_node joiner --join "$TCP"
        wait_until drmqctl shards alter 1 --replicas 2
        wait_until drmqctl transfer-leader 1 --to 2
        holds events 1 8000
}

@test "a restore from the bucket reports missing objects and shards, and a wrong prefix" {
        flush
        stop_drmqd "$(name_of original)" KILL
        key=$(bucket_objects | head -n 1)
        bucket_delete "$key"
        restore second --from-bucket "$url"
        expect 7
        says "$key is missing"
        reports '.missing_objects == 1'

        echo corrupt >corrupt
        for key in $(bucket_keys | grep /1/catalog); do bucket_put "$key" corrupt; done
        restore third --from-bucket "$url"
        expect 7
        says 'no saved state of shard 1'

        use_prefix empty
        restore fourth --from-bucket "$url"
        expect 1
        says 'no object "marker"'
        [ -z "$(ls "$(data_of fourth)")" ]
}

@test "a node that was restored from a backup leaves the running cluster's objects alone" {
        flush
        old=$(cluster_id)
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        send_lines events 8001 8100
        flush

        restore copy backup.tar.zst
        says "cold takeover $old"
        start_node copy --set cold.delete_after=1s
        holds events 1 8000
        bucket_objects >before
        drmqctl topics delete events --yes
        run_timeout drmqctl cold flush --wait
        expect 1
        says 'belongs to another cluster'
        bucket_objects | cmp - before
        ask original
        holds events 1 8100

        # A takeover turns that around, but loses the newer object.
        ask copy
        run_timeout drmqctl cold takeover "$old" --yes
        expect 1
        says 'would lose 1 object\(s\) with .* of messages.*--from-bucket.*--force'
        [ "$(bucket_get marker | tail -n +2)" = "$old" ]
        drmqctl cold takeover "$old" --yes --force
        wait_until eval 'flush && ! bucket_has_text events-0'
        ask original
        send_lines events 1 1
        run_timeout drmqctl cold flush --wait
        says 'belongs to another cluster'
}

@test "a backup from before the first upload cannot take the bucket over by accident" {
        old=$(cluster_id)
        drmq-snapshot create --to backup.tar.zst
        flush
        restore copy backup.tar.zst
        start_node copy
        run_timeout drmqctl cold takeover "$old" --yes
        expect 1
        says "would lose $(bucket_objects | wc -l) object"
}

@test "a copy of the data directory deletes nothing, and both copies report the conflict" {
        flush
        old=$(cluster_id)
        stop_drmqd "$(name_of original)"
        mkdir -p "$(drmqd_dir "$(name_of clone)")"
        cp -a "$(data_of original)" "$(data_of clone)"
        start_node original
        send_lines events 8001 8100
        flush
        bucket_objects >before

        start_node clone --set cold.delete_after=1s
        drmqctl topics delete events --yes
        wait_until eval 'bucket_keys | grep -q /1/writer-conflict'
        run_timeout drmqctl cold flush --wait
        expect 1
        says "another copy of this cluster.*cold takeover $old"
        run_timeout drmqctl cold takeover "$old" --yes
        expect 1
        says 'would lose 1 object'
        wait_until eval 'bucket_keys | grep -q /0/writer-conflict'
        stop_drmqd "$(name_of clone)"
        bucket_objects | cmp - before

        ask original
        holds events 1 8100
        run_timeout drmqctl cold flush --wait
        says 'another copy of this cluster'
        wait_until health_says 'cannot use the bucket'
        drmqctl cold takeover "$old" --yes
        wait_until flush
}

add_scratch() {
        drmqctl topics create scratch --local-retention 1d
        send_lines scratch 1 1
        flush
}
erase_scratch() {
        drmqctl topics purge scratch --yes
        drmqctl topics delete scratch --yes
        wait_until eval 'flush && ! bucket_has_text scratch-0'
}
copy_original() { # NAME
        stop_drmqd "$(name_of original)"
        mkdir -p "$(drmqd_dir "$(name_of "$1")")"
        cp -a "$(data_of original)" "$(data_of "$1")"
}

@test "a backup restores a deleted topic, until cold.delete_after has passed" {
        add_scratch
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        drmqctl topics delete scratch --yes
        flush
        # Neither a restart nor the deletion of another topic in the same object ends the delay.
        stop_drmqd "$(name_of original)"
        start_node original
        drmqctl topics delete events --yes
        flush
        TMPDIR=$PWD drmq-snapshot restore-topic events backup.tar.zst --bucket "$url"
        holds events 1 8000
        bucket_has_text scratch-0

        stop_drmqd "$(name_of original)"
        start_node original --set cold.delete_after=1s
        wait_until eval 'flush && ! bucket_has_text scratch-0'
}

@test "below feature level 15, the deletion of a topic erases its objects at once" {
        use_prefix pinned
        start_node pinned --set cluster.feature_level=14
        add_scratch
        drmqctl topics delete scratch --yes
        wait_until eval 'flush && ! bucket_has_text scratch-0'
}

@test "a backup finds its messages after their object was rewritten" {
        add_scratch
        old=$(cluster_id)
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        restore whole backup.tar.zst --bucket "$url"
        expect 0
        erase_scratch
        stop_drmqd "$(name_of original)" KILL

        restore checked backup.tar.zst --bucket "$url"
        expect 7
        says 'offsets 0 to 0 of scratch/0'
        [[ $stderr != *events/0* ]]
        restore copy backup.tar.zst
        expect 7
        says 'were not checked'
        start_node copy
        holds events 1 8000
        drmqctl cold takeover "$old" --yes
        erase_scratch
        holds events 1 8000
}

@test "a deletion on a copy of the disk costs the original no other topic" {
        add_scratch
        copy_original clone
        start_node clone
        erase_scratch
        start_node original
        holds events 1 8000
}

# is_partial TEXT: a drill and a restore both fail, and say why.
is_partial() {
        run_timeout drmq-snapshot drill "$url"
        expect 7
        says "$1"
        restore "partial$((++n_restores))" --from-bucket "$url"
        expect 7
        says "$1"
}

@test "a restore fails while the bucket has the messages of two copies, and is complete after a takeover" {
        flush
        copy_original clone
        start_node clone
        lines clone 1 100 | drmq-send events
        flush
        stop_drmqd "$(name_of clone)" KILL
        start_node original
        send_lines events 8001 8600
        wait_until eval '! flush && bucket_has_text events-0*8600 && bucket_keys | grep /1/writer-conflict'
        is_partial 'Two copies of the cluster'
        says 'shard 1 lacks the messages of 1 object'

        drmqctl cold takeover "$(cluster_id)" --yes --force
        wait_until flush
        restore second --from-bucket "$url"
        expect 0
        start_node second
        holds events 1 8600
}

@test "a restore fails if its writer has stopped between an upload and the next catalog" {
        flush
        catalog=$(bucket_keys | grep /1/catalog- | tail -n 1)
        bucket_get "$catalog" >first
        send_lines events 8001 8600
        flush
        stop_drmqd "$(name_of original)" KILL
        newer=$(bucket_keys | grep /1/catalog- | tail -n 1)
        bucket_get "$newer" >second
        bucket_keys | grep /1/catalog- | while read -r key; do bucket_delete "$key"; done
        bucket_put "$catalog" first

        # The catalog of a running cluster may still come, so the restore waits for it.
        drmq-snapshot restore --from-bucket "$url" --data-dir patient 2>patient.log 3>&- &
        wait_until grep Waiting patient.log
        bucket_put "$newer" second
        wait $!

        # Only a file can be made to look old. For any other store, the tools would first wait for half a minute.
        [ "$kind" = file ] || return 0
        bucket_delete "$newer"
        find "$STORE_DIR/data/$prefix" -name '*.pack' -exec touch -d '1 minute ago' {} +
        is_partial 'shard 1 lacks the messages of 1 object'
}

@test "after a rollback and a takeover, the bucket restores the real history" {
        flush
        copy_original real
        start_node original
        for i in {1..30}; do drmq-send events "abandoned-$i"; done
        flush
        drmq-snapshot create --to abandoned.tar.zst --bucket "$url"
        stop_drmqd "$(name_of original)" KILL

        start_node real
        wait_until eval "drmqctl cold takeover $(cluster_id) --yes --force && flush"
        send_lines events 8001 8100
        flush
        restore second --from-bucket "$url"
        expect 0
        restore mixed abandoned.tar.zst --from-bucket "$url"
        expect 1
        says 'different histories'
        start_node second
        holds events 1 8100
}

@test "a backup and the bucket are restored together" {
        send_lines jobs 1 100
        drmqctl topics create table --cleanup compact
        printf 'a=1\nb=2\n' | drmq-send table -K =
        flush
        drmq-send jobs --delay 1d later
        send_lines events 8001 8050
        drmq-snapshot create --to backup.tar.zst --bucket "$url"
        restore newer backup.tar.zst --from-bucket "$url"
        expect 0
        send_lines events 8051 9000
        drmq-recv jobs -g workers -n 40 >/dev/null
        add_scratch
        restore both backup.tar.zst --from-bucket "$url"
        expect 0
        send_lines jobs 101 105
        drmq-send table -K = a=3
        flush
        restore partly backup.tar.zst --from-bucket "$url"
        expect 7
        reports '[.missing[] | [.topic, .first_offset, .last_offset]] == [["jobs", 101, 105], ["table", 2, 2]]'
        run_timeout drmqctl log verify "$(data_of partly)"
        says ' 0 damaged'

        start_node newer
        holds events 1 8050
        for name in both partly; do
                start_node "$name"
                drmqctl clean --wait
                holds events 1 9000
                holds scratch 1 1
                holds jobs 1 100 -n 100
                [ "$(all_of table | xargs)" = '1 2' ]
                send_lines jobs 101 101
                timeout 30 drmq-recv jobs -g workers -n 61 | cmp - <(lines jobs 41 101)
        done
}

@test "a salvage takes lost checkpoints and lost shards from the bucket" {
        flush
        send_lines events 8001 8050
        flush
        send_lines events 8051 8100
        stop_drmqd "$(name_of original)"
        salvage() {
                mkdir -p "$(drmqd_dir "$(name_of "$1")")"
                run_timeout drmqctl log salvage "$(data_of original)" --to "$(data_of "$1")" "${@:2}"
        }
        rm "$(data_of original)"/shard-*/checkpoint-*
        salvage without
        expect 7
        says 'again with --from-bucket'
        salvage with --from-bucket "$url"
        expect 0
        start_node with
        holds events 1 8100

        rm -r "$(data_of original)/shard-1"
        salvage bare --from-bucket "$url"
        expect 7
        start_node bare
        holds events 1 8050
}

@test "a node without a replica recovers the shard from the bucket" {
        stop_drmqd "$(name_of original)"
        start_node original --set cluster.auto_join=yes
        start_node joiner --join "$TCP"
        wait_until drmqctl shards alter 1 --replicas 1
        wait_until flush
        wait_until test ! -e "$(data_of joiner)/shard-1"
        stop_drmqd "$(name_of original)" KILL
        stop_drmqd "$(name_of joiner)" KILL

        mkdir "$(drmqd_dir "$(name_of salvaged)")"
        run_timeout drmqctl log salvage "$(data_of joiner)" --to "$(data_of salvaged)" --from-bucket "$url"
        start_node salvaged
        holds events 1 8000

        run_timeout drmqctl node recover --data-dir "$(data_of joiner)" --accept-loss
        expect 2
        says 'may have messages in cold storage'
        drmqctl node recover --data-dir "$(data_of joiner)" --accept-loss --from-bucket "$url"
        start_node joiner
        send_lines events 8001 8100
        holds events 1 8100
}

@test "a drill passes its credentials on to its node" {
        flush
        unset AWS_SHARED_CREDENTIALS_FILE
        drmq-snapshot drill "$url" --credentials-file "${STORE_CREDENTIALS:-unused}"
        AWS_ACCESS_KEY_ID=$STORE_ACCESS_KEY AWS_SECRET_ACCESS_KEY=$STORE_SECRET_KEY run_timeout drmq-snapshot drill "$url" --json
        expect 0
        reports '.messages == 8000'
}

@test "create and rotate do not pass off an archive with cold data as complete" {
        flush
        run_timeout drmq-snapshot rotate backups --keep 1
        expect 7
        drmq-snapshot rotate backups --keep 1 --bucket "$url"
        kept=$(echo backups/backup-*)
        key=$(bucket_objects | tail -n 1)
        bucket_get "$key" >object
        bucket_delete "$key"
        run_timeout drmq-snapshot rotate backups --keep 1 --bucket "$url"
        expect 1
        [ "$(echo backups/backup-*)" = "$kept" ]

        stop_drmqd "$(name_of original)"
        create() { run_timeout drmq-snapshot create --dir "$(data_of original)" --json --to "$@"; }
        create missing.tar.zst --bucket "$url"
        expect 1
        says "$key is missing"
        bucket_put "$key" object
        create unchecked.tar.zst
        expect 7
        says 'not complete by itself'
        reports ".cold_objects == $(bucket_objects | wc -l) and .missing_objects == null"
        create checked.tar.zst --bucket "$url"
        expect 0
        reports '.missing_objects == 0'
}

@test "verify checks a backup's objects, or says that it has not" {
        flush
        run_timeout drmq-snapshot create --to backup.tar.zst
        expect 7
        run_timeout drmq-snapshot verify backup.tar.zst --json
        expect 7
        says 'were not checked'
        reports ".cold_objects == $(bucket_objects | wc -l) and .missing_objects == null"
        run_timeout drmq-snapshot verify backup.tar.zst --bucket "$url" --json
        expect 0
        reports '.missing_objects == 0'

        key=$(bucket_objects | tail -n 1)
        bucket_delete "$key"
        run_timeout drmq-snapshot verify backup.tar.zst --bucket "$url"
        expect 1
        says "$key is missing"
}

@test "backups are written to a bucket, rotated, listed, verified and restored" {
        head -c 15M /dev/urandom | base64 -w 1000 >input # for several requests
        drmq-send noise <input
        use_prefix backups
        to=$url
        if [ "$kind" != file ]; then
                export AWS_ENDPOINT_URL=$STORE_ENDPOINT
                to=s3://drmq/backups
        fi

        drmq-snapshot create --to "$to/first.tar.zst"
        run_timeout drmq-snapshot create --to "$url/first.tar.zst"
        expect 1
        says 'already exists'
        drmq-snapshot verify "$url/first.tar.zst"
        restore copy "$to/first.tar.zst"
        expect 0

        drmqctl topics delete noise --yes
        drmq-snapshot create --to "$to/"
        oldest=$(drmq-snapshot list "$to" --json | jq -r 'select(.archive | test("backup-")) | .archive')
        drmq-snapshot rotate "$to" --keep 2
        drmq-snapshot rotate "$to/" --keep 2
        drmq-snapshot list "$to" | cut -f 1 >listed
        [ "$(wc -l <listed)" -eq 3 ]
        grep -Fx "$to/first.tar.zst" listed
        run ! grep -F "$oldest" listed

        use_prefix "prefix$BATS_TEST_NUMBER"
        start_node copy
        all_of noise | cmp - input
        run_timeout drmq-snapshot create --to "$BUCKET-missing/backup.tar.zst"
        expect 1
}

@test "a mirrored topic keeps its offsets in the bucket, and a mirror reads cold data" {
        drmqctl topics purge events --before 100 --yes
        flush
        source=drmq://$DRMQ_BROKERS
        use_prefix mirror
        start_node standby
        drmq-mirror --from "$source" --topics events --groups '!*' -e
        drmqctl topics alter events --local-retention 1d
        flush
        run ! on_disk events-0 "$(data_of standby)"
        holds events 101 8000

        (ask original && send_lines events 8001 8100)
        drmq-mirror --from "$source" --topics events --groups '!*' -e
        flush
        status_is '.topics[0].local_bytes == 0'
        holds events 101 8100
        [ "$(drmq-recv events -n 1 --json | jq .offset)" -eq 100 ]
}
