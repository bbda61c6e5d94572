#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-snapshot restore-topic.

load ../lib/drmq
load ../lib/cluster

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir tmp
        pids=()
}

teardown() {
        kill -KILL "${pids[@]}" 2>/dev/null || true
        if [ -n "${cluster:-}" ]; then
                cluster_teardown
        else
                stop_drmqd d KILL
                rm -r "$(drmqd_dir d)"
        fi
}

restore() {
        run --separate-stderr timeout --kill-after=5 120 env TMPDIR="$PWD/tmp" drmq-snapshot restore-topic --json "$@"
        rmdir tmp
        mkdir tmp
}
listing() { drmq-recv "$1" -e -f '%p %o %T %k %v %h\n' | sort; }
topics() { drmqctl topics list --json | jq -r .topic | sort | xargs; }
schedules() { drmqctl schedules list --json | jq -r '"\(.name):\(.topic)"' | sort | xargs; }
has_member() { drmqctl groups list --json | jq -es --arg group "$1" 'any(.group == $group and .members > 0)'; }

# A topic with a finished, a dead, a waiting and a delayed job, a reader's offset and a schedule.
fill() {
        drmqctl topics create jobs --partitions 1 --retention 30d
        drmq-send jobs --id once finished
        drmq-send jobs dead waiting
        drmq-send jobs --delay 20d delayed
        drmq-recv jobs -g workers -n 2 --take 1 --exec 'grep -q finished || exit 100' || true
        wait_until drmq-recv dlq.workers.jobs -e --fail-if-empty
        [ "$(drmq-recv dlq.workers.jobs -e)" = dead ]
        [ "$(drmq-recv jobs -g reader --single -n 1)" = finished ]
        drmqctl schedules add tick jobs --every 20d --value tick
        drmqctl groups alter workers --queue jobs --concurrency 7
        listing jobs >before
}

has_its_state() { # TOPIC
        listing "$1" | diff before -
        drmqctl groups describe workers --json | grep -F "\"$1/concurrency\""
        [ "$(drmq-recv "$1" -g workers -e)" = waiting ]
        [ "$(drmq-recv "$1" -g reader --single -n 1)" = dead ]
        drmqctl jobs list workers "$1" --state delayed --json | jq -es 'map(.offset) == [3]'
        drmqctl dlq retry workers "$1"
        [ "$(drmq-recv "$1" -g workers -n 1)" = dead ]
}

@test "a deleted topic comes back from the newest backup that has it" {
        start_drmqd
        fill
        drmqctl groups alter workers --lease 1min
        drmq-snapshot rotate backups
        kafka_delete_topic jobs
        drmqctl groups alter workers --lease 2min
        drmq-send other kept
        newest=$(drmq-snapshot rotate backups --json | jq -r .archive)

        restore jobs "$newest"
        expect 1
        says 'has no topic jobs'
        restore never backups
        expect 1
        says 'No backup in backups has topic never'
        restore 'jobs*' backups
        expect 2
        restore jobs backups
        expect 0
        jq -e '.is_complete and .messages == 4' <<<"$output"
        [ "$(topics)" = 'dlq.workers.jobs jobs other' ]
        has_its_state jobs
        drmqctl topics describe jobs --json | grep -F 2592000000
        [ "$(drmq-recv dlq.workers.jobs -e)" = dead ]
        drmqctl groups describe workers | grep -E 'Lease.*(2min|120000)'

        [ "$(schedules)" = tick:jobs ]
        drmq-send jobs --id once duplicate
        drmqctl schedules run tick
        [ "$(drmq-recv jobs -e | tail -n 2 | xargs)" = 'delayed tick' ]
        drmqctl status
}

@test "a copy under another name leaves the original and its running consumer alone" {
        start_drmqd
        fill
        drmq-recv jobs -g ordered --ordered -n 2
        drmqctl topics create ticks
        drmqctl schedules add fast ticks --every 1s --value fast
        drmq-snapshot create --to backup.tar.zst
        drmq-recv jobs -g ordered --ordered >/dev/null 3>&- &
        pids+=($!)
        wait_until has_member ordered

        restore jobs backup.tar.zst --as copy --with-schedules
        expect 0
        kill "${pids[@]}"
        wait "${pids[@]}"
        [ "$(topics)" = 'copy dlq.workers.copy dlq.workers.jobs jobs ticks' ]
        [ "$(schedules)" = 'fast:ticks tick.copy:copy tick:jobs' ]
        drmqctl schedules list --json | jq -es 'map(select(.topic != "ticks") | .next) | .[0] and .[0] == .[1]'
        [ "$(drmq-recv copy -g ordered --ordered -n 1)" = waiting ]
        has_its_state copy
        listing jobs | diff before -
        [ "$(drmq-recv jobs -g workers -e)" = waiting ]

        restore ticks backup.tar.zst --as ticks2 --with-schedules
        expect 0
        [ "$(timeout 60 drmq-recv ticks2 -n $(($(jq .messages <<<"$output") + 1)) | tail -n 1)" = fast ]
}

@test "a copy has no retention, and a restore that retention would empty is refused" {
        retention() { drmqctl topics describe "$1" --json | jq -r 'if .retention_forever then "forever" else .retention_ms end'; }

        start_drmqd
        fill
        drmqctl topics alter jobs --retention 21d --retention-bytes 1G
        drmqctl topics alter dlq.workers.jobs --retention 1h
        drmq-send plain one
        drmq-send emptied one
        drmqctl topics purge emptied --yes
        sent=$EPOCHSECONDS
        drmq-snapshot create --to backup.tar.zst
        restore jobs backup.tar.zst --retention 7
        expect 2
        restore jobs backup.tar.zst --as kept
        expect 0
        [[ $stderr != *retention* ]]
        [ "$(retention kept) $(retention dlq.workers.kept) $(retention jobs)" = 'forever forever 1814400000' ]
        drmqctl topics describe kept --json | jq -e '(.retention_bytes // 0) == 0'
        restore jobs backup.tar.zst --as asked --retention 2h
        expect 0
        says 'retention of 2h begins to delete the restored messages of topic dlq.workers.asked in'

        let_time_pass_until "$((sent + 2))000" 'the message must be older than the retention'
        drmqctl topics delete plain emptied --yes
        restore emptied backup.tar.zst --retention 1s
        expect 0
        restore plain backup.tar.zst --retention 1s
        expect 1
        says 'older than its retention of 1s.*nothing was restored.*--retention'
        drmqctl config set log.max_age 1s
        restore plain backup.tar.zst
        expect 1
        says 'older than its retention of 1s'
        run ! drmqctl topics describe plain
        drmqctl config set log.max_age 1h
        restore plain backup.tar.zst
        expect 0
        says 'retention of 1h begins to delete'
}

@test "a copy leaves the schedules to the original, which can do without them too" {
        start_drmqd
        fill
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics delete jobs --yes --dead-letters
        restore jobs backup.tar.zst --as copy
        expect 0
        has_its_state copy
        restore jobs backup.tar.zst --without-schedules
        expect 0
        prints_nothing drmqctl schedules list --json
}

@test "the schedule of a user who was removed after the backup comes back paused" {
        start_drmqd
        drmqctl topics create jobs
        drmqctl schedules add own jobs --every 20d --value x
        for user in gone stays; do
                drmqctl users add "$user" --no-password
                drmqctl acl allow "$user" write --topic 'job*'
                drmqctl schedules add "$user" jobs --every 20d --value x
                drmqctl schedules take-over "$user" --owner "$user"
        done
        drmq-snapshot create --to backup.tar.zst
        drmqctl users remove gone --yes

        restore jobs backup.tar.zst --as jobs2 --with-schedules
        expect 0
        says 'Schedule gone.jobs2 is paused'
        [[ ${stderr?} != *'Run there'* ]]
        drmqctl topics delete jobs --yes
        restore jobs backup.tar.zst
        expect 0
        [ "$(drmqctl schedules list --json | jq -r 'select(.state != "active") | "\(.name):\(.state)"' | sort | xargs)" = 'gone.jobs2:paused gone:paused' ]
        [ "$(drmqctl schedules list stays --json | jq -r .owner)" = stays ]
}

@test "an existing topic is never changed, even if it is empty or appears late" {
        start_drmqd
        drmq-send jobs a
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics create empty
        for name in jobs empty; do
                restore jobs backup.tar.zst --as "$name"
                expect 1
                says "Topic $name exists"
        done

        mkdir "$(drmqd_dir old)"
        drmq-snapshot restore backup.tar.zst --data-dir "$(drmqd_dir old)/data"
        start_drmqd_as old
        pids+=("$(<"$(drmqd_dir old)/pid")")
        run_timeout drmq-mirror --from "unix:$(drmqd_dir old)/socket" --restore jobs --topics empty --groups '!*' --promote
        expect 7
        prints_nothing drmq-recv empty -e
        prints_nothing drmqctl mirrors list
}

@test "a consumer that waits for the deleted topic must stop first" {
        start_drmqd
        drmq-send jobs a
        drmq-snapshot create --to backup.tar.zst
        drmq-recv jobs -g ordered --ordered >/dev/null 3>&- &
        pids+=($!)
        wait_until has_member ordered
        kill -STOP $!
        drmqctl topics delete jobs --yes
        restore jobs backup.tar.zst
        expect 1
        says 'Group ordered is waiting'
        [ -z "$(topics)" ]
}

@test "a failed or interrupted restore leaves nothing, and can be repeated" {
        start_drmqd
        drmq-send jobs small
        head -c 600000 /dev/urandom | base64 -w 0 | drmq-send jobs --compress none
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics delete jobs --yes
        drmqctl config set limits.batch_size 64K
        restore jobs backup.tar.zst
        expect 1
        says 'Deleted the unfinished topic jobs'
        [ -z "$(topics)" ]
        drmqctl config unset limits.batch_size

        # The copy waits for space.
        drmqctl config set log.reserve 1T
        TMPDIR=$PWD/tmp drmq-snapshot restore-topic jobs backup.tar.zst --timeout 2min 3>&- &
        pids+=($!)
        wait_until drmqctl topics describe jobs
        restore_pid=$!
        run_timeout drmq-snapshot restore-topic jobs backup.tar.zst
        says 'Another restore'
        kill "$restore_pid"
        if wait "$restore_pid"; then false; fi
        [ -z "$(topics)" ]
        drmqctl config unset log.reserve

        restore jobs backup.tar.zst
        expect 0
        [ "$(drmq-recv jobs -e | wc -l)" = 2 ]
}

@test "the error names TMPDIR if the temporary directory is read-only, small or missing" {
        start_drmqd
        unshare -rm mount -t tmpfs none tmp || skip 'It needs user namespaces'
        drmq-send jobs a
        drmq-snapshot create --to backup.tar.zst
        drmqctl topics delete jobs --yes
        for options in ro,size=1G size=1M; do
                # shellcheck disable=SC2016 # the inner shell expands them
                run_timeout unshare -rm sh -c 'mount -t tmpfs -o "$0" none tmp && exec "$@"' "$options" \
                        env TMPDIR="$PWD/tmp" drmq-snapshot restore-topic jobs backup.tar.zst
                expect 1
                says "$PWD/tmp.*(Read-only file system|is free)\. Set TMPDIR"
        done
        run_timeout env TMPDIR="$PWD/missing" drmq-snapshot restore-topic jobs backup.tar.zst
        says 'No such file or directory\. Set TMPDIR'
        [ -z "$(topics)" ]
}

@test "a tiered topic stays tiered, and only its own cold data needs the bucket" {
        mkdir bucket
        start_drmqd --set "cold.url=file://$PWD/bucket"
        drmqctl topics create events --local-retention 1d
        seq 100 | drmq-send events
        drmq-send plain a
        drmqctl cold flush --wait
        drmq-snapshot create --to backup.tar.zst --bucket "file://$PWD/bucket"
        restore plain backup.tar.zst --as plain2
        expect 0
        restore events backup.tar.zst --as events2 --timeout 3s
        expect 1
        says 'needs --bucket'
        restore events backup.tar.zst --as events2 --bucket "file://$PWD/bucket"
        expect 0
        seq 100 | diff - <(drmq-recv events2 -e)
        drmqctl topics describe events2 --json | grep -F '"local_retention_ms":86400000'
}

@test "a topic keeps its replica count, and needs backups of all its shards; a drill of one node does not" {
        cluster_setup
        cluster_start 3
        drmqctl topics create single --replicas 1 --partitions 1
        drmq-send single a
        drmq-send everywhere b
        shard_of() { drmqctl topics describe "$1" --json | jq '.partitions[0].shard'; }
        holders() { drmqctl shards --json | jq "select(.shard == $(shard_of "$1")) | .node"; }
        holder=$(holders single)
        drmq-snapshot rotate --own-shards -b "$(cluster_address "$holder")" with
        run_timeout drmq-snapshot rotate --own-shards -b "$(cluster_address $((holder % 3 + 1)))" without --status backup
        expect 7
        [ -e backup.ok ]

        run_timeout drmq-snapshot drill without
        expect 7
        says --own-shards
        run_timeout drmq-snapshot drill without --own-shards --json
        expect 0
        jq -e ".messages == 1 and .missing_shards == [$(shard_of single)]" <<<"$output"
        run_timeout drmq-snapshot drill without without --own-shards
        expect 7

        restore single without --as copy
        expect 1
        says 'which the backup lacks'
        restore everywhere without --as everywhere2
        expect 0
        [ "$(holders everywhere2 | wc -l)" = 3 ]
        restore single without with --as copy
        expect 0
        [ "$(drmq-recv copy -e)" = a ]
        [ "$(holders copy | wc -l)" = 1 ]

        # The private node of the restore has one replica of each topic.
        drmqctl topics create triple --replicas 3
        drmq-snapshot rotate --cluster whole
        restore triple whole --as triple2
        expect 0
        [ "$(holders triple2 | wc -l)" = 3 ]
        restore triple whole --as triple1 --replicas 1
        expect 0
        [ "$(holders triple1 | wc -l)" = 1 ]
}
