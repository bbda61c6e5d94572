#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Like clients.bats, for the gateway, drmq-bench, and the other commands of drmqctl.

load upgrade

# serve NAME: starts a daemon and its gateway, and fills the daemon.
serve() {
        start_drmqd_as "$1" --set node.rack=r1
        use_node "$1"
        start_gateway_as "$1-gateway"
        old for_parts fill policies access
        old drmq-send jobs poison
        old drmq-recv jobs -g billing -n 1 --exec 'exit 100' 2>/dev/null
        wait_until drmq-recv dlq.billing.jobs -e --fail-if-empty >/dev/null
}

setup_file() {
        cd "$BATS_FILE_TMPDIR" || return
        old serve old
        serve new
        old start_gateway_as mixed-gateway
}

teardown_file() {
        for name in old new mixed users; do stop_gateway "$name-gateway"; done
        stop_drmqd old
        stop_drmqd new
}

setup() {
        cd "$BATS_TEST_TMPDIR" || return
}

# get PATH: prints the body from the gateway $gateway, or by default from that of the current daemon.
get() {
        local dir=${DRMQ_BROKERS#unix:}

        curl -fsS --noproxy '*' -m 30 "$(cat "${gateway:-${dir%/socket}-gateway}/url")$1"
}

operations() {
        # shellcheck disable=SC2016 # jq variables
        get /openapi.json | jq -r '. as $doc |
                def resolve: if .["$ref"] then .["$ref"] as $r | $doc | getpath($r | split("/")[1:]) else . end;
                .paths | to_entries[] | .key as $path | .value.parameters as $shared |
                .value | del(.parameters) | to_entries[] | "\(.key) \($path)" as $name | .value |
                "\($name) \(.operationId, (.responses | keys[]), ($shared + .parameters | .[]? | resolve | "\(.in) \(.name)"))"'
}
gateway_metrics() { get '/metrics?scope=gateway' | metric_names; }
route_fields() { get "$1" | json_fields; }

# Routes that only read.
routes=(/topics /topics/sized /topics/prices /topics/cut/partitions/0 /topics/cut/usage /admin/topic-usage /cluster/status
        /admin/assignment-plan /admin/balance /session /consumer-groups /consumer-groups/{inorder,holders}
        '/topics/sized/partitions/0/consume?offset=0' /consumer-groups/inorder/topics/cut/partitions/0/commit
        /consumer-groups/billing/topics/jobs/{dead-letters,partitions/0/messages/0})

@test "the gateway keeps its options, routes, parameters, statuses and metrics" {
        keeps options drmq-gateway
        keeps drmq-gateway --list-routes
        keeps operations
        keeps gateway_metrics
}

@test "the gateway's JSON fields keep their names and types" {
        for route in "${routes[@]}"; do
                keeps route_fields "$route"
                # The released gateway in front of the current daemon.
                gateway=$BATS_FILE_TMPDIR/mixed-gateway route_fields "$route" | sort -u | comm -23 before - | diff /dev/null -
        done
}

@test "the other commands of drmqctl keep their JSON fields and columns" {
        for query in whoami {users,acl,tokens,quota}' list' connections balance {clean,scrub}' status' \
                'topics describe '{prices,sized,acked,placed} 'groups describe '{inorder,kafka,holders}; do
                # shellcheck disable=SC2086 # several words
                keeps fields drmqctl $query
        done
        for query in whoami {users,acl,tokens,quota}' list' 'clean status'; do
                # shellcheck disable=SC2086 # several words
                keeps_columns $query
        done
}

released_verbs() { old drmqctl help all | sed -nE 's/^Usage: drmqctl ([a-z][a-z-]*( [a-z][a-z-]*)?) .*/\1/p'; }

# Prints the options of each verb that the released drmqctl lists.
verb_options() {
        local verb

        released_verbs | while read -r verb; do
                # shellcheck disable=SC2086 # several words
                options drmqctl $verb | sed "s/^/$verb /"
        done
}

@test "each verb of drmqctl keeps its options" {
        keeps verb_options
        grep -x 'topics create --rack-aware' before
}

# The tests from here on change the data, so they come after the comparisons.

@test "drmq-bench keeps its options and JSON fields, and the released one works against the current daemon" {
        keeps options drmq-bench
        keeps fields drmq-bench send bench -n 100
        keeps fields drmq-bench recv bench -n 100
        use_node new
        old drmq-bench send work -n 100
        [ "$(old drmq-bench queue work -n 100 --json | jq .messages)" = 100 ]
}

@test "the released gateway sends, leases and acknowledges through the current daemon" {
        use_node new
        url=$(cat "$BATS_FILE_TMPDIR/mixed-gateway/url")
        drmqctl topics create web
        for _ in 1 2; do
                http POST /topics/web/produce -H 'Idempotency-Key: k' -d '{"value":"hello"}'
                replies 200
        done
        [ "$(drmq-recv web -e)" = hello ]
        http POST /consumer-groups/g/topics/web/receive -d '{"wait_ms":20000}'
        replies 200 '[.messages[].value] == ["hello"]'
        http POST /consumer-groups/g/topics/web/ack -d "$(jq -c '.messages[0] | {lease}' "$reply")"
        replies 200
        [ "$(drmqctl groups why g web 0 --json | jq -r .state)" = acknowledged ]

        http GET /topics/cut -u 'ann:the secret of ann'
        replies 200
        http GET /topics/web -H "Authorization: Bearer $(cat "$BATS_FILE_TMPDIR/token")"
        problem 403
}

@test "the current gateway and drmqctl apply change all parts of a user of the released daemon" {
        use_node old
        start_gateway_as users-gateway
        drmqctl users add carl --admin --no-password
        drmqctl users add dora --admin --no-password
        http PATCH /users/carl -H "Authorization: Bearer $(drmqctl tokens create dora)" \
                -d '{"role":"monitor","password":"a new secret","connections":50}'
        replies 204
        http GET /users -u 'carl:a new secret'
        replies 200 '.users[0] | .role == "monitor" and .connections == 50'

        printf '[user carl]\nrole = admin\nconnections = 60\n' >carl.conf
        drmqctl apply carl.conf
        drmqctl users list carl --json | jq -e '.role == "admin"'
        drmqctl quota list carl --json | jq -e '.connections == 60'
}
