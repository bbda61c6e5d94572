#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2317 # the loaded files set the variables, and call the functions
#
# A released mirror, and the SQS of a released gateway, across a split.

load moves

setup() { moves_setup; }
teardown() { released_teardown; }

@test "a released mirror copies from and to partitions that move" {
        local mirror=$DRMQ_RELEASE/build/bin/drmq-mirror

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
