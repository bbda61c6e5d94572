#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A standby that lacks something says so, and refuses a planned promotion.
# shellcheck disable=SC2154 # the helpers set variables

load ../lib/drmq
load ../lib/access
load ../lib/mirror

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        mkdir bucket
        start_sides --set "cold.url=file://$PWD/bucket"
}
teardown() {
        stop_followers
        stop_sides
        rm -r "$(drmqd_dir a)" "$(drmqd_dir b)"
}

has_problem() { # TEXT
        { b drmqctl status --json || true; } | jq -e --arg text "$1" '.problems | any(.severity == "degraded" and (.text | test($text)))'
}
is_healthy() { b drmqctl status >/dev/null; }
row() { b drmqctl mirrors list --json | jq -se --arg topic "$1" "any(.topic == \$topic and ($2))"; } # TOPIC CONDITION
kill_job() { # VALUE
        a drmq-send "$topic" "$1"
        a drmq-recv "$topic" -g g -n 1 --tries 1 --no-check --exec false || [ $? = 7 ]
        wait_until eval "a drmq-recv dlq.g.$topic -e | grep -x $1"
}

refuses() { # TOPIC CAUSE
        wait_until has_problem '1 mirror is not being copied'
        row "$1" ".state == \"missing\" and (.problem | test(\"$2\"))"
        b drmqctl metrics | grep -x "drmq_mirror_healthy{topic=\"$1\"} 0"
        run -1 b drmqctl mirrors promote '*'
        [[ $output == *"Cannot promote topic $1, which is not being copied"*"$2"* ]]
        has_state mirroring
}

@test "a topic whose name is in use blocks a planned promotion until it is copied" {
        a drmq-send "$topic" 1
        follow
        wait_until has_state mirroring
        b drmq-send "$topic-new" theirs
        seq 1000 | a drmq-send "$topic-new"
        refuses "$topic-new" 'already has a topic of that name'
        row "$topic-new" '.lag == 1000'

        b drmqctl topics delete "$topic-new" --yes
        wait_until is_copied "$topic-new"
        wait_until is_healthy
        b drmqctl mirrors promote '*'
}

@test "a topic beyond limits.partitions blocks only the promotions that include it, and not a forced one" {
        a drmq-send "$topic" 1
        a drmq-send "$topic-other" 1
        b drmqctl config set limits.partitions 20
        follow
        wait_until has_state mirroring "$topic-other"
        a drmqctl topics create "$topic-new" --partitions 30
        refuses "$topic-new" 'cannot be created on the target'
        b drmqctl mirrors promote "$topic-other"

        run -0 b drmqctl mirrors promote '*' --force
        [[ $output == *"Topic $topic-new was not copied"* ]]
        has_state promoted
        kill "$follower"
        wait_until is_healthy
}

@test "no topic is promoted if one that cannot be copied appears during the promotion" {
        a drmq-send "$topic" 1
        b drmq-send "$topic-new" theirs
        follow
        wait_until grep -q 'Caught up' log
        a drmq-send "$topic-new" 1
        run -1 b drmqctl mirrors promote '*'
        [[ $output == *"topic $topic-new"* ]]
        has_state mirroring
        b drmqctl mirrors promote "$topic"
}

@test "a queue is not confirmed while its dead letters cannot be copied" {
        b drmq-send "dlq.g.$topic" theirs
        kill_job one
        follow
        wait_until row "$topic" ".problem | test(\"dlq.g.$topic, which belongs to it\")?"
        run -1 b drmqctl mirrors promote "$topic"
        [[ $output == *"Cannot promote topic dlq.g.$topic"* ]]
}

@test "a purge of dead letters is followed, but the deletion of their queue is not" {
        kill_job one
        follow
        wait_until is_copied "dlq.g.$topic"
        a drmqctl dlq purge g "$topic" --yes
        kill_job two
        wait_until is_copied "dlq.g.$topic"
        [ "$(b drmq-recv "dlq.g.$topic" -e)" = two ]
        wait_until is_healthy
        run -1 grep stopped log

        stop_followers
        a drmqctl dlq purge g "$topic" --yes
        mirror -e
        expect 0
        run ! b drmqctl topics describe "dlq.g.$topic"

        kill_job three
        mirror -e
        a drmqctl topics delete "$topic" "dlq.g.$topic" --yes
        mirror -e
        expect 7
        [ "$(b drmq-recv "dlq.g.$topic" -e)" = three ]
}

@test "a promotion succeeds right after a purge of dead letters" {
        kill_job one
        follow
        wait_until is_copied "dlq.g.$topic"
        a drmqctl dlq purge g "$topic" --yes
        b drmqctl mirrors promote '*'
        has_state promoted
}

@test "dead letters that the source only hides are kept" {
        kill_job one
        DRMQ_BROKERS=$A add_user out
        a drmqctl acl allow out read --topic "$topic" --topic "dlq.g.$topic" --group g
        local options=(-e --from "drmq://$(cat "$(drmqd_dir a)/address")" --from-user out --from-password-file "$(password_file out)")

        mirror "${options[@]}"
        expect 0
        a drmqctl acl add out deny all --topic "dlq.g.$topic"
        mirror "${options[@]}"
        expect 7
        [ "$(b drmq-recv "dlq.g.$topic" -e)" = one ]
}

keep_busy() { while a drmq-send "$topic" x && a drmq-send healthy x && a drmq-recv "$topic" healthy -g g -e >/dev/null; do sleep 1; done; } # poll

@test "a topic that cannot be read stalls its mirroring and the held progress, while a busy mirror stays healthy" {
        a drmqctl topics create "$topic-cold" --local-retention 1d
        a drmq-send "$topic-cold" 1 2 3
        a drmqctl cold flush --wait
        mv bucket away
        touch bucket
        keep_busy 3>&- &
        followers+=("$!")
        follow
        drmq-mirror --from "drmq://$A" -b "$B" --topics healthy --groups '*' 2>healthy.log 3>&- &
        followers+=("$!")

        wait_within 120 grep -q 'waits for topic' log
        wait_until has_problem 'the activity mirroring has made no progress'
        wait_until has_problem 'the activity held-progress has made no progress'
        row "$topic-cold" '.problem | test("copying its messages has made no progress")'
        row "$topic" ".problem | test(\"progress of its groups .* waits for topic $topic-cold\")"
        row healthy '.problem == null'
        run -1 grep 'no progress' healthy.log

        rm bucket
        mv away bucket
        wait_until is_copied "$topic-cold"
        wait_until is_healthy
}
