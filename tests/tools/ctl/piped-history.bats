#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# The history of a worker whose output goes --to a topic. Each case has a new node, on which no other worker has run.

load ../../lib/drmq

setup() {
        start_drmqd
        drmqctl topics create input
        drmq-send input -H drmq-task=convert one
}
teardown() { stop_drmqd && rm -r "$(drmqd_dir)"; }

work() { timeout 60 drmq-recv input -g workers -e --tries 1 --to output --exec 'sleep 0.1; seq 1000'; }
recorded() { # OUTCOME
        drmqctl jobs history input --json | tee /dev/stderr |
                jq -se --arg outcome "$1" 'map([.task, .outcome, .duration_usec >= 100000]) == [["convert", $outcome, true]]'
}

@test "the first run on a shard is recorded with its task and duration" {
        work
        recorded 'done'
}

@test "a run is recorded after a split has separated the two topics" {
        drmqctl topics create output --with input
        drmqctl shards split 1 output
        work
        recorded 'done'
        [ "$(drmq-recv output -e)" = "$(seq 1000)" ]
}

@test "a run whose output the topic rejects is recorded as well" {
        drmqctl topics create output --with input --max-message-bytes 1K
        jobs_fail work
        wait_until recorded dead
}

@test "the duration includes the time for which the worker is held up while it starts the command" {
        export ASAN_OPTIONS=detect_leaks=0 # it does not work under strace
        timeout 60 strace -o /dev/null -e trace='/^(clone|vfork)' -e inject='/^(clone|vfork):delay_exit=200000' \
                drmq-recv input -g workers -e --to output --exec 'sleep 0.1'
        recorded 'done'
}
