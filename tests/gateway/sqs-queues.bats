#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The SQS actions on queues, and the rules that a queue imposes on other workers. One node with two data shards.
# shellcheck disable=SC2034,SC2154,SC2030,SC2031 # set by the helpers; each test has its own $url

load ../lib/access
load ../lib/transactions
load gateway

setup_file() {
        start_drmqd
        drmqctl shards add >/dev/null
        start_gateway_as two --encrypted-disks
        start_gateway
}

teardown_file() {
        stop_gateway two
        stop_gateway
        stop_drmqd
}

setup() {
        q=q$BATS_TEST_NUMBER
        arn=arn:aws:sqs:us-east-1:000000000000
        token=
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() { end_transaction KILL; }

# sqs ACTION [JQ OBJECT [CURL OPTION]...]
sqs() {
        http POST / -H "X-Amz-Target: AmazonSQS.$1" -H 'Content-Type: application/x-amz-json-1.0' \
                ${token:+-H "X-Amz-Security-Token: $token"} -d "$(jq -cn "${2:-{\}}")" "${@:3}"
}
on() { sqs "$2" "{QueueUrl: \"$url/000000000000/$1\", ${3:-}}"; } # QUEUE ACTION [FIELDS]
try_create() { sqs CreateQueue "{QueueName: \"$1\", Attributes: {${2:-}}, ${3:-}}"; }
create() { try_create "$@" && replies 200; }
set_attributes() { on "$1" SetQueueAttributes "Attributes: {$2}"; }
has() { on "$1" GetQueueAttributes 'AttributeNames: ["All"]' && replies 200 ".Attributes | $2"; }
fails() { replies "${3:-400}" "(.__type | endswith(\"#$1\")) and (.message | test(\"${2:-.}\"))"; }
policy() { echo "RedrivePolicy: ({deadLetterTargetArn: \"$arn:$1\", maxReceiveCount: $2} | tojson)"; }
shard_of() { curl -sS --noproxy '*' "$url/topics/$1/partitions/0" | jq .shard; }
receive() { http POST "/consumer-groups/sqs/topics/$1/receive" -d "{\"max_messages\":10${2:+,$2}}"; }

counts_are() { # QUEUE "VISIBLE IN-FLIGHT DELAYED"
        has "$1" '[.ApproximateNumberOfMessages, .ApproximateNumberOfMessagesNotVisible,
                .ApproximateNumberOfMessagesDelayed] | join(" ") == "'"$2"'"'
}

task_is() { # QUEUE CONDITION
        sqs ListMessageMoveTasks "{SourceArn: \"$arn:$1\"}"
        replies 200 ".Results[0] | $2"
}

@test "CreateQueue has the defaults of SQS, and can be repeated unless an attribute differs" {
        create "$q" 'DelaySeconds: "5"'
        replies 200 ".QueueUrl == \"$url/000000000000/$q\""
        has "$q" '.QueueArn == "'"$arn:$q"'" and .DelaySeconds == "5" and .VisibilityTimeout == "30" and
                .MessageRetentionPeriod == "345600" and .MaximumMessageSize == "1048576" and .FifoQueue == null and
                (.CreatedTimestamp | tonumber) > 1e9'
        http GET "/topics/$q/usage"
        grep -q '"acked"' "$reply"

        create "$q"
        create "$q" 'DelaySeconds: "5", VisibilityTimeout: "30", Policy: "", SqsManagedSseEnabled: "false"'
        for attribute in 'DelaySeconds: "6"' 'MessageRetentionPeriod: "60"' "$(policy other 1)"; do
                try_create "$q" "$attribute"
                fails QueueNameExists "${attribute%%:*}"
        done
        sqs GetQueueUrl "{QueueName: \"$q\"}"
        replies 200 ".QueueUrl | endswith(\"/$q\")"

        drmq-send "$q" old
        on "$q" DeleteQueue
        replies 200
        for action in DeleteQueue PurgeQueue GetQueueAttributes ListQueueTags; do
                on "$q" "$action"
                fails QueueDoesNotExist
        done
        create "$q"
        counts_are "$q" "0 0 0"
}

@test "invalid and unsupported attributes are rejected, and create nothing" {
        create "$q.fifo" 'FifoQueue: "true"'
        drmqctl topics create "$q-topic" >/dev/null
        while read -r error name attributes; do
                try_create "$name" "$attributes"
                fails "$error"
        done <<EOF
InvalidParameterValue a.b
InvalidParameterValue a/b
InvalidParameterValue $(printf 'x%.0s' {1..81})
InvalidParameterValue $q-b.fifo
InvalidParameterValue $q FifoQueue: "true"
InvalidAttributeValue $q VisibilityTimeout: "43201"
InvalidAttributeValue $q DelaySeconds: "-1"
InvalidAttributeValue $q MessageRetentionPeriod: "59"
InvalidAttributeValue $q MaximumMessageSize: "1023"
InvalidAttributeValue $q-b.fifo FifoQueue: "true", FifoThroughputLimit: "perMessageGroupId"
InvalidAttributeName $q ContentBasedDeduplication: "true"
InvalidAttributeName $q QueueArn: "x"
InvalidAttributeName $q Policy: "{}"
InvalidAttributeName $q KmsMasterKeyId: "key"
InvalidAttributeName $q SqsManagedSseEnabled: "true"
InvalidAttributeValue $q KmsDataKeyReusePeriodSeconds: "59"
InvalidParameterValue $q RedriveAllowPolicy: "{"
InvalidParameterValue $q RedriveAllowPolicy: ({redrivePermission: "byQueue"} | tojson)
InvalidParameterValue $q RedriveAllowPolicy: ({redrivePermission: "byQueue", sourceQueueArns: [1]} | tojson)
InvalidParameterValue $q RedriveAllowPolicy: ({redrivePermission: "denyAll", sourceQueueArns: ["$arn:a"]} | tojson)
InvalidParameterValue $q RedrivePolicy: "{"
InvalidParameterValue $q $(policy missing 1)
InvalidParameterValue $q $(policy "$q.fifo" 1)
InvalidParameterValue $q $(policy "$q-topic" 1)
InvalidParameterValue $q-b.fifo FifoQueue: "true", $(policy "$q.fifo" 1001)
EOF
        sqs ListQueues "{QueueNamePrefix: \"$q\"}"
        replies 200 '.QueueUrls | length == 1'
        on "$q.fifo" GetQueueAttributes 'AttributeNames: ["Color"]'
        fails InvalidAttributeName
        set_attributes "$q.fifo" 'FifoQueue: "false"'
        fails InvalidAttributeValue
}

@test "SqsManagedSseEnabled needs --encrypted-disks" {
        create "$q" 'KmsDataKeyReusePeriodSeconds: "300", KmsMasterKeyId: "", RedriveAllowPolicy: "", FifoQueue: "false"'
        set_attributes "$q" 'SqsManagedSseEnabled: "true"'
        fails InvalidAttributeName --encrypted-disks
        has "$q" '.SqsManagedSseEnabled == "false"'
        url=$(cat "$BATS_FILE_TMPDIR/two/url")
        set_attributes "$q" 'SqsManagedSseEnabled: "true"'
        has "$q" '.SqsManagedSseEnabled == "true"'
}

@test "RedriveAllowPolicy decides which queues may name a dead-letter queue" {
        allow="{sourceQueueArns: [\"$arn:$q-a\"], redrivePermission: \"byQueue\"}"
        for _ in 1 2; do create "$q" "RedriveAllowPolicy: ($allow | tojson)"; done
        has "$q" ".RedriveAllowPolicy | fromjson == $allow"
        create "$q-a" "$(policy "$q" 1)"
        try_create "$q-b" "$(policy "$q" 1)"
        fails InvalidParameterValue RedriveAllowPolicy
        set_attributes "$q" 'RedriveAllowPolicy: ({redrivePermission: "allowAll"} | tojson)'
        create "$q-b" "$(policy "$q" 1)"
        set_attributes "$q" 'RedriveAllowPolicy: ({redrivePermission: "denyAll"} | tojson)'
        set_attributes "$q-a" "$(policy "$q" 2)"
        fails InvalidParameterValue RedriveAllowPolicy
        set_attributes "$q" 'RedriveAllowPolicy: ""'
        create "$q-c" "$(policy "$q" 1)"
}

@test "ListQueues pages by name" {
        for name in c a b; do create "$q-$name"; done
        sqs ListQueues "{QueueNamePrefix: \"$q-\", MaxResults: 2}"
        replies 200 '[.QueueUrls[][-1:]] == ["a", "b"]'
        sqs ListQueues "{QueueNamePrefix: \"$q-\", MaxResults: 2, NextToken: $(jq .NextToken "$reply")}"
        replies 200 '[.QueueUrls[][-1:]] == ["c"] and .NextToken == null'
        sqs ListQueues '{QueueNamePrefix: "none"}'
        replies 200 '. == {}'
}

@test "tags hold any text up to the limits, and another gateway sees them" {
        create "$q" '' 'tags: {"a=b": "1\n%41 ü", gone: ""}'
        on "$q" TagQueue 'Tags: ([range(48) | {key: ("k" * 126 + tostring), value: ("v" * 256)}] | from_entries)'
        replies 200
        for tags in '{more: "x"}' '{gone: ("v" * 257)}'; do
                on "$q" TagQueue "Tags: $tags"
                fails InvalidParameterValue
        done
        on "$q" UntagQueue 'TagKeys: ["gone", "never"]'
        set_attributes "$q" 'VisibilityTimeout: "7"'
        url=$(cat "$BATS_FILE_TMPDIR/two/url")
        on "$q" ListQueueTags
        replies 200 '.Tags | length == 49 and .["a=b"] == "1\n%41 ü"'
        has "$q" '.VisibilityTimeout == "7"'
}

@test "the counts follow leases, delays, a purge and retention" {
        create "$q" 'VisibilityTimeout: "3600"'
        drmq-send "$q" a b
        receive "$q" '"wait_ms":30000'
        drmq-send "$q" c d e
        drmq-send "$q" --delay 1h f
        counts_are "$q" "3 2 1"
        on "$q" PurgeQueue
        replies 200
        counts_are "$q" "0 0 0"

        drmq-send "$q" g
        counts_are "$q" "1 0 0"
        drmqctl topics alter "$q" --retention 1s
        wait_until counts_are "$q" "0 0 0"
        set_attributes "$q" 'MessageRetentionPeriod: "60"'
        has "$q" '.MessageRetentionPeriod == "60"'
}

@test "without a redrive policy, a shell worker's failures and rejections make no dead letter" {
        create "$q" 'VisibilityTimeout: "1"'
        drmq-send "$q" job
        # shellcheck disable=SC2016 # for the command's shell
        timeout 60 drmq-recv "$q" -g sqs --tries 1 --backoff 1h -n 3 \
                --exec 'echo >>tries; case $(wc -l <tries) in 1) exit 1 ;; 2) exit 100 ;; esac' || true
        [ "$(wc -l <tries)" = 3 ]
        counts_are "$q" "0 0 0"
        run ! drmqctl topics describe "dlq.sqs.$q"
}

@test "a FIFO queue leases one message of a key, and another queue does not" {
        create "$q.fifo" 'FifoQueue: "true", ContentBasedDeduplication: "true"'
        create "$q"
        has "$q.fifo" '.FifoQueue == "true" and .ContentBasedDeduplication == "true" and .DeduplicationScope == "queue"'
        for name in "$q.fifo:1" "$q:3"; do
                drmq-send "${name%:*}" -k anna a b c
                receive "${name%:*}" '"wait_ms":30000'
                replies 200 ".messages | length == ${name#*:}"
        done
}

@test "a message moves to a dead-letter queue on another shard, and back" {
        create "$q-dead"
        for i in 1 2 3 4 5 6; do
                source=$q-$i
                create "$source" 'VisibilityTimeout: "1"'
                [ "$(shard_of "$source")" = "$(shard_of "$q-dead")" ] || break
        done
        [ "$(shard_of "$source")" != "$(shard_of "$q-dead")" ]
        set_attributes "$source" "$(policy "$q-dead" '"2"')"
        has "$source" '.RedrivePolicy | fromjson == {deadLetterTargetArn: "'"$arn:$q-dead"'", maxReceiveCount: 2}'
        on "$q-dead" ListDeadLetterSourceQueues
        replies 200 ".queueUrls == [\"$url/000000000000/$source\"]"

        drmq-send "$source" -k key -H trace=42 job
        receive "$source" '"wait_ms":30000' # this lease runs out
        timeout 60 drmq-recv "$source" -g sqs -n 1 --exec false || true
        wait_until counts_are "$q-dead" "1 0 0"
        counts_are "$source" "0 0 0"

        sqs StartMessageMoveTask "{SourceArn: \"$arn:$q-dead\"}"
        replies 200 .TaskHandle
        wait_until task_is "$q-dead" '.Status == "COMPLETED" and .ApproximateNumberOfMessagesMoved == 1'
        counts_are "$q-dead" "0 0 0"
        set_attributes "$source" 'VisibilityTimeout: "3600"'
        receive "$source" '"wait_ms":30000'
        replies 200 '.messages[0] | .key == "key" and .value == "job" and .headers == {trace: "42"} and .delivery == 1'
        lease=$(jq '.messages[0].lease' "$reply")

        # A message that was sent to the dead-letter queue has no source, but can go to a destination.
        drmq-send "$q-dead" --partition 0 stray
        sqs StartMessageMoveTask "{SourceArn: \"$arn:$q-dead\"}"
        wait_until task_is "$q-dead" '.Status == "FAILED" and .FailureReason == "CouldNotDetermineMessageSource"'
        wait_until counts_are "$q-dead" "1 0 0"
        sqs StartMessageMoveTask "{SourceArn: \"$arn:$q-dead\", DestinationArn: \"$arn:$source\"}"
        wait_until task_is "$q-dead" '.Status == "COMPLETED"'
        counts_are "$source" "1 1 0"

        set_attributes "$source" 'RedrivePolicy: ""'
        http POST "/consumer-groups/sqs/topics/$source/nack" -d "{\"lease\":$lease,\"reject\":true}"
        replies 200
        counts_are "$source" "1 1 0"
        counts_are "$q-dead" "0 0 0"
}

@test "a move task keeps a job whose id is in use, and moves the others" {
        create "$q-dead"
        for place in = !=; do
                for i in 1 2 3 4 5 6; do
                        source=$q-${#place}-$i
                        create "$source" "$(policy "$q-dead" 1)"
                        ! test "$(shard_of "$source")" "$place" "$(shard_of "$q-dead")" || break
                done
                unique() { drmq-send "$source" --id "$1" --until-finished "$2"; }
                unique a old
                unique b other
                timeout 60 drmq-recv "$source" -g sqs -n 2 --exec false || true
                wait_until counts_are "$q-dead" "2 0 0"
                unique a new
                sqs StartMessageMoveTask "{SourceArn: \"$arn:$q-dead\"}"
                wait_until task_is "$q-dead" '.Status == "FAILED" and .ApproximateNumberOfMessagesMoved == 1 and (.FailureReason | test("another unfinished job"))'
                [ "$(drmq-recv "$source" -g sqs -e | xargs)" = "new other" ]
                sqs StartMessageMoveTask "{SourceArn: \"$arn:$q-dead\"}"
                wait_until task_is "$q-dead" '.Status == "COMPLETED"'
                unique a third
                [ "$(drmq-recv "$source" -g sqs -e)" = old ]
        done
}

@test "another gateway lists and cancels a move task, and no message is lost" {
        create "$q-dead"
        create "$q" "$(policy "$q-dead" 1)"
        seq 500 | drmq-send "$q-dead"
        start="{SourceArn: \"$arn:$q-dead\", DestinationArn: \"$arn:$q\", MaxNumberOfMessagesPerSecond: 1}"
        sqs StartMessageMoveTask "$start"
        handle=$(jq .TaskHandle "$reply")
        url=$(cat "$BATS_FILE_TMPDIR/two/url")
        sqs StartMessageMoveTask "$start"
        fails UnsupportedOperation running
        task_is "$q-dead" ".Status == \"RUNNING\" and .TaskHandle == $handle and .ApproximateNumberOfMessagesToMove == 500"
        wait_until has "$q" '.ApproximateNumberOfMessages != "0"'
        sqs CancelMessageMoveTask "{TaskHandle: $handle}"
        replies 200
        wait_until task_is "$q-dead" '.Status == "CANCELLED"'
        moved=$(jq '.Results[0].ApproximateNumberOfMessagesMoved' "$reply")
        counts_are "$q" "$moved 0 0"
        wait_until counts_are "$q-dead" "$((500 - moved)) 0 0"
        sqs CancelMessageMoveTask "{TaskHandle: $handle}"
        fails ResourceNotFoundException . 404
}

@test "purge and delete leave a topic that SQS did not create, and its other groups, alone" {
        drmqctl topics create "$q" --partitions 3 >/dev/null
        seq 9 | sed 's/.*/&:&/' | drmq-send "$q" -K :
        counts_are "$q" "9 0 0"
        set_attributes "$q" 'MessageRetentionPeriod: "60"'
        fails InvalidAttributeValue 'did not create'
        on "$q" PurgeQueue
        replies 200
        counts_are "$q" "0 0 0"
        on "$q" TagQueue 'Tags: {a: "b"}'

        on "$q" DeleteQueue
        replies 200
        sqs GetQueueUrl "{QueueName: \"$q\"}"
        fails QueueDoesNotExist
        run --separate-stderr timeout 30 drmq-recv "$q" -g sqs -e
        says 'queue .* was deleted'
        [ "$(drmq-recv "$q" -g other -e | wc -l)" = 9 ]

        create "$q"
        counts_are "$q" "9 0 0"
        on "$q" ListQueueTags
        replies 200 '. == {}'
}

@test "a purge during an open transaction is rejected, and changes nothing" {
        create "$q-created"
        drmqctl topics create "$q-topic" >/dev/null
        for queue in "$q-created" "$q-topic"; do
                drmq-send "$queue" before
                open_transaction "$queue"
                on "$queue" PurgeQueue
                fails UnsupportedOperation 'nothing was purged, because a transaction is open'
                http POST "/topics/$queue/purge"
                problem 409 'othing was purged'
                end_transaction
                [ "$transaction_status" -eq 0 ]
                [ "$(timeout 60 drmq-recv "$queue" -g sqs -n 3 | sort | xargs)" = 'before one two' ]
        done
        sqs ListQueues "{QueueNamePrefix: \"$q-\"}"
        replies 200 '.QueueUrls | length == 1'
}

@test "a purge that lacks one of its permissions changes nothing" {
        create "$q-created"
        drmq-send "$q-created" a b
        drmq-send "$q-topic" a b
        for user in topics group; do
                add_user "$user"
                drmqctl acl allow "$user" read --topic "$q-*"
        done
        drmqctl acl allow topics manage --topic "$q-*"
        drmqctl acl allow group read,manage --group sqs

        for attempt in 'group created' 'group topic' 'topics topic'; do
                token=$(drmqctl tokens create "${attempt% *}")
                on "$q-${attempt#* }" PurgeQueue
                fails AccessDenied . 403
                counts_are "$q-${attempt#* }" '2 0 0'
                sqs ListQueues
                replies 200 '.QueueUrls | length == 1'
        done
}

@test "queue URLs have the scheme and the prefix of a reverse proxy" {
        drmqctl config set auth.anonymous admin
        for prefix in /a/drmq /a/drmq/; do
                sqs CreateQueue "{QueueName: \"$q\"}" -H 'X-Forwarded-Proto: https' -H "X-Forwarded-Prefix: $prefix"
                replies 200 ".QueueUrl == \"https://${url#http://}/a/drmq/000000000000/$q\""
        done
        for prefix in drmq .example.org //example.org /a/../b '/a?b' '/a b' "/$(printf '%0200d' 0)"; do
                sqs ListQueues '{}' -H "X-Forwarded-Prefix: $prefix"
                fails InvalidParameterValue X-Forwarded-Prefix
        done
        drmqctl config unset auth.anonymous
}

@test "the query protocol takes forms and URLs, rejects bad ones and SNS in XML, and leaves a webhook's form alone" {
        local at=/000000000000/$q e=SendMessageBatchRequestEntry

        while read -r wanted pattern method path form; do
                http "$method" "$path" -H 'Authorization: AWS4-HMAC-SHA256 Signature=0' ${form:+-d "$form"}
                replies "$wanted"
                [ "$(header Content-Type)" = text/xml ]
                echo "$body"
                [[ $body =~ $pattern ]]
        done <<END
200 $at</QueueUrl> POST / Action=CreateQueue&QueueName=$q&Attribute.Name=VisibilityTimeout&Attribute.Value=77
200 <Name>VisibilityTimeout</Name><Value>77< GET $at?Action=GetQueueAttributes&AttributeName=All
200 <Id>b<.*<Id>a< POST $at Action=SendMessageBatch&$e.10.Id=a&$e.10.MessageBody=x&$e.10.DelaySeconds=900&$e.2.Id=b&$e.2.MessageBody=%3c+%0D%26
200 <Body>&lt;.&#xD;&amp;</Body> POST $at Version=2012-11-05&Action=ReceiveMessage&WaitTimeSeconds=20&
200 <ListMessageMoveTasksResult></ POST / Action=ListMessageMoveTasks&SourceArn=arn:aws:sqs:us-east-1:000000000000:$q
400 Service.NonExistentQueue POST ${at}x Action=ReceiveMessage
400 MissingParameter POST / Action=ReceiveMessage
400 InvalidAction.*&lt;&#xFFFD; POST / Action=%3C%01
400 must.be.an.integer POST $at Action=ReceiveMessage&WaitTimeSeconds=-1
400 unique.Key.and.a.Value POST $at Action=TagQueue&Tag.1.Key=k
400 given.twice POST $at Action=SendMessage&MessageBody=a&MessageBody=b
400 not.UTF-8 POST $at Action=SendMessage&MessageBody=%ff
400 MalformedQueryString POST $at Action=SendMessage&MessageBody=5%
400 too.many.parts POST / Action=ListQueues&a.a.a.a.a.a.a.a.a=1
400 limit.of.1000 POST $at Action=UntagQueue$(printf '&TagKey.%d=k' {1..1000})
400 SNS.is.not.supported POST / Action=CreateTopic&Version=2010-03-31&Name=t
END
        # A web page can cause this request.
        http GET "$at?Action=DeleteQueue"
        replies 400
        http POST "/topics/$q/ingest" -d Action=ListQueues
        replies 200
}

@test "a topic that an ordered group named sqs reads is no queue" {
        drmq-send "$q" a b
        drmq-recv "$q" -g sqs --ordered -n 1
        try_create "$q"
        fails UnsupportedOperation 'ordered group'
        on "$q" PurgeQueue
        fails UnsupportedOperation 'ordered group'
        [ "$(drmq-recv "$q" -g sqs --ordered -e)" = b ]
}

@test "senders and consumers can look a queue up, and only managers change it" {
        create "$q-dead"
        create "$q"
        for right in write read manage; do
                add_user "$right"
                drmqctl acl allow "$right" "$right" --topic "$q"
        done
        for user in write read; do
                token=$(drmqctl tokens create "$user")
                create "$q"
                counts_are "$q" "0 0 0"
                sqs ListQueues
                replies 200 '.QueueUrls | length == 1'
                for action in PurgeQueue DeleteQueue; do
                        on "$q" "$action"
                        fails AccessDenied . 403
                done
                set_attributes "$q" 'DelaySeconds: "1"'
                fails AccessDenied . 403
                sqs GetQueueUrl "{QueueName: \"$q-dead\"}"
                fails AccessDenied . 403
        done

        token=$(drmqctl tokens create manage)
        drmqctl acl allow manage read --topic "$q*"
        set_attributes "$q" "$(policy "$q-dead" 1)"
        fails AccessDenied write 403
        drmqctl acl allow manage write --topic "$q-dead"
        set_attributes "$q" "$(policy "$q-dead" 1)"
        replies 200
        on "$q" PurgeQueue
        replies 200
        grep -q "manage.*alter topic \"$q\"" "$(drmqd_dir d)/log"
}

@test "the manual's login can use its own queues, and cannot throttle those of others" {
        add_user app
        eval "$(grep '^drmqctl acl allow app ' "$BATS_TEST_DIRNAME/../../docs/sqs.md")"
        drmqctl tokens create app >app.token
        token=$(cat app.token)
        create app-jobs
        drmq-send app-jobs a b c
        on app-jobs ReceiveMessage 'WaitTimeSeconds: 20'
        on app-jobs DeleteMessage "ReceiptHandle: $(jq '.Messages[0].ReceiptHandle' "$reply")"
        replies 200
        on app-jobs ReceiveMessage 'WaitTimeSeconds: 20'
        on app-jobs PurgeQueue
        replies 200
        counts_are app-jobs '0 0 0'
        on app-jobs SendMessage 'MessageBody: "d"'
        on app-jobs ReceiveMessage 'WaitTimeSeconds: 20'
        replies 200 '[.Messages[].Body] == ["d"]'
        on app-jobs DeleteQueue
        replies 200
        run ! drmqctl -b "$(cat "$(drmqd_dir)/address")" --token-file app.token groups alter sqs --rate 1/h
        [[ $output == *'may not manage group "sqs"'* ]]

        drmq-send app-topic a
        on app-topic PurgeQueue
        fails AccessDenied 'manage group' 403
        drmqctl acl allow app manage --group sqs
        on app-topic PurgeQueue
        replies 200
}

@test "the denial of a limited token names what was requested" {
        create "$q"
        add_user limited --admin
        token=$(drmqctl tokens create limited --write "$q")
        on "$q" PurgeQueue
        fails AccessDenied 'may not purge topics' 403
        on "$q" TagQueue 'Tags: {a: "b"}'
        fails AccessDenied 'may not alter topics' 403
        drmqctl topics delete "$q" --yes
        try_create "$q"
        fails AccessDenied 'may not manage topic' 403
}
