#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What job libraries need of the HTTP API: attempts, pauses, progress, follow-up jobs and batches.

load gateway
load ../lib/access
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() {
        topic=t$BATS_TEST_NUMBER
        next=next$BATS_TEST_NUMBER
        queue=/consumer-groups/g/topics/$topic
        drmqctl topics create "$topic" --partitions 1 --cleanup acked
}
teardown() {
        stop_gateway other
        cluster_teardown
        [ ! -e "$(drmqd_dir "$topic")/pid" ] || stop_drmqd "$topic" KILL
}
own_node() { # [OPTION]...
        start_drmqd_as "$topic" "$@"
        DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$topic/socket
        start_gateway_as other
}
golden_node() { # FIXTURE
        mkdir "$(drmqd_dir "$topic")"
        tar -C "$(drmqd_dir "$topic")" -xzf "$BATS_TEST_DIRNAME/../golden/$1/stopped.tar.gz"
        as_of "$(drmqd_dir "$topic")" own_node
}

receive() { # [CURL OPTION]...
        http POST "$queue/receive" -d "{\"wait_ms\":30000,\"lease_ms\":${lease_ms:-600000},\"max_messages\":${max:-1}}" "$@"
        lease=$(jq -e '.messages[0].lease' "$reply")
}
settle() { http POST "$queue/$1" -d "{\"lease\":$lease${2:+,$2}}" "${@:3}"; } # ROUTE [FIELDS [CURL OPTION]...]
succeed() { settle ack "\"results\":[{\"value\":\"$1\",\"keep_ms\":600000}]" "${@:2}" && replies 200; }
state() { http GET "/topics/$topic/partitions/0/results/$1"; }
holds() { [ "$(all_of "$1" 2>/dev/null | paste -sd ' ')" = "$2" ]; } # TOPIC VALUES
post_batch() { http POST "$queue/batches" -H "Idempotency-Key: ${key:-k}" -d "$@"; }
post_part() { http POST "$queue/batches/parts" -d "$@" && jq -e .part "$reply"; }
batch_is() { http GET "/topics/$topic/batches/$batch" && replies 200 "$1"; }
callbacks() { echo "\"then\":{\"topic\":\"$next\",\"value\":\"then\"},\"on_failure\":{\"topic\":\"$next\",\"value\":\"alert\"}"; }
poll_says() { http POST "$queue/receive" "${@:2}" && replies 200 "$1"; }
is_stuck() { drmqctl batches list "$topic" | grep "stuck.*$1"; } # PROBLEM
allow() { http POST "/users/$1/rules/allow" -u 'boss:the secret of boss' -d "{\"rights\":[\"$2\"],\"resource\":\"$3\",\"pattern\":\"$4\"}"; }

@test "a release is no attempt, and a dead worker marks the job until its next failure" {
        drmq-send "$topic" job
        receive
        settle release
        lease_ms=1000 receive
        replies 200 '.messages[0] | .attempt == 1 and .delivery == 2 and (has("crashed") | not)'
        receive
        replies 200 '.messages[0] | .attempt == 2 and .crashed'
        settle release
        receive
        replies 200 '.messages[0] | .attempt == 2 and .crashed'
        settle nack '"delay_ms":0,"reason":"no"'
        receive
        replies 200 '.messages[0] | .attempt == 3 and (has("crashed") | not)'
        settle nack '"delay_ms":0,"crashed":true'
        receive
        replies 200 '.messages[0] | .attempt == 4 and .crashed'
}

@test "a receive and groups why report that the breaker has paused the group" {
        seq 700 | drmq-send "$topic"
        for ((n = 0; n <= 500; )); do
                max=$((501 - n)) receive
                n=$((n + $(jq '.messages | length' "$reply")))
                http POST "$queue/nack" -d "$(jq -c '{leases: [.messages[].lease], reject: true}' "$reply")"
        done
        wait_until poll_says '.paused // "" | test("dead")'
        # Without the header, this would outlast the time limit of http().
        poll_says '.messages == [] and .paused' -H 'Drmq-Report-Pause: 1' -d '{"wait_ms":60000}'
        drmqctl groups why g "$topic" 699 --json | jq -e '.paused | test("dead")'
        drmqctl groups resume g
        poll_says 'has("paused") | not'
        drmqctl groups why g "$topic" 699 --json | jq -e '.paused == null'
}

@test "the end of a lease uses the last attempt only if its start was confirmed" {
        drmq-send "$topic" job
        drmqctl groups alter "g$topic" --tries 1
        queue=/consumer-groups/g$topic/topics/$topic
        lease_ms=1000 receive -H 'Drmq-Confirm-From: 9'
        replies 200 '.messages[0] | .attempt == 1 and .confirm'
        lapsed=$lease
        receive -H 'Drmq-Confirm-From: 9'
        replies 200 '.messages[0] | .attempt == 1 and .delivery == 2 and .confirm'
        lease=$lapsed settle start
        replies 409
        settle start
        replies 200
        settle extend '"lease_ms":1000'
        wait_until holds "dlq.g$topic.$topic" job
        http POST "$queue/receive" -H 'Drmq-Confirm-From: 0'
        replies 400
}

@test "the failures of tasks pause a group only if it was given a breaker" {
        reject() { # COUNT
                for ((n = 0; n < $1; )); do
                        max=$(($1 - n)) receive
                        n=$((n + $(jq '.messages | length' "$reply")))
                        http POST "$queue/nack" -H 'Drmq-No-Breaker: 1' -d "$(jq -c '{leases: [.messages[].lease], reject: true}' "$reply")"
                done
        }
        seq 700 | drmq-send "$topic"
        queue=/consumer-groups/g$topic/topics/$topic
        reject 600
        drmqctl groups alter "g$topic" --breaker on
        reject 1
        wait_until poll_says '.paused // "" | test("dead")'
}

@test "the sender sees the state and the progress of a job" {
        drmq-send "$topic" job
        receive
        settle extend '"progress":["{\"done\":3}"]'
        settle extend '"progress":[null]'
        state 0
        replies 200 '. == {state: "pending", status: "running", attempt: 1, progress: "{\"done\":3}"}'
        http GET "$queue/jobs?state=running"
        replies 200 '.jobs[0].progress == "{\"done\":3}"'
        settle extend "\"progress\":[\"$(printf '%01025d' 0)\"]"
        problem 413
        settle nack '"delay_ms":600000,"reason":"no mail"'
        state 0
        replies 200 '. == {state: "pending", status: "retrying", attempt: 2, error: "no mail"}'
}

@test "follow-ups are stored once, with the acknowledgement or not at all" {
        follow() { settle ack "\"follow_ups\":[{\"jobs\":[$1]}]"; }
        drmq-send "$topic" job
        receive
        settle release
        follow "{\"topic\":\"$next\",\"value\":\"stale\"}"
        problem 409
        receive
        for bad in '"value":1' '"value":"","priority":9' '"value":"","headers":{"a":1}' '"value":"","other":1'; do
                follow "{\"topic\":\"$next\",$bad}"
                problem 400 'Nothing was done'
        done
        for _ in 1 2; do
                follow "{\"topic\":\"$next\",\"value\":\"a\"},{\"topic\":\"$next\",\"value\":\"b\",\"headers\":{\"h\":\"1\"}},
                        {\"topic\":\"$next.ids\",\"value\":\"c\",\"dedup_id\":\"x\"},{\"topic\":\"$next.ids\",\"value\":\"c\",\"dedup_id\":\"x\"},
                        {\"topic\":\"$topic\",\"value\":\"later\",\"delay_ms\":600000}"
                replies 200
        done
        wait_until holds "drmq-steps.$topic" ''
        holds "$next" 'a b'
        holds "$next.ids" c
        drmqctl jobs show "$next.ids" x
        state 1
        replies 200 '.status == "delayed"'
        drmqctl topics describe "$next" | grep -q acked
        drmqctl topics delete "$topic" --yes
        http GET "/topics/drmq-steps.$topic"
        problem 404
}

@test "the leader sends the rest of the follow-ups that a gateway has begun" {
        golden_node gateway-steps
        topic=chain wait_until is_stuck small
        drmqctl topics alter small --max-message-bytes 1M
        wait_until holds drmq-steps.chain ''
        holds small "$(printf '%02000d' 0)"
        holds sent a
}

@test "a result of 1 MiB fits into an acknowledgement, however it is escaped" {
        drmq-send "$topic" job
        receive
        for size in 1048577 1048576; do
                jq -n "{lease: $lease, results: [{value: (\"\\\"\" * $size), keep_ms: 600000}]}" >"$BATS_TEST_TMPDIR/ack"
                http POST "$queue/ack" -d "@$BATS_TEST_TMPDIR/ack"
                replies $((size > 1048576 ? 413 : 200))
        done
        state 0
        replies 200 '.value | length == 1048576'
}

@test "a batch runs its callback once, when all of its jobs have ended" {
        # The second part is larger than a result may be.
        jq -n '{jobs: [{value: "b", headers: {pad: ("é" * 700000)}}]}' >"$BATS_TEST_TMPDIR/large"
        parts=$(post_part '{"jobs":[{"value":"a"}]}'),$(post_part "@$BATS_TEST_TMPDIR/large")
        post_part '{"jobs":[{"value":"unused"}]}'
        post_batch "{\"parts\":[$parts],\"jobs\":[{\"value\":\"c\"}],$(callbacks)}"
        replies 200 '.total == 3'
        batch=$(jq -r .batch "$reply")
        post_batch "{\"parts\":[$parts],\"jobs\":[{\"value\":\"c\"}],$(callbacks)}"
        replies 200 ".batch == \"$batch\""
        wait_until batch_is '.state == "running" and .pending == 3'

        receive
        replies 200 ".messages[0] | .value == \"a\" and .headers.\"drmq-batch\" == \"$batch\""
        first=$lease
        for value in B C; do
                receive
                succeed $value
        done
        wait_until batch_is '.state == "running" and .pending == 1 and .succeeded == 2 and .failed == 0'
        holds "$next" ''
        lease=$first succeed A
        http GET "/topics/$topic/batches/$batch?wait_ms=30000"
        replies 200 '.state == "succeeded" and .succeeded == 3 and .failed == 0'
        summary=$body
        wait_until holds "drmq-steps.$topic" ''
        queue=/consumer-groups/g/topics/$next max=9 receive
        replies 200 "[.messages[] | .value, (.headers.\"drmq-batch-summary\" | fromjson)] == [\"then\", $summary]"
        http GET "/topics/$topic/batches/$batch/results?limit=2"
        replies 200 '[.results[].value] == ["A", "B"] and .next == 2'
        http GET "/topics/$topic/batches/$batch/results?from=2"
        replies 200 '[.results[].value] == ["C"] and .next == null'
        poll_says '.messages == []'
}

@test "a batch whose Idempotency-Key was used for other jobs says that it was not stored" {
        post() { http POST "$queue/batches" -H 'Idempotency-Key: k' -d "{\"jobs\":[$1]}"; }
        post '{"value":"a","priority":1}'
        post '{"priority":1, "value":"a"}'
        replies 200 '. == {batch: "0:0", total: 1}'
        post '{"value":"b","priority":1}'
        replies 200 '.batch == "0:0" and .content_differs'
}

@test "a large batch is counted exactly, although its jobs end out of order" {
        tokens=
        for from in 0 2500; do
                jq -n "{jobs: [range($from; $from + 2500) | {value: tostring}]}" >"$BATS_TEST_TMPDIR/part"
                tokens+=${tokens:+,}$(post_part "@$BATS_TEST_TMPDIR/part")
        done
        post_batch "{\"parts\":[$tokens],$(callbacks)}"
        batch=$(jq -r .batch "$reply")
        # Of every hundred jobs, one is rejected, and one is acknowledged without a result.
        for ((n = 0; n < 5000; )); do
                max=1000 receive
                n=$((n + $(jq '.messages | length' "$reply")))
                jq -c '.messages | map(select(.offset % 100 != 8)) | reverse | {leases: map(.lease), follow_ups: map(null),
                        results: map(if .offset % 100 == 7 then null else {value, keep_ms: 600000} end)}' "$reply" >"$BATS_TEST_TMPDIR/ack"
                http POST "$queue/nack" -d "$(jq -c '{leases: [.messages[] | select(.offset % 100 == 8).lease], reject: true}' "$reply")"
                http POST "$queue/ack" -d "@$BATS_TEST_TMPDIR/ack"
                replies 200
        done
        wait_until batch_is '.state == "failed" and .succeeded == 4950 and .failed == 50'
        wait_until holds "$next" alert
        http GET "/topics/$topic/batches/$batch/results?from=2000"
        replies 200 '.next == 3000 and [.results[] | .value // .state] == [range(2000; 3000) | if . % 100 == 7 then "gone" elif . % 100 == 8 then "dead" else tostring end]'
}

@test "the results of a batch are read many at a time, in pages of limited size" {
        requests() { drmqctl metrics | awk '/^drmq_requests_total/ { n += $2 } END { print n }'; }
        own_node
        post_batch "$(jq -cn '{jobs: [range(1012) | {value: tostring}]}')"
        batch=$(jq -r .batch "$reply")
        for ((n = 0; n < 1012; )); do
                max=$((n < 1000 ? 1000 - n : 1)) receive
                n=$((n + $(jq '.messages | length' "$reply")))
                jq -c '.messages | {leases: map(.lease), results: map({keep_ms: 600000,
                        value: (if .offset == 5 then "" elif .offset < 1000 then .value else .value * 200000 end)})}' "$reply" >"$BATS_TEST_TMPDIR/ack"
                http POST "$queue/ack" -d "@$BATS_TEST_TMPDIR/ack"
                replies 200
        done
        wait_until batch_is '.state == "succeeded"'
        before=$(requests)
        http GET "/topics/$topic/batches/$batch/results"
        replies 200 '.next == 1000 and [.results[].value] == [range(1000) | if . == 5 then "" else tostring end]'
        [ "$before" -gt 0 ]
        [ $(($(requests) - before)) -lt 500 ]
        for ((from = 1000; from < 1012; )); do
                http GET "/topics/$topic/batches/$batch/results?from=$from"
                replies 200 "(.results | length < 12) and .results[0].job == \"0:$from\" and all(.results[]; .value == .job[2:] * 200000)"
                from=$(jq '.next // 1012' "$reply")
        done
}

@test "a dead or cancelled job fails its batch, and a missing part runs no job" {
        post_batch "{\"jobs\":[{\"value\":\"a\"},{\"value\":\"b\"},{\"value\":\"c\"}],$(callbacks)}"
        batch=$(jq -r .batch "$reply")
        receive
        succeed A
        receive
        settle nack '"reject":true,"reason":"broken"'
        drmqctl jobs cancel "$topic" 2
        wait_until batch_is '.state == "failed" and .succeeded == 1 and .failed == 2'
        wait_until holds "$next" alert
        http GET "/topics/$topic/batches/$batch/results"
        replies 200 '.results[1] == {job: "0:1", state: "dead", error: "broken"}'

        key=lost post_batch "{\"parts\":[\"5/0:999\"],\"jobs\":[{\"value\":\"d\"}],$(callbacks)}"
        batch=$(jq -r .batch "$reply")
        wait_until batch_is '.state == "failed" and .failed == 6'
        wait_until holds "$next" 'alert alert'
        poll_says '.messages == []'

        for bad in '"parts":["x"]' '"jobs":[{"value":"","dedup_id":"x"}]' '"keep_ms":0' '"then":{"value":""}'; do
                key=bad post_batch "{$bad}"
                problem 400
        done
        http GET "/topics/$topic/batches/0:999"
        problem 404 'no batch'
}

@test "leases, progress, follow-ups and a batch continue after a split and a failover" {
        moved() { [ "$(drmqctl topics describe "$topic" --json | jq -c '[.partitions[].shard]')" = '[2,1]' ]; }
        cluster_setup
        cluster_start 3 --set log.segment_size=1M
        drmqctl balance pause
        start_gateway_as other
        drmqctl topics create "$topic" --partitions 2 --cleanup acked
        post_batch "{\"jobs\":[{\"value\":\"a\"}],$(callbacks)}"
        batch=$(jq -r .batch "$reply")
        receive
        of_batch=$lease
        # The leases alternate between the partitions, and name the shard that had both.
        leases=()
        for partition in 0 1 0; do
                drmq-send "$topic" --partition "$partition" job
                receive
                leases+=("$lease")
        done
        list=$(IFS=, && echo "${leases[*]}")
        http POST "$queue/extend" -d "{\"leases\":[$list],\"progress\":[\"before\",null,\"split\"]}"
        replies 200
        drmqctl shards split 1 "$topic:0"
        cluster_until 60 moved
        http POST "$queue/extend" -d "{\"leases\":[$list],\"progress\":[null,null,\"transfer\"]}"
        replies 200
        cluster_until 60 drmqctl transfer-leader 2 --to "$(cluster_follower 1)"
        http GET "$queue/jobs?state=running"
        replies 200 '[.jobs[].progress | values] == ["before", "transfer"]'

        http POST "$queue/extend" -d "{\"leases\":[$list],\"progress\":[\"a\",null,\"c\"]}"
        replies 200
        http GET "$queue/jobs?state=running"
        replies 200 '[.jobs[].progress | values] == ["a", "c"]'
        http POST "$queue/ack" -d "$(jq -cn --arg topic "$next.jobs" "{leases: [$list], follow_ups: [range(3) | {jobs: [{\$topic, value: tostring}]}]}")"
        replies 200
        cluster_kill "$(cluster_leader 2)"
        lease=$of_batch
        wait_until succeed result
        wait_until holds "$next" 'then'
        wait_until holds "drmq-steps.$topic" ''
        [ "$(all_of "$next.jobs" | sort | xargs)" = '0 1 2' ]
        batch_is '.state == "succeeded"'
}

@test "a job starts a batch on another queue, and an empty batch runs its callback" {
        drmq-send "$topic" job
        receive
        settle ack "\"results\":[null],\"follow_ups\":[{\"batches\":[{\"topic\":\"$topic.b\",\"group\":\"h\",$(callbacks)}]}]"
        replies 200
        wait_until holds "$next" 'then'
}

@test "follow-ups and batches need the right to write to their queues, and no other" {
        worker=(-u 'worker:the secret of worker') sender=(-u 'sender:the secret of sender')
        add_user boss --admin
        add_user worker
        add_user sender
        allow worker read topic "$topic"
        allow worker read group g
        allow sender write topic "$topic"
        drmqctl topics create "$next" --partitions 1
        allow worker read topic "$next"
        drmq-send "$topic" job
        receive "${worker[@]}"
        follow_ups="\"follow_ups\":[{\"jobs\":[{\"topic\":\"$next\",\"value\":\"a\"}]}]"
        settle ack "$follow_ups" "${worker[@]}"
        problem 403
        post_batch "{$(callbacks)}" "${sender[@]}"
        problem 403
        allow worker write topic "$next"
        settle ack "$follow_ups" "${worker[@]}"
        replies 200
        wait_until holds "$next" a
        http POST "/topics/drmq-steps.$topic/produce" -d '{"value":"x"}' "${worker[@]}"
        problem 403

        allow worker write topic "$topic"
        allow sender write topic "$next"
        post_batch "{\"jobs\":[{\"value\":\"b\"}],$(callbacks)}" "${sender[@]}"
        batch=$(jq -er .batch "$reply")
        receive "${worker[@]}"
        succeed B "${worker[@]}"
        http GET "/topics/$topic/batches/$batch" "${sender[@]}"
        problem 403
        allow sender read topic "$topic"
        http GET "/topics/$topic/batches/$batch?wait=30s" "${sender[@]}"
        replies 200 '.state == "succeeded"'

        # Whoever may create a topic by sending to it may also create it as a queue, but not with other settings.
        allow sender write topic "$topic.new"
        http POST "/topics/$topic.new" -d '{"num_partitions":2,"cleanup":"acked"}' "${sender[@]}"
        problem 403
        http POST "/topics/$topic.new" -d '{"num_partitions":1,"cleanup":"acked"}' "${sender[@]}"
        replies 201
}

@test "a retried dead letter mends its batch, and people see the batch but no internal topic" {
        post_batch "{\"jobs\":[{\"value\":\"a\"},{\"value\":\"b\"}],$(callbacks)}"
        batch=$(jq -r .batch "$reply")
        receive
        last=$lease
        for _ in 1 2; do
                receive
                settle nack '"reject":true'
                wait_until batch_is '.pending == 1 and .failed == 1'
                drmqctl dlq retry g "$topic"
                batch_is '.pending == 2 and .failed == 0'
        done
        receive
        succeed B
        drmqctl batches list --json | jq -se "map(select(.topic == \"$topic\") | [.batch, .state, .pending, .succeeded]) == [[\"$batch\", \"running\", 1, 1]]"
        http GET "/topics/$topic/batches"
        replies 200 ".complete and (.batches | map([.batch, .group, .total]) == [[\"$batch\", \"g\", 2]])"
        for path in /topics /admin/topic-usage /consumer-groups; do
                http GET "$path?all=false"
                replies 200 'tostring | test("drmq-(steps|results)") | not'
                http GET "$path"
                replies 200 'tostring | test("drmq-steps")'
        done
        [[ $(drmqctl metrics) != *'group="drmq-steps'* ]]
        for noun in topics groups; do
                [[ $(drmqctl "$noun" list --table) != *drmq-* && $(drmqctl "$noun" list --table --all) == *drmq-steps* ]]
                [[ $(drmqctl "$noun" list) == *drmq-steps* && $(drmqctl "$noun" list --json) == *drmq-steps* ]]
        done

        # Neither the group of the steps nor a worker is needed.
        drmqctl groups delete drmq-steps.g --yes
        lease=$last succeed A
        wait_until holds "$next" 'then'
        wait_until holds "drmq-steps.$topic" ''
}

@test "steps run with the current rights and quota of their author, and no client reads or writes them" {
        author=(-u 'author:the secret of author')
        own_node
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        add_user author
        add_user reader
        drmqctl acl allow author read,write --topic '*' --group '*'
        drmqctl acl allow reader read --topic "$topic" --group g
        drmqctl topics create "$topic" "$next" --partitions 1
        post_batch "{\"jobs\":[{\"value\":\"a\"}],$(callbacks)}" "${author[@]}"
        replies 200
        denied author 'may not write' drmq-send "drmq-steps.$topic" '{}'
        denied reader 'may not read' drmq-recv "drmq-steps.$topic" -e

        drmqctl acl add author deny write --topic "$next"
        denied author 'may not read' drmq-recv "drmq-steps.$topic" -e
        receive
        succeed A
        wait_until is_stuck "may not write to topic $next"
        drmqctl acl add author deny read --group g
        key=denied post_batch '{}' "${author[@]}"
        problem 403 'group'
        drmqctl users remove author --yes
        wait_until is_stuck 'no longer exists'
        holds "$next" ''
        drmqctl jobs cancel "drmq-steps.$topic" "$(drmqctl batches list --json | jq -r .step)"
        wait_until holds "drmq-steps.$topic" ''
        holds "$next" ''

        # The first use of the part overdraws the quota for more than half an hour.
        add_user slow
        drmqctl acl allow slow write --topic "$topic"
        jq -n '{jobs: [{value: ("x" * 200000)}]}' >"$BATS_TEST_TMPDIR/part"
        part=$(post_part "@$BATS_TEST_TMPDIR/part")
        drmqctl quota set slow --produce 100/s
        key=slow post_batch "{\"parts\":[$part,$part,$part]}" -u 'slow:the secret of slow'
        batch=$(jq -er .batch "$reply")
        receive
        key=other post_batch "{$(callbacks)}"
        wait_until holds "$next" 'then'
        batch_is '.state == "sending"'
        drmqctl quota set slow --produce 100M/s
        wait_until batch_is '.state == "running" and .pending == 3'
}

@test "a callback creates a deleted queue again, and a batch keeps to its author's share of delayed jobs" {
        author=(-u 'author:the secret of author')
        own_node --set limits.delayed=1600
        add_user author
        drmqctl acl allow author write --topic '*'
        drmqctl topics create "$topic" --partitions 1
        post_batch "{\"jobs\":[{\"value\":\"a\"}],$(callbacks)}" "${author[@]}"
        replies 200
        drmqctl topics delete "$next" --yes
        receive
        succeed A
        wait_until holds "$next" 'then'
        drmqctl topics describe "$next" | grep -q acked

        jq -n '{jobs: [range(1500) | {value: "v", delay_ms: 3600000}]}' >"$BATS_TEST_TMPDIR/jobs"
        key=greedy post_batch "@$BATS_TEST_TMPDIR/jobs" "${author[@]}"
        batch=$(jq -er .batch "$reply")
        key=other post_batch "{$(callbacks)}"
        wait_until holds "$next" 'then then'
        batch_is '.state == "sending"'
        drmqctl users role author admin
        wait_until batch_is '.state == "running" and .pending == 1500'
}

@test "the leader takes over what gateways have begun, but no step that a denied user could have forged" {
        golden_node gateway-steps
        grep -q 'will be held if .* user mallory' "$(drmqd_dir "$topic")/log"
        queue=/consumer-groups/g/topics/jobs
        topic="jobs" wait_until is_stuck 'mallory could have forged it'
        receive
        succeed B
        wait_until holds next 'then'
        topic=jobs batch=0:0 wait_until batch_is '.state == "succeeded" and .succeeded == 2'
        holds jobs 'a b'
        holds secret ''

        step=$(drmqctl batches list jobs --json | jq -r .step)
        http POST "/topics/jobs/steps/$step/approve" -u 'mallory:the secret of mallory'
        problem 403
        http POST /topics/jobs/steps/0:999/approve
        problem 404
        http POST /topics/jobs/steps/first/approve
        problem 400
        run drmqctl batches approve jobs first
        expect 2
        http POST "/topics/jobs/steps/$step/approve"
        replies 200
        wait_until holds secret forged
}

@test "an administrator approves a callback that an unrelated user holds back after the upgrade" {
        golden_node gateway-steps
        queue=/consumer-groups/g/topics/held
        wait_until grep 'will be held if they send to a topic that user mallory may not write to' "$(drmqd_dir "$topic")/log"
        topic=held wait_until is_stuck 'mallory could have forged it'
        receive
        succeed A
        drmqctl batches approve held "$(drmqctl batches list held --json | jq -r .step)"
        wait_until holds secret 'then'
}

forge() { # USER OWNER TARGET VALUE
        as "$1" drmq-send "drmq-steps.$topic" -H drmq-result-group=drmq-steps.g -H "drmq-step-topics=$3 " -H "drmq-step-owner=$2" \
                -H drmq-step-storer=approved "{\"id\":\"$4\",\"batch\":{\"then\":{\"topic\":\"$3\",\"value\":\"$4\"}}}"
}
n_stuck_is() { [ "$(is_stuck "$2" | wc -l)" = "$1" ]; } # NUMBER PROBLEM

@test "a step that a client writes has only that client's rights, unless it has a rule for all steps" {
        own_node
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        drmqctl topics create "$topic" "$next" secret --partitions 1
        post_batch '{}'
        add_user narrow
        add_user mirror
        drmqctl acl allow narrow all --topic "$topic" --topic "$next" --topic "drmq-steps.$topic"
        drmqctl acl allow mirror all --topic "$topic" --topic 'drmq-steps.*'
        forge narrow '' secret nobody
        forge narrow 3:root secret root
        forge narrow '' "$next" own
        wait_until holds "$next" own
        wait_until n_stuck_is 2 'its storer narrow may not write to topic secret'
        denied narrow '' drmq-send "drmq-steps.$topic" --id x '{}'
        denied narrow '' drmqctl schedules add forge "drmq-steps.$topic" --every 1s --value '{}'

        stop_gateway other
        stop_drmqd "$topic"
        own_node
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        wait_until n_stuck_is 2 'its storer narrow'
        holds secret ''
        forge mirror '' secret mirrored
        wait_until holds secret mirrored
        drmqctl batches list --json | jq -r .step | xargs drmqctl batches approve "$topic"
        wait_until holds "drmq-steps.$topic" ''
        [ "$(all_of secret | sort | xargs)" = 'mirrored nobody root' ]
}

@test "the steps that a mirror with a narrow rule has copied have only its rights" {
        source=$DRMQ_BROKERS
        post_batch "{\"jobs\":[{\"value\":\"a\"}],$(callbacks)}"
        batch=$(jq -er .batch "$reply")
        wait_until batch_is '.state == "running"'
        own_node
        TCP=$(cat "$(drmqd_dir "$topic")/address")
        add_user narrow
        drmqctl acl allow narrow all --topic "$topic" --topic "drmq-results.*$topic" --topic "drmq-steps.$topic" --group '*'
        as narrow drmq-mirror --from "drmq://$source" --topics "$topic" --groups '*' --promote
        drmqctl acl revoke narrow all --topic "drmq-results.*$topic" --topic "drmq-steps.$topic"
        receive
        succeed A
        wait_until is_stuck "its storer narrow may not write to topic $next"
}

@test "a callback stops when its author loses a right that named a host" {
        own_node
        stop_gateway other
        DRMQ_BROKERS=$(cat "$(drmqd_dir "$topic")/address") start_gateway_as other
        drmqctl topics create "$topic" "$next" --partitions 1
        add_user author
        drmqctl acl allow author write --topic "$topic"
        drmqctl acl add author allow write --topic "$next" --host 127.0.0.1
        for key in kept revoked; do
                post_batch "{\"jobs\":[{\"value\":\"a\"}],$(callbacks)}" -u 'author:the secret of author'
                replies 200
                receive
                [ $key = kept ] || drmqctl acl remove author allow write --topic "$next" --host 127.0.0.1
                succeed A
                wait_until holds "$next" 'then'
        done
        wait_until is_stuck "its author author may not write to topic $next"
        holds "$next" 'then'
}

@test "a reader who is denied a group sees neither its name, its worker, its progress nor its errors" {
        shows() { http GET "/topics/$topic/$2" -u "$1:the secret of $1" && replies 200 && grep -q "$3" "$reply"; } # USER PATH TEXT
        hides() { wait_until shows reader "$@" && run shows denied "$@" && replies 200 && expect 1; } # PATH TEXT

        own_node
        drmqctl topics create "$topic" --partitions 1
        for user in reader denied; do
                add_user $user
                drmqctl acl allow $user read --topic "$topic" --group '*'
        done
        drmqctl acl add denied deny all --group g
        post_batch '{"jobs":[{"value":"a"}]}'
        receive
        hides batches '"group": *"g"'
        settle nack '"delay_ms":0,"reason":"first secret"'
        hides partitions/0/results/0 'first secret'
        receive
        settle extend '"progress":["half a secret"]'
        hides partitions/0/results/0 'half a secret'
        hides 'jobs/find?job=0:0' '"worker": *"[^"]'
        settle nack '"reject":true,"reason":"last secret"'
        hides partitions/0/results/0 'last secret'
}

@test "a receive that waits gets no job after its token has expired" {
        own_node
        drmqctl topics create "$topic" --partitions 1
        add_user worker
        drmqctl acl allow worker read --topic "$topic" --group g
        token=$(drmqctl tokens create worker --expires 4s)
        reply=$BATS_TEST_TMPDIR/waited http POST "$queue/receive" -H "Authorization: Bearer $token" -d '{"wait_ms":20000}' 3>&- &
        wait_until grep 'session of user worker.*its token expired' "$(drmqd_dir "$topic")/log"
        drmq-send "$topic" job
        wait $!
        receive
        replies 200 '.messages[0].delivery == 1'
}

@test "follow-ups for a full queue stop new leases, but not acknowledgements, until there is room" {
        chain() { settle ack "\"follow_ups\":[{\"jobs\":[{\"topic\":\"$next\",\"value\":\"$(printf '%02000d' 0)\"}]}]" && replies 200; }

        drmqctl topics create "$next" --partitions 1 --max-partition-bytes 1K
        printf '%02000d\n' 0 | drmq-send "$next"
        seq 3 | drmq-send "$topic"
        receive
        running=$lease
        receive
        chain
        wait_until eval "drmqctl groups why g $topic 2 --json | jq -e '.paused | test(\"max-partition-bytes\")'"
        poll_says '.messages == [] and (.paused | test("follow-up jobs"))'
        lease=$running chain

        # The waiting steps also count against their own queue.
        drmqctl topics alter "$topic" --max-partition-bytes 3K
        run drmq-send "$topic" --timeout 1s more
        [[ $status != 0 && $output == *'count until they are sent'* ]]

        drmqctl topics alter "$next" --max-partition-bytes 1M
        receive
        replies 200 '.messages[0].value == "3"'
}

@test "the parts of batches that are not sent yet count towards the size limit" {
        drmqctl topics alter "$topic" --max-partition-bytes 100K
        jq -n '{jobs: [{value: ("x" * 60000)}]}' >"$BATS_TEST_TMPDIR/part"
        parts=$(post_part "@$BATS_TEST_TMPDIR/part"),$(post_part "@$BATS_TEST_TMPDIR/part")
        http POST "$queue/batches/parts" -d "@$BATS_TEST_TMPDIR/part"
        [[ $(<"$reply") == *'is full'* ]]
        post_batch "{\"parts\":[$parts]}"
        replies 200
        for _ in 1 2; do
                receive
                succeed A
        done
        wait_until post_part "@$BATS_TEST_TMPDIR/part"
}

@test "idempotency keys and invented ids evict no id of the application" {
        own_node --set limits.dedup_ids=10
        drmq-send jobs --id real first
        for n in $(seq 12); do
                http POST /topics/jobs/produce -H "Idempotency-Key: $n" -d '{"value":"keyed"}'
                replies 200
                http POST /topics/jobs/produce -d "{\"value\":\"auto\",\"dedup_id\":\"drmq-auto-$n\"}"
        done
        http POST /topics/jobs/produce -H 'Idempotency-Key: 12' -d '{"value":"keyed"}'
        [ "$(header Idempotent-Replayed)" = true ]
        drmqctl dedup --json | jq -e '.ids == 10'
        stop_gateway other
        stop_drmqd "$topic"
        own_node --set limits.dedup_ids=10
        drmq-send jobs --id real again
        [ "$(all_of jobs | grep -c 'first\|again')" = 1 ]
}

@test "the tally and the receipts of the golden fixture are read" {
        mkdir "$(drmqd_dir "$topic")"
        tar -C "$(drmqd_dir "$topic")" -xzf "$BATS_TEST_DIRNAME/../golden/tallies/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir "$topic")/data" --shard 1
        [[ $output == *'the leader runs the steps'*'has sent to'*'are finished'*'has succeeded for its batch'*'is replaced by 3'*'forgets the steps'* ]]
        as_of "$(drmqd_dir "$topic")" own_node
        topic=jobs batch=0:0 wait_until batch_is '.total == 3 and .succeeded == 1 and .pending == 2'
}

@test "the marks and the stall of the golden fixture are read" {
        mkdir "$(drmqd_dir "$topic")"
        tar -C "$(drmqd_dir "$topic")" -xzf "$BATS_TEST_DIRNAME/../golden/step-marks/stopped.tar.gz"
        run drmqctl log dump "$(drmqd_dir "$topic")/data" --shard 1
        [[ $output == *'are marked'*'stall 0 begins'* ]]
        as_of "$(drmqd_dir "$topic")" own_node
        drmqctl groups why g jobs 1 --json | jq -e '.paused | test("max-partition-bytes")'
        topic="jobs" wait_until is_stuck '0:1.*its storer narrow'
        drmqctl topics alter next --max-partition-bytes 1M
        wait_until holds next "$(printf '%02000d %02000d' 0 1)"
}

@test "the steps of the golden fixture are carried on, across shards" {
        golden_node steps
        queue=/consumer-groups/g/topics/jobs
        for value in a b; do
                receive
                replies 200 ".messages[0].value == \"$value\""
                succeed "$value"
        done
        wait_until holds drmq-steps.jobs ''
        holds next 'then'
}
