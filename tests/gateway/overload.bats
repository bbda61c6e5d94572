#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Idle workers that fill the gateway, a saturated disk, a topic at its size limit, and the traffic of each user.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $url

load gateway
load ../lib/access

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        stop_gateway gateway KILL
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}

# Sends a request on a new connection, which stays open as $socket.
hold() { # METHOD PATH BODY [HEADER]
        exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
        printf '%s %s HTTP/1.1\r\nHost: localhost\r\n%bContent-Length: %d\r\n\r\n%s' "$1" "$2" "${4:+$4\r\n}" "${#3}" "$3" >&"$socket"
}
sqs() { http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "$2"; } # ACTION JSON
sends() { http POST "/topics/$1/produce" -d '{"value":"x"}' && [ "$code" = 200 ]; }                          # TOPIC
fill() { printf '%2000s\n' '' | drmq-send "$1"; }
holds() { [ "$(drmqctl topics describe "$1" --json | jq .messages)" = "$2" ]; } # TOPIC COUNT

@test "idle workers leave room for sends, acknowledgements and probes" {
        are_waiting() { [ "$(metric waiting_requests)" = "$1" ]; }
        start_gateway --max-connections 16
        drmqctl topics create idle "$topic"
        sqs CreateQueue '{"QueueName":"q"}'
        for _ in {1..12}; do hold GET /topics/idle/stream ''; done
        wait_until are_waiting 12

        http POST "$queue/receive" -d '{"wait_ms":30000}'
        problem 503 'Too many requests are waiting'
        [ "$(header Connection)" = close ]
        sqs ReceiveMessage "{\"QueueUrl\":\"$url/000000000000/q\",\"WaitTimeSeconds\":20}"
        replies 503
        http GET "/topics/$topic/consume?wait=30s"
        problem 503
        grep 'Rejecting clients because too many requests are waiting' "$BATS_FILE_TMPDIR/gateway/log"

        sends "$topic"
        http POST "$queue/receive" -d '{"wait_ms":30000}'
        replies 200 '.messages | length == 1'
        http POST "$queue/ack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply")}"
        replies 200
        http GET "/topics/$topic/partitions/0/results/0?wait=10ms"
        [ "$code" != 503 ]
        http GET /ready
        replies 200

        exec {socket}>&-
        wait_until are_waiting 11
        http POST "$queue/receive" -d '{"wait_ms":10}'
        replies 200
}

@test "idle connections make room for new ones" {
        start_gateway --max-connections 3
        for _ in 1 2 3; do
                hold GET /ready ''
                read -r -t 30 -u "$socket"
        done
        wait_until sends "$topic"
}

@test "sends that a slow disk cannot store in time are rejected at once" {
        is_rejecting() {
                curl -s --noproxy '*' -m 60 -Z --parallel-immediate -H 'Content-Type: application/octet-stream' \
                        --data-binary @large "$url/topics/$topic/produce?_=[1-10]" >>responses 3>&- &
                grep -qs 'arrive faster than the brokers store them. Nothing was sent' responses
        }
        LD_PRELOAD=$(preload slow-sync) SLOW_SYNC=$PWD/slow start_drmqd_as "$topic" --set log.group_size=128K
        DRMQ_BROKERS=unix:$(drmqd_dir "$topic")/socket
        start_gateway
        sends "$topic"
        head -c 128K /dev/zero >large
        echo 400 >slow
        wait_until is_rejecting
        grep 'Rejecting clients because sends arrive faster' "$BATS_FILE_TMPDIR/gateway/log"
        rm slow
        wait_until sends "$topic"
}

@test "a full topic rejects every sender, until its workers have caught up" {
        start_gateway
        sqs CreateQueue "{\"QueueName\":\"$topic\"}"
        drmqctl topics alter "$topic" --max-partition-bytes 1K
        fill "$topic"

        for options in '' --atomic --id=1; do
                # shellcheck disable=SC2086 # one word or none
                run --separate-stderr drmq-send "$topic" $options x
                expect 1
                says "Topic $topic is full: .* max-partition-bytes of 1K"
        done
        for header in 'Accept: */*' 'Idempotency-Key: k'; do
                http POST "/topics/$topic/produce" -H "$header" -d '{"value":"x"}'
                problem 507 "Topic $topic is full"
        done
        sqs SendMessage "{\"QueueUrl\":\"$url/000000000000/$topic\",\"MessageBody\":\"x\"}"
        replies 503 '.message | test("is full")'
        run drmqctl status
        expect 1
        [[ $output == *'has reached the limit of max-partition-bytes'* ]]

        holds "$topic" 1
        drmq-recv "$topic" -g sqs -n 1 >/dev/null
        wait_until sends "$topic"
        drmqctl topics delete --yes "$topic"
}

@test "a full topic loses no dead letter, scheduled message or follow-up job" {
        rejections() { drmqctl metrics | grep -i '^drmq_errors_total.*topic_full' || true; }
        was_tried() { [ "$(rejections)" != "$before" ]; }
        start_gateway
        drmqctl topics create "$topic" next "dlq.g.$topic" --max-partition-bytes 1K
        drmq-send "$topic" poison first
        for name in "$topic" next "dlq.g.$topic"; do fill "$name"; done

        http POST "$queue/receive" -d '{"wait_ms":30000}'
        http POST "$queue/nack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply"),\"reject\":true}"
        wait_until holds "dlq.g.$topic" 2

        drmqctl schedules add tick "$topic" --every 1s --value tick
        wait_until eval "drmq-recv $topic -e | grep -x tick"
        drmqctl schedules remove tick

        before=$(rejections)
        http POST "$queue/receive" -d '{"wait_ms":30000}'
        http POST "$queue/ack" -d "{\"lease\":$(jq '.messages[0].lease' "$reply"),\"follow_ups\":[{\"jobs\":[{\"topic\":\"next\",\"value\":\"second\"}]}]}"
        replies 200
        wait_until was_tried
        http POST /consumer-groups/g/topics/next/batches -H 'Idempotency-Key: k' -d '{}'
        problem 507
        drmqctl topics alter next --max-partition-bytes default
        wait_until holds next 2
        drmqctl dlq retry g "$topic"
        drmq-recv "$topic" -g g -e | grep -x poison
        drmqctl topics delete --yes "$topic" "dlq.g.$topic"
}

@test "a limit that cannot work gets a warning" {
        start_gateway
        http POST "/topics/$topic" -d '{"max_message_bytes":50000000}'
        replies 201 '.warning | test("above 8M")'
        printf '[topic %s]\nretention-bytes = 1M\nmax-partition-bytes = 2M\n' both >topics.conf
        run --separate-stderr drmqctl apply topics.conf
        expect 0
        says 'retention-bytes deletes the oldest messages before'
}

@test "the busiest caller of a gateway comes first, as its own user" {
        is_first() { # JQ-PATH COMMAND...
                http POST "/topics/$topic/produce" -u 'loud:the secret of loud' -H 'Content-Type: application/octet-stream' --data-binary @large
                "${@:2}" | jq -es "$1"' | .user == "loud" and .requests_rate > 0 and .bytes_in_rate > 50000 and .bytes_out_rate > 0'
        }
        start_gateway
        add_user loud
        drmqctl topics create "$topic"
        drmqctl acl allow loud write --topic "$topic"
        head -c 1000000 /dev/zero >large

        wait_until is_first '.[0].users[0] | select(.busiest_client == "drmq-gateway")' drmqctl top -n 1 --interval 100ms --json
        wait_until is_first '.[0]' drmqctl connections --json
        for list in users connections; do
                wait_until is_first ".[0].${list}[0]" curl -sS --noproxy '*' "$url/connections"
        done
        drmqctl metrics | grep -E '^drmq_user_received_bytes_total\{user="loud"\} [0-9]{7,}$'
}
