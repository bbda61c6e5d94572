#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What drmq-mirror copies from one DRMQ node to another, and when it refuses to.

load ../lib/drmq
load ../lib/mirror
load ../lib/transactions
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_sides; }
teardown_file() {
        stop_sides
        [ ! -e "$(drmqd_dir sharded)/pid" ] || stop_drmqd sharded
}
setup() { cd "$BATS_TEST_TMPDIR"; }
teardown() {
        end_transaction KILL
        stop_followers
}

@test "messages keep their offsets, from a first offset above zero, and topics their settings" {
        a drmqctl topics create "$topic" --partitions 3 --retention 3d
        a drmqctl topics create "$topic-skipped"
        seq 3000 | sed 's/.*/&:&/' | a drmq-send "$topic" -K : -H h=1 -z zstd
        a drmqctl topics purge "$topic" --partition 1 --before 100 --yes
        mirror -e --topics '!*-skipped'
        expect 0
        is_copied
        [ "$(b drmqctl topics describe "$topic" --json | jq -c '[.partitions[].first_offset]')" = '[0,100,0]' ]
        b drmqctl topics describe "$topic" --table | grep -i retention | grep -q 3d
        run ! b drmqctl topics describe "$topic-skipped"
        run ! b drmq-send "$topic" other
}

@test "new topics, partitions, settings and purges are picked up" {
        a drmq-send "$topic" one two
        follow
        wait_until is_copied
        a drmqctl topics alter "$topic" --partitions 2 --retention 5d
        a drmq-send "$topic" --partition 1 three
        a drmq-send "$topic-new" four
        wait_until is_copied
        wait_until is_copied "$topic-new"
        b drmqctl topics describe "$topic" --table | grep -i retention | grep -q 5d
        kill "$follower"
        wait "$follower"
        a drmqctl topics purge "$topic" --yes
        mirror -e
        expect 0
        prints_nothing listing b
}

@test "the requests of an adoption and of job ids do not grow with the partitions" {
        requests() { b drmqctl metrics | awk -v type="\"$1\"" '/^drmq_requests_total/ && index($1, type) { n = $2 } END { print n + 0 }'; }
        local fences syncs

        a drmqctl topics create "$topic" --partitions 100
        b drmqctl topics create "$topic" --partitions 100
        seq 500 | sed 's/.*/{"dedup_id":"&","key":"&","value":"&"}/' | a drmq-send "$topic" --json --until-finished
        fences=$(requests mirror_fence) syncs=$(requests mirror_sync)
        mirror -e
        expect 0
        [ $(($(requests mirror_fence) - fences)) -eq 1 ]
        [ $(($(requests mirror_sync) - syncs)) -lt 50 ]
        b drmqctl jobs show "$topic" id:377
}

@test "only committed transactions are copied" {
        a drmq-send "$topic" first
        DRMQ_BROKERS=$A open_transaction "$topic"
        mirror -e
        expect 0
        DRMQ_BROKERS=$B shows "$topic" first
        end_transaction TERM
        DRMQ_BROKERS=$A open_transaction "$topic"
        end_transaction
        mirror -e
        expect 0
        DRMQ_BROKERS=$B shows "$topic" 'first one two'
        is_copied
        mirror --check
        expect 0
}

@test "a work queue keeps its priorities, delays, finished jobs and dead letters" {
        a drmq-send "$topic" finished bad
        a drmq-recv "$topic" -g workers -n 2 --tries 1 --exec 'grep -q finished' || true
        wait_until a drmqctl dlq show workers "$topic"
        a drmq-send "$topic" plain
        a drmq-send "$topic" later --delay 1h
        a drmq-send "$topic" expired --ttl 1ms
        a drmq-send "$topic" urgent --priority 3
        mirror --promote
        expect 0
        [ "$(b drmq-recv "$topic" -g workers -n 2 | xargs)" = 'urgent plain' ]
        b drmqctl jobs list workers "$topic" --state delayed | grep -q later
        b drmqctl dlq redrive workers "$topic"
        [ "$(b drmq-recv "$topic" -g workers -n 1)" = bad ]
}

settings() { "$1" drmqctl groups describe "$topic" --json | jq -e .settings; }
has_settings() { [ "$(settings a)" = "$(settings b)" ]; }

@test "a lease group's settings follow, and hold after the promotion" {
        a drmq-send "$topic" first bad
        a drmq-recv "$topic" -g "$topic" -n 1 --take 1 --concurrency 7 --per-key 3
        a drmqctl groups alter "$topic" --tries 9 --backoff 2s:1h
        mirror -e
        expect 0
        has_settings
        a drmqctl groups alter "$topic" --tries 1
        mirror --check
        expect 1
        says "Group $topic differs: it has other settings"
        follow
        wait_until has_settings
        a drmqctl groups alter "$topic" --backoff default
        b drmqctl mirrors promote "$topic"
        has_settings
        b drmq-recv "$topic" -g "$topic" -n 1 --exec false || true
        wait_until b drmqctl dlq show "$topic" "$topic"
}

@test "on a terminal, the progress line shows the lag while following, and a bar with -e" {
        local terminal=(perl "$BATS_TEST_DIRNAME/../lib/terminal.pl" drmq-mirror --from "drmq://$A" -b "$B" --topics "$topic" --groups '!*')

        a drmq-send "$topic" 1 2 3
        printf '%s\n' 'see 3 messages, [^\n]*, lag 0' 'signal INT' 'end 0' | "${terminal[@]}"
        a drmq-send "$topic" 4 5
        printf '%s\n' 'see \[#{20}\] 100% 2 messages' 'end 0' | "${terminal[@]}" -e
}

@test "--check finds missing messages, missing offsets and other messages" {
        a drmq-send "$topic" 1 2 3
        mirror --check
        expect 1
        says 'the target does not have it'
        mirror -e
        a drmqctl groups commit "$topic-reader" "$topic" 2
        mirror --check
        expect 1
        says "Group $topic-reader differs"
        mirror -e
        mirror --check
        prints 'No differences in 3 messages of 1 topic'
        [ "$(b drmq-recv "$topic" --single -g "$topic-reader" -e)" = 3 ]
        mirror -e
        says "Group $topic-reader is (active|further) on the target"
        a drmq-send "$topic" 4
        mirror --check
        expect 1
        says 'lacks offsets 3 to 3'
        b drmqctl mirrors promote "$topic" --force
        b drmq-send "$topic" 5
        mirror --check
        expect 1
        says 'different messages at offset 3'
}

@test "a name in --groups that the source lacks is an error, and prevents the promotion" {
        a drmq-send "$topic" 1 2
        a drmqctl groups commit billing "$topic" 1
        for mode in -e:7 --check:1 --promote:7; do
                mirror "${mode%:*}" --groups billing,biling
                expect "${mode#*:}"
                says 'no offsets of group "biling"'
                [[ $stderr != *'"billing"'* ]]
        done
        has_state mirroring
}

@test "--groups is required, and !* copies no group" {
        local copy=(drmq-mirror --from "drmq://$A" -b "$B" --topics "$topic" -e)

        a drmq-send "$topic" 1 2
        a drmqctl groups commit "$topic" "$topic" 1
        run_timeout "${copy[@]}"
        expect 2
        says "--groups is required.*'!\*'"
        run ! b drmqctl topics describe "$topic"
        run_timeout "${copy[@]}" --groups '!*'
        expect 0
        [ "$(b drmq-recv "$topic" -g "$topic" --single -n 1)" = 1 ]
}

@test "--check finds a purge on the target, and a group of an acked topic that is left out gets a warning" {
        a drmq-send "$topic" 1 2
        a drmqctl topics create "$topic-acked" --cleanup acked
        a drmqctl groups commit left-out "$topic-acked" 0
        mirror -e --groups '!left-out'
        expect 0
        says 'Group left-out is not in --groups'
        b drmqctl topics purge "$topic" --yes
        mirror --check
        expect 1
        says 'has deleted offsets 0 to 1'
}

holds() { "$1" drmqctl clean >/dev/null && [ "$("$1" drmq-recv "$topic" -e -f '%k ' | xargs)" = "$2" ]; }

@test "compaction at the source leaves gaps, and a tombstone that was never copied stops the topic" {
        a drmqctl topics create "$topic" --cleanup compact --tombstone-retention 1s
        a drmq-send "$topic" -K : x:1 y:1 z:1
        mirror -e
        a drmq-send "$topic" -K : y:2 y:3
        wait_until holds a 'x z y'
        mirror -e
        expect 0
        mirror --check
        expect 0
        a drmq-send "$topic" --tombstone x
        a drmq-send "$topic" -K : w:1
        wait_until holds a 'z y w'
        mirror -e
        expect 7
        says 'may have removed a tombstone'
}

@test "a recreated topic stops while the others go on, and is copied again once it is deleted" {
        a drmq-send "$topic" old
        mirror -e
        a drmqctl topics delete "$topic" --yes
        a drmq-send "$topic" new newer
        a drmq-send "$topic-other" fine
        mirror -e
        expect 7
        says "deleted and created again.*drmqctl topics delete $topic"
        has_state stopped
        is_copied "$topic-other"
        b drmqctl topics delete "$topic" --yes
        mirror -e
        expect 0
        is_copied
}

@test "a source that was truncated, or truncated and refilled, stops the topic" {
        a drmq-send "$topic" 1 2
        a drmq-send "$topic-refilled" 1 2
        stop_drmqd a
        cp -a "$(drmqd_dir a)/data" earlier
        start_drmqd_as a
        a drmq-send "$topic" 3
        a drmq-send "$topic-refilled" 3
        mirror -e
        expect 0
        stop_drmqd a
        rm -r "$(drmqd_dir a)/data"
        mv earlier "$(drmqd_dir a)/data"
        start_drmqd_as a
        a drmq-send "$topic-refilled" other 4
        mirror -e
        expect 7
        says "$topic stopped: .*which was truncated"
        says "$topic-refilled stopped: .*different messages at offset 2"
        DRMQ_BROKERS=$B shows "$topic-refilled" '1 2 3'
}

@test "a target with other messages is left alone, and an empty one is adopted" {
        a drmq-send "$topic" mine
        a drmq-send "$topic-empty" mine
        b drmq-send "$topic" theirs
        b drmqctl topics create "$topic-empty"
        mirror -e
        expect 7
        says 'already has a topic of that name'
        is_copied "$topic-empty"
        mirror -e --adopt
        expect 7
        says 'different messages at offset 0'
        b drmq-send "$topic" 'still writable'
}

@test "a purge that overtakes the mirror stops the topic until the gap is accepted" {
        a drmq-send "$topic" 1
        mirror -e
        a drmq-send "$topic" 2 3
        a drmqctl topics purge "$topic" --yes
        a drmq-send "$topic" 4
        mirror -e
        expect 7
        says 'deleted offsets 1 to 2 .*--accept-gaps'
        mirror -e --accept-gaps
        expect 0
        has_state mirroring
        is_copied
}

@test "a batch that is too large is announced, and stops its topic until the limit is raised" {
        a drmqctl topics create "$topic" --max-message-bytes 1M
        head -c 100000 /dev/zero | a drmq-send "$topic"
        b drmqctl config set limits.batch_size 64K
        mirror -e
        b drmqctl config unset limits.batch_size
        expect 7
        says 'allows batches of 1M'
        says 'Raise limits.batch_size'
        mirror -e
        expect 0
}

@test "a cluster is not mirrored into itself or into its own source, and a typo is an error" {
        a drmqctl topics create "$topic"
        mirror -e -b "$A"
        expect 2
        says 'is the target cluster itself'
        mirror -e
        mirror -e --from "drmq://$B" -b "$A"
        expect 7
        says "is a mirror of the target's"
        a drmq-send "$topic" 'still writable'
        topic=missing mirror -e
        expect 3
}

@test "a file gives the options, and a plain address of a DRMQ node is read natively" {
        a drmq-send "$topic" plain
        a drmq-send "$topic" urgent --priority 1
        printf '\xef\xbb\xbf[mirror]\r\nfrom = %s # the source\r\ntopics = "%s", "none*"\r\ngroups = !*\r\nbrokers = %s\r\n' \
                "$(cat "$(drmqd_dir a)/address")" "$topic" "$B" >mirror.conf
        run_timeout drmq-mirror -c mirror.conf -e --progress
        expect 0
        says 'messages.*/s'
        [ "$(b drmq-recv "$topic" -g "$topic" -n 1)" = urgent ]
        echo 'adopt = yes' >>mirror.conf
        run_timeout drmq-mirror -c mirror.conf
        expect 2
        says 'mirror.conf:6: --adopt can be given only on the command line'
}

fail_job() { # PARTITION VALUE
        a drmq-send "$topic" --partition "$1" -K : "key:$2" -H own=1
        a drmq-recv "$topic" -g workers -n 1 --tries 1 --exec false || true
        wait_until eval "a drmqctl dlq show workers $topic | grep -q $2"
}

@test "a promoted mirror keeps a dead letter whose id is in use, also on another shard than its job" {
        unique() { "$1" drmq-send "$topic" --id a --until-finished --partition "$2" "$3"; }
        a drmqctl topics create "$topic"
        fail_job 0 near
        a drmqctl dlq delete workers "$topic" 0
        a drmqctl topics alter "$topic" --partitions 2
        unique a 1 old
        jobs_fail a drmq-recv "$topic" -g workers -n 1 --exec 'exit 100'
        is_dead() { a drmqctl dlq show workers "$topic" | grep old; }
        wait_until is_dead
        unique a 1 new
        start_drmqd_as sharded-ids
        B=unix:$(drmqd_dir sharded-ids)/socket
        b drmqctl shards add
        mirror -e
        expect 0
        mirror --promote
        expect 0

        unique b 0 duplicate
        run -7 b drmqctl dlq redrive workers "$topic"
        [ "$(b drmq-recv "$topic" -g workers -e)" = new ]
        b drmqctl dlq redrive workers "$topic"
        unique b 0 duplicate
        [ "$(b drmq-recv "$topic" -g workers -e)" = old ]
        stop_drmqd sharded-ids
}

# The source keeps all dead letters in one partition, because the topic grew later on the same shard.
@test "dead letters are retried and redriven although the target has their partition on another shard" {
        a drmqctl topics create "$topic"
        fail_job 0 near
        a drmqctl topics alter "$topic" --partitions 2
        fail_job 1 retried
        fail_job 1 redriven
        start_drmqd_as sharded
        B=unix:$(drmqd_dir sharded)/socket
        b drmqctl shards add
        mirror -e
        expect 0
        mirror --promote
        expect 0
        b drmqctl topics describe "$topic" --json | jq -e '.partitions[0].shard != .partitions[1].shard'

        b drmqctl dlq retry workers "$topic" 0:0 1:0
        [ "$(b drmq-recv "$topic" -g workers -n 2 -f '%p %k %v %h\n' | sort | xargs)" = '0 key near own=1 1 key retried own=1' ]
        b drmqctl dlq redrive workers "$topic"
        [ "$(b drmq-recv "$topic" -g workers -n 1 -f '%p %o %k %v %h')" = '1 3 key redriven own=1' ]
        b drmqctl dlq list workers "$topic" --json | jq -e '.messages == 0'
}

@test "--check waits for a mirror that has not reported to the target's new leader yet" {
        a drmq-send "$topic" 1
        follow
        wait_until is_copied
        kill -STOP "$follower"
        stop_drmqd b
        start_drmqd_as b
        a drmq-send "$topic" 2
        (let_time_pass 0.5 'the check must begin before the mirror reports' && kill -CONT "$follower") 3>&- &
        mirror --check
        prints 'No differences in 2 messages of 1 topic'
}
