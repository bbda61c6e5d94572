#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Every kind of reader on evicted messages, with a directory as the bucket.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/gateway
load ../lib/transactions

bucket=$BATS_FILE_TMPDIR/bucket
cold=(--set "cold.url=file://$bucket")

tiered() { drmqctl topics create "$@" --local-retention 1d >/dev/null; }
recv() { timeout 60 drmq-recv "$@"; }
kc() { timeout 60 kcat -b "$(cat "$(drmqd_dir)/address")" -q "$@"; }
sqs() { http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "$2"; }
is() { diff <(echo "$1") <(xargs); }

# Each topic has its cold messages first. "events" also has local ones, from offset 300 on.
setup_file() {
        cd "$BATS_FILE_TMPDIR" || return
        mkdir "$bucket"
        start_drmqd "${cold[@]}"
        start_gateway

        tiered events jobs keyed atomic away
        tiered wide --partitions 8
        seq 0 99 | drmq-send events
        drmqctl cold flush --wait >/dev/null
        seq 100 199 | drmq-send events -z zstd
        date -u +%FT%T.%3NZ >between
        wait_until sh -c "[ \$(date -u +%FT%T.%3NZ) != $(cat between) ]"
        date -u +%FT%T.%3NZ >between
        seq 200 299 | drmq-send events
        seq 5000 | sed 's/.*/&:&/' | drmq-send wide -K :
        seq 20 | drmq-send jobs
        seq 40 | awk '{ print $1 % 4 ":" $1 }' | drmq-send keyed -K :
        seq 10 | drmq-send away
        open_transaction atomic
        end_transaction INT
        drmq-send atomic plain
        open_transaction atomic
        end_transaction
        sqs CreateQueue '{"QueueName": "queue"}'
        drmqctl topics alter queue --cleanup delete --local-retention 1d >/dev/null
        sqs SendMessage "{\"QueueUrl\": \"$url/000000000000/queue\", \"MessageBody\": \"old\"}"
        drmqctl cold flush --wait >/dev/null
        seq 300 309 | drmq-send events
}

teardown_file() {
        stop_gateway
        stop_drmqd
}

setup() { cd "$BATS_TEST_TMPDIR" || return; }

teardown() {
        [ ! -e "$bucket.away" ] || mv "$bucket.away" "$bucket"
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
        [ ! -e "$(drmqd_dir copy)/pid" ] || stop_drmqd copy
        [ -z "${cluster:-}" ] || cluster_teardown
}

# It comes first, because nothing is cached yet.
@test "during an outage, readers wait or get a retriable error, and recent messages still flow" {
        mv "$bucket" "$bucket.away"
        drmq-recv away -g patient --lease 1s --tries 1 -e -f '%v/%d\n' >taken 2>notices 3>&- &
        reader=$!
        timeout 120 drmq-recv away -e >/dev/null 2>single 3>&- &
        timeout 120 drmq-recv keyed -g waiting --per-key 1 -e >keyed.out 2>keyed.err 3>&- &
        local keyed=$!

        drmq-send away new
        recv away --from 10 -e | is new
        run --separate-stderr timeout 2 drmq-recv away -e
        [ "$status/$output" = 124/ ]
        run timeout 2 kcat -b "$(cat "$(drmqd_dir)/address")" -q -C -t away -e
        [ "$status/$output" = 124/ ]
        http POST /consumer-groups/web/topics/away/receive -d '{}'
        replies 503
        wait_until grep -q 'Waiting for the bucket' notices
        wait_until grep -q 'Waiting for the bucket' single
        wait_until grep -q 'Waiting for the bucket' keyed.err

        mv "$bucket.away" "$bucket"
        timeout 60 tail -s 0.02 --pid="$reader" -f /dev/null
        wait "$reader"
        is "$(printf '%s/1\n' {1..10} new | xargs)" <taken
        wait "$keyed"
        sort -n keyed.out | is "$(seq 40 | xargs)"
        recv away -e | is "$(seq 10 | xargs) new"
}

@test "a standalone consumer reads across the objects and on into local messages" {
        recv events -e | is "$(seq 0 309 | xargs)"
        recv events -e --from 150 -n 2 | is "150 151"
        recv events -e --from -12 -n 3 | is "298 299 300"
        recv wide -e | sort -n | is "$(seq 5000 | xargs)"
}

@test "a search by time finds a cold message" {
        recv events -e -n 1 --from "$(cat "$BATS_FILE_TMPDIR/between")" | is 200
        kc -Q -t "events:0:$(date -d "$(cat "$BATS_FILE_TMPDIR/between")" +%s%3N)" | grep -q 'offset 200$'
}

@test "lease groups, ordered groups and committed offsets" {
        recv wide -g leased -e | sort -n | is "$(seq 5000 | xargs)"
        recv wide -g inorder --ordered -e | sort -n | is "$(seq 5000 | xargs)"
        recv events -g single --single -n 120 >/dev/null
        recv events -g single --single -n 1 | is 120
        recv keyed -g bykey --per-key 1 -e -f '%k %v\n' | awk '$1 == 1 { print $2 }' | is "$(seq 1 4 40 | xargs)"
}

@test "cold jobs are listed, dead-lettered and retried" {
        recv jobs -g workers --tries 1 -n 1 --take 1 --exec false || true
        wait_until shows dlq.workers.jobs 1
        drmqctl jobs list workers jobs --state ready --json | jq -es 'flatten | length == 19'
        drmqctl dlq retry workers jobs
        recv jobs -g workers -e | sort -n | is "$(seq 20 | xargs)"
}

@test "aborted messages stay hidden" {
        recv atomic -e | is "plain one two"
        recv atomic -g committed -e | is "plain one two"
        kc -C -t atomic -e | is "plain one two"
        kc -C -t atomic -e -X isolation.level=read_uncommitted | is "one two plain one two"
}

@test "Kafka consumers, with and without a group" {
        kc -C -t events -e | is "$(seq 0 309 | xargs)"
        kc -G classic -o beginning -e wide | sort -n | is "$(seq 5000 | xargs)"
}

@test "the gateway and SQS" {
        http GET '/topics/events/partitions/0/consume?offset=98&limit=4'
        replies 200 '[.messages[].value] == ["98", "99", "100", "101"]'
        http POST /consumer-groups/web/topics/events/receive -d '{"max_messages": 2, "wait_ms": 30000}'
        replies 200 '[.messages[].value] == ["0", "1"]'
        sqs ReceiveMessage "{\"QueueUrl\": \"$url/000000000000/queue\", \"WaitTimeSeconds\": 20}"
        replies 200 '.Messages[0].Body == "old"'
}

@test "the scrubber reports a corrupt object until it is put back" {
        local object

        drmqctl scrub start --wait
        object=$(find "$bucket" -name '*.pack' | head -n 1)
        cp "$object" intact
        printf X | dd of="$object" bs=1 seek=70 conv=notrunc status=none
        run_timeout drmqctl scrub start --wait
        cp intact "$object"
        expect 1
        [[ $output$stderr == *"${object##*/}"* ]]
        wait_until drmqctl scrub status
}

@test "--dir and verify say what they cannot read" {
        local data

        data=$(drmqd_dir)/data
        run_timeout drmq-recv --dir "$data" events -e
        expect 1
        says 'offsets 0 to 299 are in cold storage'
        prints "$(seq 300 309)"
        run_timeout drmq-recv --dir "$data" events -e --from 305
        expect 0
        prints "$(seq 305 309)"
        recv --dir "$data" events -e --from end
        run_timeout drmq-recv --dir "$data" events -e --from "$(cat "$BATS_FILE_TMPDIR/between")"
        expect 1

        run_timeout drmqctl log verify "$data"
        expect 7
        [[ $output == *'events/0 offsets 0 to 299: in cold storage'* ]]
}

@test "a salvaged copy reads the same objects" {
        mkdir "$(drmqd_dir copy)"
        run_timeout drmqctl log salvage "$(drmqd_dir)/data" --to "$(drmqd_dir copy)/data"
        expect 0
        run_timeout drmqctl log verify "$(drmqd_dir copy)/data"
        expect 7

        start_drmqd_as copy "${cold[@]}"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/copy/socket
        drmq-send events 310
        recv events -e | is "$(seq 0 310 | xargs)"
        recv events -e -n 1 --from "$(cat "$BATS_FILE_TMPDIR/between")" | is 200
        recv atomic -e | is "plain one two"
        recv events -g single --single -n 1 | is 121
}

# These two flush, so they come after the tests that need the local messages of "events".
@test "a group with a limit per key admits cold messages after an outage, in order" {
        tiered admitted
        seq 40 | awk '{ print $1 % 4 ":" $1 }' | drmq-send admitted -K :
        drmqctl cold flush --wait >/dev/null
        mv "$bucket" "$bucket.away"
        recv admitted -g bykey --per-key 1 -e -f '%k %v\n' >taken 3>&- &
        reader=$!
        wait_until eval 'drmqctl cold status 2>&1 | grep "Node 1: " >/dev/null'
        [ ! -s taken ]

        mv "$bucket.away" "$bucket"
        wait "$reader"
        [ "$(wc -l <taken)" -eq 40 ]
        awk '$1 == 1 { print $2 }' taken | is "$(seq 1 4 40 | xargs)"
}

@test "an ordered group dead-letters a message that was evicted while its command ran" {
        tiered rejected
        drmq-send rejected bad good
        # shellcheck disable=SC2016 # the command's shell expands it
        jobs_fail recv rejected -g inorder --ordered -e \
                --exec '[ "$(cat)" = good ] || { drmqctl cold flush --wait >/dev/null; exit 100; }'
        drmqctl cold status --json | jq -e '.topics[] | select(.topic == "rejected") | .local_bytes == 0'
        recv dlq.inorder.rejected -e | is bad
        recv rejected -g inorder --ordered -e | is ''
}

@test "a new replica copies only local data, and reads the rest from the bucket" {
        mkdir shared
        cluster_setup
        cluster_start 3 --set "cold.url=file://$PWD/shared" --set log.segment_size=1M
        tiered big
        head -c 9000000 /dev/urandom | base64 -w 9999 >sent
        drmq-send big <sent
        drmqctl cold flush --wait >/dev/null
        echo recent | tee -a sent | drmq-send big

        cluster_kill 3
        cluster_wipe 3
        cluster_node_start 3
        cluster_wait_healthy
        recv big -e --read-from 3 | cmp - sent
        [ "$(find "$(cluster_data 3)" \( -name '*.pack' -o -name '*.seg' -o -name '*.log' \) -exec cat {} + |
                tr -d '\0' | wc -c)" -lt 1000000 ]
}
