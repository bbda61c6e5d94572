#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl mirrors, against a mock of drmq-mirror. tests/unit/broker/test-mirrors.c has the broker's rules.

load ../../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER pid=
        mock=(perl "$BATS_TEST_DIRNAME/../../lib/mock-mirror.pl" "$(drmqd_dir)/socket")
}
teardown() { [ -z "$pid" ] || kill "$pid" 2>/dev/null || true; }

# has TOPIC JQ-CONDITION
has() { drmqctl mirrors list --json | jq -se --arg t "$1" "any(.topic == \$t and ($2))" >/dev/null; }

@test "a running mirror confirms the promotion, and only then writes work" {
        "${mock[@]}" "$topic" create
        run -1 drmq-send "$topic" x
        [[ $output == *"drmqctl mirrors promote $topic"* ]]
        "${mock[@]}" "$topic" run=0 3>&- &
        pid=$!
        wait_until has "$topic" '.lag == 0 and .source == "far:9092" and .state == "mirroring"'

        drmqctl mirrors promote "$topic" --json | jq -e '.promoted and .confirmed and .message == null'
        drmq-send "$topic" c
        [ "$(drmq-recv "$topic" -e -f '%o%v ')" = '100a 103b 105c ' ]
        drmqctl mirrors promote "$topic"
}

@test "without a running mirror it needs --force, which says what may be missing" {
        "${mock[@]}" "$topic" create exit=7
        "${mock[@]}" "dlq.workers.$topic" create
        run -1 drmqctl mirrors promote "$topic"
        [[ $output == *'drmq-mirror exited'*--promote*--force*'No topic was promoted' ]]
        has "$topic" '.state == "mirroring" and .exited'

        run -0 drmqctl mirrors promote "$topic*" --force
        [[ $output == *'may lack at least 7 offsets'* ]]
        has "dlq.workers.$topic" '.state == "promoted"'
        drmq-send "$topic" c
}

@test "topics describe names the source until the promotion" {
        "${mock[@]}" "$topic" create exit=0
        drmqctl topics describe "$topic" --json | jq -e '.mirror_source == "far:9092" and .mirror_state == "mirroring"'
        drmqctl topics describe "$topic" --table | grep 'Mirror of: far:9092'
        drmqctl mirrors promote "$topic" --force
        drmqctl topics describe "$topic" --json | jq -e 'has("mirror_source") and .mirror_source == null'
}

@test "only a mirror can be promoted" {
        drmq-send "$topic" x
        run -1 drmqctl mirrors promote "$topic"
        [[ $output == *'is not a mirror'* ]]
        run -1 drmqctl mirrors promote missing
        [[ $output == *'does not exist'* ]]
}

@test "a pattern promotes more topics than one request can name" {
        "${mock[@]}" "$topic" empty=1001
        drmqctl mirrors promote "$topic-*" --force --json 2>/dev/null | jq -se 'length == 1001 and all(.promoted)'
        drmq-send "$topic-999" x
}
