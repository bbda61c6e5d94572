#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Ordinary HTTP clients: ingest, gzip, whole topics, common spellings, and tokens in URLs.
# shellcheck disable=SC2154 # set by the helpers

load gateway
load ../lib/access

setup_file() {
        start_drmqd
        TCP=$(cat "$(drmqd_dir)/address")
        export TCP
        start_gateway --max-body 1M --max-memory 2M
        add_user app
        add_user boss --admin
        drmqctl acl allow app read,write,manage --topic 't*' --group '*'
}

teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        ingest=/topics/$topic/ingest
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true
        drmqctl config set auth.anonymous admin
        stop_gateway other
}

read_in_background() { # FILE PATH [CURL OPTION]...
        : >"$1"
        curl -sN --noproxy '*' -m 60 "${@:3}" "$url$2" >>"$1" 3>&- &
        reader=$!
}

stored() { http GET "/topics/$topic/consume" && replies 200 ".messages | $1"; }
values_of() { sed -n 's/^data: //p' "$1" | jq -r .value | sort | xargs; }
has_values() { [ "$(values_of "$1")" = "$2" ]; }

@test "ingest stores any body as it is, and produce points to it" {
        for data in '{"order":42}' '{"value":1,"order":42}' '[1]' 'a=1'; do
                http POST "/topics/$topic/produce" -d "$data"
                problem 400 /ingest
        done
        printf '{"value": 1}\r\n\0\377%%41+' >sent
        for type in application/json application/x-www-form-urlencoded application/x-ndjson 'multipart/form-data; boundary=x' ''; do
                http POST "$ingest" -H "Content-Type: $type" --data-binary @sent
                replies 200 '.offset >= 0'
                http GET "/topics/$topic/partitions/0/consume?offset=-1" -H 'Accept: application/octet-stream'
                cmp sent "$reply"
        done
        http POST "$ingest"
        replies 200
        http POST "$ingest" -d a=1 -H 'Origin: https://other.example' -H 'Sec-Fetch-Dest: document'
        problem 403
        stored 'length == 6 and .[5].value == ""'
}

@test "ingest keeps headers, takes the key and the id from headers, and splits lines" {
        local query='keep=X-Sig,absent&keep=x-event&key_header=X-Shop&dedup_header=X-Delivery'
        local headers=(-H 'x-sig: s' -H 'X-Event: a' -H 'X-Event: b' -H 'X-Shop: k' -H 'X-Other: o')
        for duplicate in null true; do
                http POST "$ingest?$query" "${headers[@]}" -H 'X-Delivery: 1' -d one
                replies 200 ".offset == 0 and .duplicate == $duplicate"
                http POST "$ingest?$query&split=lines" "${headers[@]}" -H 'X-Delivery: 2' --data-binary $'a\r\n\nb\nc'
                replies 200 "[.results[] | [.offset, .duplicate]] == [[1, $duplicate], [2, $duplicate], [3, $duplicate]]"
        done
        http POST "$ingest?split=lines"
        replies 200 '.count == 0'
        while read -r pattern query; do
                http POST "$ingest?$query" -d x -H "Referer: /?token=drmq_$(printf '%016d_%064d' 1 1)"
                problem 400 "$pattern"
        done <<END
missing key_header=X-Shop
missing dedup_header=X-Delivery
together key=a&key_header=Host
lines split=words
credential keep=X-Sig,authorization
credential keep=Cookie
credential keep=Proxy-Authorization
credential key_header=X-Amz-Security-Token
credential dedup_header=X-Api-Key
contains.a.token keep=Referer
contains.a.token key=a?token=drmq_$(printf '%016d_%064d' 1 1)
END
        http POST "$ingest?split=lines&key=$(printf '%01000d' 1)" --data-binary @<(seq 2000)
        problem 413 'of all lines'
        stored 'map(.value) == ["one", "a", "b", "c"] and all(.key == "k" and .headers == {"X-Sig": "s", "x-event": ["a", "b"]})'
}

@test "the id of a line is not the id of another request" {
        http POST "$ingest?split=lines&dedup_header=X-Id" -H 'X-Id: 1' --data-binary $'a\nb'
        http POST "$ingest?dedup_header=X-Id" -H 'X-Id: 1/1' -d c
        http POST "$ingest?dedup_id=1%0A1" -d d
        problem 400 'line feed'
        stored 'map(.value) == ["a", "b", "c"]'
}

@test "a header is not kept if its value is a credential" {
        local token
        token=$(printf '%016d_%064d' 1 1)
        for value in 'Basic YTpi' 'bearer abc' "/?token=drmq%5F$token" "/?a=%00&next=%3Ftoken%3Ddrmq%255f$token"; do
                for parameter in keep key_header; do
                        http POST "$ingest?$parameter=X-Auth" -H "X-Auth: $value" -d x
                        problem 400 'never stored'
                done
        done
        http POST "$ingest?keep=X-Auth" -H 'X-Auth: Basics %41 100%' -d x
        stored 'map(.headers) == [{"X-Auth": "Basics %41 100%"}]'
}

@test "gzip bodies work on every route, within the limits" {
        local gzip=(-H 'Content-Encoding: gzip' --data-binary)
        http POST "/topics/$topic" "${gzip[@]}" @<(gzip <<<'{"num_partitions":1}')
        replies 201
        http POST "$ingest?split=lines" "${gzip[@]}" @<(gzip <<<a && gzip <<<b)
        http POST "/topics/$topic/produce" "${gzip[@]}" @<(gzip <<<'{"value":"c"}')
        stored 'map(.value) == ["a", "b", "c"]'

        http POST "$ingest" "${gzip[@]}" @<(head -c 1M /dev/zero | gzip)
        replies 200
        for size in 1048577 50M; do
                http POST "$ingest" "${gzip[@]}" @<(head -c $size /dev/zero | gzip)
                problem 413 'After decompression'
        done
        http POST "$ingest" "${gzip[@]}" @<(seq 999 | gzip | head -c -3)
        problem 400 incomplete
        http POST "$ingest" "${gzip[@]}" plain
        problem 400 'not gzip'
        http POST "$ingest" -H 'Content-Encoding: br' -d x
        problem 415
        wait_within 10 is_buffering_nothing
}

is_buffering_nothing() { [ "$(metric buffered_bytes)" = 0 ]; }

@test "common spellings of a request are accepted" {
        http POST "/topics/$topic/" -d '{"num_partitions":1.0}'
        replies 201
        http POST "/topics/$topic/produce/?_=123&priority=1.0" -d '{"value":"a","delay_ms":0.0,"ttl_ms":3.6e6}'
        replies 200
        http GET "/topics/$topic/partitions/0/consume/?offset=earliest&wait_ms=10&_=1"
        replies 200 '.next_offset == 1 and (.messages | length) == 1'
        http GET "/topics/$topic/partitions/0/consume?offset=latest&wait_ms=10"
        replies 200 '. == {messages: [], next_offset: 1}'
        http GET "/topics/$topic/partitions/0/consume?wait=1s&wait_ms=10"
        problem 400 together
        http POST "/consumer-groups/g/topics/$topic/receive" -d '{"wait":"20s","lease_ms":6e4}'
        lease=$(jq '.messages[0].lease' "$reply")
        http POST "/consumer-groups/g/topics/$topic/nack" -d "{\"lease\":$lease,\"delay_ms\":5000.5}"
        problem 400 integer
        http POST "/consumer-groups/g/topics/$topic/nack" -d "{\"lease\":$lease,\"delay_ms\":5000.0}"
        replies 200
        for cookies in "a=$(printf '%07998d' 0)" "$(seq -f 'c=%0157.0f;' -s '' 50)"; do
                http GET "/topics/$topic/consume" -H "Cookie: $cookies" -H "X-Browser: $(printf '%0700d' 0)"
                replies 200 '.messages | length == 1'
        done
}

@test "a whole topic is read and streamed, from a cursor or a time" {
        drmqctl topics create "$topic" --partitions 3
        http POST "/topics/$topic/produce" -d '{"value":"a","partition":0}{"value":"b","partition":2}{"value":"c","partition":2}'
        cursor=
        for _ in 1 2 3 4; do
                http GET "/topics/$topic/consume?limit=1&cursor=$cursor"
                cursor=$(jq -r .next_cursor "$reply")
                jq -r '.messages[].value' "$reply"
        done >values
        [ "$(sort values | xargs) $cursor" = 'a b c 1,0,2' ]

        since=$(($(date +%s%3N) + 1))
        read_in_background polled "/topics/$topic/consume?cursor=$cursor&wait=1min"
        wait_until has_requests 1
        http POST "$ingest?partition=1" -d d
        wait "$reader"
        jq -e '[.messages[].value] == ["d"] and .next_cursor == "1,1,2"' polled
        http GET "/topics/$topic/consume?since=$since"
        replies 200 '[.messages[].value] == ["d"]'
        http GET "/topics/$topic/partitions/2/consume?since=-1h"
        replies 200 '[.messages[].value] == ["b", "c"]'

        read_in_background events "/topics/$topic/stream"
        wait_until grep -qx 'id: 1,1,2' events
        http POST "$ingest?partition=0" -d e
        wait_until grep -qx 'id: 2,1,2' events
        kill "$reader"
        drmqctl topics alter "$topic" --partitions 4
        http POST "$ingest?partition=3" -d f
        read_in_background events "/topics/$topic/stream?offset=latest" -H 'Last-Event-ID: 1,1,1'
        wait_until has_values events 'c e f'
        [ "$(grep '^id' events | tail -n 1)" = 'id: 2,1,2,1' ]

        while read -r status query; do
                http GET "/topics/$topic/consume?$query"
                problem "$status"
        done <<END
400 offset=1
400 since=1700000000
400 cursor=1,x
416 cursor=9,0,0,0
416 cursor=0,0,0,0,0
END
}

@test "receive waits for a missing topic only on request" {
        local receive=/consumer-groups/g/topics/$topic/receive
        http POST "$receive" -d '{"wait_ms":10}'
        problem 404
        http POST "$receive?wait=100ms" -d '{"wait_for_topic":true}'
        replies 200 '.messages == []'
        read_in_background received "$receive" -d '{"wait_for_topic":true,"wait_ms":50000}'
        wait_until has_requests 1
        drmq-send "$topic" hello
        wait "$reader"
        jq -e '[.messages[].value] == ["hello"]' received
}

@test "a gateway with too many connections lets EventSource try again" {
        start_gateway_as other --max-connections 1 --client-timeout 1min
        exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
        http GET "/topics/$topic/stream" -H 'Accept: text/event-stream'
        exec {socket}>&-
        replies 200
        [[ $body == $'retry: 1000\nevent: problem\ndata: '*'"status":503'* ]]
}

@test "a token in a URL has one right on one topic, in every protocol, and is never repeated" {
        drmq-send "$topic" first
        drmq-send t-other secret
        drmqctl config set auth.anonymous none
        for user in app boss; do
                write=$(drmqctl tokens create $user --write "$topic")
                http POST "/topics/$topic/tokens" -u "$user:the secret of $user" -d '{"right":"read"}'
                read=$(jq -r .token "$reply") id=$(jq -r .id "$reply") full=$(drmqctl tokens create $user)

                http POST "$ingest?token=$write" -H 'Authorization: Signature of the sender' -d hook
                replies 200
                http GET "/topics/$topic/consume?token=$read"
                replies 200 '.messages[-1].value == "hook"'
                [ "$(header Referrer-Policy) $(header Cache-Control)" = 'no-referrer no-store' ]
                while read -r status method path; do
                        http "$method" "$path"
                        problem "$status"
                        [[ $body != *"${write:22:20}"* && $body != *"${read:22:20}"* && $body != *"${full:22:20}"* ]]
                done <<END
403 POST $ingest?token=$read
403 POST /topics/t-other/ingest?token=$write
403 POST /topics/t-new/ingest?token=$write
403 GET /topics/$topic/consume?token=$write
403 GET /topics/t-other/stream?token=$read
403 POST $ingest?token=$full
401 POST $ingest?token=${write}0
400 GET /topics?token=$read
404 POST $ingest&token=$write
400 POST $ingest?token=$write&$write
END
                http GET /topics -H "Authorization: Bearer $read"
                [[ $body != *t-other* ]]

                # The user's other logins fill the node's cache of rights.
                as $user drmq-recv t-other -e
                as $user drmq-recv "$topic" -e
                echo "$read" >read.token
                echo "$write" >write.token
                [ "$(as anonymous drmq-recv --token-file read.token "$topic" -n 1)" = first ]
                as anonymous drmq-send --token-file write.token "$topic" native
                while read -r token tool arguments; do
                        # shellcheck disable=SC2086 # several words
                        denied anonymous 'limited to' "$tool" --token-file "$token.token" $arguments </dev/null
                done <<END
read drmq-recv t-other -e
read drmq-recv $topic -g g -n 1
read drmq-send $topic x
write drmq-recv $topic -e
write drmqctl topics delete $topic --yes
write drmqctl schedules add s $topic --every 1h
write drmqctl tokens create $user
write drmqctl tokens revoke $id
write drmqctl acl list
END
        done
        run ! grep -e "${write:22}" -e "${read:22}" -e "${full:22}" "$BATS_FILE_TMPDIR/gateway/log" "$(drmqd_dir)/log"
}

@test "a token ends with its lifetime, its revocation or its user's right, and so does its stream" {
        drmqctl topics create "$topic"
        add_user viewer
        run -6 drmqctl tokens create viewer --read "$topic"
        for end in revocation right expiry; do
                drmqctl acl allow viewer read --topic "$topic"
                token=$(drmqctl tokens create viewer --read "$topic" --expires "$([ $end = expiry ] && echo 3s || echo 1h)")
                read_in_background events "/topics/$topic/stream?token=$token" -H 'Accept: text/event-stream'
                # On a slow machine the token may expire before the stream begins.
                wait_until grep -qE '^id:|"status":401' events
                case $end in
                revocation)
                        http DELETE "/tokens/${token:5:16}" -u 'viewer:the secret of viewer'
                        replies 204
                        ;;
                right) drmqctl acl revoke viewer read --topic "$topic" ;;
                esac
                wait "$reader"
                grep -E '"status":40[13]' events
                http GET "/topics/$topic/stream?token=$token" -H 'Accept: text/event-stream'
                [[ $code == 40[13] ]]
        done
}

@test "the checks of Slack, Okta, Meta and Microsoft Graph are echoed, and not stored" {
        local hook

        echoes() { [ "$(curl -fsS --noproxy '*' -m 30 -w ' %{content_type}' "$url$hook$2" "${@:3}")" = "$1 text/plain; charset=utf-8" ]; }
        hook="$ingest?token=$(drmqctl tokens create app --write "$topic")"
        drmqctl config set auth.anonymous none
        echoes 3eZ '&dedup_header=X-Id' -d '{"token":"x","challenge":"3eZ","type":"url_verification"}'
        echoes '<b>' '&hub.mode=subscribe&hub.challenge=%3Cb%3E&hub.verify_token=x' -H 'Accept: text/html'
        echoes 'Validation: a b' '&validationToken=Validation%3a+a%20b' -d ''
        http GET "$hook" -H 'x-okta-verification-challenge: a"b' -H 'Authorization: of the sender'
        replies 200 '.verification == "a\"b"'
        curl -fsSI --noproxy '*' -m 30 "$url$hook" | grep -i nosniff
        http GET "/topics/t-other/ingest?${hook#*\?}&hub.challenge=1"
        problem 403
        http GET "$ingest?token=$(drmqctl tokens create app --read "$topic")"
        problem 403

        http POST "$hook&dedup_haeder=X-Id" -d x
        problem 400 dedup_haeder
        http POST "$hook&shop=1&validationToken=x" -d '{"type":"event","challenge":"url_verification"}'
        replies 200 '.offset == 0'
}
