#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# librdkafka while partitions move to a new shard. tests/interop/moves.bats has the Java clients.

load ../lib/drmq
load ../lib/cluster
load ../lib/moves

setup() {
        moves_setup
        export KAFKA=$DRMQ_BROKERS PYTHONPATH=$BATS_TEST_DIRNAME PYTHONDONTWRITEBYTECODE=1
}
teardown() { moves_teardown; }

start() { client "$1" /usr/bin/python3 -c "import moves; moves.$2('$3')"; } # NAME FUNCTION TOPIC

@test "idempotent and transactional producers and their consumers notice nothing" {
        drmqctl topics create plain atomic --partitions 3
        start idempotent idempotent plain
        start transactional transactional atomic
        start plain classic plain
        start atomic classic atomic
        advance plain atomic
        move 1 2 plain:1 plain:2 atomic:1 atomic:2
        advance plain atomic

        touch stop
        finish idempotent transactional
        has_all plain "$(wc -l <idempotent.out)"
        has_all atomic "$(wc -l <transactional.out)"
}
