#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A pause also covers the partitions and topics that come later, and a running reader keeps its offset.

load ../../lib/drmq
load ../../lib/access

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        node=d$BATS_TEST_NUMBER
        start_drmqd_as "$node" --set log.sync=never
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/$node/socket
        TCP=$(cat "$BATS_FILE_TMPDIR/$node/address")
        drmqctl shards add
        drmqctl topics create mail news --partitions 1
        drmq-recv mail news -g workers -e
}

teardown() {
        kill -KILL "${reader:-}" 2>/dev/null || true
        stop_drmqd "$node" KILL
}

# Joins the topics, and lists their partitions on which the group runs.
running() {
        drmq-recv "$@" -g workers --idle 100ms >>ran 2>/dev/null || true
        drmqctl groups describe workers --json |
                jq -r '[.partitions[] | select(.paused | not) | "\(.topic):\(.partition)"] | join(" ") | sub("^$"; "none")'
}

grow() { # TOPIC
        drmqctl topics alter "$1" --partitions 3 2>/dev/null
        drmq-send "$1" --partition 1 "$1-1"
        drmq-send "$1" --partition 2 "$1-2"
}

@test "a pause of one topic covers its new partitions, and no other topic" {
        drmqctl groups pause workers mail
        grow mail
        drmqctl topics create sms --partitions 1
        [ "$(running mail sms)" = 'news:0 sms:0' ]
        [ ! -s ran ]
        drmqctl groups resume workers mail
        [ "$(drmq-recv mail -g workers -n 2 --idle 30s | sort | xargs)" = 'mail-1 mail-2' ]
        drmqctl topics alter mail --partitions 4 2>/dev/null
        [[ $(running mail) == *mail:3* ]]
}

@test "a pause of the whole group covers new topics, also after a restart, until it is resumed" {
        drmqctl groups pause workers
        stop_drmqd "$node"
        start_drmqd_as "$node"
        drmq-send sms first
        grow mail
        [ "$(running sms mail)" = none ]
        [ ! -s ran ]
        drmqctl groups resume workers
        drmq-send push second
        [ "$(drmq-recv sms push -g workers -n 2 --idle 30s | sort | xargs)" = 'first second' ]
}

@test "a topic that is resumed during a pause of the whole group runs on its new partitions too" {
        drmqctl groups pause workers
        drmqctl groups resume workers mail
        grow mail
        drmq-send sms first
        [ "$(running mail sms)" = 'mail:0 mail:1 mail:2' ]
}

@test "a pause of the whole group ends when no topic is paused any more" {
        drmqctl groups pause workers
        drmqctl groups resume workers mail
        drmqctl topics delete news --yes
        drmqctl topics create sms push --partitions 1
        [ "$(running sms)" = 'mail:0 sms:0' ]
        drmqctl groups pause workers mail
        [ "$(running push)" = 'push:0 sms:0' ]
}

@test "a group that is deleted and starts again is not paused" {
        drmqctl groups pause workers
        drmqctl groups delete workers --yes
        drmqctl topics alter mail --partitions 2 2>/dev/null
        [ "$(running mail news)" = 'mail:0 mail:1 news:0' ]
}

@test "the right to manage the group is enough for such a pause, and is needed" {
        add_user ann
        add_user bob
        drmqctl acl allow ann read --topic '*'
        drmqctl acl allow ann manage --group workers
        drmqctl acl allow bob read --topic '*' --group workers
        denied bob 'may not' drmqctl groups pause workers
        as ann drmqctl groups pause workers
        drmq-send sms first
        [ "$(running sms)" = none ]
}

@test "a standalone consumer keeps its offset on a quiet topic for as long as it runs" {
        is_listed() { drmqctl groups list --json | jq -se --arg g "$1" 'any(.group == $g)' >/dev/null; }
        is_gone() { ! is_listed "$1"; }

        drmq-send payments a b c
        drmq-recv payments -g ledger --single >first 3>&- &
        reader=$!
        wait_until is_listed ledger
        drmq-recv payments -g gone --single -e
        drmqctl config set groups.expire_after 7s
        wait_until is_gone gone
        is_listed ledger
        kill "$reader"
        wait "$reader" || true
        prints_nothing drmq-recv payments -g ledger --single -e
}
