#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The order in which a lease group delivers: priorities, and the limit per key.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables

load ../../lib/drmq
load ../../lib/workers
topic=t$BATS_TEST_NUMBER
group=g$BATS_TEST_NUMBER

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic" --partitions 1 >/dev/null
}

receive() { timeout 60 drmq-recv "$topic" -g "$group" "$@" | xargs; }
why() { drmqctl groups why "$group" "$topic" "$1" --json | jq -r "$2"; } # OFFSET FILTER
why_is() { [ "$(why "$1" "$2")" = "$3" ]; }
metric() { drmqctl metrics | sed -n "s/^drmq_group_$1{group=\"$group\",topic=\"$topic\"} //p"; }
has_letters() { [ "$(drmqctl dlq list "$group" "$topic" --json | jq .messages)" = "$1" ]; }
# Sends each argument with its first letter as the key.
send_keyed() { printf '%s\n' "$@" | jq -Rc '{key: .[:1], value: .}' | drmq-send "$topic" --json; }

@test "higher priorities go first, and groups why and the metrics say so" {
        # The group has no member from here on, because one could lease a second message and release it.
        drmq-send "$topic" --priority 3 urgent1
        [ "$(receive -n 1)" = urgent1 ]
        drmq-send "$topic" low1 low2
        drmq-send "$topic" --priority 1 normal
        drmq-send "$topic" --priority 3 urgent2
        drmq-send "$topic" --priority 2 high
        drmq-send "$topic" low3

        why_is 1 '"\(.state) \(.priority): \(.text)"' 'new 0: the message waits for 3 messages with a higher priority'
        why_is 4 '"\(.state) \(.priority)"' 'new 3'
        [ "$(metric priority_messages) $(metric waiting_messages)" = "3 0" ]
        drmqctl groups describe "$group" --json | jq -e '.waiting == 0 and .lag == 6'
        [ "$(receive --peek -e)" = "low1 low2 normal urgent2 high low3" ]
        [ "$(receive -e)" = "urgent2 high normal low1 low2 low3" ]
}

@test "a priority is kept through a delay, a dead letter and its redrive" {
        drmq-send "$topic" --priority 2 --delay 100ms urgent
        receive -n 1 --exec 'exit 100'
        wait_until has_letters 1
        [ "$(drmq-recv "dlq.$group.$topic" -e --json | jq -r '.headers["drmq-dead-priority"]')" = 2 ]

        drmq-send "$topic" plain
        drmqctl dlq redrive "$group" "$topic"
        [ "$(drmq-recv "$topic" -g "$group" -e --json | jq -r '"\(.value):\(.priority // 0)"' | xargs)" = "urgent:2 plain:0" ]
}

@test "an expired backlog is not leased one window at a time" {
        seq 20000 | drmq-send "$topic" --ttl 1ms 2>/dev/null
        drmq-send "$topic" last
        drmq-send "$topic" --priority 1 first

        [ "$(receive -n 2 --take 1)" = "first last" ]
        drmqctl log dump "$(drmqd_dir)/data" --shard 1 >entries
        [ "$(grep -c expired entries)" -lt 1000 ]
}

@test "with --per-key 1, parallel commands keep each key in order, through retries and compression" {
        seq 60 | jq -c '{key: "k\(. % 4)", value: "k\(. % 4) \(.)"}' >input
        drmq-send "$topic" --json --compress zstd <input

        # Every tenth message fails once. mkdir fails if two commands have the same key.
        receive -n 66 -P 8 --per-key 1 --backoff 20ms:20ms --exec '
                read -r key n
                mkdir "running-$key" || touch overlap
                [ $((n % 10)) != 0 ] || ! mkdir "failed-$n" 2>/dev/null || { rmdir "running-$key"; exit 1; }
                echo "$key $n" >>processed
                rmdir "running-$key"'
        [ ! -e overlap ]
        sort -s -k 1,1 processed | cmp - <(jq -r .value input | sort -s -k 1,1)
}

@test "scattered keys and priorities are each delivered once, and in order" {
        seq 30000 | jq -c '(. * . % 4999) as $k | {key: "k\($k)", value: "\($k) \(.)"}' >input
        drmq-send "$topic" --json <input
        seq 300 | jq -c '{key: "urgent\(. % 3)", value: "u\(. % 3) \(.)", priority: (1 + . % 3)}' | tee -a input |
                drmq-send "$topic" --json

        timeout 120 drmq-recv "$topic" -g "$group" --per-key 1 -e >processed
        sort -s -k 1,1 processed | cmp - <(jq -r .value input | sort -s -k 1,1)
}

@test "groups why names the blocking offset, and a changed limit applies to waiting messages" {
        send_keyed a1 a2 b1 a3 a4
        drmq-send "$topic" none1 none2
        [ "$(receive --per-key 1 --no-commit --lease 1h -n 4)" = "a1 b1 none1 none2" ]
        why_is 3 '"\(.blocking_offset): \(.text)"' '0: the message waits for offset 0, which has the same key'
        why_is 2 .blocking_offset null
        [ "$(metric key_blocked_messages)" = 3 ]

        drmqctl groups alter "$group" --per-key 2
        [ "$(receive --no-commit -n 1)" = a2 ]
        why_is 3 .blocking_offset 0
        drmqctl groups alter "$group" --per-key default
        [ "$(receive -n 2)" = "a3 a4" ]
}

@test "a dead letter that is retried keeps its priority and waits for its key" {
        drmq-send "$topic" --key a --priority 2 a1
        receive --per-key 1 -n 1 --exec 'exit 100'
        wait_until has_letters 1
        send_keyed a2
        [ "$(receive --no-commit --lease 1h -n 1)" = a2 ]

        drmqctl dlq retry "$group" "$topic"
        wait_until why_is 2 '"\(.priority) \(.blocking_offset)"' '2 1'
}

@test "a limit that is turned on counts the leases that exist" {
        send_keyed a1 a2 b1
        [ "$(receive --no-commit --lease 1h -n 1)" = a1 ]
        drmqctl groups alter "$group" --per-key 1
        [ "$(receive -n 1)" = b1 ]
        why_is 1 .blocking_offset 0
}

@test "a million jobs of one key do not hold up another key, and stay in order" {
        seq 1000000 | drmq-send "$topic" --key busy
        send_keyed z1
        drmqctl groups alter "$group" --per-key 1
        timeout 60 drmq-recv "$topic" -g "$group" --no-commit --lease 1h -n 2 --json >held
        [ "$(jq -r .value held | xargs)" = "1 z1" ]
        why_is 999999 .text "the message waits for offset 0, which has the same key"
        [ "$(metric key_stalled_partitions) $(metric key_blocked_messages)" = "0 999999" ]

        drmqctl jobs cancel "$topic" 0:80
        drmqctl groups ack "$(jq -rs '.[0].lease' held)"
        [ "$(receive -n 98)" = "$(seq 2 100 | grep -vx 81 | xargs)" ]
}

@test "the backlogs of very many keys that hold up the others are reported" {
        seq 70000 | awk '{ print $1 % 1500 ":" $1 }' | drmq-send "$topic" -K :
        send_keyed z1
        [ "$(receive --per-key 1 --no-commit --lease 1h -n 1)" = 1 ]
        wait_within 10 why_is 70000 '.text | contains("whose key has a backlog")' true
        [ "$(metric key_stalled_partitions)" = 1 ]
}

@test "a job that expires during its back-off frees its key" {
        drmqctl groups alter "$group" --per-key 1
        receive -e
        drmq-send "$topic" --key a --ttl 2s a1
        send_keyed a2
        # On a very slow machine, a1 expires before its first attempt.
        drmq-recv "$topic" -g "$group" --no-commit -n 1 --json >held
        drmqctl groups nack "$(jq -r .lease held)" --delay "$(jq -r 'if .value == "a1" then "1h" else "1ms" end' held)"
        [ "$(receive -n 1)" = a2 ]
}

@test "a job whose dead letter cannot be written frees its key" {
        send_keyed a1 a2
        drmqctl config set limits.partitions 1
        run receive --per-key 1 -n 2 --exec 'grep a2 >>ran || exit 100'
        state=$(why 0 .state)
        drmqctl config unset limits.partitions
        [ "$state $(cat ran)" = "dying a2" ]
        wait_until has_letters 1
}

@test "--to keeps the priority, in lease and ordered groups" {
        for priority in 0 3 1 0; do drmq-send "$topic" --priority "$priority" "$priority"; done
        receive -n 4 --exec cat --to "$topic-leased"
        timeout 60 drmq-recv "$topic" -g "$group-ordered" --ordered -e --exec cat --to "$topic-ordered"
        for copy in leased ordered; do
                drmq-recv "$topic-$copy" -e --json |
                        jq -es 'length == 4 and all((.priority // 0) == (.value | tonumber))'
        done
}
