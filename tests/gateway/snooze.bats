#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Snoozed jobs, over HTTP and with drmq-recv --exec.
# shellcheck disable=SC2154 # $reply and $url come from gateway.bash

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        url=$(cat "$BATS_FILE_TMPDIR/gateway/url")
        drmqctl topics create "$topic" --partitions 1 >/dev/null
}

post() { http POST "$queue/$1" -d "${2:-}"; }
take() { post receive "{\"wait_ms\":30000,\"max_messages\":1000${1:+,$1}}" && replies 200 '.messages != []'; }
nack() { post nack "$(jq -c "{leases: [.messages[].lease], $1}" "$reply")"; }
snooze() { nack "snooze: true, delay_ms: $1" && replies 200; }

@test "a snooze uses no attempt, is no failure, and is counted" {
        drmq-send "$topic" a
        for n in null 1 2 3 4 5 6 7 8 9; do
                take '"max_attempts":2'
                replies 200 ".messages[0] | .attempt == 1 and .snoozes == $n"
                snooze 0
        done
        take
        nack 'reason: "broken", delay_ms: 0'
        take
        snooze 3600000

        http GET "$queue/jobs?state=delayed"
        replies 200 '.jobs[0] | .snoozes == 11 and .attempts == 1 and .error == "broken" and .due_at > now * 1000 + 3e6'
        http GET "$queue/jobs?state=retrying"
        replies 200 '.jobs == []'
        [ "$(drmqctl jobs show "$topic" 0:0 --group g --json | jq -c '[.state, .snoozes]')" = '["delayed",11]' ]
        [ "$(drmqctl jobs list g "$topic" --state delayed --json | jq .snoozes)" = 11 ]
        [ "$(drmqctl groups list --json | jq -c '[.delayed, .retrying]')" = '[1,0]' ]
        drmqctl metrics | grep -E '^drmq_.*failed_messages\{shard="1"\} 0$'
        run -0 drmqctl status --json
        [[ $output != *task-unknown* ]]

        drmqctl jobs run g "$topic" 0:0
        take
        replies 200 '.messages[0] | .attempt == 2 and .snoozes == 11'
}

@test "neighbors keep their own counts" {
        drmq-send "$topic" a b
        take
        second=$(jq -c '{lease: .messages[1].lease}' "$reply")
        post nack "$(jq -c '{lease: .messages[0].lease, snooze: true, delay_ms: 3600000}' "$reply")"
        post release "$second"
        drmqctl jobs run g "$topic" 0:0
        take
        replies 200 '[.messages[].snoozes] == [1, null]'
}

@test "a snoozed job keeps its key until it is cancelled or expires" {
        queue=/consumer-groups/keyed/topics/$topic
        drmqctl groups alter keyed --per-key 1
        drmq-send "$topic" -k k cancelled
        take
        snooze 3600000
        drmq-send "$topic" -k k --ttl 5s expires
        drmq-send "$topic" -k k last
        post receive
        replies 200 '.messages == []'
        drmqctl jobs cancel "$topic" 0:0
        take
        if [ "$(jq -r '.messages[0].value' "$reply")" = expires ]; then
                snooze 3600000
                take
        fi
        replies 200 '[.messages[].value] == ["last"]'
}

@test "a snooze needs a delay, and cannot also be a failure" {
        drmq-send "$topic" a
        take
        lease=$(jq '.messages[0].lease' "$reply")
        for rest in '' ',"delay_ms":1,"reject":true' ',"delay_ms":1,"crashed":true' ',"delay_ms":1,"reason":"x"' ',"delay_ms":-1'; do
                post nack "{\"lease\":$lease,\"snooze\":true$rest}"
                problem 400 delay_ms
        done
}

@test "--snooze-status postpones a message, also in its only attempt" {
        drmq-send "$topic" a
        cd "$BATS_TEST_TMPDIR"
        printf '%s\n' "topic = $topic" 'group = exec' 'tries = 1' 'snooze_status = 75:10ms' \
                'command = echo >>runs; wc -l <runs | grep -qx 4 || exit 75' >conf
        run -0 timeout 60 drmq-recv --config conf -n 4
        [ "$(wc -l <runs)" = 4 ]
        [[ $output != *failed* ]]
        [ "$(drmqctl groups describe exec --json | jq .acknowledged)" = 1 ]

        for value in 0 100 126 x 75: 75:0 75:31d :1s; do
                run -2 drmq-recv "$topic" -g exec --exec true --snooze-status "$value"
                [[ $output == *'Option --snooze-status'* ]]
        done
        run -2 drmq-recv "$topic" -g exec --snooze-status 75
        run -2 drmq-recv "$topic" -g exec --exec true --ordered --snooze-status 75
}

@test "snoozed jobs trip no breaker, and limits.delayed stops only their own senders" {
        seq 1000 | drmq-send "$topic"
        take '"max_attempts":1'
        snooze 3600000
        post receive
        replies 200 '.paused == null'
        drmqctl config set limits.delayed 1000
        run ! drmq-send "$topic" --timeout 1s more
        [[ $output == *'Too many snoozed messages'* ]]
        drmq-send other more
}

@test "a snooze or a long back-off is shortened to fit the retention, with a warning" {
        drmqctl topics alter "$topic" --retention 1h
        drmq-send "$topic" a
        take
        snooze 3000000
        replies 200 '.warning == null'
        for kind in 'snooze: true' 'reason: "busy"'; do
                drmqctl jobs run g "$topic" 0:0
                take
                nack "$kind, delay_ms: 7200000"
                replies 200 '.warning | test("Job 0:0 .* retention of 1h .* runs in 5")'
                http GET "$queue/jobs?state=$([[ $kind == snooze* ]] && echo delayed || echo retrying)"
                replies 200 '.jobs[0].due_at / 1000 - now | . > 50 * 60 and . < 55 * 60'
        done
        drmqctl jobs run g "$topic" 0:0
        run -0 timeout 60 drmq-recv "$topic" -g g -n 1 --snooze-status 75:2h --exec 'exit 75'
        [[ $output == *'retention of 1h'*'runs in'* ]]
}
