#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The last messages of a topic, searches, the history, and what a restricted user sees of them.
# shellcheck disable=SC2154,SC2034 # $reply and $url belong to gateway.bash

load gateway
load ../lib/access
load ../lib/transactions

setup_file() {
        start_drmqd
        start_gateway
}

teardown_file() {
        stop_gateway
        stop_drmqd
}

teardown() { end_transaction TERM; }

# all TOPIC QUERY [FIELD]: follows the cursors, and prints that field of all messages on one line.
all() {
        local cursor=

        for _ in {1..200}; do
                http GET "/topics/$1/messages?$2${cursor:+&cursor=$cursor}"
                replies 200 || return
                jq -r ".messages[].${3:-value}" "$reply"
                cursor=$(jq -r '.next_cursor // empty' "$reply")
                [ -n "$cursor" ] || break
        done | xargs
}

call() { http GET "$2" -u "$1:the secret of $1"; } # USER PATH

@test "the last messages are found across a large gap that ends in dense messages" {
        drmqctl topics create gap --cleanup compact
        { seq 70000 | sed 's/.*/&:&/'; seq -f hot:%g 300000; } | drmq-send gap -K :
        drmqctl clean --wait
        http GET '/topics/gap/messages?limit=3'
        replies 200 '[.messages[].value] == ["300000", "70000", "69999"] and .previous_cursor == null'
        [ "$(drmq-recv gap --from -3 -e | xargs)" = '69999 70000 300000' ]
        [ "$(all gap 'text=6999&limit=9')" = "$(seq 70000 | grep 6999 | tac | xargs)" ]
        http GET '/topics/gap/messages?offset=200000&limit=1'
        replies 200 '[.messages[].offset] == [69999]'
}

@test "markers, aborted and expired messages do not count, and an open transaction is not read" {
        lists() { [ "$(all mixed "$1")" = "$2" ]; }

        cd "$BATS_TEST_TMPDIR"
        drmq-send mixed a b
        drmq-send mixed --atomic c
        seq 40 | drmq-send mixed --ttl 1ms
        open_transaction mixed
        drmq-send mixed d
        wait_until lists limit=2 'c b a'

        end_transaction TERM
        wait_until lists limit=2 'd c b a'
        lists 'order=oldest&limit=2' 'a b c d'
}

@test "large messages come newest first, in several responses or as previews" {
        perl -e 'print "\xc3\xa9" x 450000, "\n" for 0 .. 11' | drmq-send large
        http GET /topics/large/messages
        replies 200 '[.messages[].offset] == [11, 10, 9, 8, 7] and .next_cursor == "7"'
        [ "$(all large limit=50 offset)" = "$(seq 11 -1 0 | xargs)" ]
        http GET '/topics/large/messages?preview=3'
        replies 200 '(.messages | length == 12 and all(.value == "\u00e9" and .full_size == 900000)) and .next_cursor == null'
}

@test "partitions are merged by time, and filters, bounds and wrong parameters are honored" {
        drmqctl topics create spread --partitions 3
        seq 20 | jq -c '{value: "Item \(.)", key: "k\(. % 5)", partition: (. * . % 3), timestamp: (1700000000000 + .), headers: {"h\(. % 2)": "\(.)"}}' |
                drmq-send spread --json
        [ "$(all spread limit=3)" = "$(seq -f 'Item %g' 20 -1 1 | xargs)" ]
        [ "$(all spread 'order=oldest&limit=7')" = "$(seq -f 'Item %g' 20 | xargs)" ]
        [ "$(all spread 'key=k2&header=h1')" = 'Item 17 Item 7' ]
        [ "$(all spread 'text=iTEM%202')" = 'Item 20 Item 2' ]
        [ "$(all spread 'header=h0&header_value=4')" = 'Item 4' ]
        [ "$(all spread 'partition=0&order=oldest&offset=4')" = 'Item 15 Item 18' ]
        http GET '/topics/spread/messages?order=oldest&text=none&max_scanned=6'
        replies 200 '.messages == [] and .scanned <= 6 and .scanned + .offsets_left == 20'

        for query in order=up offset=1 cursor=1,2,3,4 cursor=x text= header_value=1 time=12 limit=0 since=-1h; do
                http GET "/topics/spread/messages?$query"
                problem 400
        done
        http GET '/topics/spread/messages?partition=3'
        problem 404
        http GET /topics/missing/messages
        problem 404
}

@test "the history needs no viewer, outlives the gateway, and counts only what the user may see" {
        local total='[.points[] | .messages_in * ([.span_ms, 1000] | max) / 1000] | add | round'

        add_user app
        drmqctl acl allow app read --topic own
        seq 7 | drmq-send own
        seq 500 | drmq-send hidden
        stop_gateway
        start_gateway
        call app /admin/history
        replies 200 "($total) == 7 and any(.points[]; .produce_ms.p99 > 0) and .nodes[0].since_ms > 0"
        call app '/admin/history?topic=hidden'
        problem 403
        http GET '/admin/history?topic=hidden'
        replies 200 "($total) == 500"
        http GET /admin/history
        replies 200 "($total) >= 507"
}

@test "a monitor learns that a message is a dead letter, but neither its error nor its contents" {
        local queue=/consumer-groups/g/topics/jobs
        url=$(<"$BATS_FILE_TMPDIR/gateway/url")
        is_dead() { call watcher "$queue/partitions/0/messages/0" && replies 200 '.state == "dead" and .last_error == null' 2>/dev/null; }

        add_user watcher --monitor
        drmq-send jobs poison
        http POST "$queue/receive" -d '{"wait_ms":30000}'
        http POST "$queue/nack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply"),\"reject\":true,\"reason\":\"private\"}"
        wait_until is_dead
        TCP=$(cat "$(drmqd_dir)/address") as watcher drmqctl groups why g jobs 0 --json |
                jq -e '.state == "dead" and (tostring | test("private") | not)'
        call watcher "$queue/dead-letters"
        problem 403
        call watcher /admin/dead-letters
        replies 200 '.complete and (.queues | map([.group, .topic, .waiting])) == [["g", "jobs", 1]]'
}

@test "a search ignores case and the escapes of JSON" {
        url=$(<"$BATS_FILE_TMPDIR/gateway/url")
        drmq-send names Müller 'M\u00fcller' Muller
        http GET '/topics/names/messages?text=M%C3%9CLLER'
        replies 200 '.messages | length == 2'
}
