#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-send --atomic beyond one request, drmq-recv --ordered --to, and readers of transactional topics.
# shellcheck disable=SC2016 # commands are expanded by the worker's shell

load ../../lib/drmq
load ../../lib/transactions
topic=t$BATS_TEST_NUMBER

setup_file() {
        start_drmqd
        drmqctl shards add
}
teardown_file() {
        stop_drmqd
        [ ! -d "$(drmqd_dir pinned)" ] || stop_drmqd pinned
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic"
}
teardown() { end_transaction KILL; }

@test "--atomic: input beyond one request is stored whole, and its offsets are printed" {
        seq -f '%01000g' 20000 >in
        drmq-send "$topic" --atomic --offsets <in | cut -f 3 | cmp - <(seq 0 19999)
        all_of "$topic" | cmp - in

        echo >>in
        head -c 9M /dev/zero >>in
        run_timeout drmq-send "$topic" --atomic --offsets <in
        expect 1
        prints ''
        says 'Line 20002: exceeds the 8M limit'
        says 'transaction was aborted'
        drmq-send "$topic" after
        [ "$(all_of "$topic" --from 20000)" = after ]
}

@test "--atomic: input can span shards" {
        drmqctl topics create "$topic-wide" --partitions 2
        printf '{"partition": %d, "value": "v"}\n' 0 1 >in
        drmq-send "$topic-wide" --json --atomic --acks leader <in
        [ "$(all_of "$topic-wide" -f '%p %v\n' | sort | xargs)" = '0 v 1 v' ]
}

@test "--atomic: messages that span shards keep their delay, priority, expiry and result" {
        drmqctl topics create "$topic-wide" --partitions 2
        printf '{"partition": %d, "value": "v"}\n' 0 1 >in
        drmq-send "$topic-wide" --json --atomic --delay 1h --ttl 2h --priority 2 --keep-result 1h <in
        all_of "$topic-wide" --json | jq -se 'length == 2 and all(.priority == 2 and .deliver_at_ms > .timestamp_ms and
                .expires_at_ms > .deliver_at_ms and (.headers | tostring | test("drmq-keep-result-ms")))'
        drmq-send "$topic-wide" --json --atomic --delay 1s < <(sed s/\"v\"/\"soon\"/ in)
        [ "$(timeout 30 drmq-recv "$topic-wide" -g g -n 2 | xargs)" = 'soon soon' ]
}

@test "--atomic: a signal aborts at once, and a timeout aborts for a killed sender" {
        local signal

        for signal in TERM HUP; do
                open_transaction "$topic"
                end_transaction "$signal"
                grep -q 'transaction was aborted' transaction.err
        done
        drmq-send "$topic" first
        [ "$(all_of "$topic")" = first ]

        open_transaction "$topic" --transaction-timeout 3s
        end_transaction KILL
        drmq-send "$topic" second
        [ "$(timeout 30 drmq-recv "$topic" -n 2 | xargs)" = 'first second' ]
}

@test "--atomic: input that outlasts the transaction's timeout is reported" {
        open_transaction "$topic" --transaction-timeout 3s
        drmq-send "$topic" later
        timeout 30 drmq-recv "$topic" -n 1
        end_transaction
        # shellcheck disable=SC2154 # end_transaction sets it
        [ "$transaction_status" -eq 4 ]
        grep -q 'raise --transaction-timeout' transaction.err
        [ "$(all_of "$topic")" = later ]
}

@test "readers stop at an open transaction, and say so" {
        drmq-send "$topic" before
        open_transaction "$topic"
        drmq-send "$topic" behind
        run_timeout drmq-recv "$topic" -e
        expect 0
        prints before
        says 'open transaction holds back'
        [ "$(timeout 20 drmq-recv "$topic" --idle 200ms)" = before ]
        [ "$(timeout 20 drmq-recv "$topic" --idle 200ms -g "$topic" --ordered)" = before ]

        # An offset behind the transaction exists, although it cannot be read yet.
        run timeout 0.5 drmq-recv "$topic" --from 3 -n 1
        [ "$status" -eq 124 ]
        end_transaction
        [ "$(all_of "$topic" | xargs)" = 'before one two behind' ]
}

@test "--from -N counts messages, not markers or aborted messages" {
        drmq-send "$topic" a b c d e f g h
        open_transaction "$topic"
        end_transaction
        open_transaction "$topic"
        end_transaction TERM
        [ "$(all_of "$topic" --from -1)" = two ]
        [ "$(all_of "$topic" --from -3 | xargs)" = 'h one two' ]
        [ "$(all_of "$topic" --from -11 | wc -l)" = 10 ]
        [ "$(all_of "$topic" --from -3 -g "$topic-leases" | xargs)" = 'h one two' ]
        [ "$(all_of "$topic" --from -3 -g "$topic-ordered" --ordered | xargs)" = 'h one two' ]
}

@test "--from -N counts the messages of each partition in a group, or says that it cannot" {
        drmqctl topics create gaps --partitions 2 --cleanup compact
        printf '%s\n' a:1 b:2 c:0 c:3 | drmq-send gaps -K : --partition 0
        printf '%s\n' d:4 e:5 f:0 f:6 | drmq-send gaps -K : --partition 1
        drmqctl clean --wait
        [ "$(all_of gaps --from -2 -g "$topic-equal" 2>&1 | sort | xargs)" = '2 3 5 6' ]

        printf '%s\n' g:7 h:8 | drmq-send gaps -K : --partition 1
        [ "$(all_of gaps --from -2 -g "$topic-ordered" --ordered | sort | xargs)" = '2 3 7 8' ]
        run -1 all_of gaps --from -2 -g "$topic-unequal"
        [[ $output == *'fewer than 2 messages from some partitions'* ]]
}

@test "groups commit past markers and aborted messages, so that their lag reaches 0" {
        local kind

        open_transaction "$topic"
        end_transaction
        for kind in --single --ordered --take=1; do
                [ "$(all_of "$topic" -g "$topic${kind//=/}" "$kind" | xargs)" = 'one two' ]
        done
        open_transaction "$topic"
        end_transaction TERM
        for kind in --single --ordered --take=1; do
                prints_nothing all_of "$topic" -g "$topic${kind//=/}" --peek
                prints_nothing all_of "$topic" -g "$topic${kind//=/}" "$kind"
        done
        [ "$(drmqctl groups list --json | jq --arg t "$topic" 'select(.topic == $t) | .lag' | xargs)" = '0 0 0' ]
}

@test "--ordered --to: retries, dead letters and oversized output keep the order" {
        drmqctl topics create "$topic-out" --max-message-bytes 2K
        seq 8 | sed 's/.*/k&:&/' | drmq-send "$topic" -K : -H h=v
        run_timeout drmq-recv "$topic" -g "$topic" --ordered -e --to "$topic-out" --keep-headers --backoff 10ms:10ms --exec '
                read -r n
                case $n.$DRMQ_DELIVERY in
                2.1) head -c 3000 /dev/zero ;;
                4.*) echo rejected; exit 100 ;;
                5.1) echo failed; exit 1 ;;
                6.*) ;;
                *) echo "out$n" ;;
                esac'
        expect 1
        says 'Message 1 .* printed more than'
        [ "$(all_of "$topic-out" --json | jq -r '"\(.key):\(.value):\(.headers.h)"' | xargs)" = \
                'k1:out1:v k2:out2:v k3:out3:v k5:out5:v k7:out7:v k8:out8:v' ]
        [ "$(all_of "dlq.$topic.$topic")" = 4 ]
        [ "$(drmqctl dlq show "$topic" "$topic" --json | jq .source_offset)" = 3 ]
}

@test "--ordered --to: a worker file can name a target with fewer partitions" {
        drmqctl topics create "$topic-in" --partitions 3
        printf '{"partition": %d, "value": "v"}\n' 0 1 2 | drmq-send "$topic-in" --json
        printf '%s\n' "topic = $topic-in" "group = $topic" 'command = cat' "to = $topic" >worker.conf
        timeout 30 drmq-recv --config worker.conf --ordered -e
        shows "$topic" 'v v v'
}

@test "--ordered --to: output is committed while a later command is still running" {
        mkfifo gate
        drmq-send "$topic" quick slow
        drmq-recv "$topic" -g "$topic" --ordered -n 2 --to "$topic-out" --exec '
                read -r word
                [ "$word" = quick ] || cat gate
                echo "$word"' 3>&- &
        wait_until shows "$topic-out" quick
        drmq-send "$topic-out" other
        wait_until shows "$topic-out" 'quick other'
        : >gate
        wait $!
        shows "$topic-out" 'quick other slow'
}

@test "--ordered --to: a member that was expelled commits no output" {
        mkfifo gate
        drmq-send "$topic" a b
        drmq-recv "$topic" -g "$topic" --ordered --lease 1s --to "$topic-out" --exec '
                [ -e resumed ] || kill -STOP $PPID
                touch resumed
                sed s/^/old-/' 3>&- &
        old=$!
        wait_until test -e resumed
        run_timeout drmq-recv "$topic" -g "$topic" --ordered -e --to "$topic-out" --exec 'sed s/^/new-/'
        kill -CONT "$old"
        drmq-send "$topic" c
        wait_until shows "$topic-out" 'new-a new-b old-c' || { kill "$old" && return 124; }
        kill "$old"
        wait "$old"
}

@test "a transaction can delay messages, and a concurrency is exact across shards" {
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/sharded/socket
        start_drmqd_as sharded
        drmqctl shards add
        drmqctl topics create wide --partitions 2
        printf '{"partition": %d, "value": "v"}\n' 0 1 0 1 >in
        drmq-send wide --json --atomic --delay 1ms <in
        drmqctl groups alter g --concurrency 1
        drmq-recv wide -g g --no-commit --lease 1h --idle 2s >taken
        stop_drmqd sharded
        [ "$(wc -l <taken)" = 1 ]
}
