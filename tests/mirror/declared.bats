#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A standby keeps the jobs of a declared group.
# shellcheck disable=SC2154 # $topic comes from mirror.bash

load ../lib/drmq
load ../lib/mirror
load ../gateway/gateway
export DRMQ_GROUPS_JOIN_GRACE=off

setup_file() { start_sides; }
teardown_file() { stop_sides; }
setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() {
        stop_followers
        stop_gateway
}

shows() { b drmqctl topics describe "$topic$1" --json | jq -en "input | $2"; }
has_ready() { [ "$(b drmqctl jobs list billing "$topic$1" --state ready | wc -l)" = "$2" ]; }

@test "a standby follows a group that is declared, served or deleted" {
        a drmqctl topics create "$topic"{,-served,-deleted} --cleanup acked --group billing
        for name in "$topic"{,-served,-deleted}; do
                a drmq-send "$name" 1 2 3
                a drmq-recv "$name" -g audit -e
        done
        follow
        wait_until shows -deleted '.group == "billing" and .messages == 3'
        a drmq-recv "$topic-served" -g billing -n 1
        a drmqctl groups delete billing "$topic-deleted" --yes
        wait_until shows -deleted '.group == null and .messages == 0'
        b drmqctl mirrors promote "$topic*"
        wait_until has_ready '' 3
        has_ready -served 2
}

@test "a standby keeps the jobs of a guessed group, and follows its correction" {
        DRMQ_BROKERS=$A start_gateway
        for name in "$topic"{,-served}; do
                http POST "/topics/$name" -H 'Drmq-Tasks: 1' --json '{"num_partitions":1,"cleanup":"acked"}'
                a drmq-send "$name" 1 2 3
                a drmq-recv "$name" -g audit -e
        done
        follow
        wait_until shows -served '.guessed_group == "workers" and .messages == 3'
        http POST "/consumer-groups/billing/topics/$topic-served/receive" -H 'Drmq-Tasks: 1' --json '{"max_messages":1}'
        http POST "/consumer-groups/billing/topics/$topic-served/ack" --json "$(jq '{lease: .messages[0].lease}' <<<"$body")"
        wait_until shows -served '.guessed_group == "billing" and .messages == 2'
        b drmqctl mirrors promote "$topic*"
        [ "$(b drmq-recv "$topic" -g workers -e | wc -l)" = 3 ]
}

@test "a standby follows the decision to a newly declared group" {
        decides() { b drmqctl jobs show "$topic" 0:0 --json | jq -e ".group == \"$1\""; }

        a drmqctl topics create "$topic" --partitions 1 --group old
        a drmq-send "$topic" 1
        a drmq-recv "$topic" -g old -e
        follow
        wait_until decides old
        a drmqctl topics alter "$topic" --group new
        wait_until shows '' '.group == "new"'
        b drmqctl mirrors promote "$topic"
        wait_until decides new
}
