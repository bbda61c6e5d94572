#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The Go and Java clients that openapi-generator makes from the OpenAPI document, with its default options.

load gateway
load ../lib/go

sources=$BATS_TEST_DIRNAME/generated
installed=$BATS_TEST_DIRNAME/../../build/generated
jvm=(-XX:TieredStopAtLevel=1 -XX:+UseSerialGC)

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }
setup() { cd "$BATS_TEST_TMPDIR"; }

generate() { # LANGUAGE DIRECTORY
        curl -sSf --noproxy '*' -o openapi.json "$url/openapi.json"
        java "${jvm[@]}" -jar "$installed"/generator/*.jar generate -g "$1" -i openapi.json -o "$2" \
                --global-property apiDocs=false,modelDocs=false,apiTests=false,modelTests=false >generator.out 2>&1 || tail -n 40 generator.out
        run -1 grep ' ERROR ' generator.out
}

has_dead_letter() { [ -n "$(drmqctl dlq show workers "$1")" ]; }

# runs_jobs TOPIC COMMAND...
runs_jobs() {
        http POST "/topics/$1" -d '{"num_partitions":1}'
        http POST "/topics/$1/produce" -d '[{"value":null}, {"value_base64":"/w==","headers":{"a":"1"}},
                {"value":"","headers":{"a":["1",null,{"base64":"/w=="}],"b":null}}, {"value":"","headers":[{"key":{"base64":"/w=="},"value":"1"}]}]'
        replies 200 '.count == 4'
        diff - <(timeout 200 "${@:2}" "$url" "$1" 2>&1) <<EOF
received 4
sent 4 2
received a b c {"task":"add"} 1800000000123
extended 2
progress half
result 3
again a 2
stale 409 1
batch 2
EOF
        wait_until has_dead_letter "$1"
        http GET "/topics/$1/jobs/history?task=add"
        replies 200 '[.runs[] | "\(.id) \(.outcome) \(.error) \(.duration_ms) \(.wait_ms | type)"] | sort ==
                ["a done null 1.5 number", "a failed later 1.5 number", "b done null 1.5 number", "c dead never 1.5 number"]'
}

# reads_everything TOPIC COMMAND...: the client can decode the response to each GET that returns JSON.
reads_everything() {
        local batch

        http POST "/consumer-groups/workers/topics/$1/batches" -H 'Idempotency-Key: k' -d '{"jobs":[{"value":"1"},{"value":"2"}]}'
        batch=$(jq -r .batch "$reply")
        drmqctl schedules add "$1" "$1" --cron '0 3 1 1 *'
        drmqctl users add "$1" --no-password
        drmqctl acl allow "$1" read --topic "$1"
        drmqctl tokens create "$1" >token
        drmqctl groups alter workers --concurrency 100
        drmq-recv "$1" -g readers --ordered -n 1 >/dev/null
        http POST "/consumer-groups/workers/topics/$1/receive" -d '{"wait_ms":30000}'

        # getProvider needs an OpenID provider.
        # shellcheck disable=SC2016 # jq variables
        jq -r --arg name "$1" --arg batch "$batch" '.components.parameters as $shared |
                {topic: $name, schedule: $name, user: $name, $batch, group: "workers", consumer_group: "readers",
                 partition: 0, offset: 5, state: "dead", job: "c", id: "c"} as $values |
                .paths[] | (.parameters // []) as $path | .get | select(.responses["200"].content["application/json"] and .operationId != "getProvider") |
                [.operationId, ($path + .parameters | .[] | $shared[.["$ref"] // "" | split("/")[-1] // ""] // . | select(.required) |
                        "\(.name)=\($values[.name])")] | join(" ")' openapi.json >operations
        [ "$(wc -l <operations)" -ge 40 ]
        diff <(cut -d ' ' -f 1 operations) <(timeout 200 "${@:2}" "$url" <operations 2>&1)
}

@test "the Go client runs jobs, and decodes every response to a GET" {
        generate go openapi
        rm openapi/go.{mod,sum}
        cp "$sources"/{main.go,go.mod,go.sum} .
        export GOMODCACHE=$installed/modules
        go build -gcflags='drmq/...=-N -l' -o client
        go vet .
        runs_jobs go ./client
        reads_everything go ./client
}

@test "the Java client runs jobs, and decodes every response to a GET" {
        local path="classes:$installed/libraries/*"

        generate java .
        find src/main -name '*.java' >files
        javac "${jvm[@]/#/-J}" -nowarn -parameters -proc:none -cp "$path" -d classes @files
        {
                grep '^import' "$sources/Main.java"
                echo 'void main() throws Exception {'
                sed -n '/^```java/,/^```$/{/```/!p}' "$BATS_TEST_DIRNAME/../../docs/examples/go-worker/README.md"
                echo '}'
        } >Guide.java
        grep -q receiveMessages Guide.java
        javac "${jvm[@]/#/-J}" --release 25 -Xlint:all,-path,-classfile -Werror -proc:none -cp "$path" -d classes "$sources/Main.java" Guide.java
        runs_jobs java java "${jvm[@]}" -cp "$path" Main
        reads_everything java java "${jvm[@]}" -cp "$path" Main
}
