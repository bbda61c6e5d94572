#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl dev, which runs a node and a gateway.

load ../../lib/drmq

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir tmp
        export TMPDIR=$PWD/tmp no_proxy='*'
}

teardown() {
        [ -z "${dev:-}" ] || { kill "$dev" && wait "$dev"; } || true
}

start_dev() { # [OPTION]...
        rm -f addresses
        drmqctl dev --port 0 --http-port 0 "$@" >addresses 2>log </dev/null 3>&- &
        dev=$!
        wait_until has_lines addresses 2
        DRMQ_BROKERS=$(sed -n 's/^DRMQ_BROKERS=//p' addresses) url=$(sed -n 's/^DRMQ_URL=//p' addresses)
        export DRMQ_BROKERS
}

ends_with() { # STATUS
        local status=0

        wait "$dev" || status=$?
        dev=
        [ "$status" -eq "$1" ]
}

sqs() { # ACTION JSON [CURL-OPTION]...
        curl -sSf "$url/" -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' -d "$2" "${@:3}"
}

is_closed() { ! curl -s -o /dev/null "$1"; }

@test "it serves native, HTTP and SQS clients without a login, and leaves nothing behind" {
        DRMQ_AUTH_ANONYMOUS=none DRMQ_TOKEN=for-another-cluster start_dev --allow-host queue --set topics.partitions=3
        curl -sSf "$url/topics/t/produce" -H 'Host: queue' -d '{"value":"hello"}'
        [ "$(drmq-recv t -e)" = hello ]
        drmqctl config show | grep -P '^topics.partitions\t3\t'
        sqs CreateQueue '{"QueueName":"q"}' | grep -F "\"$url/"
        sqs GetQueueUrl '{"QueueName":"q"}' -H 'Host: 0.0.0.0:81' | grep -F '"http://127.0.0.1:81/'
        sqs GetQueueUrl '{"QueueName":"q"}' -H 'Host: [::]:81' | grep -F '"http://[::1]:81/'

        run_timeout drmqctl dev --port 0 --http-port "${url##*:}"
        expect 1
        says 'Address already in use. Choose another with --http-port'

        kill "$dev"
        ends_with 0
        is_closed "$url"
        is_closed "$DRMQ_BROKERS"
        prints_nothing ls -A tmp
}

@test "--apply creates topics, --data-dir keeps the messages, and the death of one program ends the others" {
        printf '[topic orders]\npartitions = 3\n' >topics.conf
        start_dev --data-dir data --apply topics.conf
        drmqctl topics list | grep -P '^orders\t3\t'
        drmq-send t kept
        kill -KILL "$(pgrep -P "$dev" -x drmqd)"
        ends_with 1
        grep 'drmqd was killed by signal 9' log
        is_closed "$url"

        echo 'retention = 1d' >>topics.conf
        run_timeout drmqctl dev --port 0 --http-port 0 --data-dir data --apply topics.conf </dev/null
        expect 2
        says 'needs --yes'
        start_dev --data-dir data --apply topics.conf --yes
        drmqctl export | grep -x 'retention = 1d'
        [ "$(drmq-recv t -e)" = kept ]
        kill -KILL "$dev"
        ends_with 137
        wait_until is_closed "$url"
        wait_until is_closed "$DRMQ_BROKERS"
}

@test "--apply adapts a production file to one node, and names each change" {
        printf '%s\n' '[cluster]' 'auth.anonymous = none' 'topics.replicas = 3' 'oidc.issuer = https://localhost/id' 'log.reserve = 900G' \
                '[topic orders]' 'replicas = 3' 'rack-aware = yes' 'local-retention = 1d' 'retention = 30d' \
                '[user shop]' 'password-file = absent' '[schedule s]' 'topic = made' 'every = 1d' 'owner = admin' \
                '[cluster]' 'topics.partitions = 2' >production.conf
        start_dev --apply production.conf
        [ "$(sed -nE 's/.*production.conf:([0-9]+): (Ignoring .*, because|Adding) .*/\1/p' log | sort -n | xargs)" = '2 3 4 5 7 8 9 12 14 16' ]
        drmq-send orders works
        [ "$(drmqctl export | xargs)" = "[cluster] topics.partitions = 2 [user shop] [topic made] partitions = 2 [topic orders] partitions = 2 retention = 30d [schedule s] topic = made every = 1d partition = $(drmqctl schedules list --json | jq .partition)" ]
        drmqctl apply --dev --dry-run production.conf
}

@test "apply --prune keeps an SQS queue with its attributes, and export omits it" {
        start_dev
        sqs CreateQueue '{"QueueName":"q","Attributes":{"MessageRetentionPeriod":"600","VisibilityTimeout":"7"}}'
        drmq-send q kept
        drmq-send plain hello
        run_timeout drmqctl export
        says 'omits 1 SQS queue'
        prints $'[topic plain]\npartitions = 1'
        prints_nothing drmqctl apply --prune --yes - <<<'[topic plain]'
        prints_nothing drmqctl apply --prune --yes - <<<$'[topic plain]\n[topic q]'
        [ "$(drmq-recv q -e)" = kept ]
}

@test "wrong options are reported, and no address is printed" {
        for option in --bind=localhost --set=no.such=1 --allow-host=a:1; do
                run_timeout drmqctl dev --port 0 --http-port 0 "$option"
                expect 2
                says "${option%%=*}"
                prints ''
        done
        echo '[no such]' >bad.conf
        run_timeout drmqctl dev --port 0 --http-port 0 --apply bad.conf
        expect 2
        prints ''
        prints_nothing ls -A tmp
}
