#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Follows the README and the guides from top to bottom, in a fresh copy of the source tree. To keep this fast,
# `make install` stands in for the packages; tests/package runs the README with real ones.

load ../../lib/drmq
load ../../lib/follow

root=$BATS_TEST_DIRNAME/../../..

setup_file() {
        unshare -rmnpf true 2>/dev/null || lacks "there are no namespaces"
        mkdir "$BATS_FILE_TMPDIR/clone"
        tar -C "$root" --exclude=./build --exclude=./.git -cf - . | tar -C "$BATS_FILE_TMPDIR/clone" --no-same-owner -xf -
}

setup() {
        skip_where_it_lacks
        cd "$BATS_FILE_TMPDIR/clone" || return
        rm -rf build/run
}

@test "README" {
        follow README.md
        shows "$(seq 1000000 | sha256sum)"
        shows 'processed gamma'
        shows 'No message was lost'
}

@test "getting started" {
        follow docs/getting-started.md
        shows '99 100'
        shows '"key":"bert"'
        shows 'from C'
}

@test "background jobs" {
        follow docs/work-queues.md
        shows 'billed order-3 for anna'
        shows '"value":"HELLO"'
        shows '1 duplicate was not stored again'
        shows 'anna: publish'
        shows 'cancelled'
        shows 'logs.db checkpoint done'
}

@test "transactions" {
        follow docs/transactions.md
        shows 'invoice 17'
        shows 'anna:CLOSE'
}

@test "the HTTP API" {
        follow docs/http.md
        shows 'The dashboard and the HTTP API are at http://127.0.0.1:8080/'
        shows '"value":"Hello, World!","headers":{"source":"web-app"}'
        shows '{"messages":[],"next_offset":4}'
        shows 'data: {"topic":"greetings","partition":0,"offset":3'
        shows '"status":"healthy"'
        shows 'Stopped the gateway'
        # Only the request that demonstrates an error fails.
        [ "$(grep -c '"retriable"' <<<"$output")" -eq 1 ]
}

@test "running a cluster" {
        follow docs/cluster.md
        shows healthy
}

@test "links between the pages lead to files" {
        for page in README.md docs/*.md; do
                for target in $(grep -oE '\]\([^)#]+' "$page" | cut -c 3-); do
                        [ -e "$(dirname "$page")/$target" ] || { echo "$page: $target does not exist" >&2 && return 1; }
                done
        done
}
