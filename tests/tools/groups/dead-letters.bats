#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What a dead letter and its redrive keep of a message, in both kinds of group, and what a redrive skips.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables

load ../../lib/drmq
load ../../lib/access
load ../../lib/workers
topic=t$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }

teardown() {
        stop_workers
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

# Starts a daemon for this test alone.
own_daemon() {
        start_drmqd_as "$topic" "$@"
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
}

reject_all() { run_timeout drmq-recv "$topic" -g g -e --exec 'echo why >&2; exit 100' "$@"; }
has_letters() { [ "$(drmqctl dlq list g "$topic" --json | jq .messages)" = "$1" ]; }
contents() { drmq-recv "$topic" --json "$@" | jq -c '[.timestamp, .key, .key_base64, .value, .headers, has("expires_at_ms")]'; }

redrive_keeps_messages() { # [OPTION]...
        drmq-send "$topic" --json <<'JSON'
{"key_base64":"AP8=","value":null}
{"key":"","value":""}
{"value":"expiring","ttl_ms":3600000}
{"value":"once dead","headers":{"drmq-dead-why":"undecodable","drmq-dead-partition":"7"}}
JSON
        head -c 8M /dev/zero | tr '\0' x >largest
        drmq-send "$topic" --file largest
        contents -e >original

        reject_all "$@"
        expect 1
        wait_until has_letters 5
        drmqctl dlq show g "$topic" --json >letters
        [ "$(jq -j '"\(.source_offset) \(.why) \(.exit_status) \(.deliveries) \(.stderr)"' letters)" = "$(seq -f '%g rejected 100 1 why' 0 4)" ]

        run_timeout drmqctl dlq redrive g "$topic"
        expect 0
        silent
        contents -e --from 5 | cmp original -
        drmq-recv "$topic" --from 7 -n 1 --json | jq -e '.expires_at_ms / 1000 - now - 3600 | fabs < 120'
        has_letters 0
}

@test "leases: a redriven message equals the original" {
        redrive_keeps_messages
}

@test "ordered: a redriven message equals the original" {
        redrive_keeps_messages --ordered
}

@test "ordered: the letter has the headers of any other, and there is no breaker" {
        use_real_jq
        drmq-send "$topic" first
        jobs_fail drmq-recv "$topic" -g leased -e --exec 'exit 100'
        drmq-recv "$topic" -g g --ordered -e
        run_timeout drmqctl dlq show g "$topic"
        expect 0

        seq 120 | drmq-send "$topic"
        reject_all --ordered
        expect 1
        [ "$(dead value)" = "$(seq 120)" ]
        diff <(drmq-recv "dlq.leased.$topic" -n 1 --json | jq '.headers | keys_unsorted') \
                <(drmq-recv "dlq.g.$topic" -n 1 --json | jq '.headers | keys_unsorted')

        drmqctl dlq purge g "$topic" --yes
        drmq-send "$topic" again
        reject_all --ordered
        [ "$(dead value)" = again ]
}

@test "ordered: the letter and the commit survive a crash of the worker and the node together" {
        own_daemon
        drmq-send "$topic" good bad
        start_worker "$topic" --ordered --lease 1s --commit-interval 1h --exec '[ "$(cat)" = good ] || exit 100'
        wait_until grep -q skipped "$dir/err"
        stop_workers
        stop_drmqd "$topic" KILL

        own_daemon
        reject_all --ordered
        expect 0
        silent
        [ "$(dead value)" = bad ]
}

@test "ordered: a worker needs no right to write" {
        own_daemon
        # shellcheck disable=SC2034 # for as()
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        drmq-send "$topic" bad
        add_user reader
        drmqctl acl allow reader read --topic "$topic"
        drmqctl acl allow reader read --group g
        jobs_fail as reader drmq-recv "$topic" -g g --ordered -e --exec 'exit 100'
        [ "$(as reader drmqctl dlq show g "$topic" --json | jq -r .value)" = bad ]
}

@test "ordered: the partition waits while the letter cannot be written" {
        own_daemon --set limits.partitions=2
        drmq-send "$topic" bad good
        drmqctl topics create other
        start_worker "$topic" --ordered -e --exec 'v=$(cat); echo "$v" >>"$dir/ran"; [ "$v" = good ] || exit 100'
        wait_until grep -q 'waits for the dead letter' "$dir/err"
        [ "$(cat "$dir/ran")" = bad ]
        drmqctl topics delete other --yes
        worker_exits 1
        [ "$(cat "$dir/ran")" = $'bad\ngood' ]
        [ "$(dead value)" = bad ]
}

@test "a redrive skips and keeps what the topic does not accept" {
        # More of them than a redrive prefetches.
        { seq 70 && echo k:a && echo 71 && echo k:b; } | drmq-send "$topic" -K :
        reject_all --ordered
        drmqctl topics alter "$topic" --cleanup compact

        run_timeout drmqctl dlq redrive g "$topic"
        expect 1
        says 'compacted.*key\. Use --all-groups'
        has_letters 73
        for _ in 1 2; do
                run_timeout drmqctl dlq redrive g "$topic" --all-groups
                expect 7
                says "Skipping offset 0 of dlq.g.$topic/0: .*requires a key"
                says '71 dead letters were skipped'
                [ "$(drmq-recv "$topic" --from 73 -e)" = $'a\nb' ]
                [ "$(dead value)" = "$(seq 71)" ]
                has_letters 71
        done

        drmqctl topics alter "$topic" --cleanup delete
        drmqctl dlq redrive g "$topic"
        [ "$(drmq-recv "$topic" --from 75 -e)" = "$(seq 71)" ]
}

@test "every --error applies, and dlq show lists what dlq delete then deletes" {
        drmq-send "$topic" --task a 'disk full' 'disk gone' 'memory full' ''
        drmq-send "$topic" --task b 'DISK is FULL'
        jobs_fail timeout 60 drmq-recv "$topic" -g g -e --exec 'cat >&2; exit 100'
        wait_until has_letters 5
        shown() { drmqctl dlq show g "$topic" --json "$@" | jq .source_offset | xargs; }
        [ "$(shown --error disk --error full)" = '0 4' ]
        [ "$(shown --error full --task a --since 1h)" = '0 2' ]
        [ "$(shown --error 'status 100')" = 3 ]
        [ "$(shown --until 1h)" = '' ]
        kind=$(drmqctl dlq errors g "$topic" --error gone --json | jq -r .kind)
        [ "$(shown --kind "$kind")" = 1 ]
        run_timeout drmqctl dlq show g "$topic" --task a --task b
        expect 2
        says 'takes only one value'
        for wrong in '--error= --error disk' '--kind x'; do
                for verb in show 'delete --yes'; do
                        # shellcheck disable=SC2086
                        run_timeout drmqctl dlq $verb g "$topic" $wrong
                        expect 2
                done
        done
        drmqctl dlq delete g "$topic" --error disk --error full --yes
        [ "$(shown)" = '1 2 3' ]
}

@test "a topic with dead letters is deleted only together with them" {
        own_daemon
        for how in --dead-letters "dlq.g.$topic" retried; do
                drmq-send "$topic" bad
                reject_all
                wait_until has_letters 1
                run_timeout drmqctl topics delete "$topic" --yes
                expect 1
                says "Group g has 1 dead letter of topic $topic.*--dead-letters"
                [ "$(all_of "$topic")" = bad ]
                if [ "$how" = retried ]; then
                        drmqctl dlq retry g "$topic"
                        drmqctl topics delete "$topic" --yes
                else
                        drmqctl topics delete "$topic" "$how" --yes
                fi
                prints_nothing drmqctl topics list --json
        done
}
