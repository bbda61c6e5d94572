#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The routes for mirrors.

load gateway

setup_file() { start_drmqd && start_gateway; }
teardown_file() { stop_gateway && stop_drmqd; }

@test "a mirror is listed, rejects messages, and is promoted by force" {
        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" "$(drmqd_dir)/socket" orders create exit=7
        http GET /mirrors
        replies 200 '.mirrors | length == 1 and .[0].state == "mirroring" and .[0].lag == 7 and .[0].exited'
        http GET /topics/orders
        replies 200 '.mirror == {source: "far:9092", state: "mirroring"}'
        http POST /topics/orders/produce -d '{"value":"x"}'
        problem 409 'drmqctl mirrors promote orders'

        perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" "$(drmqd_dir)/socket" dlq.workers.orders create
        http POST /mirrors/orders/promote
        problem 409 'drmq-mirror exited'
        http POST /mirrors/orders/promote -d '{"force":true}'
        replies 200 '(.confirmed | not) and (.message | test("7 offsets"))'
        http POST /topics/orders/produce -d '{"value":"x"}'
        replies 200 '.offset == 105'
        http GET /topics/orders
        replies 200 'has("mirror") and .mirror == null'
        http GET /mirrors
        replies 200 '[.mirrors[].state] == ["promoted", "promoted"]'
}
