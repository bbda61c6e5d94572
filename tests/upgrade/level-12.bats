#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Data that uses the features of level 12 opens, complete, with the current build: replacements, snoozes, the settings of a
# queue, the history of runs, the ids of dead letters, a paused group, and the steps of a deleted queue. The other direction
# works while the feature level is held back.

load ../lib/drmq
load ../lib/sort
load upgrade

setup() {
        node=n$BATS_TEST_NUMBER
        data=$(drmqd_dir "$node")/data
        cd "$BATS_TEST_TMPDIR" || return
        use_node "$node"
}

teardown() { [ ! -e "$(drmqd_dir "$node")/pid" ] || stop_drmqd "$node" KILL; }

take() { timeout 60 drmq-recv "$1" -g g "${@:2}"; }
job_is() { drmqctl jobs show "$1" "$2" --group g --json | jq -en "input | debug | $3"; } # QUEUE JOB CONDITION
has_line() { drmq-recv "$1" -e | grep -qx "$2"; }

fill_level_12() {
        drmqctl topics create replaced snoozed reused deleted drmq-steps.deleted --partitions 1
        for value in first second; do drmq-send replaced --id a --replace "$value"; done

        drmq-send snoozed one two
        drmqctl groups alter g --queue snoozed --rate 1/d
        take snoozed -n 1 --snooze-status 75:1d --exec 'exit 75'

        drmq-send reused --id invoice --until-finished '{"task":"shop.invoice"}'
        take reused -e --exec 'echo no such user >&2; exit 100'
        wait_until job_is reused invoice '.state == "dead"'
        drmq-send reused --id invoice --until-finished new

        drmq-send early one
        timeout 60 drmq-recv early -g paused -e
        drmqctl groups pause paused

        drmqctl topics create next --partitions 1 --max-partition-bytes 1K
        drmq-send next --compress none "$(printf '%-2000s' full)"
        drmq-send drmq-steps.deleted -H drmq-result-group=drmq-steps.g -H 'drmq-step-topics=next ' \
                '{"id":"a","sends":{"next":[{"value":"chained"}]}}'
        drmqctl topics delete deleted --yes
        old drmqctl export | grep -v '^#' >exported
}

continues_level_12() {
        old drmqctl export | grep -v '^#' | diff exported -
        drmq-send replaced --id a --replace third
        [ "$(take replaced -e)" = third ]
        job_is replaced 0:0 '.job == "0:2"'

        job_is snoozed 0:0 '.snoozes == 1 and .attempts == 0 and .state == "delayed"'
        drmqctl groups why g snoozed 1 --json | grep "the queue's rate limit of 1/d"

        job_is reused 0:0 '.id == "invoice"'
        drmqctl jobs history reused --task shop.invoice --failed --json | grep 'no such user'
        run -1 drmqctl dlq retry g reused --json
        [[ $output == *id-in-use* ]]

        drmqctl groups list --json | jq -es 'any(.group == "paused" and .paused)'
        drmqctl topics alter next --max-partition-bytes 1G
        wait_until has_line next chained
}

upgrades_after() { # SIGNAL
        old start_drmqd_as "$node"
        old fill_level_12
        stop_drmqd "$node" "$1"
        drmqctl log verify "$data"
        start_drmqd_as "$node"
        wait_until is_at_level "$current_level"
        continues_level_12
}

@test "the state of jobs is read from the release's checkpoint" { upgrades_after TERM; }
@test "the state of jobs is replayed from the release's log" { upgrades_after KILL; }

@test "the release runs on what the current build wrote at the release's feature level" {
        start_drmqd_as "$node" --set cluster.feature_level="$release_level"
        fill_level_12
        stop_drmqd "$node"
        old drmqctl log verify "$data"
        old start_drmqd_as "$node"
        old continues_level_12
}

has_adopted() { compgen -G "$data/shard-1/*.seg" >/dev/null; }

@test "the packs that the release has adopted are sorted" {
        old start_drmqd_as "$node" --set log.segment_size=1M --set log.checkpoint_size=1M
        old drmqctl topics create t --partitions 50 --retention 30d
        for ((i = 0; i < 10000; i += 1000)); do old send_scattered t $((i + 1)) $((i + 1000)); done
        wait_until has_adopted
        stop_drmqd "$node" TERM

        start_drmqd_as "$node" --set log.segment_size=1M
        wait_until has_sorted_all
        holds_scattered t 1 10000
}
