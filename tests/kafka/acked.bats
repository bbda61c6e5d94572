#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A topic with cleanup=acked keeps the messages that a new group skips, for every type of group. In each test, 100 jobs
# wait, and the group starts after them.
# shellcheck disable=SC2317 # wait_until calls the functions that tests define

load ../lib/drmq
load kafka
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once
topic=t$BATS_TEST_NUMBER

setup_file() { start_kafka_node; }
teardown_file() { stop_drmqd; }
setup() {
        cd "$BATS_TEST_TMPDIR" || return
        drmqctl topics create "$topic" --cleanup acked
        seq 100 | drmq-send "$topic"
}
teardown() { [ -z "${reader:-}" ] || kill "$reader" 2>/dev/null || true; }

described() { drmqctl topics describe "$topic" --json | jq -r "$1"; }
has_at_most() { [ "$(described .messages)" -le "$1" ]; }

# The group has finished a later message. Its deletion shows that the leader has examined the topic.
keeps_the_jobs() {
        wait_until has_at_most 100
        all_of "$topic" | cmp - <(seq 100)
        [[ $(described .pinned) == "group $topic, partition 0, offset 0 (skipped"* ]]
}

skips() { # OPTION...
        drmq-send "$topic" new
        [ "$(drmq-recv "$topic" -g "$topic" --from -1 -n 1 "$@")" = new ]
        keeps_the_jobs
}

@test "a lease group, until another group has finished the jobs" {
        drmq-recv "$topic" -g "$topic" --from end -e
        drmq-send "$topic" new
        drmq-recv "$topic" -g "$topic" -n 1
        keeps_the_jobs
        drmq-recv "$topic" -g workers -n 100 | cmp - <(seq 100)
        wait_until has_at_most 0
}

@test "a lease group, even after the deletion of the group that the jobs were for, until a reset" {
        drmqctl groups commit gone "$topic" 0
        drmq-recv "$topic" -g "$topic" --from end -e
        drmqctl groups delete gone --yes
        drmq-send "$topic" new
        [ "$(drmq-recv "$topic" -g "$topic" -n 1)" = new ]
        keeps_the_jobs
        drmqctl groups reset "$topic" "$topic" --to end --yes
        wait_until has_at_most 0
}

@test "a standalone consumer, until a reset" {
        skips --single
        drmqctl groups reset "$topic" "$topic" --to end --yes
        wait_until has_at_most 0
}

@test "an ordered group, until a purge" {
        skips --ordered
        drmqctl topics purge "$topic" --yes
        [ "$(described '"\(.messages) \(.pinned)"')" = '0 null' ]
}

@test "a stage of a pipeline, until an operator commits" {
        drmq-send "$topic" new
        drmq-recv "$topic" -g "$topic" --ordered --from -1 -n 1 --to "$topic-out" --exec cat
        keeps_the_jobs
        drmqctl groups commit "$topic" "$topic" 101
        wait_until has_at_most 0
}

kcat_skips() {
        timeout 100 kcat -b "$KAFKA" -G "$topic" "$topic" -c 1 >out 2>err 3>&- &
        reader=$!
        wait_until grep -q 'Reached end' err
        kc -C -t "$topic" -eq | cmp - <(seq 100) # a reader without a group finishes nothing
        drmq-send "$topic" new
        wait "$reader"
        keeps_the_jobs
}

@test "kcat -G with its defaults, until a Kafka group reads from the beginning" {
        kcat_skips
        kc -G kafka-workers "$topic" -X auto.offset.reset=earliest -q -c 100 | cmp - <(seq 100)
        wait_until has_at_most 0
}

@test "kcat -G, until a reset through Kafka" {
        kcat_skips
        py -c "import group_wire; assert group_wire.Connection().commit('$topic', '$topic', {0: 101}) == [0]"
        wait_until has_at_most 0
}

@test "a Kafka member whose fetches the leader has not seen" {
        drmq-send "$topic" new
        py - "$topic" <<'END'
import sys
from group_protocol import Consumer
from group_wire import until
c = Consumer(sys.argv[1], "a")
until(lambda: c.beat() or c.partitions)
for offset in 100, 101:
    assert c.commit(c.group, c.group, {0: offset}, generation=c.epoch, member="a") == [0]
END
        keeps_the_jobs
}

@test "a share group at latest" {
        py - "$topic" <<'END'
import sys
from share_admin import ACCEPT, START, Admin, Member, run
assert Admin().configure(sys.argv[1], {START: "latest"}) == 0
m = Member(sys.argv[1])
assert m.fetch(wait=0) == []
run(f"drmq-send {sys.argv[1]} new")
assert m.fetch() == [(0, 100, "new", 1)]
m.fetch({0: [(100, 100, ACCEPT)]}, wait=0)
END
        keeps_the_jobs
}
