#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Nothing of a purged or deleted job stays in any file of any node, and drmqctl clean first deletes what is due.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
        cd "$BATS_TEST_TMPDIR" || return
}

teardown() {
        cluster_teardown
}

files_with() { # TEXT
        local node

        for node in $(cluster_nodes); do grep -rlsF "$1" "$(cluster_data "$node")" || true; done
}

is_gone() { # TEXT
        local files

        files=$(files_with "$1")
        [ -z "$files" ] || { echo "$1 is in $files" && return 1; }
}

# Leaves a job that has failed and waits for its retry, and a finished one. WORD is in their ids, keys, values, errors and results.
run_jobs() { # TOPIC WORD [OPTION OF drmq-send]...
        drmq-send "$1" --id "$2-id-1" -k "$2-key" "${@:3}" "$2-fails"
        drmq-send "$1" --id "$2-id-2" -k "$2-key" "${@:3}" "$2-passes"
        move_to_store
        jobs_fail timeout 60 drmq-recv "$1" -g workers -n 2 --backoff 1h --exec "grep passes || { echo $2-error >&2; exit 1; }"
}

move_to_store() {
        drmq-send gone x
        drmqctl topics delete gone --yes
        drmqctl clean --wait
}

@test "the ids and error texts of purged and deleted jobs leave all nodes, and those of other jobs stay" {
        cluster_start 3
        drmqctl topics create purged deleted --retention forever
        drmqctl schedules add nightly deleted --every 1d --value DELETED-schedule
        run_jobs purged PURGED
        run_jobs deleted DELETED --keep-result 1h
        run_jobs purged kept
        move_to_store
        [ -n "$(files_with PURGED-error)" ]

        drmqctl topics purge purged --before 2 --yes
        drmqctl topics delete deleted --yes
        drmqctl clean --wait
        is_gone PURGED
        is_gone DELETED
        drmqctl jobs history purged --json |
                jq -se 'length == 4 and (map(.id // empty | select(. != "")) | sort) == ["kept-id-1", "kept-id-2"] and
                        any(.error // "" | contains("kept-error"))'
        [ "$(all_of purged | xargs)" = 'kept-fails kept-passes' ]
}

@test "a quiet node removes them by itself, from a former segment too, and after a restart" {
        local options=(--set log.sort=no --set log.clean_within=2s)

        cluster_start 1 --set log.sort=no
        drmqctl topics create jobs stream --retention forever
        drmq-send jobs --id SECRET-id SECRET-value
        move_to_store

        # The error text is in a segment that has no message of its topic.
        jobs_fail timeout 60 drmq-recv jobs -g workers -n 1 --backoff 1h --exec 'echo SECRET-error >&2; exit 1'
        seq -f %01000.0f 500 | drmq-send stream
        drmqctl topics create table --cleanup compact
        drmq-send table -k k v
        drmqctl clean --wait
        files_with SECRET-error | grep '\.seg$'

        drmqctl topics purge jobs --yes
        cluster_kill 1 TERM
        cluster_node_start 1 "${options[@]}"
        wait_until is_gone SECRET
        [ "$(all_of stream | wc -l)" -eq 500 ]
}

@test "clean --wait first applies each policy that is due" {
        cluster_start 3
        drmqctl topics create aged sized expiring
        drmqctl topics create lagging --cleanup compact --min-compaction-lag 1s
        drmq-send aged AGED
        drmq-send expiring --ttl 1s EXPIRED
        drmq-send lagging -K : k:SUPERSEDED k:latest
        for word in OVERSIZED a b c d; do seq -f "$word-%01000.0f" 20 | drmq-send sized; done
        drmq-send expiring --ttl 1500ms last
        wait_until prints_nothing all_of expiring
        drmqctl topics create finished --cleanup acked --group workers
        drmq-send finished FINISHED waiting
        drmq-recv finished -g workers -n 1

        drmqctl topics alter aged --retention 1s
        drmqctl topics alter sized --retention-bytes 30K
        drmqctl clean --wait
        for word in AGED EXPIRED SUPERSEDED OVERSIZED; do is_gone "$word"; done
        [ "$(all_of finished)" = waiting ]
        [ "$(all_of lagging)" = latest ]
}

@test "clean --wait removes a job that has just finished, and fails if it cannot trust the clock yet" {
        cluster_start 1
        drmqctl topics create jobs --cleanup acked --group workers
        drmq-send jobs FINISHED
        drmq-recv jobs -g workers -n 1
        drmqctl clean --wait
        is_gone FINISHED

        drmq-send expiring --ttl 1s x
        wait_until prints_nothing all_of expiring
        cluster_kill 1 TERM
        cluster_node_start 1
        cluster_wait_healthy
        is_refused() { ! drmqctl clean --wait 2>error; }
        wait_until is_refused
        grep 'after the leader has started' error
}

@test "clean --wait trusts the clock on a shard that a split has just created" {
        cluster_start 1
        drmq-send staying x
        drmq-send expiring --ttl 1s EXPIRED
        wait_until prints_nothing all_of expiring
        drmqctl shards split 1 expiring
        wait_until grep -q 'split of shard .* is complete' "$(cluster_data 1)/../log"
        drmqctl clean --wait
        is_gone EXPIRED
}

@test "clean --wait covers both shards of a split that runs beside it" {
        cluster_start 3
        for round in 1 2 3; do
                drmq-send staying x
                drmq-send "expiring$round" --ttl 1s "EXPIRED$round"
                wait_until prints_nothing all_of "expiring$round"
                drmqctl shards split 1 "expiring$round"
                drmqctl clean --wait
                is_gone "EXPIRED$round"
                wait_until grep -q "split of shard 1 into shards 1 and $((round + 1)) is complete" "$(cluster_data 1)"/../../[123]/log
        done
}

@test "clean --wait does not succeed while a split cannot create the new shard" {
        cluster_start 1
        drmq-send staying x
        drmq-send moving x
        # A node does not create a child that it has had before.
        touch "$(cluster_data 1)/left-2"
        drmqctl shards split 1 moving
        is_divided() { drmqctl log dump "$(cluster_data 1)" --shard 1 | grep 'off to shard 2'; }
        wait_until is_divided
        run -124 timeout 3 drmqctl clean --wait
}
