#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# schemathesis sends valid and invalid requests that it derives from the OpenAPI document, and checks the responses against
# the document. It is in this suite because it shares the Python environment of the SQS clients.

load sqs

setup() { start_drmqd && start_gateway && sqs_setup; }
teardown() { stop_gateway && stop_drmqd; }

@test "the gateway does what its OpenAPI document says" {
        seq 50 | drmq-send orders
        jobs_fail drmq-recv orders -g workers -n 1 --exec 'exit 100'
        drmq-recv orders -g readers --ordered -n 1
        drmqctl schedules add nightly orders --cron '0 3 1 1 *'
        PYTHONHASHSEED=0 timeout --kill-after=5 900 "$venv/schemathesis" --config-file "$BATS_TEST_DIRNAME/schemathesis.toml" \
                run "$url/openapi.json" --phases coverage,fuzzing
}
