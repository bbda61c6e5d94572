#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Switching cold storage on: the setting in each protocol, and the check of the bucket.
# shellcheck disable=SC2154 # cold.bash, gateway.bash and bats set the variables

load cold
load ../gateway/gateway

setup_file() { bucket_start; }
teardown_file() { store_stop; }

setup() {
        use_prefix "prefix$BATS_TEST_NUMBER"
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        [ -z "${has_gateway:-}" ] || stop_gateway
        cluster_teardown
}

is_rejected() { # PATTERN
        run_timeout drmqctl topics create events --local-retention 1d
        expect 1
        says "$1"
        prints_nothing drmqctl topics list
}

restart_with() { # NODE [OPTION]...
        cluster_kill "$1" TERM
        cluster_node_start "$1" --set cold.delete_after=1d "${@:2}"
        cluster_wait_healthy
}

setting() { drmqctl topics describe "$1" --json | jq -r .local_retention_ms; }

@test "a missing bucket, wrong credentials and another cluster's prefix are reported" {
        cluster_start 1
        status_is '.state == "off" and .url == null'
        is_rejected 'node 1: cold.url is not set'
        run_timeout drmqctl cold flush
        expect 1
        says 'No topic has a local retention'

        restart_with 1 "${cold[@]}" --set "cold.url=$BUCKET-missing/x"
        is_rejected '[Nn]o such|not exist'
        if [ "$kind" != file ]; then
                sed 's/test.secret/wrong/' "$STORE_CREDENTIALS" >wrong
                chmod 600 wrong
                restart_with 1 "${cold[@]}" --set "cold.credentials_file=$PWD/wrong"
                is_rejected 'SignatureDoesNotMatch|credentials'
        fi

        other=00112233445566778899aabbccddeeff
        printf 'drmq-cold 1\n%s\n' "$other" >marker
        bucket_put marker marker
        restart_with 1 "${cold[@]}"
        is_rejected "belongs to another cluster.*cold takeover $other"
        run_timeout drmqctl cold takeover "$(cluster_id)" --yes
        expect 1
        says "another cluster: $other"

        # An unrelated cluster is not listed, so that its objects are never swept.
        drmqctl cold takeover "$other" --yes
        drmqctl topics create events --local-retention 1d
        [ "$(bucket_get marker)" = "drmq-cold 1"$'\n'"$(cluster_id)" ]
        [ "$(bucket_keys | grep -c probe)" -eq 0 ]
}

@test "every node must be up and have the same bucket" {
        cluster_start 3 "${cold[@]}"
        restart_with 3
        is_rejected 'node 3: cold.url is not set'

        # A copy has the marker too.
        bucket_get marker >saved
        shared=("${cold[@]}")
        use_prefix copy
        bucket_put marker saved
        restart_with 3 "${cold[@]}"
        is_rejected 'must share the same bucket or directory'

        cluster_kill 3 TERM
        is_rejected 'node 3: it (is down|does not respond)'
        restart_with 3 "${shared[@]}"
        drmqctl topics create events --local-retention 1d
}

@test "the setting in drmqctl, HTTP and Kafka, and its conflict with compaction" {
        cluster_start 1 "${cold[@]}"
        run_timeout drmqctl topics create table --cleanup compact --local-retention 1d
        expect 1
        says 'compaction does not reach messages in the bucket'
        drmqctl topics create table --cleanup compact
        run_timeout drmqctl topics alter table --local-retention 1d
        says 'a compacted topic cannot have a local retention'

        drmqctl topics create events
        drmqctl topics alter events --local-retention 2h
        drmqctl topics describe events | grep 'local-retention=2h'
        drmqctl topics alter events --local-retention default
        [ "$(setting events)" = null ]
        run_timeout drmqctl topics alter events --cleanup compact
        expect 1
        says 'has had a local retention cannot be compacted'

        timeout 60 /usr/bin/python3 "$BATS_TEST_DIRNAME/kafka-configs.py"

        has_gateway=1
        start_gateway
        http POST /topics/web -d '{"local_retention_ms":60000}'
        replies 201
        http GET /topics/web/usage
        replies 200 '.local_retention_ms == 60000'
        http POST /topics/other -d '{"local_retention_ms":60000,"cleanup":"compact"}'
        replies 400 'tostring | test("compaction does not reach")'
        send_lines web 1 10
        http POST /admin/cold/flush
        replies 202
        wait_until status_is '.state == "ok" and .cold_bytes > 0'
        http GET /admin/cold
        replies 200 '.cold_bytes > 0 and .nodes[0].id == 1 and .shards[1].objects == 1 and (.topics[] | select(.topic == "web") | .cold_bytes > 0)'
}
