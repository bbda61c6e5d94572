#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-bench against one node. The tests check counts and lower bounds of times, which hold on a machine of any speed.

load ../../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        kill -CONT "$(cat "$(drmqd_dir)/pid")"
        [ -z "${child:-}" ] || kill -KILL "$child" 2>/dev/null || true
}

# bench VERB [OPTION]... — must succeed. Its result is in the file "result".
bench() {
        timeout 60 drmq-bench "$1" "$topic" --json "${@:2}" >result
}

start_bench() {
        drmq-bench "$1" "$topic" --json --progress "${@:2}" >result 2>errors 3>&- &
        child=$!
        wait_until has_messages
}

finish_bench() { # STATUS
        local status=0

        timeout 60 tail -s 0.02 --pid="$child" -f /dev/null
        wait "$child" || status=$?
        child=
        cat errors
        [ "$status" -eq "$1" ]
}

result_has() { # CONDITION
        cat result
        jq -es "length == 1 and (.[0] | $1)" result
}

stored() { drmqctl offsets "$topic" --json | jq -s 'map(.offset) | add // 0'; }
has_messages() { [ "$(stored)" -gt "${1:-1}" ]; }

@test "send stores exactly the messages that it reports" {
        bench send -n 3001 --size 1K --producers 3 --in-flight 50
        result_has '.messages == 3001 and .bytes == 3001 * 1024 and .producers == 3 and .cpu_usec > 0'
        result_has '0 < .p50_usec and .p50_usec <= .p99_usec and .p99_usec <= .max_usec and .max_usec <= .elapsed_usec'
        result_has '(.messages_per_second - .messages * 1e6 / .elapsed_usec | fabs) <= 1'
        [ "$(all_of "$topic" | awk '{ n[length]++ } END { for (size in n) print size, n[size] }')" = '1024 3001' ]
}

@test "the window and the batch size limit each batch" {
        batches() { drmqctl topics describe "$topic" --json | jq -s '[.. | .batches? // empty] | max'; }
        bench send -n 20 --in-flight 1
        [ "$(batches)" -eq 20 ]
        bench send -n 20 --size 1K --batch 1K
        [ "$(batches)" -eq 40 ]
        bench send -n 20 --rate 1000 --linger 1h
        [ "$(batches)" -eq 41 ]
}

@test "a rate and a duration fix the number of messages" {
        bench send --rate 500/s --duration 200ms --producers 4 --interval 50ms
        result_has '.messages == 100 and .elapsed_usec >= 200000 and (.interval_rates | length) >= 4'
        [ "$(stored)" -eq 100 ]
        bench send --rate 10/s --duration 100ms
        result_has '.messages == 1 and .messages_per_second <= 10'
}

@test "the warm-up is sent but not measured" {
        bench send --rate 100 --warmup 100ms --duration 100ms
        [ "$(stored)" -eq 20 ]
        bench send --in-flight 1 --warmup 100ms --duration 1us
        result_has '.messages <= 2'
}

@test "with a rate, a stall shows in the messages that it held back" {
        start_bench send --rate 100/s --in-flight 1 --duration 1h
        kill -STOP "$(cat "$(drmqd_dir)/pid")"
        # Progress lines are a second apart, so 100 messages fall due. A closed loop would count one slow message.
        wait_until has_lines errors $(($(wc -l <errors) + 2))
        kill -CONT "$(cat "$(drmqd_dir)/pid")"
        wait_until has_messages $(($(stored) + 100))
        kill -TERM "$child"
        finish_bench 143
        result_has ".messages == $(stored) and .longest_stall_usec >= 500000"
        result_has '.p90_usec >= 400000 or .messages > 500'
}

@test "recv reads the whole topic with each consumer, or stops at the count" {
        drmqctl topics create "$topic" --partitions 3
        bench send -n 2000 --size 10 --batch 1K
        bench recv --consumers 2 --node 1
        result_has '.messages == 4000 and .bytes == 40000 and (has("p50_usec") | not)'
        bench recv -n 7
        result_has '.messages == 7'
}

@test "queue acknowledges each message once, and deletes its group" {
        bench send -n 2000
        for options in '--consumers=4 --in-flight=20' --batch-acks; do
                # shellcheck disable=SC2086 # words
                bench queue $options
                result_has '.messages == 2000 and .bytes == 200000 and .redelivered == 0'
        done
        bench queue -n 7 --consumers 2
        result_has '.messages == 7'
        prints_nothing drmqctl groups list
}

@test "latency counts only its own messages, alone and in a group" {
        drmqctl topics create "$topic" --partitions 2
        seq 10 | drmq-send "$topic"
        for options in --rate=2000 --consumers=3 '--in-flight=1 --producers=2'; do
                # shellcheck disable=SC2086 # words
                bench latency -n 40 $options
                result_has '.messages == 40 and .bytes == 4000 and .p50_usec > 0'
        done
        prints_nothing drmqctl groups list
}

@test "failover counts the acknowledgements within the deadline" {
        bench failover -n 20 --deadline 1h
        result_has '.sent == 20 and .within_deadline == 20 and .failed + .lost + .duplicated + .out_of_order == 0'
        bench failover -n 20 --deadline 1us
        result_has '.sent == 20 and .within_deadline == 0 and .duplicated == 0'
}

@test "failover reports acknowledged messages that are gone" {
        start_bench failover --rate 100 --duration 1h
        drmqctl topics purge "$topic" --yes
        kill -TERM "$child"
        finish_bench 1
        result_has '.lost >= 2'
        grep -q 'does not hold each acknowledged message' errors
}

@test "an empty topic, a missing topic and an unknown or unreachable node are errors" {
        run_timeout drmq-bench recv "$topic"
        expect 1
        says "Cannot read $topic"
        drmqctl topics create "$topic"
        run_timeout drmq-bench queue "$topic"
        expect 3
        says 'is empty'
        run_timeout drmq-bench latency "$topic" --node 9
        expect 1
        says 'has no node 9'
        run_timeout drmq-bench send "$topic" -b "unix:$PWD/none" --timeout 10ms
        expect 5
        prints ''
}

@test "usage errors name the option" {
        while IFS='|' read -r arguments message; do
                # shellcheck disable=SC2086 # words
                run_timeout drmq-bench $arguments
                expect 2
                says "$message"
        done <<'END'
send|TOPIC
send a/b|not a valid topic name
send t --producers 0|--producers
send t --duration 0|--duration
send t --interval 1ms|--interval
send t --warmup 1s -n 5|--warmup
send t --size 8M --in-flight 1000|--in-flight times --size
recv t --rate 5|--rate
latency t --size 15|at least 16 bytes
latency t --consumers 2 --node 1|--node
queue t --in-flight 65537|at most 65536
END
}
