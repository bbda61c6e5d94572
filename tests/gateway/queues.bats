#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Work queues over HTTP, through two gateways on a cluster of three nodes and two data shards.
# shellcheck disable=SC2154 # $body, $reply and $url come from gateway.bash

load gateway

setup_file() {
        cluster_setup
        export cluster
        cluster_start 3
        drmqctl shards add >/dev/null
        cluster_wait_healthy
        start_gateway_as one
        start_gateway_as two
}

teardown_file() {
        stop_gateway one
        stop_gateway two
        cluster_teardown
}

setup() {
        topic=jobs$BATS_TEST_NUMBER
        group=g$BATS_TEST_NUMBER
        queue=/consumer-groups/$group/topics/$topic
        via one
}

via() { url=$(cat "$BATS_FILE_TMPDIR/$1/url"); }
create() { drmqctl topics create "$topic" --partitions "$1" >/dev/null; }
post() { http POST "$queue/$1" -d "${2:-}"; }
lease() { jq ".messages[${1:-0}].lease" "$reply"; }

state_is() { # OFFSET STATE
        http GET "$queue/partitions/0/messages/$1"
        [ "$(jq -r .state "$reply")" = "$2" ]
}

members_are() { [ "$(drmqctl groups describe "$group" --json 2>/dev/null | jq .members)" = "$1" ]; }

dead_letters_are() {
        http GET "$queue/dead-letters"
        [ "$(jq .total "$reply")" = "$1" ]
}

# take COUNT FIELDS: receives that many messages, and leaves them in $reply as one response.
take() {
        local all=$BATS_TEST_TMPDIR/taken n=0

        : >"$all"
        while [ "$n" -lt "$1" ]; do
                post receive "{\"max_messages\":$(($1 - n)),\"wait_ms\":30000,\"lease_ms\":3600000${2:+,$2}}"
                replies 200 '.messages | length > 0'
                jq -c '.messages[]' "$reply" >>"$all"
                n=$(wc -l <"$all")
        done
        jq -s '{messages: .}' "$all" >"$reply"
}

@test "each receive takes its count across partitions, and the other gateway acknowledges" {
        create 4
        seq 12 | sed 's/.*/&:&/' | drmq-send "$topic" -K :
        for _ in 1 2 3 4; do
                take 3
                replies 200 '(.messages | length) == 3 and all(.messages[]; .delivery == 1)'
                jq -c '.messages[]' "$reply" >>"$BATS_TEST_TMPDIR/all"
        done
        [ "$(jq -r .value "$BATS_TEST_TMPDIR/all" | sort -n)" = "$(seq 12)" ]
        post receive
        replies 200 '.messages == []'

        via two
        for _ in first repeated; do
                post ack "$(jq -sc '{leases: map(.lease)}' "$BATS_TEST_TMPDIR/all")"
                replies 200 '.count == 12'
        done
        [ "$(drmqctl groups describe "$group" --json | jq .acknowledged)" = 12 ]
}

@test "a receive carries acknowledgements, and gets the job that they unblock" {
        http PATCH "/consumer-groups/$group/settings" -d '{"per_key":1}'
        create 1
        drmq-send "$topic" --key a a1 a2 a3
        take 1
        first=$(lease)
        post receive "{\"ack\":[$first]}"
        replies 200 '[.messages[].value] == ["a2"] and keys == ["messages"]'
        state_is 0 'done'

        post receive "{\"ack\":[$first,\"AAAA\"]}"
        problem 400 'Token 2'
        post receive "{\"ack\":$first}"
        problem 400 'must be an array'
        drmq-send "$topic" --key b b1
        take 1
        ended=$(lease)
        post release "{\"lease\":$ended}"
        post receive "{\"ack\":[$first,$ended],\"wait_ms\":30000}"
        replies 200 "[.messages[].value] == [\"b1\"] and .stale == [$ended]"
}

@test "a lease that runs out is redelivered, and one that was extended is not" {
        create 1
        drmq-send "$topic" short long
        take 2 '"consumer_id":"worker-7"'
        short=$(lease 0) long=$(lease 1)
        via two
        post extend "{\"lease\":$short,\"lease_ms\":1000}"
        replies 200
        post extend "{\"lease\":$long,\"lease_ms\":7200000}"
        replies 200

        post receive '{"max_messages":2,"wait_ms":30000}'
        replies 200 '[.messages[] | .value, .delivery] == ["short", 2]'
        state_is 1 leased
        replies 200 '.member == "worker-7" and .left_ms > 3600000 and .failures == 0'
        post extend "{\"lease\":$short}"
        problem 409
        post ack "{\"leases\":[$short,$long]}"
        problem 409
        replies 409 ".stale == [$short] and .retriable == false"
        state_is 1 'done'
}

@test "nack delays a message, and the last attempt makes it a dead letter" {
        create 1
        drmq-send "$topic" later again
        take 2 '"max_attempts":2'
        later=$(lease 0) again=$(lease 1)
        post nack "{\"lease\":$later,\"delay_ms\":3600000}"
        replies 200
        post nack "{\"lease\":$again,\"delay_ms\":0}"
        state_is 0 backing-off
        replies 200 '.left_ms > 3000000 and .failures == 1'

        take 1
        replies 200 '[.messages[] | .value, .delivery] == ["again", 2]'
        post nack "{\"lease\":$(lease)}"
        wait_until dead_letters_are 1
        replies 200 ".dead_letters[0] | .value == \"again\" and .reason == \"failed\" and .attempts == 2 and
                .origin == {topic: \"$topic\", partition: 0, offset: 1}"
        state_is 1 dead
}

@test "rejected messages are listed page by page and redriven once" {
        create 2
        seq 5 | sed 's/.*/&:&/' | drmq-send "$topic" -K :
        take 5
        post nack "$(jq -c '{leases: [.messages[].lease], reject: true}' "$reply")"
        wait_until dead_letters_are 5

        cursor=0-0
        while [ "$cursor" != null ]; do
                http GET "$queue/dead-letters?limit=2&cursor=$cursor"
                replies 200 '(.dead_letters | length) <= 2 and all(.dead_letters[]; .reason == "rejected")'
                jq -r '.dead_letters[].value' "$reply" >>"$BATS_TEST_TMPDIR/listed"
                cursor=$(jq -r .next_cursor "$reply")
        done
        [ "$(sort "$BATS_TEST_TMPDIR/listed")" = "$(seq 5)" ]

        post dead-letters/redrive '{"limit":2}'
        replies 200 '.redriven == 2 and .remaining == 3'
        via two
        post dead-letters/redrive
        replies 200 '.redriven == 3 and .remaining == 0'
        post dead-letters/redrive
        replies 200 '.redriven == 0'
        take 5
        replies 200 '[.messages[].value] | sort == ["1", "2", "3", "4", "5"]'
        post receive
        replies 200 '.messages == []'
}

@test "a paused group leases nothing until it is resumed" {
        create 1
        post pause
        problem 404
        post receive
        post pause
        replies 200 .paused
        drmq-send "$topic" work
        post receive
        replies 200 '.messages == []'
        state_is 0 new
        post resume
        take 1
}

@test "long polls need no thread, and one whose client has gone takes no message" {
        local pids=()

        create 1
        for i in $(seq 24); do
                curl -sS --noproxy '*' -m 60 -d '{"wait_ms":60000}' "$url$queue/receive" >"$BATS_TEST_TMPDIR/poll$i" 3>&- &
                pids+=($!)
        done
        wait_until members_are 24
        state_is 0 not-there

        kill "${pids[@]:2}"
        wait_until members_are 2
        drmq-send "$topic" a b c
        wait "${pids[0]}" "${pids[1]}"
        take 1
        [ "$(jq -r '.messages[] | "\(.value)\(.delivery)"' "$reply" "$BATS_TEST_TMPDIR"/poll[12] | sort | xargs)" = 'a1 b1 c1' ]
}

@test "a client that closes its sending side at any moment gets its message, or leaves it to others" {
        local n_taken

        create 1
        seq 301 | drmq-send "$topic"
        n_taken=$(perl -MIO::Socket::INET -e '
                my ($address, $queue, $body) = @ARGV;
                srand 1;
                for (1 .. 300) {
                        my $s = IO::Socket::INET->new($address) or die;
                        printf $s "POST $queue/receive HTTP/1.0\r\nContent-Length: %d\r\n\r\n$body", length $body;
                        select undef, undef, undef, 0.006 * rand() ** 2;
                        shutdown $s, 1;
                        $n += grep /"lease"/, <$s>;
                }
                print $n + 0' "${url#http://}" "$queue" '{"lease_ms": 3600000, "wait_ms": 20000}')
        timeout 60 drmq-recv "$topic" -g "$group" -n $((301 - n_taken)) >/dev/null
}

@test "HTTP workers and drmq-recv share one queue" {
        create 2
        seq 20 | sed 's/.*/&:&/' | drmq-send "$topic" -K :
        take 6
        jq -r '.messages[].value' "$reply" >"$BATS_TEST_TMPDIR/seen"
        post ack "$(jq -c '{leases: [.messages[1:][].lease]}' "$reply")"
        replies 200 '.count == 5'
        drmq-recv "$topic" -g "$group" -n 14 >>"$BATS_TEST_TMPDIR/seen"
        [ "$(sort -n "$BATS_TEST_TMPDIR/seen")" = "$(seq 20)" ]
        [ "$(drmqctl groups describe "$group" --json | jq -c '[.acknowledged, .leased]')" = '[19,1]' ]
}

@test "invalid requests are rejected" {
        post receive
        problem 404
        create 1
        drmq-send "$topic" work
        for request in '{"max_messages":0}' '{"lease_ms":999}' '{"wait_ms":60001}' '{"count":1}'; do
                post receive "$request"
                problem 400
        done
        take 1
        token=$(lease)
        for request in '{}' '{"leases":[]}' '{"lease":7}' "{\"leases\":[$token,\"AAAA\"]}"; do
                post ack "$request"
                problem 400
        done
        http POST "/consumer-groups/other/topics/$topic/ack" -d "{\"lease\":$token}"
        problem 400 'not a lease of group other'
        post nack "{\"lease\":$token,\"reject\":true,\"delay_ms\":1}"
        problem 400
        state_is 0 leased
        http GET "$queue/dead-letters?cursor=x"
        problem 400
        http GET "/consumer-groups/nobody/topics/$topic/dead-letters"
        problem 404
}

@test "ids and priorities: a repetition through another gateway is a duplicate" {
        local produce=/topics/$topic/produce

        create 4
        seq 300 | jq -c '{dedup_id: "job\(.)", value: ., priority: (. % 4)}' >"$BATS_TEST_TMPDIR/jobs"
        http POST "$produce" --data-binary "@$BATS_TEST_TMPDIR/jobs"
        replies 200 '.count == 300 and (.results | all(has("duplicate") | not))'
        first=$(jq -c '.results[2]' "$reply")
        via two
        http POST "$produce" -d '{"dedup_id":"job3","value":3}'
        replies 200 "{partition, offset} == $first and .duplicate and (has(\"content_differs\") | not)"
        http POST "$produce?dedup_id=job3" -H 'Content-Type: application/octet-stream' -d other
        replies 200 "{partition, offset} == $first and .duplicate and .content_differs"
        http POST "$produce?priority=1" -d '{"value":301}'
        http POST "$produce" -H 'Idempotency-Key: job3' -d '[{"value":302,"priority":2},{"value":303,"priority":3}]'
        replies 200 '.count == 2'
        take 303
        jq -e '.messages | all((.priority // 0) == (.value | tonumber % 4))' "$reply"

        http POST "$produce" -d '[{"dedup_id":"a","value":1},{"value":2}]'
        replies 400 '.detail | contains("\"dedup_id\"")'
        http POST "$produce?dedup_id=" -d '{"value":1}'
        replies 400 '.detail | contains("\"dedup_id\"")'
        http POST "$produce" -d '{"value":1,"id":"a"}'
        problem 400 'unknown field "id".*dedup_id'
        http POST "$produce" -d '{"value":1,"priority":"high"}'
        problem 400 '"priority" must be'
        http POST "$produce?priority=4" -d '{"value":1}'
        replies 400 '.detail | contains("priority")'
}

@test "the reason of a nack survives a change of leader, and is in the dead letter" {
        local shard node

        create 1
        shard=$(drmqctl topics describe "$topic" --json | jq '.partitions[0].shard')
        drmq-send "$topic" a
        take 1 '"max_attempts":2'
        post nack "{\"lease\":$(lease),\"delay_ms\":0,\"reason\":\"$(printf %02000d 0)\"}"
        replies 200
        node=$(cluster_follower "$shard")
        drmqctl transfer-leader "$shard" --to "$node"
        http GET "$queue/partitions/0/messages/0"
        replies 200 '.last_error == "0" * 1024'
        take 1
        post nack "{\"lease\":$(lease),\"reason\":\"no such user\"}"
        wait_until dead_letters_are 1
        [ "$(drmqctl dlq show "$group" "$topic" --json | jq -r .error)" = "no such user" ]
        replies 200 '.dead_letters[0] | .error == "no such user" and .exit_status == null'
}

@test "stored settings set the lease, the attempts and the concurrency of HTTP workers" {
        local settings=/consumer-groups/$group/settings

        http PATCH "$settings" -d '{"lease_ms":7200000,"max_attempts":1,"concurrency":2,"rate":"1000/s"}'
        replies 200 '.rate == "1000/s" and .concurrency == 2 and .per_key == null and .set_by.lease_ms == "administrator"'
        create 1
        seq 5 | drmq-send "$topic"
        post receive '{"max_messages":1,"wait_ms":30000,"max_attempts":9}'
        post nack "{\"lease\":$(lease)}"
        wait_until dead_letters_are 1

        take 1
        post receive '{"max_messages":9,"wait_ms":30000}'
        replies 200 '.messages | length == 1'
        http GET "$queue/partitions/0/messages/2"
        replies 200 '.left_ms > 3600000'
        post receive '{"max_messages":9}'
        replies 200 '.messages == []'
        http GET "$queue/partitions/0/messages/3"
        replies 200 '.limited_by | test("concurrency limit of 2")'

        http PATCH "$settings" -d '{"concurrency":null}'
        replies 200 '.concurrency == null and .max_attempts == 1'
        take 2
        for bad in '{}' '{"rate":10}' '{"rate":"10/x"}' '{"concurrency":0}' '{"backoff_max_ms":5}' '{"breaker":"on"}'; do
                http PATCH "$settings" -d "$bad"
                replies 400
        done
}

@test "HTTP workers get higher priorities first, and one message of a key at a time" {
        http PATCH "/consumer-groups/$group/settings" -d '{"per_key":1}'
        create 1
        drmq-send "$topic" --key a a1 a2
        drmq-send "$topic" --key b --priority 2 b1

        post receive '{"max_messages":9,"wait_ms":30000}'
        replies 200 '[.messages[].value] == ["b1", "a1"]'
        local first
        first=$(lease 1)
        http GET "$queue/partitions/0/messages/1"
        replies 200 '.state == "new" and .priority == 0 and .blocking_offset == 0'
        post ack "{\"lease\":$first}"
        post receive '{"max_messages":9,"wait_ms":30000}'
        replies 200 '[.messages[].value] == ["a2"]'
}

# This test kills a gateway and a node, so it must be the last.
@test "leases survive their gateway and their leader" {
        create 1
        drmq-send "$topic" acked lapsed
        take 2
        acked=$(lease 0) lapsed=$(lease 1)
        stop_gateway one KILL
        cluster_kill "$(cluster_leader "$(drmqctl topics describe "$topic" --json | jq '[.. | .shard? // empty][0]')")" KILL

        via two
        post extend "{\"lease\":$lapsed,\"lease_ms\":3000}"
        replies 200
        post receive '{"max_messages":2,"wait_ms":30000}'
        replies 200 '[.messages[] | .value, .delivery] == ["lapsed", 2]'
        post ack "{\"lease\":$acked}"
        replies 200
}
