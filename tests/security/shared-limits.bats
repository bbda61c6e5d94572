#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# One user cannot use up a limit that all users share.
# shellcheck disable=SC2154 # set by the helpers

load ../gateway/gateway
load ../lib/access

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        node=n$BATS_TEST_NUMBER
        readers=()
        start
        for user in greedy modest; do
                add_user $user
                drmqctl acl allow $user all --topic '*' --group '*'
        done
}

teardown() {
        kill "${readers[@]}" 2>/dev/null || true
        stop_gateway
        stop_drmqd "$node" KILL
}

start() {
        start_drmqd_as "$node" --set limits.dedup_ids=100 --set limits.partitions=32 --set limits.delayed=1600 --set limits.positions=32
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
        TCP=$(cat "$(drmqd_dir "$node")/address")
}

with_ids() { seq "$1" "$2" | jq -c "{topic: $3, dedup_id: ., value: tostring}"; }

@test "a flood of ids over many topics evicts only its own, also after a checkpoint" {
        with_ids 1 30 '"small"' | as modest drmq-send small --json
        with_ids 1 500 '"t\(. % 20)"' | as greedy drmq-send small --json
        stop_drmqd "$node"
        start
        with_ids 501 1000 '"t\(. % 20)"' | as greedy drmq-send small --json
        drmqctl dedup --json | jq -e '.ids == 100'
        with_ids 1 30 '"small"' | as modest drmq-send small --json
        drmq-recv small -e | cmp - <(seq 30)
}

@test "a user leaves partitions to others, who can replace theirs repeatedly" {
        as greedy drmqctl topics create wide --partitions 28
        for command in 'drmqctl topics create more' 'drmqctl topics alter wide --partitions 29' 'drmq-send more v'; do
                run --separate-stderr as greedy $command
                says limits.partitions
        done
        run -1 drmqctl status
        [[ $output == *'uses 87% of limits.partitions and rejects a user'* ]]
        for _ in 1 2 3 4; do
                as modest drmqctl topics create own --partitions 2
                drmqctl topics delete own --yes
        done
        drmqctl topics create rest --partitions 4
}

@test "a dead-letter topic takes only one partition for each shard from the reserve" {
        drmqctl shards add
        as greedy drmqctl topics create wide --partitions 16
        for partition in 14 15; do drmq-send wide --partition $partition $partition; done
        jobs_fail as greedy timeout 30 drmq-recv wide -g g --exec 'exit 100' -n 2
        wait_until drmqctl topics describe dlq.g.wide
        [ "$(timeout 30 drmq-recv dlq.g.wide -n 2 | sort | xargs)" = '14 15' ]
        drmqctl topics create rest --partitions 14
}

@test "a reader is charged for its dead-letter topics, and status reports the letters that wait" {
        is_reported() { ! drmqctl status >status && grep -q 'wait for a topic because of limits.partitions' status; }
        is_healthy() { drmqctl status >status; }

        drmqctl topics create filler --partitions 23
        drmq-send t v
        add_user reader
        drmqctl acl allow reader read --topic t --group '*'
        for i in {1..8}; do jobs_fail as reader drmq-recv t -g "g$i" --exec 'exit 100' -n 1; done
        wait_until is_reported
        [ "$(drmqctl topics list | grep -c '^dlq')" -le 4 ]
        jobs_fail as modest drmq-recv t -g own --exec 'exit 100' -n 1
        wait_until drmqctl topics describe dlq.own.t
        as modest drmqctl topics create own

        drmqctl topics delete filler --yes
        wait_until is_healthy
        for i in {1..8}; do wait_until drmqctl topics describe "dlq.g$i.t"; done
}

@test "a user leaves room for delayed messages" {
        seq 1400 | as greedy drmq-send t --delay 1h --atomic
        run --separate-stderr as greedy drmq-send t --delay 1h --compress zstd --timeout 2s v w
        says 'limits.delayed.*user greedy has used its share'
        as greedy drmq-send t now
        as modest drmq-send t --delay 1h v
}

@test "a user leaves room for committed offsets" {
        drmq-send t v
        for i in {1..28}; do as greedy drmq-recv t --single -g "g$i" -e; done
        run --separate-stderr as greedy drmq-recv t --single -g more -e
        says 'user greedy has used its share'
        as modest drmq-recv t --single -g own -e
}

@test "a user leaves room for ordered groups" {
        drmqctl topics create wide --partitions 29
        run --separate-stderr as greedy drmq-recv wide -g a --ordered -e
        says 'user greedy has used its share'
        drmq-recv wide -g a --ordered -e
}

@test "a user leaves room for groups" {
        drmqctl topics create wide --partitions 28
        drmq-send narrow v
        as greedy drmq-recv wide -g a -e
        run --separate-stderr as greedy drmq-recv narrow -g b -e
        says 'user greedy has used its share'
        [ "$(as modest drmq-recv narrow -g c -e)" = v ]
}

@test "a user with 200 tokens can log in, and a further session ends the oldest" {
        start_gateway
        for _ in {1..200}; do drmqctl tokens create greedy; done >tokens 2>/dev/null
        run_timeout drmqctl tokens create greedy
        says 'can have 200 tokens'
        http POST /session -c first -d '{"user":"greedy","password":"the secret of greedy"}'
        [ "$code" = 204 ]
        for _ in {1..199}; do drmqctl tokens create greedy --label 'dashboard session' --expires 8h; done &>/dev/null
        http POST /session -c last -d '{"user":"greedy","password":"the secret of greedy"}'
        http GET /session -b last
        replies 200 '.user == "greedy"'
        http GET /session -b first
        [ "$code" = 401 ]
        http GET /session -H "Authorization: Bearer $(head -n 1 tokens)"
        replies 200 '.user == "greedy"'
}

@test "a user leaves gateway connections to others" {
        local token socket line

        request() {
                exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
                printf 'GET /session HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer %s\r\n\r\n%b' "$token" "${1:-}" >&"$socket"
        }
        start_gateway --max-connections 16 --client-timeout 5min
        token=$(drmqctl tokens create greedy)
        for _ in {1..14}; do
                request 'GET /session HTTP/1.1\r\n' # an idle connection would make room
                read -r -t 30 -u "$socket" line
                [[ $line == *' 200 '* ]]
        done
        request
        timeout 30 cat <&"$socket" >response
        grep -q 'This user has too many connections' response
        http GET /session -u 'modest:the secret of modest'
        replies 200
}

@test "a user that fills the gateway's memory does not lock out others" {
        local token socket

        is_full() { [ "$(metric buffered_bytes)" -ge 4180000 ]; }
        upload() { http POST /topics/t/produce -H 'Content-Type: application/octet-stream' --data-binary "@$1" "${@:2}"; }
        log_in() {
                token="Authorization: Bearer $(drmqctl tokens create "$1")"
                http GET /session -H "$token"
        }
        printf '%100000s' '' >small
        printf '%600000s' '' >large
        start_gateway --max-memory 4M --max-body 2M --client-timeout 5min
        for _ in 1 2; do
                log_in greedy
                exec {socket}<>"/dev/tcp/127.0.0.1/${url##*:}"
                printf 'POST /topics/t/produce HTTP/1.1\r\nHost: localhost\r\n%s\r\nContent-Length: 2090000\r\n\r\n%2089999s' "$token" '' >&"$socket"
        done
        wait_until is_full
        log_in greedy
        upload small -H "$token"
        problem 503 max-memory
        upload small -u 'modest:the secret of modest'
        replies 200
        http GET /topics/t/partitions/0/consume -H "$token"
        problem 503 max-memory

        log_in modest
        upload small -H "$token"
        replies 200
        http GET /topics/t/partitions/0/consume -H "$token"
        replies 200 '.messages[0].value | length == 100000'
        upload large -H "$token"
        problem 503 max-memory
}

@test "a user leaves live feeds to others" {
        local upgrade=(-H 'Upgrade: websocket' -H 'Connection: Upgrade' -H 'Sec-WebSocket-Version: 13' -H 'Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==')

        watch_as() { # USER STATUS
                : >headers
                curl -s --noproxy '*' -m 100 -o /dev/null -D headers "${upgrade[@]}" \
                        -H "Authorization: Bearer $(drmqctl tokens create "$1")" "$url/live" 3>&- &
                readers+=($!)
                wait_until grep -q "HTTP/1.1 $2" headers
        }
        start_gateway
        for _ in {1..14}; do watch_as greedy 101; done
        watch_as greedy 503
        watch_as modest 101
}
