#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --to keeps trying, until its --timeout if it has one, while its output cannot be stored.

load ../../lib/drmq

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        workers=()
        start_drmqd_as "$BATS_TEST_NUMBER" --set log.segment_size=1M
        DRMQ_BROKERS=unix:$(drmqd_dir "$BATS_TEST_NUMBER")/socket
        export DRMQ_BROKERS
        drmqctl topics create in out filler --partitions 2 --retention forever
        drmq-send in --partition 0 a
        drmqctl config set log.max_bytes 4M
        wait_until is_full
}

teardown() {
        kill -KILL "${workers[@]}" 2>/dev/null || true
        stop_drmqd "$BATS_TEST_NUMBER" KILL
}

is_full() { head -c 2M /dev/zero | drmq-send filler --timeout 200ms 2>&1 | grep log.max_bytes; }

start_worker() {
        drmq-recv in -g g --ordered --lease 1s --timeout 5min -e --to out --exec cat 2>>log 3>&- &
        workers+=($!)
}

# The log stays full for several leases, or until the first worker gives up.
make_room_and_check() { # [STATUS]
        local status=0

        timeout 4 tail -s 0.1 --pid="${workers[0]}" -f /dev/null || true
        drmqctl config unset log.max_bytes
        cat log
        timeout 60 tail -s 0.1 --pid="${workers[0]}" -f /dev/null
        wait "${workers[0]}" || status=$?
        [ "$status" = "${1:-0}" ]
        [ "$(drmq-recv out -n 1 --idle 30s)" = a ]
        [ "$(all_of out)" = a ]
}

@test "a partition is revoked while the commit fails" {
        start_worker
        wait_until grep 'trying again' log
        start_worker
        make_room_and_check
}

@test "the worker is stopped while the commit fails" {
        start_worker
        wait_until grep 'trying again' log
        kill "${workers[0]}"
        make_room_and_check 143
}

@test "the cluster allows no longer transaction" {
        drmqctl config set transactions.max_timeout 1s
        start_worker
        make_room_and_check
}

@test "the worker gives up after its --timeout" {
        run_timeout drmq-recv in -g g --ordered --lease 1s --timeout 2s -e --to out --exec cat
        [[ $status == [145] ]]
        says 'Cannot commit the output'
}

fill_target() {
        drmqctl config unset log.max_bytes
        drmqctl topics alter out --max-partition-bytes 1K
        is_rejected() { ! printf '%04000d\n' 0 | drmq-send out --partition 0 2>/dev/null; }
        wait_until is_rejected
}

@test "with leases or without, a worker waits for a full topic, says why, and runs each message once" {
        fill_target
        drmq-send in --partition 0 b c
        for kind in --tries=1 --ordered; do
                drmq-recv in -g "g${kind//=/}" "$kind" --lease 2s -e --to out --exec "cat; echo >>runs$kind" 2>"log$kind" 3>&- &
                workers+=($!)
                wait_until grep 'max-partition-bytes' "log$kind"
        done
        let_time_pass 3 'longer than a lease'
        [ "$(wc -l <runs--tries=1)" = 1 ]
        drmqctl topics alter out --max-partition-bytes 1M
        timeout 60 tail -s 0.1 --pid="${workers[0]}" -f /dev/null
        timeout 60 tail -s 0.1 --pid="${workers[1]}" -f /dev/null
        wait "${workers[0]}"
        wait "${workers[1]}"
        [ "$(all_of out | grep '^[abc]' | sort | xargs)" = 'a a b b c c' ]
        [ "$(wc -l <runs--tries=1)" = 3 ]
}

@test "a worker with leases that gives up costs no attempt, for a full topic or a full log" {
        for step in true fill_target; do
                "$step"
                run_timeout drmq-recv in -g g --tries 1 --timeout 1s -e --to out --exec cat
                expect 7
                says 'Waiting for room for the output'
                says 'so it will run again'
                drmqctl groups why g in 0 --partition 0 --json | jq -se '.[0] | .failures == 0 and .state != "dead"'
        done
}

@test "a group that waits for room needs no resume, and a worker with -e waits for it" {
        run_timeout drmq-recv in -g g --timeout 1s -e --to out --exec cat
        run_timeout drmqctl groups resume g
        says 'stays paused on in until .* the disk is full'
        drmq-recv in -g g -e --to out --exec cat 2>log 3>&- &
        workers+=($!)
        wait_until grep 'is paused on in until' log
        run ! grep resume log
        make_room_and_check
}

@test "a job that asks for a result gets a warning from a worker that stores none" {
        drmqctl config unset log.max_bytes
        drmq-send in --partition 0 -H drmq-keep-result-ms=60000 b c
        run_timeout drmq-recv in -g g -e --to out --exec cat
        expect 0
        [ "$(grep -c 'asks for a result, but none is stored with --to' <<<"$stderr")" = 1 ]
}

@test "a worker whose result has no room names log.max_bytes" {
        drmqctl config unset log.max_bytes
        drmq-send jobs --keep-result 1h a
        drmqctl config set log.max_bytes 4M
        wait_until is_full
        run_timeout drmq-recv jobs -g g --timeout 1s -e --exec 'seq 5000'
        expect 7
        says 'Waiting for room for the result .* has reached log.max_bytes'
}
