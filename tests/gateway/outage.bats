#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Dead letters are grouped by their kind of error, and are retried and deleted by a filter.
# shellcheck disable=SC2154 # http() sets $reply

load gateway
use_real_jq

setup_file() { start_drmqd && start_gateway && drmqctl groups alter g --breaker off; }
teardown_file() { stop_gateway && stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        drmqctl topics create "$topic" --partitions 4 --cleanup acked
        cd "$BATS_TEST_TMPDIR" || return
}

has_dead() { [ "$(drmqctl dlq list g "$topic" --json | jq .messages)" = "$1" ]; }
counts() { drmqctl dlq errors g "$topic" --json "$@" | jq .count | xargs; }

# send N: the jobs alternate between the tasks mail and sync.
send() {
        seq "$1" | awk '{ printf "%d|{\"task\":\"%s\"}\n", $1, $1 % 2 ? "mail" : "sync" }' | drmq-send "$topic" -K '|'
}

reject() { # N REASON
        local left=$1

        while ((left > 0)); do
                http POST "$queue/receive" -d "{\"max_messages\":$((left < 1000 ? left : 1000)),\"wait_ms\":20000,\"lease_ms\":600000}"
                left=$((left - $(jq '.messages | length' "$reply")))
                jq --arg reason "$2" '{leases: [.messages[].lease], reject: true, $reason}' "$reply" >body
                http POST "$queue/nack" -d @body
                replies 200
        done
}

@test "drmqctl groups errors that contain ids and addresses, and changes only those that match" {
        send 30
        # shellcheck disable=SC2016 # the command's variables
        jobs_fail drmq-recv "$topic" -g g -e --exec 'read -r id </proc/sys/kernel/random/uuid
                case $((DRMQ_KEY % 3)) in 0) echo "No order $id" ;; 1) echo "Refused: $id@example.org" ;; esac >&2; exit 100'
        wait_until has_dead 30
        [ "$(counts)" = '10 10 10' ]
        [ "$(drmqctl dlq errors g "$topic" --json | jq .error_varies | sort | xargs)" = 'false true true' ]
        [ "$(counts --error 'exit status 100' --task mail --since 1h)" = 5 ]
        [ "$(counts --error order --task mail)" = '1 1 1 1 1' ]
        [ "$(counts --until 1h)$(counts --since 2099-01-01T00:00:00Z)" = '' ]
        http GET "$queue/failures?task=mail"
        replies 200 '[.failures[].count] == [5, 5, 5]'
        kind=$(jq -r '.failures[] | select(.error | test("order")).kind' "$reply")

        run -2 drmqctl dlq delete g "$topic" --kind "$kind" </dev/null
        [[ $output == *'10 dead letters match'*--yes* ]]
        for wrong in '' --error= --task= --kind=12 --since=soon '--since=1h --until=2h' '--task=mail 0:1'; do
                # shellcheck disable=SC2086 # several words
                run -2 drmqctl dlq delete g "$topic" --yes $wrong
        done
        run -1 drmqctl dlq retry nobody "$topic" --task mail --yes
        run -1 script -qec "drmqctl dlq delete g $topic --kind $kind" /dev/null <<<n
        [[ $output == *"delete 10 jobs of $topic?"* ]]
        has_dead 30

        drmqctl dlq delete g "$topic" --kind "${kind^^}" --yes
        drmqctl groups pause g "$topic"
        run -0 drmqctl dlq retry g "$topic" --error REFUSED --task mail --yes
        [[ $output == *"drmqctl groups resume g $topic"* ]]
        drmqctl groups resume g "$topic"
        [ "$(counts)" = '10 1 1 1 1 1' ]
        [ "$(drmq-recv "$topic" -g g -e -f '%k\n' | sort -n | xargs)" = '1 7 13 19 25' ]
}

@test "the outages of two hosts are two rows, also if their messages contain ids" {
        send 20
        # shellcheck disable=SC2016 # the command's variables
        jobs_fail drmq-recv "$topic" -g g -e --exec 'echo "db$((DRMQ_KEY > 12)).example.org refused order $DRMQ_KEY" >&2; exit 100'
        wait_until has_dead 20
        [ "$(counts)" = '12 8' ]
        [ "$(counts --kind "$(drmqctl dlq errors g "$topic" --json | jq -r .whole_kind | uniq)")" = '12 8' ]
        drmqctl dlq delete g "$topic" --yes --kind "$(drmqctl dlq errors g "$topic" | grep db0 | cut -f1)"
        [ "$(counts)" = 8 ]
}

@test "a change covers what was counted, although jobs die between its requests" {
        local n=2400 total=0
        [ "${DRMQ_LONG:-}" != 1 ] || n=100000

        send $n
        reject $n 'OSError: down'
        wait_until has_dead $n
        http POST "$queue/dead-letters/retry" -d '{"filter":{"task":"mail","error":"down","since":"1h"},"dry_run":true}'
        replies 200 ".count == $n / 2 and .results == [] and (.more | not)"
        jq '{filter}' "$reply" >next
        while :; do
                http POST "$queue/dead-letters/retry" -d @next
                replies 200 '.count < 1100 and all(.results[]; .result == "retried")'
                cp "$reply" last
                jq '{filter}' last >next
                ((total > 0)) || { reject 500 'OSError: down' && wait_until has_dead $((n - $(jq .count last) + 500)); }
                total=$((total + $(jq .count last)))
                jq -e .more last || break
        done
        [ $total = $((n / 2)) ]
        [ "$(counts --task mail) $(counts --task sync)" = "500 $((n / 2))" ]
        [ "$(drmqctl dlq retry g "$topic" --task sync --yes | wc -l)" = $((n / 2)) ]
        [ "$(drmq-recv "$topic" -g g -e -f '%k\n' | sort | uniq -u | wc -l)" = $((n - 500)) ]
}

@test "an interrupted retry prints every job that it has changed, and another does the rest" {
        local n=4000 pid left
        count_dead() { drmqctl dlq list g "$topic" | cut -f3; }

        send $n
        reject $n down
        wait_until has_dead $n
        for _ in {1..6}; do
                left=$(count_dead)
                drmqctl dlq retry g "$topic" --error down --yes >>changed 3>&- &
                pid=$!
                while kill -0 $pid && [ "$(count_dead)" = "$left" ]; do :; done
                kill $pid || true # it may have finished
                wait $pid || [ $? = 143 ]
        done
        drmqctl dlq retry g "$topic" --error down --yes >>changed
        [ "$(cut -f1 changed | sort | uniq -u | wc -l)" = $n ]
        drmq-recv "$topic" -g g -e -f '%k\n' | sort -n | cmp - <(seq $n)
}

@test "a deletion needs a count, and spares later letters, also after a purge" {
        send 2
        reject 2 down
        wait_until has_dead 2
        for body in '{}' '{"filter":{}}' '{"jobs":["0:0"],"dry_run":true}' '{"dry_run":true}'; do
                http POST "$queue/dead-letters/delete" -d "$body"
                problem 400
        done
        for filter in null '"down"' '{"eror":"x"}' '{"error":""}' '{"task":null}' '{"kind":"x"}' '{"since":"soon"}' '{"ranges":[1]}'; do
                http POST "$queue/dead-letters/retry" -d "{\"filter\":$filter}"
                problem 400
        done
        http POST "$queue/dead-letters/delete" -d '{"filter":{},"dry_run":true}'
        jq '{filter}' "$reply" >counted
        send 3
        reject 3 down
        wait_until has_dead 5
        http POST "$queue/dead-letters/delete" -d @counted
        replies 200 '.count == 2'
        has_dead 3

        drmqctl dlq purge g "$topic" --yes
        send 2
        reject 2 down
        wait_until has_dead 2
        http POST "$queue/dead-letters/delete" -d @counted
        replies 200 '.count == 0'
}

@test "the examples of the guide work" {
        send 2
        reject 1 ConnectionRefusedError
        reject 1 TimeoutError
        wait_until has_dead 2
        awk '/^```/ { inside = $0 == "```sh"; next } inside' "$BATS_TEST_DIRNAME/../../docs/jobs/outages.md" |
                sed -E "s/workers/g/; s/mail/$topic/; s/dlq (retry|delete).*/& --yes/" >guide
        url=$url bash -e guide
        has_dead 0
}
