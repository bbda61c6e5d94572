#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The gateway's limits and its Host and Origin checks. Each test starts a gateway of its own.

load gateway

setup_file() { start_drmqd --set limits.batch_size=16K; }
teardown_file() { stop_drmqd; }

setup() {
        produce=/topics/t$BATS_TEST_NUMBER/produce
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() { stop_gateway gateway KILL; }

raw=(-H 'Content-Type: application/octet-stream')

# Connects to the gateway, and sends the start of a request. The descriptor is $socket.
send_raw() { # PRINTF ARGUMENTS
        exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
        # shellcheck disable=SC2059 # the caller's format
        printf "$@" >&"$socket"
}

is_buffering_over() { [ "$(metric buffered_bytes)" -gt "$1" ]; }
is_buffering_nothing() { [ "$(metric buffered_bytes)" = 0 ]; }
is_healthy() { http GET /health && replies 200; }

@test "a large body is rejected, with or without its length" {
        start_gateway --max-body 4K
        head -c 4096 /dev/zero >fits
        head -c 2M /dev/zero >large
        http POST "$produce" "${raw[@]}" --data-binary @fits
        replies 200
        for option in 'Expect:' 'Expect: 100-continue' 'Transfer-Encoding: chunked'; do
                http POST "$produce" "${raw[@]}" -H "$option" --data-binary @large
                problem 413 4096
        done
        send_raw 'POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 99999999999\r\n\r\n' "$produce"
        timeout 10 cat <&"$socket" | grep '^HTTP/1.1 413'
        wait_until is_buffering_nothing
}

@test "the key and headers of the URL count once for each message" {
        start_gateway --max-body 4K
        for name in key header.h; do
                http POST "$produce?$name=$(printf %01000d 1)" -d "$(printf '{"value":"%d"}' {1..5})"
                problem 413 max-body
        done
        http POST "$produce?key=$(printf %01000d 1)" -d "$(printf '{"value":"%d"}' {1..4})"'{"key":"k","value":"5"}'
        replies 200 '.count == 5 and .results[0].offset == 0'
}

@test "deep nesting and large control requests are rejected" {
        start_gateway
        http POST /topics/deep -d "$(printf '[%.0s' {1..10000})"
        problem 400 'nested more than 64'
        http POST /topics/deep --data-binary @<(printf '%300000s{}' '')
        problem 413
}

@test "a client that keeps sending a byte at a time is disconnected" {
        start_gateway --client-timeout 500ms
        for start in 'X-Slow: ' 'Content-Length: 100000\r\n\r\n'; do
                send_raw "POST %s HTTP/1.1\r\nHost: localhost\r\n$start" "$produce"
                for _ in {1..500}; do
                        ! read -r -t 0.02 -n 1 _ <&"$socket" || break
                        printf x >&"$socket"
                done
                timeout 1 head -n 1 <&"$socket" | grep ' 408 '
        done
        send_raw ''
        timeout 10 cat <&"$socket"
}

@test "a client that stops in the middle of a large body or response is disconnected" {
        start_gateway --client-timeout 500ms
        send_raw 'POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9000000\r\n\r\n' "$produce"
        head -c 8M /dev/zero >&"$socket" || true
        wait_until is_buffering_nothing

        # In JSON, each of these bytes takes six. The responses are larger than any socket buffer.
        head -c 8000000 /dev/zero | drmq-send zeroes --compress zstd
        for route in consume 'stream?offset=0'; do
                send_raw 'GET /topics/zeroes/partitions/0/%s HTTP/1.0\r\n\r\n' "$route"
                read -r -t 20 line <&"$socket"
                [[ $line == *' 200 '* ]]
        done
        wait_until has_requests 0
}

@test "connections over the limit get a problem" {
        start_gateway --max-connections 2 --client-timeout 1min
        send_raw ''
        send_raw ''
        http GET /health
        problem 503 'too many connections'
        replies 503 .retriable
        exec {socket}>&-
        wait_until is_healthy
}

@test "when unfinished uploads fill the buffers, small requests still pass" {
        start_gateway --max-memory 1M --max-body 512K --client-timeout 1min
        for _ in 1 2; do
                send_raw 'POST %s HTTP/1.1\r\nHost: localhost\r\nContent-Length: 500000\r\n\r\n%499000s' "$produce" ''
        done
        wait_until is_buffering_over 990000
        http POST "$produce" --data-binary @<(printf '%100000s{"value":1}' '')
        problem 503 max-memory
        http POST "$produce" -d '{"value":1}'
        replies 200
        exec {socket}>&-
        wait_until eval '! is_buffering_over 600000'
        http POST "$produce" --data-binary @<(printf '%100000s{"value":1}' '')
        replies 200
}

@test "a message that the node rejects does not fail the requests in its batch" {
        start_gateway
        http POST "$produce" -d '{"value":1}'
        # While the node is paused, the requests gather in one batch.
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        sockets=()
        for size in 1 1 1 1 1 1 1 1 20000 1 1; do
                send_raw 'POST %s HTTP/1.0\r\nContent-Type: application/octet-stream\r\nContent-Length: %d\r\n\r\n%*s' \
                        "$produce" "$size" "$size" ''
                sockets+=("$socket")
        done
        wait_within 10 has_requests 11 || true
        kill -CONT "$(cat "$(drmqd_dir)/pid")"
        for socket in "${sockets[@]}"; do
                timeout 20 head -n 1 <&"$socket" | cut -d ' ' -f 2
        done >codes
        [ "$(xargs <codes)" = '200 200 200 200 200 200 200 200 413 200 200' ]
        [ "$(all_of "t$BATS_TEST_NUMBER" | wc -l)" -eq 11 ]
}

@test "only known host names and origins are accepted" {
        start_gateway --allow-host queue.example --allow-origin https://app.example
        while read -r status header; do
                http POST "$produce" -d '{"value":1}' -H "$header"
                replies "$status"
        done <<END
200 Host: localhost:1
200 Host: [::1]:1
200 Host: QUEUE.example
200 Origin: $url
200 Origin: https://app.example
403 Host: other.example
403 Host: localhost.other.example
403 Host: 127.0.0.1.other.example:80
403 Origin: null
403 Origin: http://127.0.0.1:1
403 Origin: https://app.example.org
403 Sec-Fetch-Site: cross-site
END
        [ "$(all_of "t$BATS_TEST_NUMBER" | wc -l)" -eq 5 ]

        http OPTIONS "$produce" -H 'Origin: https://app.example' -H 'Access-Control-Request-Method: POST'
        replies 204
        [ "$(header Access-Control-Allow-Origin)" = https://app.example ]
        http OPTIONS "$produce" -H 'Origin: https://other.example' -H 'Access-Control-Request-Method: POST'
        problem 403 allow-origin
        [ -z "$(header Access-Control-Allow-Origin)" ]
}

@test "a stop ends long polls and streams, completes a produce, and removes the socket" {
        start_gateway --listen unix:http.sock
        wait_until test -S http.sock
        http POST "$produce" -d '{"value":1}' --unix-socket http.sock
        send_raw 'GET %s HTTP/1.0\r\n\r\n' "${produce%/*}/partitions/0/stream"
        stream=$socket
        read -r -t 10 _ <&"$stream"
        send_raw 'GET %s HTTP/1.0\r\n\r\n' "${produce%/*}/partitions/0/consume?offset=1&wait=5min"
        poll=$socket
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        send_raw 'POST %s HTTP/1.0\r\nContent-Length: 11\r\n\r\n{"value":2}' "$produce"
        wait_within 10 has_requests 3 || true
        kill "$(cat "$BATS_FILE_TMPDIR/gateway/pid")"
        timeout 10 cat <&"$stream" >stream || true
        kill -CONT "$(cat "$(drmqd_dir)/pid")"

        grep -x 'id: 0' stream
        timeout 10 cat <&"$poll" | grep -F '"messages":[]'
        timeout 10 cat <&"$socket" | grep '"offset":1'
        wait_until test ! -e http.sock
}

@test "a stop fails no request: waiting ones return, and a new connection can still send its first" {
        start_gateway
        http POST "$produce" -d '{"value":1,"delay_ms":3600000}'
        send_raw 'POST /consumer-groups/g%s/receive?wait=1min HTTP/1.0\r\nContent-Length: 0\r\n\r\n' "${produce%/*}"
        receive=$socket
        wait_until drmqctl groups describe g >/dev/null
        send_raw 'GET %s/partitions/0/results/0?wait=1min HTTP/1.0\r\n\r\n' "${produce%/*}"
        result=$socket
        send_raw 'POST %s HTTP/1.0\r\nContent-Length: 11\r\n\r\n' "$produce"
        wait_until has_requests 2
        # The stopped node keeps the receive, and with it the gateway, until the late request has been sent.
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        kill "$(cat "$BATS_FILE_TMPDIR/gateway/pid")"
        wait_within 10 eval '! curl -s --noproxy "*" -o /dev/null "$url/openapi.json"' || true
        printf '{"value":2}' >&"$socket"
        kill -CONT "$(cat "$(drmqd_dir)/pid")"

        timeout 10 cat <&"$receive" | grep -F '{"messages":[]}'
        timeout 10 cat <&"$result" | grep -F '"state":"pending"'
        timeout 10 cat <&"$socket" | grep -F '"offset":1'
}

is_polling() { [ "$(drmqctl groups describe "$1" --json | jq .members)" = 1 ]; }
is_running() { drmqctl jobs list "$1" "$2" --state running | grep -q .; }

# The poll gets a job, its worker disconnects, and the gateway is told to stop, all before the gateway can react.
check_job_returns() { # GROUP TOPIC
        local gateway

        gateway=$(<"$BATS_FILE_TMPDIR/gateway/pid")
        wait_until is_polling "$1"
        kill -STOP "$gateway"
        drmq-send "$2" job
        wait_until is_running "$1" "$2"
        exec {socket}>&-
        kill "$gateway"
        stop_gateway gateway CONT
        run ! is_running "$1" "$2"
        drmqctl jobs list "$1" "$2" --state ready | grep .
}

@test "a stop returns the job of a worker that has just disconnected" {
        start_gateway
        drmqctl topics create leaving
        send_raw 'POST /consumer-groups/left/topics/leaving/receive?wait=1min HTTP/1.0\r\nContent-Length: 20\r\n\r\n{"lease_ms":3600000}'
        check_job_returns left leaving
}

@test "a stop returns the message of an SQS client that has just disconnected" {
        local format='POST / HTTP/1.0\r\nX-Amz-Target: AmazonSQS.%s\r\nContent-Type: application/x-amz-json-1.0\r\nContent-Length: %d\r\n\r\n%s'
        local create='{"QueueName":"leaving-sqs"}' receive

        start_gateway
        send_raw "$format" CreateQueue "${#create}" "$create"
        receive=$(timeout 30 sed '1,/^\r$/d' <&"$socket" | jq -c '{QueueUrl, WaitTimeSeconds: 20, VisibilityTimeout: 3600}')
        send_raw "$format" ReceiveMessage "${#receive}" "$receive"
        check_job_returns sqs leaving-sqs
}

# A sanitized gateway also reports a leak here if it exits in the middle of the receive.
@test "a stop ends the receive of a disconnected worker even if the node hangs" {
        local stopped=0

        start_gateway
        drmqctl topics create hanging
        send_raw 'POST /consumer-groups/hung/topics/hanging/receive?wait=1min HTTP/1.0\r\nContent-Length: 0\r\n\r\n'
        wait_until is_polling hung
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        exec {socket}>&-
        stop_gateway || stopped=$?
        kill -CONT "$(cat "$(drmqd_dir)/pid")"
        return "$stopped"
}

@test "a wrong command line and a port in use are reported" {
        start_gateway
        run_timeout drmq-gateway --listen "${url#http://}"
        expect 1
        says 'Address already in use'
        for option in --listen=a:b:c --allow-origin=app.example --allow-host=a:1 --timeout=0 --max-body=1G extra; do
                run_timeout drmq-gateway --listen 127.0.0.1:0 "$option"
                expect 2
        done
}

# Stores one small compressed batch of 8 MiB, in 128 messages. As JSON, no socket buffer can hold it.
send_inflating() { # TOPIC
        perl -e 'print "\1" x 65000, "\n" for 1..128' | drmq-send "$1" --compress zstd --batch 8M --linger 1min
}

@test "decompressed batches count against --max-memory on every way out" {
        start_gateway --max-body 1M --max-memory 4M
        send_inflating inflating
        send_inflating dlq.g.inflating
        for path in /topics/inflating/partitions/0/{consume,'stream?offset=0'} \
                /consumer-groups/g/topics/inflating/dead-letters; do
                http GET "$path"
                problem 503 max-memory
        done
        http POST /consumer-groups/g/topics/inflating/receive
        problem 503 max-memory
        wait_until is_buffering_nothing
        [ "$(drmq-recv inflating -g g -n 128 | wc -l)" -eq 128 ]
}

@test "slow streams of a compressed batch leave memory for other requests" {
        start_gateway --max-body 1M --max-memory 48M
        send_inflating slow
        for _ in {1..12}; do
                send_raw 'GET /topics/slow/partitions/0/stream?offset=0 HTTP/1.1\r\nHost: localhost\r\n\r\n'
                read -r -t 30 _ <&"$socket"
        done
        wait_until is_buffering_over $((8 << 20))
        [ "$(metric buffered_bytes)" -le $((40 << 20)) ]
        head -c 500K /dev/zero >body
        http POST /topics/slow/produce "${raw[@]}" --data-binary @body
        problem 413 # from the node, so the gateway had room for it
}

@test "a receive returns the messages that fit --max-memory, and releases the others" {
        start_gateway --max-body 512K --max-memory 1M
        perl -e 'print "\1" x 10000, "\n" for 1..40' | drmq-send escaped --batch 12K
        http POST /consumer-groups/g/topics/escaped/receive -d '{"max_messages": 40, "lease_ms": 600000}'
        replies 200
        n=$(jq '.messages | length' <<<"$body")
        [ "$n" -gt 0 ]
        [ "$n" -lt 18 ]
        [ "$(timeout 30 drmq-recv escaped -g g -n $((40 - n)) | wc -l)" -eq $((40 - n)) ]
}
