#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# drmq-recv --ordered, and ordered groups in drmqctl.
# shellcheck disable=SC2016 # the commands of --exec expand their own variables
# shellcheck disable=SC2030,SC2031 # setup() sets the variables for each test

load gateway

setup_file() { start_drmqd; }
teardown_file() { stop_drmqd; }

setup() {
        topic=t$BATS_TEST_NUMBER group=g$BATS_TEST_NUMBER pids=()
        cd "$BATS_TEST_TMPDIR" || return
}
teardown() {
        [ "${#pids[@]}" = 0 ] || kill -KILL "${pids[@]}" 2>/dev/null || true
}

member() { # OUTPUT [OPTION]...
        drmq-recv "$topic" -g "$group" --ordered "${@:2}" >>"$1" 2>>"$1.err" 3>&- &
        pids+=($!)
}
described() { drmqctl groups describe "$group" --json 2>/dev/null | jq -e "$1" >/dev/null; }
send_keyed() { # FIRST LAST
        seq "$1" "$2" | awk '{ print "{\"key\":\"k" $1 % 8 "\",\"value\":\"" $1 "\"}" }' | drmq-send "$topic" --json
}

@test "members share the partitions, keep each key in order, and hand over without duplicates" {
        drmqctl topics create "$topic" --partitions 4
        send_keyed 1 100
        member a -P 2 --exec 'echo "$DRMQ_KEY $(cat)" >>log'
        wait_until has_lines log 1
        member b -P 2 --exec 'echo "$DRMQ_KEY $(cat)" >>log; echo'
        wait_until described '[.member_list[].partitions] == [2, 2]'
        send_keyed 101 200
        wait_until test -s b
        kill "${pids[1]}"
        wait "${pids[1]}"
        send_keyed 201 240
        wait_until described '.lag == 0 and [.member_list[].partitions] == [4]'
        [ "$(wc -l <log)" = 240 ]
        awk '$2 <= last[$1] { exit 1 } { last[$1] = $2 }' log
}

@test "a slow command keeps its membership and its revoked partition; a killed member is replaced" {
        local expelled

        drmqctl topics create "$topic" --partitions 2
        echo 0 | drmq-send "$topic" --partition 0
        echo 1 | drmq-send "$topic" --partition 1
        mkfifo never
        member a --lease 4s -P 2 --exec 'echo >>begun; cat never'
        wait_until has_lines begun 2

        # The expulsion of a later member shows that a whole session has passed.
        member b --lease 4s
        wait_until described '.members == 2 and any(.positions[]; .revoked)'
        kill -KILL "${pids[1]}"
        wait_until described '[.member_list[].partitions] == [2]'
        expelled=$(drmqctl metrics | awk '$1 == "drmq_ordered_expelled_total" { print $2 }')
        [ "$expelled" -ge 1 ]
        [ ! -s b ]

        member c
        kill -KILL "${pids[0]}"
        wait_until has_lines c 2
}

@test "a failure blocks only its partition; --tries gives up, and status 100 skips" {
        drmqctl topics create "$topic" --partitions 2
        printf 'a\nbad\nb\n' | drmq-send "$topic" --partition 0
        echo other | drmq-send "$topic" --partition 1
        member a --backoff 10ms:20ms --exec 'v=$(cat); echo "$v" >>log; [ "$v" != bad ]'
        wait_until described '[.positions[].position] == [1, 1]'
        wait_until has_lines log 5
        kill "${pids[0]}"
        wait "${pids[0]}"
        run -1 grep -x b log

        run_timeout drmq-recv "$topic" -g "$group" --ordered --tries 2 --backoff 1ms --exec 'cat; echo; false'
        expect 1
        prints $'bad\nbad'
        says 'stays uncommitted'
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e --exec 'v=$(cat); [ "$v" != bad ] || exit 100; echo "$v"'
        expect 1
        prints b
        says skipped
}

@test "-n, -e, --idle and --from, with a name that only ordered groups may have" {
        group='billing.eu ü'
        seq 5 | drmq-send "$topic"
        run_timeout drmq-recv "$topic" -g "$group" --ordered -n 2
        prints $'1\n2'
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e
        prints $'3\n4\n5'
        drmqctl groups reset "$group" "$topic" --to 4 </dev/null
        run_timeout drmq-recv "$topic" -g "$group" --ordered --idle 100ms
        prints 5
        drmqctl groups delete "$group" --yes
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e --from end --fail-if-empty
        expect 3
        described '.positions[0].position == 5'
}

@test "drmqctl lists the group and protects it, and leases cannot share its name" {
        drmqctl topics create "$topic"
        member a
        wait_until described '.kind == "ordered" and .positions[0].owner != null'
        drmqctl groups list | grep -E "^$group\s+$topic\s+ordered\s+1\s"
        run_timeout drmqctl groups delete "$group" --yes
        expect 1
        says 'stop them first'
        run_timeout drmqctl groups reset "$group" "$topic" --to end --yes
        expect 1
        run_timeout drmqctl groups commit "$group" "$topic" 0
        expect 1
        says 'stop them first'
        drmq-send "$topic" x
        wait_until described '.lag == 0 and .positions[0].position == 1'
        run_timeout drmq-recv "$topic" -g "$group" -e
        expect 1
        says 'as an ordered group'

        drmq-recv "$topic" -g leased -e
        run_timeout drmq-recv "$topic" -g leased --ordered
        expect 1
        says 'with leases'
}

is_gone() { ! kill -0 "$1" 2>/dev/null; }
exits_with() { # PID STATUS
        local status=0

        wait_within 10 is_gone "$1"
        wait "$1" || status=$?
        [ "$status" = "$2" ]
}

# Only a Kafka client can store an offset past the end.
commit_as_kafka() { # OFFSET
        /usr/bin/python3 - "$(cat "$(drmqd_dir)/address")" "$group" "$topic" "$1" <<'EOF'
import sys
from confluent_kafka import Consumer, TopicPartition
address, group, topic, offset = sys.argv[1:]
consumer = Consumer({"bootstrap.servers": address, "group.id": group})
consumer.commit(offsets=[TopicPartition(topic, 0, int(offset))], asynchronous=False)
EOF
}

@test "a committed offset past the end is reported, and replaced according to --from" {
        seq 3 | drmq-send "$topic"
        commit_as_kafka 100
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e
        expect 0
        prints $'1\n2\n3'
        says 'offset 100 .* is past the end .* continuing at offset 0'

        commit_as_kafka 100
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e --to "$topic-out" --exec cat
        expect 0
        [ "$(all_of "$topic-out")" = $'1\n2\n3' ]

        # The new offset is committed at once, so that a successor skips nothing either.
        commit_as_kafka 5
        member a --from end --commit-interval 1h
        wait_within 10 grep 'continuing at offset 3' a.err
        described '.positions[0].position == 3'
        seq 4 7 | drmq-send "$topic"
        wait_until has_lines a 4
        [ "$(xargs <a)" = '4 5 6 7' ]
}

@test "a committed offset inside an open transaction is not past the end" {
        drmq-send "$topic" a
        /usr/bin/python3 - "$(cat "$(drmqd_dir)/address")" "$topic" 3>&- <<'EOF' &
import os, signal, sys
from confluent_kafka import Producer
address, topic = sys.argv[1:]
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
producer = Producer({"bootstrap.servers": address, "transactional.id": topic})
producer.init_transactions()
producer.begin_transaction()
for value in "bcd":
    producer.produce(topic, value)
producer.flush()
os.mkdir("open")
signal.sigwait([signal.SIGUSR1])
producer.commit_transaction()
EOF
        pids+=($!)
        wait_until test -e open
        commit_as_kafka 3
        # The other topic's message shows that the member has checked its offsets.
        drmq-send "$topic-other" started
        member a -n 2 "$topic-other"
        wait_until grep started a
        kill -USR1 "${pids[0]}"
        exits_with "${pids[1]}" 0
        [ "$(xargs <a)" = 'started d' ]
}

@test "--from end skips nothing in a partition or a topic that is created during the run" {
        drmq-send "$topic" old
        member a --from end --lease 1min "$topic-late"
        wait_until described '.positions[0].position == 1'
        kill -STOP "${pids[0]}"
        drmqctl topics alter "$topic" --partitions 2
        drmq-send "$topic" --partition 1 added
        drmq-send "$topic-late" late
        kill -CONT "${pids[0]}"
        wait_within 10 has_lines a 2
        [ "$(sort a | xargs)" = 'added late' ]
}

@test "--from end applies to a partition without an offset, even if another one has an offset" {
        drmqctl topics create "$topic" --partitions 2
        drmq-send "$topic" --partition 0 a b
        drmq-send "$topic" --partition 1 c
        commit_as_kafka 1
        run_timeout drmq-recv "$topic" -g "$group" --ordered -e --from end
        expect 0
        prints b
}

@test "a member reports a deleted topic, and only one that reads to an end fails" {
        drmq-send "$topic" a
        drmq-send "$topic-other" b
        member a -n 3 "$topic-other"
        wait_until has_lines a 2
        drmqctl topics delete "$topic" --yes
        wait_within 10 grep 'was deleted' a.err
        drmq-send "$topic-other" c
        exits_with "${pids[0]}" 0
        [ "$(sort a | xargs)" = 'a b c' ]

        drmq-send "$topic" a b
        member b -e --exec 'echo >started; until [ -e deleted ]; do sleep 0.05; done'
        wait_until test -e started
        drmqctl topics delete "$topic" --yes
        touch deleted
        wait_within 10 is_gone "${pids[1]}"
        status=0
        wait "${pids[1]}" || status=$?
        [[ $status == [17] ]] # 7 if it had finished a message
        grep "topic $topic was deleted" b.err
}

@test "a member reads a recreated topic from the beginning, also with --from end" {
        local options

        for options in '--commit-interval 1s' '--exec cat' "--exec cat --to $topic-out"; do
                drmq-send "$topic" old
                # shellcheck disable=SC2086 # several words
                member a --lease 1min --from end $options
                wait_until described '.positions[0].position == 1'
                kill -STOP "${pids[-1]}"
                drmqctl topics delete "$topic" --yes
                seq 3 | drmq-send "$topic"
                kill -CONT "${pids[-1]}"
                wait_until described '.positions[0].position == 3'
                grep 'was deleted' a.err
                kill "${pids[-1]}"
                wait "${pids[-1]}"
                [[ $options != *--to* ]] || all_of "$topic-out" >a
                [ "$(tr -d '\n' <a)" = 123 ]
                rm a a.err
                drmqctl topics delete "$topic" --yes
        done
}

@test "a member reports the messages that were purged before it had read them, and continues" {
        drmq-send "$topic" a
        member a --lease 1min
        wait_until described '.positions[0].position == 1'
        kill -STOP "${pids[0]}"
        # The first message can complete a fetch that was already waiting.
        drmq-send "$topic" b
        drmq-send "$topic" c d
        drmqctl topics purge "$topic" --yes
        drmq-send "$topic" e
        kill -CONT "${pids[0]}"
        wait_until grep -x e a
        grep "Offsets [12] to 3 of $topic/0 were removed" a.err
}

@test "a member fails if its partition becomes shorter, because the node was given older files" {
        local data
        data=$(drmqd_dir)/data

        drmq-send "$topic" a
        member a --lease 1min
        wait_until described '.positions[0].position == 1'
        stop_drmqd
        cp -a "$data" older
        start_drmqd
        drmq-send "$topic" b c
        wait_until described '.positions[0].position == 3'
        stop_drmqd
        rm -r "$data"
        mv older "$data"
        start_drmqd
        exits_with "${pids[0]}" 7
        grep 'a partition has become shorter' a.err
}

@test "options that make no sense are rejected" {
        local options

        for options in --single --peek --no-commit '--take 1' '--partition 0' '--read-from leader' '--from 3' \
                '--tries 2' '--to other' 'logs.?'; do
                # shellcheck disable=SC2086 # several words
                run_timeout drmq-recv "$topic" -g "$group" --ordered $options
                expect 2
        done
        run_timeout drmq-recv "$topic" --ordered
        expect 2
}
