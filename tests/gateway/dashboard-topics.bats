#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The dashboard's pages for topics and messages.

load dashboard

@test "topics: empty state, creating, sending, tailing, settings, confirmations, and markup as text" {
        start_three
        scenario topics
}

@test "each topic setting is shown, and can be changed" {
        mkdir "$BATS_TEST_TMPDIR/bucket"
        cluster_start 1 --set "cold.url=file://$BATS_TEST_TMPDIR/bucket"
        start_gateway
        scenario settings
}

@test "messages: large ones, a compacted topic, searching, going to a time, copying and exporting" {
        start_three
        scenario messages
}

@test "10,000 topics make neither the page nor the feed large" {
        start_drmqd
        start_gateway
        seq -f 'topic-%05g' 10000 | drmqctl topics create - >/dev/null
        scenario many-topics
}

@test "a graph of regular bursts stays level where the history meets the live samples" {
        esbuild "$BATS_TEST_DIRNAME/../../drmq-gateway/web/src/smooth.ts" --format=cjs >"$BATS_TEST_TMPDIR/smooth.cjs"
        node -e '
                const live = Array.from({ length: 30 }, (_, i) => ({ time_ms: 4000 + 1000 * i, y: i % 2 ? 0 : 200 }));
                const points = [{ time_ms: 0, span_ms: 10000, y: 100 }, ...live];
                const values = points.map(require(process.argv[1]).smooth(points, (p) => p.y));
                assert(values.every((y) => Math.abs(y - 100) <= 10), String(values))' "$BATS_TEST_TMPDIR/smooth.cjs"
}
