#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Operating transactions: drmqctl, metrics, limits and permissions.

load ../../lib/drmq
load ../../lib/transactions
topic=t$BATS_TEST_NUMBER

setup_file() {
        start_drmqd
        drmqctl shards add
}
teardown_file() { stop_drmqd; }

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic"
}
teardown() { end_transaction KILL; }

metric() { drmqctl metrics | awk -v name="$1" '$1 == name { print $2 }'; }
open_id() { drmqctl transactions list | awk -F '\t' '$2 == "ongoing" { print $1 }'; }
setting_is() { [ "$(drmqctl config show | awk -F '\t' -v key="$1" '$1 == key { print $2 }')" = "$2" ]; }
set_limit() {
        drmqctl config set "$1" "$2"
        wait_until setting_is "$1" "$2"
}
# Two messages that do not fit one request.
send_atomic() { printf '%s\n' '{"value": "a", "ttl_ms": 3600000}' '{"value": "b"}' | drmq-send "$@" --json --atomic; }

@test "the tools name the transaction that holds back a reader, and abort it" {
        use_real_jq
        echo before | drmq-send "$topic"
        drmq-recv "$topic" -g work -n 1
        open_transaction "$topic"
        echo after | drmq-send "$topic"
        id=$(open_id)

        [ "$(drmqctl transactions describe "$id" --json | jq -c '[.state, .partitions]')" = \
                "[\"ongoing\",[{\"topic\":\"$topic\",\"partition\":0}]]" ]
        [[ $(drmqctl topics describe "$topic" --json | jq -r .transaction) == "$id holds back partition 0 from offset 1 "* ]]
        [[ $(drmqctl groups why work "$topic" 3 --json | jq -r .transaction) == "$id holds back "* ]]
        [ "$(drmqctl groups why work "$topic" 0 --json | jq .transaction)" = null ]
        [ "$(metric drmq_transactions_open)" = 1 ]
        awk -v age="$(metric drmq_transaction_oldest_open_seconds)" 'BEGIN { exit !(age > 0) }'

        drmqctl transactions abort "$id"
        wait_until shows "$topic" "before after"
        [ "$(drmqctl topics describe "$topic" --json | jq .transaction)" = null ]
        [ "$(metric 'drmq_transactions_total{outcome="aborted"}')" = 1 ]
        end_transaction
        [ "${transaction_status:?}" -ne 0 ]
        shows "$topic" "before after"

        run drmqctl transactions abort nobody
        [ "$status" -ne 0 ]
        [[ $output == *"no such transactional id"* ]]
}

@test "a purge stops at an open transaction, and says so" {
        drmq-send "$topic" a b c
        open_transaction "$topic"
        drmq-send "$topic" after
        run ! drmqctl topics purge "$topic" --yes
        [[ $output == *"partition 0 was kept from offset 3 on, because a transaction is open"*"purged: 3" ]]
        run ! drmqctl topics purge "$topic" --before 2100-01-01 --yes
        [[ $output == *"kept from offset 3 on"*"purged: 0" ]]
        end_transaction
        [ "$transaction_status" -eq 0 ]
        wait_until shows "$topic" "one two after"
        drmqctl topics purge "$topic" --yes
        shows "$topic" ""
}

@test "a purge by offset passes an open transaction, and a job behind one is not reported as missing" {
        open_transaction "$topic"
        echo secret | drmq-send "$topic"
        run drmqctl jobs cancel "$topic" 2
        [[ $status -ne 0 && $output == *"open transaction holds back"* ]]
        drmqctl topics purge "$topic" --before 3 --yes
        end_transaction TERM
        echo after | drmq-send "$topic"
        wait_until shows "$topic" after
}

@test "an ordered pipeline stops at the message that its compacted target would reject" {
        drmqctl topics create "$topic-out" --cleanup compact
        drmq-send "$topic" -K : a:1
        drmq-send "$topic" keyless
        drmq-send "$topic" -K : b:2
        run_timeout drmq-recv "$topic" -g copy --ordered --exec cat --to "$topic-out" -e --tries 1
        says "has no key"
        [ "$status" -ne 0 ]
        says "Message 1 of"
        shows "$topic-out" 1
}

@test "a transaction of a dead producer ends at its timeout" {
        open_transaction "$topic" --transaction-timeout 3s
        end_transaction KILL
        echo after | drmq-send "$topic"
        wait_until shows "$topic" after
        [ "$(metric 'drmq_transactions_total{outcome="timed_out"}')" = 1 ]
}

@test "the right to write is enough for an atomic send, and a user sees and ends only its own transactions" {
        echo secret-password >password
        drmqctl users add app --password-file password
        drmqctl acl allow app write --topic "$topic"
        as_app() { DRMQ_USER=app DRMQ_PASSWORD_FILE=$PWD/password "$@"; }

        DRMQ_USER=app DRMQ_PASSWORD_FILE=$PWD/password open_transaction "$topic"
        [[ $(open_id) == drmq-*:app ]]
        end_transaction
        [ "${transaction_status:?}" = 0 ]
        drmqctl tokens create app --write "$topic" >token
        send_atomic "$topic" --token-file token
        run send_atomic "$topic" --token-file token --transaction-timeout 2min
        [[ $status = 6 && $output == *"more than a minute"* ]]

        drmqctl users add denied --password-file password
        drmqctl acl allow denied write --topic "$topic"
        drmqctl acl add denied deny write --transactional-id 'drmq-*'
        DRMQ_USER=denied DRMQ_PASSWORD_FILE=$PWD/password run send_atomic "$topic"
        [[ $status = 6 && $output == *"transactional id"* ]]

        open_transaction "$topic"
        prints_nothing as_app drmqctl transactions list
        [[ $(as_app drmqctl topics describe "$topic" --json | jq -r .transaction) == "(hidden) holds back "* ]]
        run as_app drmqctl transactions abort "$(open_id)"
        [[ $output == *"may not"* ]]
        end_transaction

        drmqctl acl allow app write --transactional-id 'drmq-*'
        stop_drmqd
        start_drmqd
        drmqctl acl list app | grep -P '^app\ttransactional-id\tdrmq-\*\twrite$'
        as_app send_atomic "$topic"
        shows "$topic" "one two a b one two a b"

        # Other users of the tools have the same rule.
        open_transaction "$topic"
        prints_nothing as_app drmqctl transactions list
        end_transaction
}

@test "each limit names its setting" {
        run send_atomic "$topic" --transaction-timeout 16min
        [[ $status -ne 0 && $output == *transactions.max_timeout*"Lower --transaction-timeout"* ]]

        drmqctl topics create "$topic-2"
        set_limit transactions.max_partitions 1
        run drmq-send "$topic" --json --atomic <<<'{"value": "a", "ttl_ms": 3600000}
{"topic": "'"$topic"'-2", "value": "b"}'
        [[ $status -ne 0 && $output == *transactions.max_partitions* ]]

        open_transaction "$topic"
        end_transaction TERM
        set_limit transactions.max_aborted 1
        run send_atomic "$topic"
        [[ $status -ne 0 && $output == *transactions.max_aborted* ]]
        shows "$topic" ""

        # The killed producer of an earlier test has left its id on one of the two shards.
        drmqctl config unset transactions.max_aborted
        set_limit transactions.max_ids 1
        is_rejected() { [[ $(send_atomic "$topic" 2>&1) == *transactions.max_ids* ]]; }
        wait_until is_rejected
}

@test "unused ids expire" {
        [ -n "$(drmqctl transactions list)" ]
        set_limit transactions.id_expiry 1s
        has_no_ids() { prints_nothing drmqctl transactions list; }
        wait_until has_no_ids
}
