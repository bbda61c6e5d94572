#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard's Jobs area.
# shellcheck disable=SC2119,SC2030,SC2031 # the node needs no options; each test has its own $DRMQ_BROKERS

load dashboard

last_night() {
        start_drmqd
        start_gateway
        drmqctl topics create reports billing mail --cleanup acked --partitions 2
        drmqctl groups alter workers --breaker off
        scenario last-night
        stop_gateway
        stop_drmqd
}

@test "last night's slow task, one failed job and the jobs of an outage are each four clicks from the overview" {
        touch -d '9 hours ago' "$BATS_TEST_TMPDIR/night"
        as_of "$BATS_TEST_TMPDIR/night" last_night
        start_drmqd
        start_gateway
        scenario journeys
}

@test "queues, the search, Celery's jobs, a partial retry, and a user with few rights" {
        start_drmqd_as queues
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/queues/socket
        start_gateway
        scenario queues
}

@test "actions do what their dialogs showed, and Back keeps the page, with a Python worker" {
        start_drmqd_as actions
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/actions/socket
        start_gateway
        scenario actions
}

@test "after a realistic day, names keep their ends, three errors form three groups, and workers are listed" {
        # shellcheck disable=SC2016 # day.py sets the variable
        "$BATS_TEST_DIRNAME/../lib/day.py" --runs 3000 --failing 0.05 -- \
                sh -c 'url=$DRMQ_URL node "$0"' "$BATS_TEST_DIRNAME/../../drmq-gateway/web/tests/day.js" 3>&-
}
