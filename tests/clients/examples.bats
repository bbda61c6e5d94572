#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Runs copies of the shell and TypeScript examples by their run.sh. tests/systemd/example.bats runs the pipeline's units.

load clients

teardown() {
        [ -z "${example-}" ] || { kill "$example" && wait "$example"; } || true
        cat log
}

copy() { # EXAMPLE
        cd "$BATS_TEST_TMPDIR"
        tar -C "$root/docs/examples/$1" --exclude={./data,./dist,./node_modules} -c . | tar -x
}

# start PATTERN: waits until the example prints that, and points the tools at its node.
start() {
        : >log
        DRMQ_SOURCE=$root PORT=0 ./run.sh >>log 2>&1 3>&- &
        example=$!
        wait_until grep -q "$1" log
        eval "$(grep '^export DRMQ_BROKERS=' log)"
}

# run.sh succeeds only if each of its processes has stopped cleanly.
stop() {
        kill "$example"
        wait "$example"
        example=
}

has() { [ "$(cat "$1" 2>/dev/null)" = "$2" ]; } # FILE TEXT
has_keys() { [ "$(all_of "$1" -f '%k\n' | sort | xargs -d '\n')" = "$2" ]; } # TOPIC KEYS

drop() { # NAME LINE...
        printf '%s\n' "${@:2}" >report
        mv report "data/inbox/$1.csv"
}

@test "the shell pipeline stores each report once, retries, and rejects bad input" {
        copy shell-pipeline
        start 'Put reports'
        mkdir data/totals/late.total # its first attempt fails
        drop '-a $(b)' tea,450 $'cake,300\r'
        drop bad tea,450 cake,much
        drop late tea,1
        wait_until has 'data/totals/-a $(b).total' 750
        wait_until has_keys dlq.sales-total.sales bad
        wait_until grep -q 'mv: .*late.total' log
        rmdir data/totals/late.total
        wait_until has data/totals/late.total 1
        drmq-send sales-totals --key ../escape 1
        wait_until has_keys dlq.sales-store.sales-totals ../escape

        # The second link is what a collector leaves if it dies after sending.
        echo tea,5 >kept
        ln kept data/inbox/twice.csv
        wait_until has data/totals/twice.total 5
        wait_until test ! -e data/inbox/twice.csv.sending
        stop
        ln kept data/inbox/twice.csv.sending
        drop late tea,2
        start 'Put reports'
        wait_until has data/totals/late.total 2
        wait_until test ! -e data/inbox/twice.csv.sending
        has_keys sales '-a $(b) bad late late twice'
        stop
        [ "$(cd data/totals && echo *)" = '-a $(b).total late.total twice.total' ]
}

order() { curl -sS -w '%{http_code}' -d "$1" "$(sed -n 's/^Send orders to //p' log)" | tr -d '\n'; }

@test "the TypeScript service publishes one event for each order, and KafkaJS reads it" {
        copy typescript-service
        cp -r "$root/build/example-node/node_modules" .
        export npm_config_cache=$PWD/cache
        start 'Send orders'
        [ "$(order '{"id": "a1", "item": "tea", "quantity": 2}')" = '{"id":"a1","duplicate":false}202' ]
        [ "$(order '{"id": "a1", "item": "tea", "quantity": 2}')" = '{"id":"a1","duplicate":true}202' ]
        [[ $(order '{"id": "a2", "item": "soup", "quantity": 1}') == *202 ]]
        for body in '{"id": "../a", "item": "tea", "quantity": 1}' null '{'; do [[ $(order "$body") == *400 ]]; done
        [[ $(order "$(seq 2000)") == *413 ]]
        wait_until has data/ledger/a1.json '{"id":"a1","item":"tea","quantity":2,"cents":900}'
        wait_until all_of dlq.workers.orders --fail-if-empty

        drmq-send order-events --key a3 'not JSON'
        [[ $(order '{"id": "a3", "item": "cake", "quantity": 1}') == *202 ]]
        wait_until grep -q 'Recorded order a3: 300 cents' log
        grep 'Skipped the malformed event' log
        has_keys order-events 'a1 a3 a3'
        stop
        [ "$(cd data/ledger && echo *)" = 'a1.json a3.json' ]

        ln -s "$built/node/eslint.config.mjs" .
        "$built/node/node_modules/.bin/eslint" --max-warnings 0 src
        run -1 grep '"resolved"' package-lock.json
}
