#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The OpenAPI document and the router.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "the document and the route table list the same operations" {
        http GET /openapi.json
        replies 200 '.openapi == "3.1.0" and (.info.version | length) > 0'
        diff <(drmq-gateway --list-routes | sort) \
                <(jq -r '.paths | to_entries[] | .key as $path | .value | keys[] | select(. != "parameters") |
                        "\(ascii_upcase) \($path)"' "$reply" | sort)
}

@test "references resolve, operation ids are unique, and path parameters are declared" {
        http GET /openapi.json
        # shellcheck disable=SC2016 # jq variables
        run -0 jq -r '. as $doc | def resolve: if .["$ref"] then .["$ref"] as $r | $doc | getpath($r | split("/")[1:]) else . end;
                (.. | objects | select(.["$ref"] and resolve == null) | "unresolved: \(.["$ref"])"),
                ([.paths[][] | objects | .operationId] | group_by(.)[] | select(length > 1 or .[0] == null) | "operationId: \(.[0])"),
                (.paths | to_entries[] | .key as $path | .value as $item | $item[] | objects |
                        select(([($item.parameters // []) + (.parameters // []) | .[] | resolve | select(.in == "path").name] | sort) !=
                                ([$path | scan("{([^}]*)}")[0]] | sort)) | "path parameters: \($path)")' "$reply"
        prints ''
}

@test "unknown paths, wrong methods and invalid names are problems" {
        http POST /no/such/route
        problem 404 'no route'
        http DELETE /openapi.json
        problem 405
        [ "$(header Allow)" = 'GET, HEAD' ]
        http DELETE '/topics/a%20%ff'
        problem 400 'not a valid topic name'
        http DELETE /topics/missing
        problem 404

        drmqctl topics create kept
        http DELETE '/topics/kept%00x'
        problem 400
        http DELETE /topics/kept
        replies 204
}

@test "each optional field of a request may be null" {
        local lease method path request

        http POST /topics/nulls/produce -d '{"value":1}'
        http POST /consumer-groups/g/topics/nulls/receive -d '{"wait_ms":20000}'
        lease=$(jq '.messages[0].lease' "$reply")
        http GET /openapi.json
        # The table has the fields that an operation needs. In a PATCH, null removes a setting.
        # shellcheck disable=SC2016 # jq variables
        jq -r --argjson lease "$lease" '.components.schemas as $schemas |
                def parts: if .["$ref"] then $schemas[.["$ref"] | split("/")[-1]] else . end | ., (.allOf[]?, .oneOf[0]? // empty | parts);
                def nulls: [parts | (.properties // {} | keys) - (.required // []) | .[] | {(.): null}] | add;
                ($schemas.OutgoingJob | nulls + {value: "1"}) as $job | {topic: "nulls", every: "1h", value: "1"} as $schedule |
                {produce: {value_base64: "MQ=="}, sendBatch: {jobs: [$job]}, addSchedule: $schedule, declareSchedule: $schedule,
                 ackMessages: {$lease, follow_ups: [{jobs: [$job + {topic: "nulls"}], batches: null}]},
                 nackMessages: {leases: [$lease]}, extendLeases: {$lease}, releaseMessages: {$lease}, startMessages: {$lease},
                 retryDeadLetters: {filter: {ranges: null}}, deleteDeadLetters: {jobs: [0], dry_run: false},
                 changeReplicas: {replication_factor: 1}, changeReplicasOfTopics: {replication_factor: 1, topics: ["nulls"]},
                 registerConsumer: {consumer_id: "c", topics: ["nulls"]}, heartbeatConsumer: {consumer_id: "c"},
                 leaveConsumerGroup: {consumer_id: "c"}, commitOffset: {offset: 0}, resetGroup: {to: 0}, createToken: {right: "read"},
                 addAcl: {principal: "User:nulls", resource: "topic", name: "nulls", operation: "read"},
                 waitForResults: {jobs: ["0:0"]}, waitForResults: {jobs: ["0:0"]}, reportOutbox: {database: "d", secret: ("s" * 32)}} as $needed |
                .paths | to_entries[] | (.key | gsub("{partition}"; "0") | gsub("{group}"; "g") | gsub("{[a-z_]*}"; "nulls")) as $path |
                .value | del(.parameters, .patch) | to_entries[] |
                (.value.requestBody.content["application/json"].schema // empty | nulls // empty) as $nulls |
                "\(.key | ascii_upcase) \($path) \($nulls + $needed[.value.operationId] | tojson)"' "$reply" >"$BATS_TEST_TMPDIR/requests"
        [ "$(wc -l <"$BATS_TEST_TMPDIR/requests")" -ge 25 ]
        while read -r method path request; do
                http "$method" "$path" -H "Idempotency-Key: k" -d "$request"
                [[ $code == 20? || $code == 40[149] || $body == *"is not a mirror"* ]] || echo "$method $path $request: $body"
        done <"$BATS_TEST_TMPDIR/requests" | diff /dev/null -
        http PATCH /users/nulls -d '{"role":null,"connections":5}'
        replies 204
}

@test "null never selects all dead letters" {
        for request in '{"jobs":null}' '{"filter":null}' '{"jobs":null,"filter":null,"dry_run":false}'; do
                http POST /consumer-groups/g/topics/nulls/dead-letters/retry -d "$request"
                problem 400 'neither "jobs" nor a "filter". To retry all dead letters, send \{\}'
        done
        http POST /consumer-groups/g/topics/nulls/dead-letters/retry -d '{"filter":{"task":null}}'
        problem 400 '"task" must be a string'
}
