#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Topics, produce, consume and streams, on one node.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        produce=/topics/$topic/produce
        partition=/topics/$topic/partitions/0
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
}

raw=(-H 'Content-Type: application/octet-stream')
ndjson=(-H 'Content-Type: application/x-ndjson')

# Starts curl in the background; its pid is $reader.
read_in_background() { # FILE PATH [CURL OPTION]...
        : >"$1"
        curl -sN --noproxy '*' -m 60 "${@:3}" "$url$2" >>"$1" 3>&- &
        reader=$!
}

@test "a topic is created, listed, described and deleted" {
        http POST "/topics/$topic" -d '{"num_partitions":3,"replication_factor":1,"rack_awareness":false}'
        replies 201 '.num_partitions == 3 and .replication_factor == 1 and (.partitions | length) == 3'
        http POST "/topics/$topic"
        problem 409
        drmq-send "$topic" --partition 2 a b
        http GET /topics
        replies 200 "any(.topics[]; .name == \"$topic\" and .num_partitions == 3)"
        http GET "/topics/$topic/partitions/2"
        replies 200 '.leader == 1 and .replicas == [1] and .in_sync == [1] and .next_offset == 2 and .bytes > 0'
        http GET "/topics/$topic/partitions/3"
        problem 404 'no partition 3'
        http DELETE "/topics/$topic"
        replies 204
        http GET "/topics/$topic"
        problem 404
}

@test "a topic that cannot be created as requested is not created" {
        while read -r status pattern request; do
                http POST "/topics/$topic" -d "$request"
                problem "$status" "$pattern"
        done <<'END'
422 replication {"replication_factor":2}
422 racks {"replication_factor":1,"rack_awareness":true}
400 num_partitions {"num_partitions":0}
400 num_partitions {"num_partitions":"3"}
400 Unknown {"partitions":3}
400 valid.JSON {"num_partitions":
400 object []
END
        http GET "/topics/$topic"
        problem 404
}

@test "a message makes the round trip, and the tools see the same" {
        http POST "$produce" -d '{"key":"user-123","value":"Hello, World!","headers":{"source":"web-app"}}'
        replies 200 ". == {topic: \"$topic\", partition: 0, offset: 0}"
        http POST "$produce" -d '{"value": {"n": 12345678901234567890}}'
        replies 200 '.offset == 1'
        [ "$(all_of "$topic")" = $'Hello, World!\n{"n":12345678901234567890}' ]

        http GET "$partition/consume?offset=0&limit=1"
        replies 200 '.next_offset == 1 and (.messages | map({offset, key, value, headers})) ==
                [{offset: 0, key: "user-123", value: "Hello, World!", headers: {source: "web-app"}}]'
        http GET "$partition/consume?offset=-1"
        replies 200 '.next_offset == 2 and [.messages[].offset] == [1]'
        for offset in 2 end; do
                http GET "$partition/consume?offset=$offset"
                replies 200 '. == {messages: [], next_offset: 2}'
        done
        http GET "$partition/consume?offset=3"
        problem 416
        http GET "/topics/$topic/partitions/1/consume"
        problem 404
        http GET /topics/missing/partitions/0/consume
        problem 404
        for query in offset=x limit=0 wait=1h ofset=1; do
                http GET "$partition/consume?$query"
                problem 400
        done
}

@test "keys go to the same partitions as with drmq-send, and other messages take turns" {
        drmqctl topics create "$topic" "$topic-native" --partitions 5
        seq 50 | jq -c '{key: "k\(.)", value: .}' >lines
        http POST "$produce" --data-binary @lines
        replies 200 '.count == 50'
        drmq-send "$topic-native" --json <lines
        diff <(all_of "$topic" -f '%k %p\n' | sort) <(all_of "$topic-native" -f '%k %p\n' | sort)

        for _ in 1 2 3 4 5; do
                http POST "$produce" -d '{"value":1}'
                jq .partition "$reply"
        done >partitions
        [ "$(sort partitions | xargs)" = '0 1 2 3 4' ]
}

@test "bytes that are not UTF-8 survive in both directions" {
        perl -e 'print map { chr } 0 .. 255' >bytes
        http POST "$produce?key=%ff%00&header.a=%fe&header.a=x&header.none" "${raw[@]}" --data-binary @bytes
        replies 200
        http POST "$produce?header.%ff=1" "${raw[@]}" --data-binary ''
        http POST "$produce" -d '{"value":null,"key":"\u0000ä"}'

        http GET "$partition/consume?offset=0" -H 'Accept: application/octet-stream'
        cmp bytes "$reply"
        [ "$(header Drmq-Offset) $(header Drmq-Next-Offset)" = '0 1' ]
        http GET "$partition/consume?offset=3" -H 'Accept: application/octet-stream'
        replies 204

        http GET "$partition/consume"
        replies 200 ".messages | .[0].value_base64 == \"$(base64 -w 0 bytes)\" and .[0].key_base64 == \"/wA=\" and
                .[0].headers == {a: [{base64: \"/g==\"}, \"x\"], none: null} and
                .[1].value == \"\" and .[1].headers == [{key: {base64: \"/w==\"}, value: \"1\"}] and .[2].value == null"
        jq -c '.messages[]' "$reply" >first
        http POST "/topics/$topic-copy/produce" --data-binary @first
        http GET "/topics/$topic-copy/partitions/0/consume"
        diff <(jq -c 'del(.topic)' first) <(jq -c '.messages[] | del(.topic)' "$reply")
}

@test "a bulk request keeps its order and reports each offset" {
        seq 20000 | sed 's/.*/{"value":&,"headers":{"n":"&"}}/' >lines
        http POST "$produce" "${ndjson[@]}" --data-binary @lines
        replies 200 '.count == 20000 and [.results[].offset] == [range(20000)]'
        all_of "$topic" | cmp - <(seq 20000)
        http GET "$partition/consume?offset=5000&limit=10000"
        replies 200 '.next_offset == 15000 and all(.messages[]; .value == .headers.n and .value == "\(.offset + 1)")'
        http POST "$produce" "${ndjson[@]}" -d '{"value":1}'
        replies 200 '.results == [{partition: 0, offset: 20000}]'
}

@test "one invalid line rejects the whole request, and nothing is stored" {
        drmqctl topics create "$topic"
        while read -r status pattern line; do
                http POST "$produce" --data-binary $'{"value":1}\n'"$line"
                problem "$status" "$pattern"
        done <<END
400 line.2 {"value":
400 missing {"key":"k"}
400 expected.an.object plain text
400 unknown.field {"value":1,"dealy_ms":5}
400 base64 {"value_base64":"!"}
400 milliseconds {"value":1,"ttl_ms":-1}
400 nesting {"value":$(printf '[%.0s' {1..64})1$(printf ']%.0s' {1..64})}
400 1000.headers {"value":1,"headers":{"a":[$(seq -s , 1001)]}}
404 no.partition.1 {"value":1,"partition":1}
END
        http POST "$produce" --data-binary 'plain text'
        problem 400 'expected an object.*octet-stream'
        http POST "$produce"
        problem 400 'no message'
        http POST "$produce" "${raw[@]}" --data-binary @<(head -c $(((8 << 20) + 1)) /dev/zero)
        problem 413 8M
        http GET "$partition"
        replies 200 '.next_offset == 0'
}

has_expired() {
        http GET "$partition/consume"
        replies 200 '[.messages[].value] == ["later", "later", "now"]'
}

@test "groups do not get a delayed message early, and nobody gets an expired one" {
        http POST "$produce" -d '{"value":"later","delay_ms":3600000,"ttl_ms":1}{"value":"gone","ttl_ms":1}'
        http POST "$produce?delay=1h" "${raw[@]}" -d later
        http POST "$produce?ttl=1ms" "${raw[@]}" -d gone
        http POST "$produce" -d '{"value":"now"}'
        wait_until has_expired
        [ "$(timeout 30 drmq-recv "$topic" -g g -n 1)" = now ]
}

@test "produce follows a topic that gains partitions or is created again" {
        http POST "$produce" -d '{"value":1}'
        drmqctl topics alter "$topic" --partitions 2
        http POST "$produce?partition=1" -d '{"value":2}'
        replies 200 '.partition == 1'
        http POST "$produce" -d '{"value":3}'
        http DELETE "/topics/$topic"
        http POST "/topics/$topic"
        http POST "$produce" -d '{"value":4}'
        replies 200 '.offset == 0'
        [ "$(all_of "$topic")" = 4 ]
}

@test "a long poll returns the next message, or nothing after its time, and notices a client that has gone" {
        drmqctl topics create "$topic"
        http GET "$partition/consume?wait=50ms"
        replies 200 '. == {messages: [], next_offset: 0}'

        read_in_background out "$partition/consume?offset=0&wait=1min"
        wait_until has_requests 1
        drmq-send "$topic" hello
        wait "$reader"
        jq -e '[.messages[].value] == ["hello"] and .next_offset == 1' out

        read_in_background out "$partition/consume?offset=1&wait=5min"
        wait_until has_requests 1
        kill "$reader"
        wait_until has_requests 0
}

@test "600 long polls do not hold up other requests" {
        drmqctl topics create "$topic"
        perl -MIO::Socket::INET -e '
                my @s = map { IO::Socket::INET->new($ARGV[0]) or die } 1 .. 600;
                print $_ "GET $ARGV[1] HTTP/1.0\r\n\r\n" for @s;
                undef $/;
                print scalar(grep { <$_> =~ /hello/ } @s)' "${url#http://}" "$partition/consume?offset=0&wait=1min" >out 3>&- &
        reader=$!
        wait_within 10 has_requests 600
        http GET "/topics/$topic"
        replies 200
        http POST "$produce" -d '{"value":"hello"}'
        wait "$reader"
        [ "$(cat out)" = 600 ]
}

@test "a stream starts at the end, and resumes after Last-Event-ID" {
        drmq-send "$topic" a b
        read_in_background events "$partition/stream"
        wait_until grep -qx 'id: 1' events
        drmq-send "$topic" c $'d\n\nid: 9'
        wait_until grep -q '"offset":3' events
        [ "$(sed -n 's/^data: //p' events | jq -sc 'map(.value)')" = '["c","d\n\nid: 9"]' ]
        kill "$reader"
        wait_until has_requests 0

        read_in_background events "$partition/consume?offset=0" -H 'Accept: text/event-stream' -H 'Last-Event-ID: 1'
        wait_until grep -q '"offset":3' events
        [ "$(sed -n 's/^data: //p' events | jq -sc 'map(.offset)')" = '[2,3]' ]
        drmqctl topics delete "$topic" --yes
        wait "$reader"
        grep -A 1 -x 'event: problem' events | grep '"status":404'

        http GET "$partition/stream"
        problem 404
}

@test "a stream reads no faster than its client" {
        seq -f '%01000.0f' 40000 | drmq-send "$topic"
        before=$(metric consumed_messages_total)
        exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
        printf 'GET %s HTTP/1.0\r\n\r\n' "$partition/stream?offset=0" >&"$socket"
        read -r -t 10 _ <&"$socket"

        # Another reader gets through all of the topic meanwhile.
        for offset in $(seq 0 2000 38000); do
                curl -sf --noproxy '*' -o /dev/null "$url$partition/consume?offset=$offset&limit=2000"
        done
        [ "$(($(metric consumed_messages_total) - before - 40000))" -lt 20000 ]
        timeout 30 sed -n 's/^id: //p; /^39999$/q' <&"$socket" | cmp - <(seq -- -1 39999)
}
