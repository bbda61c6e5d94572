#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2317 # the loaded files set the variables, and call the functions
#
# Released clients never learn that a partition has moved to another shard, so the nodes relay their requests.

load ../gateway/gateway
load ../lib/access
load ../lib/moves

setup() { moves_setup; }
teardown() {
        [ -z "${url:-}" ] || stop_gateway old-gateway
        [ -z "${far:-}" ] || stop_drmqd far
        moves_teardown
}

old() { PATH=$DRMQ_RELEASE/build/bin:$PATH "$@"; }
send_to_both() { for p in 0 1; do seq -f "$1-$p-%.0f" 5 | drmq-send jobs --partition "$p"; done; }

@test "released tools notice nothing of a split" {
        tools_notice_nothing "$DRMQ_RELEASE/build/bin"
}

@test "a released gateway takes leases across a split" {
        local path=/consumer-groups/workers/topics/jobs

        [ -e "$DRMQ_RELEASE/build/bin/drmq-gateway" ] || skip "this release has no gateway"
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

@test "a released mirror copies from and to partitions that move" {
        local mirror=$DRMQ_RELEASE/build/bin/drmq-mirror

        [ -e "$mirror" ] || skip "this release has no mirror"
        listing() { drmq-recv "${@:2}" "$1" -e -f '%p %o %v\n' | sort; }
        is_copied() { [ "$(listing jobs)" = "$(listing jobs -b "$far")" ] && [ "$(listing back)" = "$(listing back -b "$far")" ]; }
        lag_is() { [ "$(drmqctl "${@:2}" groups list --json | jq .lag)" = "$1" ]; }
        start_drmqd_as far
        far=unix:$(drmqd_dir far)/socket
        drmqctl topics create jobs --partitions 2
        drmqctl -b "$far" topics create back --partitions 2
        client away "$mirror" --from "drmq://$DRMQ_BROKERS" -b "$far" --topics jobs --groups '*'
        client back "$mirror" --from "drmq://$far" --topics back --groups '*'
        for when in before after; do
                send_to_both $when
                seq 10 | drmq-send -b "$far" back --partition 0
                seq 10 | drmq-send -b "$far" back --partition 1
                cluster_until 60 is_copied
                [ $when = after ] || move 1 2 jobs:1 back:1
        done
        drmq-recv -b "$far" back -g readers -n 37
        cluster_until 60 lag_is 3
}

@test "an SQS receipt handle and a de-duplication id outlast a split" {
        [ -e "$DRMQ_RELEASE/drmq-gateway/sqs" ] || skip "this release has no SQS"
        sqs() { # ACTION FIELDS
                http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                        -d "{${queue:+\"QueueUrl\":\"$queue\",}$2}"
                replies 200
        }
        send() { sqs SendMessage "\"MessageBody\":\"$1\",\"MessageGroupId\":\"g\",\"MessageDeduplicationId\":\"$1\""; }
        receive() { sqs ReceiveMessage '"WaitTimeSeconds":20,"VisibilityTimeout":600,"MaxNumberOfMessages":10' && replies 200 "[.Messages[].Body] == [\"$1\"]"; }
        old start_gateway_as old-gateway
        sqs CreateQueue '"QueueName":"q.fifo","Attributes":{"FifoQueue":"true"}'
        queue=$(jq -r .QueueUrl "$reply")
        send first
        receive first
        handle=$(jq '.Messages[0].ReceiptHandle' "$reply")

        move 1 2 q.fifo
        send first
        send second
        sqs ChangeMessageVisibility "\"ReceiptHandle\":$handle,\"VisibilityTimeout\":300"
        sqs DeleteMessage "\"ReceiptHandle\":$handle"
        receive second
}

@test "the relayed requests of a user are served" {
        local ann=(env DRMQ_USER=ann "DRMQ_PASSWORD_FILE=$(password_file ann)" "$DRMQ_RELEASE/build/bin")

        [ -e "$DRMQ_RELEASE/build/bin/drmq-gateway" ] || skip "this release has no users"
        drmqctl topics create orders --partitions 3
        add_user ann
        drmqctl acl allow ann read,write --topic orders --group members
        client sender "${ann[@]::3}" "${ann[3]}/drmq-send" orders --json --offsets < <(numbers 3>&-)
        client member "${ann[@]::3}" "${ann[3]}/drmq-recv" orders -g members
        advance member
        move 1 2 orders:1
        advance member
        drmqctl -b "$(cluster_address 2)" connections --json | jq -se 'any(.user == "ann" and .protocol == "relayed")'

        touch stop
        finish sender
        has_all member "$(wc -l <sender.out)"
        kill "${clients[member]}"
        finish member
        has_no_guests() { ! drmqctl -b "$(cluster_address 2)" connections | grep -q relayed; }
        cluster_until 30 has_no_guests
}
