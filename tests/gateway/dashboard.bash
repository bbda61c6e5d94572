# shellcheck shell=bash
# SPDX-License-Identifier: Apache-2.0
#
# Helpers for the suites dashboard-*.bats, which run the scenarios of drmq-gateway/web/tests in Chromium. Each test
# starts its own nodes and gateway. With SCREENSHOTS=DIRECTORY, the scenarios save what the pages look like.

load ../gateway/gateway
load ../lib/access

setup() {
        cluster_setup
        export cluster
}

teardown() {
        local dir

        stop_gateway
        cluster_teardown
        for dir in "$BATS_FILE_TMPDIR"/*/; do
                [ ! -e "$dir/pid" ] || { stop_drmqd "$(basename "$dir")" && rm -f "$dir/pid"; }
        done
}

# start_three [NODE OPTION]...
# shellcheck disable=SC2120 # most tests pass no options
start_three() {
        cluster_start 3 "$@"
        start_gateway
}

scenario() { # NAME
        cd "$BATS_TEST_TMPDIR" || return
        node "$BATS_TEST_DIRNAME/../../drmq-gateway/web/tests/$1.js" 3>&-
}
