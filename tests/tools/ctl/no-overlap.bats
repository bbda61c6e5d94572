#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmqctl schedules add --no-overlap. tests/cluster/no-overlap.bats has elections and splits.

load ../../lib/drmq

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        t=t$BATS_TEST_NUMBER
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        [ -z "${mirror:-}" ] || kill "$mirror"
        drmqctl schedules remove "$t" || true
        [ ! -e "$(drmqd_dir standby)/pid" ] || stop_drmqd standby
}

has() { drmqctl schedules list "$t" --json | jq -e "$1" >/dev/null; }
has_notice() { drmqctl status --json | jq -e "any(.problems[]; .code == \"schedules-skipping\") == $1"; }
# shellcheck disable=SC2120 # jobs_fail passes arguments
work() { timeout 60 drmq-recv "$t" -g workers -n 1 "$@"; }
is_held() {
        run -1 drmqctl schedules run "$t"
        [[ $output == *"job 0:$1 is unfinished"* ]]
}

@test "without workers, one job waits, and the skips are counted and noticed" {
        drmqctl schedules add "$t" "$t" --every 1s --no-overlap --header a=b
        wait_until has_notice true
        drmqctl status
        has '.fired == 1 and .skipped >= 3 and .unfinished_job == "0:0" and .state == "active"'
        drmqctl metrics | grep '^drmq_schedule_skipped_total [1-9]'
        drmq-recv "$t" -e --json | jq -se 'length == 1 and (.[0].headers | .a == "b" and (has("drmq-schedule-no-overlap") | not))'
        work
        wait_until has '.fired == 2'
        wait_until has_notice true
        drmqctl schedules alter "$t" --every 1h
        work
        wait_until has_notice false
}

@test "a running, retrying or retried job is unfinished, whatever other groups do" {
        drmqctl schedules add "$t" "$t" --every 1h --no-overlap
        drmqctl schedules run "$t"
        jobs_fail work --exec "drmqctl schedules run $t 2>inside; exit 100"
        grep 'job 0:0 is unfinished' inside
        wait_until drmq-recv "dlq.workers.$t" -e --fail-if-empty
        drmqctl dlq redrive workers "$t"
        is_held 0
        work
        drmqctl schedules run "$t"
        jobs_fail work --backoff 1h:1h --exec false
        timeout 60 drmq-recv "$t" -g audit -e
        is_held 2
}

@test "a commit finishes a job, unless another ordered group is still at it or the topic has a lease group" {
        drmqctl topics create "$t" --partitions 1
        drmqctl schedules add "$t" "$t" --every 1h --no-overlap
        drmqctl schedules run "$t"
        is_held 0
        drmq-recv "$t" --ordered -g first -n 1
        drmqctl schedules run "$t"
        mkfifo finish
        drmq-recv "$t" --ordered -g slow --exec 'touch running; [ -e finished ] || { cat finish; touch finished; }' 3>&- &
        mirror=$!
        wait_until test -e running
        drmq-recv "$t" --ordered -g first -n 1
        is_held 1
        : >finish
        wait_until has '.unfinished_job == null and .last_state == "ended"'
        drmqctl topics alter "$t" --group leasing
        is_held 1
}

@test "a schedule follows the declaration to a new group" {
        drmqctl topics create "$t" --partitions 1 --cleanup acked --group old
        drmqctl schedules add "$t" "$t" --every 1h --no-overlap
        drmqctl topics alter "$t" --group new
        drmqctl schedules run "$t"
        is_held 0
        drmq-recv "$t" -g new -n 1
        drmqctl schedules run "$t"
}

@test "a dead, cancelled, purged or expired job is finished" {
        drmqctl schedules add "$t" "$t" --every 1h --no-overlap
        drmqctl schedules run "$t"
        jobs_fail work --exec 'exit 100'
        drmqctl schedules run "$t"
        is_held 1
        drmqctl jobs cancel "$t" 0:1
        drmqctl schedules run "$t"
        drmqctl topics purge "$t" --yes
        drmqctl schedules alter "$t" --ttl 1ms
        drmqctl schedules run "$t"
        wait_until has '.no_overlap and .unfinished_job == null'
}

@test "the flag applies to a job that already exists, and only a change that names it or replaces everything removes it" {
        drmqctl schedules add "$t" "$t" --every 1s
        wait_until has '.fired > 0'
        drmqctl schedules alter "$t" --every 1h --no-overlap
        drmqctl schedules alter "$t" --header=h{1..32}=v
        drmqctl schedules alter "$t" --no-overlap
        drmqctl schedules take-over "$t"
        drmqctl schedules pause "$t"
        drmqctl schedules resume "$t"
        has '.when == "every 1h, no overlap" and .unfinished_job == "0:\(.last_offset)"'
        run -2 drmqctl schedules alter "$t" --overlap --no-overlap
        run -2 drmqctl schedules alter "$t" --header drmq-schedule-no-overlap=maybe
        drmqctl schedules alter "$t" --overlap
        drmqctl schedules run "$t"
        drmqctl schedules add "$t" "$t" --every 1h --or-alter --no-overlap
        drmqctl schedules add "$t" "$t" --every 1h --if-not-exists --no-overlap
        run -1 drmqctl schedules add "$t" "$t" --every 1h --if-not-exists
        drmqctl schedules add "$t" "$t" --every 1h --or-alter
        has '.no_overlap == false'
}

@test "an apply file sets and removes the flag" {
        printf '%s\n' "[topic $t]" "[schedule $t]" "topic = $t" 'every = 1h' 'no-overlap = yes' >file
        drmqctl apply file
        has .no_overlap
        drmqctl apply --dry-run file
        drmqctl export | grep -x 'no-overlap = yes'
        grep -v overlap file | drmqctl apply -
        has '.no_overlap == false'
}

@test "a standby follows the flag, and goes on skipping after its promotion" {
        local source=$DRMQ_BROKERS
        drmqctl schedules add "$t" "$t" --every 1s --no-overlap
        wait_until has '.skipped > 0'
        drmqctl schedules pause "$t"
        drmqctl schedules alter "$t" --overlap
        n=$(drmqctl schedules list "$t" --json | jq .skipped)
        start_drmqd_as standby
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/standby/socket
        drmq-mirror --from "drmq://$source" --topics "$t" --groups '!*' 3>&- &
        mirror=$!
        wait_until has '.no_overlap == false'
        kill "$mirror"
        wait "$mirror"
        mirror=
        drmqctl -b "$source" schedules alter "$t" --no-overlap
        drmq-mirror --from "drmq://$source" --topics "$t" --groups '!*' --promote
        has ".no_overlap and .skipped == $n"
        drmqctl schedules resume "$t"
        wait_until has ".skipped > $n and .fired == 1"
}
