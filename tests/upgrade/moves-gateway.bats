#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2317 # the loaded files set the variables, and call the functions
#
# A released gateway, and a user who logs in, across a split.

load moves
load ../lib/oidc

setup() { moves_setup; }
teardown() {
        [ -z "${ISSUER:-}" ] || stop_provider
        released_teardown
}

@test "a released gateway takes leases across a split" {
        local path=/consumer-groups/workers/topics/jobs

        receive() {
                http POST "$path/receive" -d '{"max_messages":20,"lease_ms":600000,"wait_ms":2000}'
                replies 200 && jq -c '.messages[]' "$reply" >>received && [ "$(wc -l <received)" = "$1" ]
        }
        drmqctl topics create jobs --partitions 2
        old start_gateway_as old-gateway
        send_to_both before
        cluster_until 60 receive 10
        move 1 2 jobs:1
        send_to_both after
        cluster_until 60 receive 20
        [ "$(jq .value received | sort -u | wc -l)" = 20 ]

        http POST "$path/extend" -d "$(jq -s '{leases: map(.lease), lease_ms: 60000}' received)"
        replies 200
        http POST "$path/ack" -d "$(jq -s '{leases: map(.lease)}' received)"
        replies 200
        [ "$(drmqctl groups list --json | jq .lag)" = 0 ]
}

@test "a released gateway finds the leader of a topic that was created on a split-off shard" {
        old start_gateway_as old-gateway
        gateway_acks_on_a_child
}

@test "the relayed requests of a local and of an outside user are served" {
        local ann=(env DRMQ_USER=ann "DRMQ_PASSWORD_FILE=$(password_file ann)" "$DRMQ_RELEASE/build/bin")

        drmqctl topics create orders --partitions 3
        add_user ann
        drmqctl acl allow ann write --topic orders
        start_provider
        drmqctl config set oidc.audience drmq
        drmqctl config set oidc.issuer "$ISSUER"
        drmqctl acl add Group:readers allow read --topic orders --group members
        (umask 077 && provider_sign '{"sub": "bob", "groups": ["readers"]}' >token)
        client sender "${ann[@]::3}" "${ann[3]}/drmq-send" orders --json --offsets < <(numbers 3>&-)
        client member env DRMQ_TOKEN_FILE=token "${ann[3]}/drmq-recv" orders -g members
        advance member
        move 1 2 orders:1
        advance member
        drmqctl -b "$(cluster_address 2)" connections --json | jq -s 'map(select(.protocol == "relayed").user) | unique' >guests
        jq -e '. - ["ann", "oidc:bob"] == []' guests
        # A client of version 0.6.0 or later follows the partition, and may have done so before node 2 became its leader.
        [[ $DRMQ_RELEASE =~ (c129406b|a4424656|9354c140|5542c23f)$ ]] || jq -e 'length == 2' guests

        touch stop
        finish sender
        has_all member "$(wc -l <sender.out)"
        kill "${clients[member]}"
        finish member
        has_no_guests() { ! drmqctl -b "$(cluster_address 2)" connections | grep -q relayed; }
        cluster_until 30 has_no_guests
}
