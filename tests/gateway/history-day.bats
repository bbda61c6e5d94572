#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# What a full history keeps, and what it costs. tests/bench/history-day.py measures the same at full size.

load ../lib/drmq

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        DRMQ_BROKERS=unix:$(drmqd_dir "$node")/socket
        export DRMQ_BROKERS
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() { [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL; }

is() { tee /dev/stderr | jq -es "$1"; }

@test "a realistic day keeps its counts, failures and slow runs, and a flood of names harms only its own queue" {
        # The size of the statistics depends on the time of day. At this limit, they always lose resolution.
        "$BATS_TEST_DIRNAME/../bench/history-day.py" --runs 25000 --names 4000 --quiet-periods 0 --set history.max_size=2600K >figures 2>log ||
                cat log
        is '.[0] | all(.slow_runs_kept, .failures_kept, .day_counted, .day_in_histogram, .day_in_chart, .neighbor_kept; . == 1) and
                .hour_counted >= 1 and .step_minutes[0] > 30 and .busiest_complete_minutes != null and .missing_since_then == 0 and
                .runs_after_flood == 25000 and .incomplete_after_flood == ["flood"]' <figures
        grep 'It is complete since 2' log
}

@test "a stored history with shares is read from its checkpoint, and its log replays to the same" {
        for from in checkpoint log; do
                mkdir "$(drmqd_dir "$node")"
                tar -C "$(drmqd_dir "$node")" -xzf "$BATS_TEST_DIRNAME/../golden/history-shares/stopped.tar.gz"
                drmqctl log verify "$data"
                [ "$from" = checkpoint ] || find "$data" -type f -name 'checkpoint-*' -print -delete | grep .
                as_of "$data" start_drmqd_as "$node" --set history.max_size=4K
                drmqctl tasks jobs --json | is 'map(.runs) == [200]'
                drmqctl jobs history jobs --limit 200 --json | tee "$from" | is 'length < 200 and .[-1].job == "0:0"'
                drmqctl tasks names 2>&1 | grep 'complete since'
                stop_drmqd "$node"
                rm -r "$(drmqd_dir "$node")"
        done
        cmp checkpoint log
}
