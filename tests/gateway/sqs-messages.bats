#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The SQS actions on messages, through two gateways on one node.
# shellcheck disable=SC2154,SC2030,SC2031 # set by the helpers; each test has its own $url

load ../lib/access
load gateway

setup_file() {
        start_drmqd
        start_gateway_as two
        start_gateway
}

teardown_file() {
        stop_gateway two
        stop_gateway
        stop_drmqd
}

setup() {
        q=m$BATS_TEST_NUMBER
        token=
}

via() { url=$(cat "$BATS_FILE_TMPDIR/$1/url"); }

# sqs ACTION JQ-OBJECT [CURL OPTION]...
sqs() {
        jq -cn "$2" >"$BATS_TEST_TMPDIR/request"
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                -H 'Authorization: AWS4-HMAC-SHA256 Credential=x/20260101/us-east-1/sqs/aws4_request, Signature=0' \
                ${token:+-H "X-Amz-Security-Token: $token"} --data-binary "@$BATS_TEST_TMPDIR/request" "${@:3}"
}
on() { sqs "$1" "{QueueUrl: \"$url/000000000000/$q\", ${2:-}}" "${@:3}"; } # ACTION [FIELDS [CURL OPTION]...]
create() { sqs CreateQueue "{QueueName: \"$q\", Attributes: {${1:-}}}" && replies 200; }
send() { on SendMessage "MessageBody: \"$1\", ${2:-}" && replies 200; }
fails() { replies "${2:-400}" ".__type == \"com.amazonaws.sqs#$1\" and (.message | length > 0)"; }
handle() { jq ".Messages[${1:-0}].ReceiptHandle" "$reply"; }
md5() { md5sum | cut -c-32; }

# receives BODIES [FIELDS]: the next receive returns these bodies, separated by spaces.
receives() {
        on ReceiveMessage "MaxNumberOfMessages: 10, AttributeNames: [\"All\"], MessageAttributeNames: [\"All\"], ${2:-}"
        replies 200 "[.Messages[]?.Body] | join(\" \") == \"$1\""
}

counts_are() { # "VISIBLE IN-FLIGHT DELAYED"
        on GetQueueAttributes 'AttributeNames: ["All"]'
        [ "$(jq -r '.Attributes | [.ApproximateNumberOfMessages, .ApproximateNumberOfMessagesNotVisible,
                .ApproximateNumberOfMessagesDelayed] | join(" ")' "$reply")" = "$1" ]
}

@test "a message keeps its id, attributes and checksums, and another gateway deletes it" {
        local id sum attributes='{n: {DataType: "Number.int", StringValue: "7"}, a: {DataType: "String", StringValue: "x"},
                b: {DataType: "Binary", BinaryValue: "AP8="}}'
        sum=$(printf '\0\0\0\1a\0\0\0\6String\1\0\0\0\1x\0\0\0\1b\0\0\0\6Binary\2\0\0\0\2\0\377\0\0\0\1n\0\0\0\12Number.int\1\0\0\0\0017' | md5)
        create
        send 'café' "MessageAttributes: $attributes, MessageSystemAttributes: {AWSTraceHeader: {DataType: \"String\", StringValue: \"Root=1\"}}"
        replies 200 ".MD5OfMessageBody == \"$(printf café | md5)\" and .MD5OfMessageAttributes == \"$sum\" and .MD5OfMessageSystemAttributes"
        id=$(jq .MessageId "$reply")
        drmq-recv "$q" --from beginning -n 1 --json | jq -e '.value == "café" and .headers.a == "x" and .headers.n == "7"'

        on ReceiveMessage 'VisibilityTimeout: 0, MessageAttributeNames: ["a"]'
        replies 200 '.Messages[0] | (.MessageAttributes | keys) == ["a"] and .Attributes == null'
        receives café
        replies 200 ".Messages[0] | .MessageId == $id and .MD5OfMessageAttributes == \"$sum\" and .MessageAttributes == $attributes"
        replies 200 '.Messages[0].Attributes | .ApproximateReceiveCount == "2" and .AWSTraceHeader == "Root=1"'
        via two
        on DeleteMessage "ReceiptHandle: $(handle)"
        replies 200 '. == {}'
        counts_are '0 0 0'
}

@test "the visibility timeout can end, be changed and be set to 0, and nothing dies without a policy" {
        local old
        create 'VisibilityTimeout: "1"'
        send a
        receives a
        old=$(handle)
        receives a 'WaitTimeSeconds: 20, VisibilityTimeout: 600'
        for _ in 1 2 3 4 5 6; do
                on ChangeMessageVisibility "ReceiptHandle: $(handle), VisibilityTimeout: 0"
                replies 200
                receives a 'VisibilityTimeout: 600'
        done
        replies 200 '.Messages[0].Attributes.ApproximateReceiveCount == "8"'
        on ChangeMessageVisibility "ReceiptHandle: $(handle), VisibilityTimeout: 1"
        receives a 'WaitTimeSeconds: 20, VisibilityTimeout: 600'

        on ChangeMessageVisibility "ReceiptHandle: $old, VisibilityTimeout: 5"
        fails MessageNotInflight
        [ "$(header x-amzn-query-error)" = 'AWS.SimpleQueueService.MessageNotInflight;Sender' ]
        on DeleteMessage "ReceiptHandle: $old"
        replies 200
        counts_are '0 1 0'
}

@test "a message can be deleted after its visibility timeout" {
        local late
        create
        send a
        receives a 'VisibilityTimeout: 1'
        late=$(handle)
        wait_until counts_are '1 0 0'
        on DeleteMessage "ReceiptHandle: $late"
        replies 200
        counts_are '0 0 0'
        receives ''
}

@test "a delay hides a message, and a long poll gets it" {
        create 'DelaySeconds: "900", VisibilityTimeout: "600"'
        send late
        send now 'DelaySeconds: 0'
        receives now
        send soon 'DelaySeconds: 1'
        receives soon 'WaitTimeSeconds: 20, VisibilityTimeout: 600'
        replies 200 '.Messages[0].Attributes | (.ApproximateFirstReceiveTimestamp | tonumber) - (.SentTimestamp | tonumber) > 100'
}

@test "a client that disconnects from a long poll takes no message" {
        create 'VisibilityTimeout: "600"'
        run on ReceiveMessage 'WaitTimeSeconds: 20' -m 0.5
        wait_until has_requests 0
        send a
        receives a
        replies 200 '.Messages[0].Attributes.ApproximateReceiveCount == "1"'
}

@test "each entry of a batch has its own result" {
        create 'MaximumMessageSize: "1024"'
        on SendMessageBatch 'Entries: [{Id: "bad", MessageBody: "\u0000"}, {Id: "a", MessageBody: "a"}, {Id: "big", MessageBody: ("x" * 1025)},
                {Id: "b", MessageBody: "b"}, {Id: "odd", MessageBody: "x", DelaySeconds: 901}, {Id: "c", MessageBody: "c"}]'
        replies 200 '[.Successful[].Id] == ["a", "b", "c"] and all(.Failed[]; .SenderFault) and
                [.Failed[].Code] == ["InvalidMessageContents", "InvalidParameterValue", "InvalidParameterValue"]'
        replies 200 ".Successful[1].MD5OfMessageBody == \"$(printf b | md5)\""
        receives 'a b c' 'VisibilityTimeout: 600'
        local a b c
        a=$(handle 0) b=$(handle 1) c=$(handle 2)
        on ChangeMessageVisibilityBatch "Entries: [{Id: \"a\", ReceiptHandle: $a, VisibilityTimeout: 900},
                {Id: \"b\", ReceiptHandle: $b, VisibilityTimeout: 0}, {Id: \"c\", ReceiptHandle: $c}]"
        replies 200 '.Successful == [{Id: "a"}, {Id: "b"}] and .Failed[0].Code == "MissingParameter"'
        on DeleteMessageBatch "Entries: [{Id: \"x\", ReceiptHandle: \"x\"}, {Id: \"a\", ReceiptHandle: $a}]"
        replies 200 '.Successful == [{Id: "a"}] and .Failed[0].Code == "ReceiptHandleIsInvalid"'
        counts_are '1 1 0'
}

@test "an invalid request gets the error of the API reference, and creates no topic" {
        local error action fields
        on SendMessage 'MessageBody: "x"'
        fails QueueDoesNotExist
        create
        while read -r error action fields; do
                on "$action" "$fields"
                fails "$error"
        done <<'END'
InvalidAction Unknown
MissingParameter SendMessage
MissingParameter SendMessage MessageBody: ""
InvalidParameterValue SendMessage MessageBody: "x", Unknown: 1
InvalidParameterValue SendMessage MessageBody: "x", MessageDeduplicationId: "d"
InvalidParameterValue SendMessage MessageBody: ("x" * 1048577)
InvalidParameterValue SendMessage MessageBody: "x", MessageAttributes: ([range(11) | {"a\(.)": {DataType: "String", StringValue: "x"}}] | add)
InvalidParameterValue ReceiveMessage MaxNumberOfMessages: 11
InvalidParameterValue ReceiveMessage WaitTimeSeconds: 21
InvalidAttributeName ReceiveMessage MessageSystemAttributeNames: ["Unknown"]
EmptyBatchRequest SendMessageBatch Entries: []
TooManyEntriesInBatchRequest DeleteMessageBatch Entries: [range(11) | {Id: tostring}]
BatchEntryIdsNotDistinct DeleteMessageBatch Entries: [{Id: "a"}, {Id: "a"}]
InvalidBatchEntryId DeleteMessageBatch Entries: [{Id: "a b"}]
BatchRequestTooLong SendMessageBatch Entries: [range(2) | {Id: tostring, MessageBody: ("x" * 600000)}]
UnsupportedOperation AddPermission Label: "x"
END
        counts_are '0 0 0'
        on SendMessage 'MessageBody: ("x" * 1048576)'
        replies 200

        # The gateway still has the queue in its cache.
        send a
        drmqctl topics delete "$q" --yes
        on SendMessage 'MessageBody: "x"'
        fails QueueDoesNotExist
}

@test "messages of other producers can be received, whatever they contain" {
        http POST "/topics/$q/produce" -d '[{"value_base64": "/wA=", "headers": {"a b": "x", "none": null, "raw": {"base64": "/w=="}, "s": ["1", "2"]}},
                {"key": "k", "value": null}, {"value": "\u0001"}]'
        replies 200
        receives '/wA=  AQ=='
        replies 200 ".Messages[0].MD5OfBody == \"$(printf /wA= | md5)\" and ([.Messages[].MessageId] | unique | length) == 3"
        replies 200 '.Messages[0].MessageAttributes | map_values(.StringValue // .BinaryValue) ==
                {raw: "/w==", s: "2", "drmq-body-encoding": "base64", "drmq-omitted-headers": "3"}'
        replies 200 '.Messages[1] | .MessageAttributes["drmq-body-encoding"].StringValue == "null" and .Attributes.MessageGroupId == "k"'
}

@test "a value that XML cannot hold is binary in both protocols, as a body and as an attribute" {
        local value name

        for bytes in '\0\0\0\0\1\2a' 'a\0b' '\e[0m' '\xef\xbf\xbe'; do
                q=$q-x
                value=$(printf %b "$bytes" | base64)
                http POST "/topics/$q/produce" -d "{\"value_base64\": \"$value\", \"headers\": {\"h\": {\"base64\": \"$value\"}}}"
                receives "$value" 'VisibilityTimeout: 0, WaitTimeSeconds: 20'
                replies 200 ".Messages[0].MessageAttributes | .h.BinaryValue == \"$value\" and .[\"drmq-body-encoding\"].StringValue == \"base64\""
                http POST "/000000000000/$q" -H 'Authorization: AWS4-HMAC-SHA256 Signature=0' \
                        -d 'Action=ReceiveMessage&WaitTimeSeconds=20&MessageAttributeName=All'
                for name in "Body>$value" "MD5OfBody>$(printf %s "$value" | md5)" "BinaryValue>$value" 'StringValue>base64'; do
                        grep -F "<$name<" "$reply"
                done
        done
}

@test "a FIFO queue de-duplicates, and repeats the result of a receive attempt" {
        local first
        q=$q.fifo
        create 'FifoQueue: "true", ContentBasedDeduplication: "true", VisibilityTimeout: "600"'
        on SendMessage 'MessageBody: "x"'
        fails MissingParameter
        send a1 'MessageGroupId: "a"'
        first=$(jq -c '[.MessageId, .SequenceNumber]' "$reply")
        via two
        on SendMessageBatch 'Entries: [{Id: "0", MessageBody: "a1", MessageGroupId: "a"}, {Id: "1", MessageBody: "a2", MessageGroupId: "a"},
                {Id: "2", MessageBody: "b1", MessageGroupId: "b", MessageDeduplicationId: "d"},
                {Id: "3", MessageBody: "b2", MessageGroupId: "b", MessageDeduplicationId: "d"}]'
        replies 200 ".Successful | (.[0] | [.MessageId, .SequenceNumber]) == $first and .[1].SequenceNumber > .[0].SequenceNumber"
        wait_until counts_are '3 0 0'

        receives 'a1 a2 b1' 'ReceiveRequestAttemptId: "try", WaitTimeSeconds: 20'
        replies 200 ".Messages | (.[0] | [.MessageId, .Attributes.SequenceNumber]) == $first and .[2].Attributes.MessageDeduplicationId == \"d\""
        first=$(handle)
        receives '' 'ReceiveRequestAttemptId: "other"'
        via gateway
        receives 'a1 a2 b1' 'ReceiveRequestAttemptId: "try"'
        [ "$(handle)" = "$first" ]
}

@test "a FIFO receive takes several messages of a group, and blocks the rest of it" {
        local first second
        q=$q.fifo
        create 'FifoQueue: "true", VisibilityTimeout: "600"'
        http POST "/topics/$q/produce" -d "$(jq -cn '["a1", "b1", "a2", "c1", "b2", "a3" | {key: .[:1], value: .}]')"
        receives 'a1 a2' 'MaxNumberOfMessages: 2, WaitTimeSeconds: 20'
        first=$(handle 0) second=$(handle 1)
        receives 'b1 b2 c1' 'WaitTimeSeconds: 20'
        on DeleteMessage "ReceiptHandle: $first"
        receives ''
        on ChangeMessageVisibility "ReceiptHandle: $second, VisibilityTimeout: 0"
        receives 'a2 a3' 'WaitTimeSeconds: 20'
        replies 200 '[.Messages[].Attributes.ApproximateReceiveCount] == ["2", "1"]'
}

@test "a FIFO message that is given back waits only for the earlier ones of its group" {
        local handles
        give_back() { on ChangeMessageVisibility "ReceiptHandle: $1, VisibilityTimeout: 0" && replies 200; }
        q=$q.fifo
        create 'FifoQueue: "true", VisibilityTimeout: "600"'
        drmq-send "$q" --key a 1 2 3 4
        receives '1 2 3' 'MaxNumberOfMessages: 3, WaitTimeSeconds: 20'
        handles=("$(handle 0)" "$(handle 1)" "$(handle 2)")
        give_back "${handles[2]}"
        receives ''
        give_back "${handles[0]}"
        receives 1 'WaitTimeSeconds: 20'
        on DeleteMessage "ReceiptHandle: $(handle 0)"
        receives ''
        on DeleteMessage "ReceiptHandle: ${handles[1]}"
        receives '3 4' 'WaitTimeSeconds: 20'
}

@test "the long backlog of one FIFO group does not block another" {
        q=$q.fifo
        create 'FifoQueue: "true", ContentBasedDeduplication: "true", VisibilityTimeout: "600"'
        seq 200000 | drmq-send "$q" --key busy
        send mine 'MessageGroupId: "other"'
        receives '1 2' 'MaxNumberOfMessages: 2, WaitTimeSeconds: 20'
        receives mine 'WaitTimeSeconds: 20'
}

@test "a delayed FIFO message blocks its own group only" {
        q=$q.fifo
        create 'FifoQueue: "true", ContentBasedDeduplication: "true", DelaySeconds: "900", VisibilityTimeout: "600"'
        send never 'MessageGroupId: "a"'
        on SetQueueAttributes 'Attributes: {DelaySeconds: "2"}'
        send first 'MessageGroupId: "b"'
        on SetQueueAttributes 'Attributes: {DelaySeconds: "0"}'
        send blocked 'MessageGroupId: "a"'
        send second 'MessageGroupId: "b"'
        receives 'first second' 'WaitTimeSeconds: 20'
}

@test "a FIFO batch is rejected whole if an entry lacks an id or a group" {
        local good='{Id: "0", MessageBody: "x", MessageGroupId: "a", MessageDeduplicationId: "d"}'
        q=$q.fifo
        create 'FifoQueue: "true"'
        on SendMessageBatch "Entries: [$good, ($good | .Id = \"1\" | del(.MessageDeduplicationId))]"
        fails InvalidParameterValue
        on SendMessageBatch "Entries: [$good, ($good | .Id = \"1\" | del(.MessageGroupId))]"
        fails MissingParameter
        counts_are '0 0 0'
}

@test "a slow job can be extended and deleted after its last timeout" {
        local late name=$q
        for fifo in false: true:.fifo; do
                q=$name${fifo#*:}
                q=dead-$q create "FifoQueue: \"${fifo%:*}\""
                create "FifoQueue: \"${fifo%:*}\",
                        RedrivePolicy: ({deadLetterTargetArn: \"arn:aws:sqs:us-east-1:000000000000:dead-$q\", maxReceiveCount: 1} | tojson)"
                drmq-send "$q" -k key a
                receives a 'VisibilityTimeout: 1, WaitTimeSeconds: 20'
                late=$(handle)
                wait_until counts_are '1 0 0'
                for timeout in 0 600; do
                        on ChangeMessageVisibility "ReceiptHandle: $late, VisibilityTimeout: $timeout"
                        replies 200
                done
                receives ''
                counts_are '0 1 0'
                on ChangeMessageVisibility "ReceiptHandle: $late, VisibilityTimeout: 0"
                on ChangeMessageVisibility "ReceiptHandle: $late, VisibilityTimeout: 1"
                wait_until counts_are '1 0 0'
                on DeleteMessage "ReceiptHandle: $late"
                replies 200
                receives ''
                counts_are '0 0 0'
                q=dead-$q counts_are '0 0 0'
        done
}

@test "X-Amzn-Trace-Id is the default of AWSTraceHeader, and a standard queue ignores an attempt id" {
        create
        on SendMessageBatch 'Entries: [{Id: "a", MessageBody: "a"}, {Id: "b", MessageBody: "b",
                MessageSystemAttributes: {AWSTraceHeader: {DataType: "String", StringValue: "Root=2"}}}]' -H 'X-Amzn-Trace-Id: Root=1'
        receives 'a b' 'ReceiveRequestAttemptId: "try"'
        replies 200 '[.Messages[].Attributes.AWSTraceHeader] == ["Root=1", "Root=2"]'
}

@test "a dead letter keeps its id, and names its source" {
        local id source=$q
        q=$source-dead create
        create "RedrivePolicy: ({deadLetterTargetArn: \"arn:aws:sqs:us-east-1:000000000000:$q-dead\", maxReceiveCount: 1} | tojson)"
        drmq-send "$q" a
        receives a 'VisibilityTimeout: 0'
        id=$(jq '.Messages[0].MessageId' "$reply")
        receives ''
        q=$source-dead
        receives a 'WaitTimeSeconds: 20'
        replies 200 ".Messages[0] | .MessageId == $id and .MessageAttributes == null and
                (.Attributes | .ApproximateReceiveCount == \"2\" and (.DeadLetterQueueSourceArn | endswith(\":$source\")))"
}

@test "a de-duplication id belongs to its queue, whatever the user and limits.dedup_ids" {
        local first user
        batch() { on SendMessageBatch "Entries: [range(10) | {Id: tostring, MessageBody: \"$1 \(.)\", MessageGroupId: \"g\"}]" && replies 200; }

        q=$q.fifo
        create 'FifoQueue: "true", ContentBasedDeduplication: "true"'
        for user in alice bob; do
                add_user "$user"
                drmqctl acl allow "$user" write --topic "$q"
        done
        drmqctl config set limits.dedup_ids 10
        token=$(drmqctl tokens create alice) batch a
        first=$(jq -c .Successful "$reply")
        batch b
        batch c
        token=$(drmqctl tokens create bob) batch a
        replies 200 ".Successful == $first"
        drmqctl config unset limits.dedup_ids
        counts_are '30 0 0'
}

# through NODE COMMAND...: runs the command with a gateway of its own, and then stops that and the node.
through() {
        local status=0

        DRMQ_BROKERS=unix:$(drmqd_dir "$1")/socket start_gateway_as "$1-gateway"
        "${@:2}" || status=$?
        stop_gateway "$1-gateway"
        stop_drmqd "$1"
        return "$status"
}
send_again() { send again 'MessageGroupId: "g", MessageDeduplicationId: "a"' && counts_are '1 0 0'; }

@test "an id from before feature level 15 still counts" {
        begin() { create 'FifoQueue: "true"' && send_again; }
        has_level() { drmqctl -b "unix:$(drmqd_dir rising)/socket" nodes --json | jq -e ".feature_level == $1"; }

        q=q.fifo
        start_drmqd_as rising --set cluster.feature_level=14
        has_level 14
        through rising begin
        start_drmqd_as rising
        wait_until has_level 15
        through rising send_again
}

@test "the golden directory keeps the id of its queue" {
        q=q.fifo
        mkdir "$(drmqd_dir golden)"
        tar -C "$(drmqd_dir golden)" -xzf "$BATS_TEST_DIRNAME/../golden/queue-ids/stopped.tar.gz"
        as_of "$(drmqd_dir golden)/data" start_drmqd_as golden
        through golden send_again
}

@test "the session token is the login, and permissions, quotas and the audit log apply" {
        create
        token=placeholder send a
        drmqctl config set auth.anonymous none
        add_user writer
        drmqctl acl allow writer write --topic "$q"
        token=$(drmqctl tokens create writer)
        send b
        on ReceiveMessage
        fails AccessDenied 403
        grep "Rejected ReceiveMessage $q by user writer" "$BATS_FILE_TMPDIR/gateway/log"

        token=drmq_wrong on SendMessage 'MessageBody: "x"'
        fails InvalidClientTokenId 401
        token=typo on ReceiveMessage
        fails InvalidClientTokenId 401
        token=typo sqs ListQueues '{}'
        fails InvalidClientTokenId 401
        token='' on ReceiveMessage
        fails AccessDenied 401

        drmqctl quota set writer --produce 1K/s
        is_throttled() { on SendMessage 'MessageBody: ("x" * 100000)' && fails RequestThrottled 503; }
        wait_until is_throttled
}

@test "a long poll waits for its user's quota" {
        add_user slow
        drmqctl acl allow slow read,write,manage --topic "$q"
        drmqctl acl allow slow read --group sqs
        drmqctl quota set slow --consume 200K/s
        token=$(drmqctl tokens create slow)
        create 'VisibilityTimeout: "600"'
        for _ in 1 2 3; do
                on SendMessage 'MessageBody: ("x" * 300000)'
                on ReceiveMessage 'WaitTimeSeconds: 20'
                replies 200 '.Messages | length == 1'
        done
}
