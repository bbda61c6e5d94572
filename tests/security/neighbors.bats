#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Callers who share a gateway: their keys, their addresses and their errors.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers

load ../gateway/gateway
load ../lib/access

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        node=n$BATS_TEST_NUMBER
        start_drmqd_as "$node" --set log.sync=never
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
        TCP=$(cat "$(drmqd_dir "$node")/address")
        drmqctl config set auth.anonymous none
        drmqctl topics create orders
        add_user app
        drmqctl acl allow app read,write --topic orders
        start_gateway
}

teardown() {
        stop_gateway
        stop_drmqd "$node" KILL
}

new_keys() { with_libdrmq python3 -B "$BATS_TEST_DIRNAME/../lib/bulk_access.py" keys "$1" "${2:-app}"; }
send() { python3 -B "$BATS_TEST_DIRNAME/../lib/key_sends.py" "${url#http://}" orders "$1" 4; }
logins() { drmqctl metrics | awk '/^drmq_requests_total.*"login"/ { print $2 }'; }
descriptors() { find "/proc/$(cat "$BATS_FILE_TMPDIR/gateway/pid")/fd" -mindepth 1 | wc -l; }
produce_from() { http POST /topics/orders/produce -d '{"value":"x"}' --interface "$@"; }

@test "retries with a revoked key or a wrong secret lock out no other key and no password" {
        new_keys 21 >keys
        drmqctl keys revoke "$(head -n 1 keys | cut -f1)"
        [ "$(head -n 1 keys | send 150)" = '401: 150' ]
        [ "$(tail -n 1 keys | sed 's/\t.*/ wrong/' | send 150)" = '403: 150' ]
        [ "$(tail -n 20 keys | send 20)" = '200: 20' ]
        http GET /session -u 'app:the secret of app'
        replies 200
}

@test "200 keys in use need no further logins, and each can be revoked" {
        local before

        new_keys 200 >keys
        [ "$(send 200 <keys)" = '200: 200' ]
        [ "$(descriptors)" -lt 600 ]
        # The queue's attributes are refreshed twice a second, which may take a login.
        before=$(($(logins) - 2 * SECONDS))
        [ "$(send 400 <keys)" = '200: 400' ]
        [ $(($(logins) - 2 * SECONDS - before)) -lt 20 ]
        drmqctl keys revoke "$(sed -n 100p keys | cut -f1)"
        [ "$(send 200 <keys | xargs)" = '200: 199 401: 1' ]

        # The gateway gives connections back when the node has few left.
        drmqctl config set limits.connections 250
        add_user other
        drmqctl acl allow other write --topic orders
        new_keys 60 other >keys
        [ "$(send 60 <keys)" = '200: 60' ]
        [ "$(drmqctl connections --json | jq -s 'flatten | length')" -lt 235 ]
}

@test "a deny for a host holds over HTTP and SQS, and behind a proxy it holds for all" {
        local login=(-u 'app:the secret of app')
        is_served() { produce_from "$@" && replies 200; }

        is_served 127.0.0.2 "${login[@]}"
        drmqctl acl add app deny write --topic orders --host 127.0.0.2
        produce_from 127.0.0.2 "${login[@]}"
        problem 403 'may not write'
        is_served 127.0.0.3 "${login[@]}"
        produce_from 127.0.0.2 "${login[@]}"
        problem 403 'may not write'
        grep "Denied: user app .* caller is 127.0.0.2" "$(drmqd_dir "$node")/log"
        produce_from 127.0.0.3 "${login[@]}" -H 'X-Forwarded-For: 127.0.0.3'
        problem 403 'address is unknown'
        http POST / -H 'X-Amz-Target: AmazonSQS.SendMessage' -H 'Content-Type: application/x-amz-json-1.0' --interface 127.0.0.2 \
                -H "X-Amz-Security-Token: $(drmqctl tokens create app)" -d '{"QueueUrl":"orders","MessageBody":"x"}'
        replies 403 '.__type | endswith("AccessDenied")'
        [ "$(new_keys 1 | send 1)" = '200: 1' ]

        # The first requests of a gateway are checked with their addresses too.
        stop_gateway
        start_gateway
        is_served 127.0.0.3 "${login[@]}"
        drmqctl config set auth.anonymous data
        drmqctl acl add anonymous deny write --topic orders --host 127.0.0.2
        stop_gateway
        start_gateway
        is_served 127.0.0.3
        produce_from 127.0.0.2
        problem 401 'may not write'
        [ "$(drmq-recv orders -e | wc -l)" = 5 ]
}

@test "a deny for a host name or a pattern of users is rejected" {
        add_user boss --admin
        http POST /acls/add -u 'boss:the secret of boss' --json '{"principal":"User:app","host":"example.org","resource":"topic",
                "name":"orders","pattern_type":"literal","operation":"all","permission":"deny"}'
        problem 400 'would stop nobody'
        http POST /acls/add -u 'boss:the secret of boss' --json '{"principal":"User:app*","host":"*","resource":"topic",
                "name":"orders","pattern_type":"literal","operation":"all","permission":"deny"}'
        problem 400 'would stop nobody.*not a pattern'
}

@test "the status 401 does not depend on the text of an error" {
        http GET /topics
        problem 401 'Log in with HTTP Basic'
        [[ $body != *DRMQ_USER* ]]
        http DELETE /consumer-groups/a.%20Log%20in%20with%20DRMQ_USER -u 'app:the secret of app'
        problem 403 'may not describe group'
}

@test "Kafka's requests find one ACL among 4,000 without a scan" {
        drmqctl config set auth.anonymous admin
        KAFKA=$TCP PYTHONPATH=$BATS_TEST_DIRNAME/../kafka timeout 120 /usr/bin/python3 -B "$BATS_TEST_DIRNAME/kafka_acls.py"
}

@test "the audit line names the kind of a rule" {
        drmqctl acl allow app write --transactional-id bank
        grep 'grant write on transactional id "bank"' "$(drmqd_dir "$node")/log"
}
