#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # interop.bash sets these
#
# Apicurio Registry keeps its schemas in DRMQ, as in docs/kafka.md. The client is Confluent's Avro serializer.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

start_registry() {
        : >registry.out
        start registry "${jvm[@]}" -Dapicurio.storage.kind=kafkasql "-Dapicurio.kafkasql.bootstrap.servers=$KAFKA" \
                -Dquarkus.{http,management}.{host=127.0.0.1,port=0} -jar "$installed/registry/quarkus-run.jar"
        eventually grep -oP 'Listening on: \Khttp://127.0.0.1:\d+' registry.out
        url=$(<attempt)/apis/ccompat/v7
        eventually grep 'KafkaSQL storage bootstrapped' registry.out
}

orders() { timeout "$limit" "$python" "$here/python/avro_orders.py" "$url" "$@"; }

@test "a schema registry registers Avro schemas across failovers, and restores them from DRMQ" {
        start_registry
        orders send 1
        curl -fsS -m "$limit" -X PUT -H 'Content-Type: application/json' -d '{"compatibility": "BACKWARD"}' "$url/config"
        without_leader kafkasql-journal orders send 2 note=none
        without_coordinator orders send 3 note=none color=red

        stop registry
        start_registry
        orders read >orders
        diff orders - <<'EOF'
{"id": "1"}
{"id": "2", "note": "2"}
{"id": "3", "note": "3", "color": "3"}
EOF
        run orders send 4 field_without_default
        [[ $output == *"HTTP status code 409"* ]]
        [ "$(curl -fsS -m "$limit" "$url/subjects/orders-value/versions" | jq -c sort)" = '[1,2,3]' ]
}
