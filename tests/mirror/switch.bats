#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A planned switch changes nothing that a user can see. The two sides have different numbers of shards.
# DRMQ_SEEDS and DRMQ_STEPS choose the runs of the random test.

load ../lib/drmq
load ../lib/cluster
load ../lib/mirror
load ../lib/transactions
export DRMQ_GROUPS_JOIN_GRACE=off # new queues delete finished jobs at once

setup_file() {
        start_sides
        a drmqctl shards add
        b drmqctl shards add
        b drmqctl shards add
        b drmqctl topics create local # partition ids then differ too
}
teardown_file() { stop_sides; }
setup() {
        cd "$BATS_TEST_TMPDIR"
}
teardown() {
        end_transaction KILL
        stop_followers
        [ -z "${far:-}" ] || stop_drmqd far
        [ ! -e steps ] || grep ^step steps
}

# pick WORD... sets $picked. A subshell would not advance $RANDOM.
pick() { picked=${*:RANDOM % $# + 1:1}; }

# on_job STATE COMMAND... runs the command with a job of $group in that state, if there is one.
on_job() {
        local jobs

        jobs=$(a drmqctl jobs list "$group" "$queue" --state "$1" --json | jq -r '"\(.partition):\(.offset)"')
        # shellcheck disable=SC2086 # one word for each job
        pick ${jobs:-none}
        [ "$picked" = none ] || a "${@:2}" "$picked"
}

# A worker reports a failed job in its exit status.
work() { a drmq-recv "$queue" -g "$group" -n "$n" --take 1 --idle 100ms --backoff 1h:2h "$@" || [ $? = 7 ]; }

mock() { perl "$BATS_TEST_DIRNAME/../lib/mock-mirror.pl" "$(drmqd_dir "$1")/socket" "${@:2}"; }

operations=(send send delay delay priority ttl id id commit abort keyed ack ack drain fail fail kill run run_retry cancel retry discard
        snooze limit
        redrive pause resume resume reset alter config offset ordered forget purge setting grow create schedule schedule freeze)

operate() { # OPERATION
        local n=$((RANDOM % 3 + 1)) queue group

        pick "$topic" "$topic" "$topic-acked"
        queue=$picked
        pick "$topic-one" "$topic-two"
        group=$picked
        echo "step $step: $1 $queue $group $n"
        case $1 in
        send) a drmq-send "$queue" -k "k$n" -H "step=$step" -z lz4 {a,b,c}"$step" ;;
        delay) a drmq-send "$queue" -k "k$n" --delay 30d {d,e}"$step" ;;
        priority) a drmq-send "$queue" -k "k$step" --priority "$n" "p$step" ;;
        ttl) a drmq-send "$queue" -k "k$step" --ttl 1d "t$step" ;;
        id)
                a drmq-send "$queue" --id "id$step" "i$step"
                echo "$queue --id id$step i$step" >>"$topic.ids"
                ;;
        commit | abort)
                DRMQ_BROKERS=$A open_transaction "$topic-log"
                if [ "$1" = abort ]; then end_transaction TERM; else end_transaction; fi
                ;;
        keyed) a drmq-send "$topic-compact" -K : "k$step:v" ;;
        ack) work ;;
        drain) for group in "$topic"-{one,two,idle}; do queue=$topic-acked n=9 work; done ;;
        fail) work --tries 9 --no-check --exec "echo error $step >&2; exit $n" ;;
        kill) work --tries 1 --no-check --exec false ;;
        snooze) work --snooze-status 75:1h --exec 'exit 75' ;;
        limit)
                pick --concurrency={5"$n",default,none} --rate={"${n}000/s",default}
                a drmqctl groups alter "$group" --queue "$queue" "$picked"
                ;;
        run) on_job delayed drmqctl jobs run "$group" "$queue" ;;
        run_retry) on_job retrying drmqctl jobs run "$group" "$queue" ;;
        cancel)
                pick ready delayed retrying
                on_job "$picked" drmqctl jobs cancel "$queue"
                ;;
        retry) on_job dead drmqctl dlq retry "$group" "$queue" ;;
        discard) on_job dead drmqctl dlq delete "$group" "$queue" ;;
        redrive) on_job dead bash -c "drmqctl dlq redrive $group $queue --all-groups" ;;
        pause | resume) a drmqctl groups "$1" "$group" "$queue" ;;
        reset) a drmqctl groups reset "$group" "$topic" --to "-$n" --yes ;;
        alter)
                pick --lease={"${n}min",default} --per-key={"$n",default} --concurrency=5"$n" --breaker=off
                a drmqctl groups alter "$group" "$picked"
                ;;
        config)
                pick "${n}0000" ''
                mock a "$topic-idle" "config=$picked"
                ;;
        offset) a drmq-recv "$topic-log" --single -g "$topic-reader$n" -n 1 -e ;;
        ordered) a drmq-recv "$topic-compact" --ordered -g "$topic-ordered" -e ;;
        forget)
                a drmq-recv "$topic-log" --single -g "$topic-reader$n" -e
                a drmqctl groups delete "$topic-reader$n" --yes
                ;;
        purge) a drmqctl topics purge "$topic" --partition 0 --before "$n" --yes ;;
        setting) a drmqctl topics alter "$topic-log" --retention "${n}d" ;;
        grow) a drmqctl topics alter "$topic" --partitions $((++partitions)) --move-keys ;;
        create) a drmq-send "$topic-new$step" first ;;
        schedule)
                a drmqctl schedules add "$topic-$n" "$topic" --every "${n}d" --value "s$n" --priority "$n" --if-not-exists
                pick pause resume run remove
                a drmqctl schedules "$picked" "$topic-$n"
                ;;
        freeze)
                pick STOP STOP CONT KILL
                kill "-$picked" "$follower"
                [ "$picked" != KILL ] || follow --accept-gaps
                ;;
        esac
}

# Shards, ids, producers and the size of gaps belong to each cluster.
# Append times agree only to a second, and have their own test. Ages depend on when they are asked for.
show() {
        echo "== ${*:2}"
        "$1" drmqctl "${@:2}" --json | jq --arg topic "$topic" 'select(.name // .topic // $topic | test($topic + "($|-)")) |
                del(.. | objects | .shard, .note, .id, .created, .last_append, .bytes, .live_bytes, .batches, .producers, .mirror, .oldest_due_usec)'
}

# view SIDE prints every listing, and the metrics on which the alerts of topics, groups and schedules rest.
view() {
        local name queue state

        for name in topics groups dlq schedules; do show "$1" "$name" list; done
        for name in $("$1" drmqctl topics list | cut -f1 | grep -E "$topic(\$|-)"); do
                show "$1" topics describe "$name"
                listing "$1" "$name"
        done
        for name in "$topic"-{one,two,idle}; do
                show "$1" groups describe "$name"
                for queue in "$topic" "$topic-acked"; do
                        for state in ready delayed retrying dead; do
                                "$1" drmqctl jobs list "$name" "$queue" --state "$state" --limit 1000 --json
                        done
                done
        done
        "$1" drmqctl metrics | grep -E "^drmq_(healthy|schedules.*(blocked|suspended)|group_.*\"${topic}[\"-])" | grep -v oldest_due | sort
        while read -ra name; do "$1" drmqctl jobs show "${name[0]}" "${name[2]}" --json | jq -c 'del(.due_time)'; done <"$topic.ids"
        while read -ra name; do "$1" drmq-send --offsets "${name[@]}" 2>&1; done <"$topic.ids"
}
views_agree() { diff -U 5 -F ^== <(view a 2>&1) <(view b 2>&1) >views.diff; }

@test "after random operations and a switch, both sides look the same" {
        local seed step group partitions

        for seed in ${DRMQ_SEEDS:-1}; do
                echo "seed $seed"
                topic=seed$seed partitions=2 RANDOM=$seed step=0
                a drmqctl topics create "$topic" --partitions 2
                a drmqctl topics create "$topic-acked" --cleanup acked
                a drmqctl topics create "$topic-compact" --cleanup compact
                a drmq-send "$topic-log" 1 2 3
                a drmqctl groups commit "$topic-reader1" "$topic-log" 1
                for group in one two idle; do a drmq-recv "$topic" "$topic-acked" -g "$topic-$group" -e; done
                a drmq-send "$topic" --partition 0 1 2 3
                operate id
                follow --accept-gaps
                wait_until has_state mirroring
                # Each operation runs at least once.
                for step in $(seq "${DRMQ_STEPS:-100}"); do
                        pick "${operations[@]}"
                        operate "${operations[step]:-$picked}" >>steps
                done
                kill -CONT "$follower"
                b drmqctl mirrors promote "$topic*"
                stop_followers
                wait_within 90 views_agree || { cat views.diff && return 124; }
                stop_drmqd b
                start_drmqd_as b
                view a >a.view
                view b >b.view
                diff -U 5 -F ^== a.view b.view
                grep -q '^drmq_group_dead_total' b.view
        done
}

# differs_until_copied NAME [WORDS BEFORE IT]: --check names a difference, which a copy removes.
differs_until_copied() {
        mirror --check
        expect 1
        says "${2:-differs in the state of} $1"
        mirror -e
        expect 0
        mirror --check
        expect 0
}

@test "--check finds a job that was made due, a pause, a deleted group and a schedule" {
        a drmq-send "$topic" first
        a drmq-send "$topic" later --delay 30d
        a drmq-recv "$topic" -g "$topic" -n 1
        a drmqctl groups commit gone "$topic" 1
        mirror -e
        a drmqctl jobs run "$topic" "$topic" 0:1
        differs_until_copied "$topic"
        a drmqctl groups pause "$topic"
        differs_until_copied "$topic"
        for rate in 5 default; do
                a drmqctl groups alter "$topic" --queue "$topic" --rate "$rate"
                differs_until_copied "$topic/$topic" Group
        done
        a drmqctl groups delete gone --yes
        differs_until_copied gone
        a drmqctl schedules add nightly "$topic" --cron '0 3 29 2 *' --zone UTC
        differs_until_copied nightly
        a drmqctl schedules alter nightly --header a=b
        differs_until_copied nightly
        a drmqctl schedules alter nightly --every 30d
        differs_until_copied nightly
        b drmqctl metrics | grep -x 'drmq_schedules{state="blocked"} 0'
        mirror --promote
        b drmqctl groups resume "$topic"
        [ "$(b drmq-recv "$topic" -g "$topic" -n 1)" = later ]
}

fired() { "$1" drmqctl schedules list "$topic" --json | jq .fired; }
has_fired() { [ "$(fired "$1")" -gt "$2" ]; }

@test "a schedule goes on after the switch, and a name that is taken is an error" {
        a drmqctl topics create "$topic"
        a drmqctl schedules add "$topic" "$topic" --every 1s
        wait_until has_fired a 0
        a drmqctl schedules pause "$topic"
        b drmqctl schedules add "$topic" local --every 1d
        mirror --promote
        expect 7
        says "schedule $topic cannot be copied: the target has another"
        b drmqctl schedules remove "$topic"
        mirror --promote
        expect 0
        [ "$(fired a)" = "$(fired b)" ]
        b drmqctl schedules resume "$topic"
        wait_until has_fired b "$(fired a)"
}

@test "a promotion names the schedules to pause in the source, and the switch back resumes them" {
        a drmqctl topics create "$topic"
        a drmqctl schedules add "$topic" "$topic" --every 30d
        mirror --promote
        expect 0
        says "Run there: drmqctl schedules pause $topic"
        a drmqctl schedules pause "$topic"
        a drmq-mirror --from "drmq://$B" --topics "$topic" --groups '*' --adopt -e
        a drmqctl mirrors promote --force "$topic" 2>warnings
        grep "Run there: drmqctl schedules pause $topic" warnings
}

@test "a promotion includes the topics and dead-letter topics that have just appeared" {
        a drmq-send "$topic" bad
        follow
        wait_until grep -q 'Caught up' log
        a drmq-send "$topic-new" 1
        a drmq-recv "$topic" -g workers -n 1 --tries 1 --exec false || true
        wait_until a drmqctl dlq show workers "$topic"
        b drmqctl mirrors promote "$topic*"
        has_state promoted "$topic-new"
        has_state promoted "dlq.workers.$topic"
}

appended() { "$1" drmqctl topics describe "$topic" --json | jq -e '.partitions[0].last_append'; }

@test "messages that are copied late keep their append times" {
        local between

        a drmq-send "$topic" old
        between=$(($(date +%s) + 1))
        let_time_pass_until "${between}000" 'the two messages lie on either side of that time'
        a drmq-send "$topic" new
        let_time_pass 1 'the copy is made later than the original'
        mirror -e
        [ "$(b drmq-recv "$topic" -e --from "$(date -u -d "@$between" +%FT%TZ)")" = new ]
        [ "$(appended a)" = "$(appended b)" ]
}

@test "an id is still known after a switch and the switch back" {
        a drmqctl topics create "$topic" --partitions 6
        for id in 1 2 3; do a drmq-send "$topic" --id "$id" "$id"; done
        mirror --promote
        for id in 1 2 3 4 5 6; do b drmq-send "$topic" --id "$id" -k "other$id" "$id"; done
        mirror --from "drmq://$B" -b "$A" --adopt --promote
        expect 0
        for id in 1 2 3 4 5 6 7; do a drmq-send "$topic" --id "$id" "$id"; done
        [ "$(a drmq-recv "$topic" -e | sort | xargs)" = '1 2 3 4 5 6 7' ]
}

# Starts another source, which is 100 ms away at the address $far.
start_far() {
        local ports

        mapfile -t ports < <(cluster_ports 2)
        start_drmqd_as far --listen "127.0.0.1:${ports[1]}" --set "node.advertise_on=far:${ports[1]}=127.0.0.1:${ports[0]}"
        python3 "$BATS_TEST_DIRNAME/slow-link.py" "${ports[@]}" 100 >in-flight 3>&- &
        followers+=("$!")
        A=unix:$(drmqd_dir far)/socket far=127.0.0.1:${ports[0]}
        wait_until bash -c ": </dev/tcp/${far/://}"
}

send_backlog() { seq -f '%01000.0f' 24000 | a drmq-send "$topic"; }
digest() { "$1" drmq-recv "$topic" -e -f '%o %v\n' | cksum; }

@test "a backlog on a distant source is read by several fetches at once" {
        start_far
        send_backlog
        mirror --from "drmq://$far" --exit
        [ "$(digest a)" = "$(digest b)" ]
        grep -qx '3 4' in-flight # fetches
}

@test "a backlog goes to a distant target in several requests at once" {
        local near=$A

        start_far
        B=$A A=$near
        send_backlog
        B=$far mirror --exit
        [ "$(digest a)" = "$(digest b)" ]
        grep -qx '86 2' in-flight # appends
}

# With one round trip for each group, the promotion gives up.
@test "a distant Kafka source with many groups can be promoted, also after groups were deleted" {
        start_far
        a drmq-send "$topic" 1 2 3
        seq 100 | a xargs -P 4 -I {} drmqctl groups commit far{} "$topic" 1
        follow --from "kafka://$far"
        wait_until b drmqctl groups describe far99
        for group in far{1,2}; do a drmqctl groups delete "$group" --yes; done
        a drmqctl groups commit far99 "$topic" 2
        b drmqctl mirrors promote "$topic"
        [ "$(b drmq-recv "$topic" --single -g far99 -e)" = 3 ]
}

# On the slow link, the topic appears well before the promotion reads the source for the last time.
@test "--promote includes a topic that appears while it runs" {
        start_far
        a drmq-send "$topic" 1
        follow --from "drmq://$far" --promote
        wait_until grep -q 'Caught up' log
        kill -STOP "$follower"
        a drmq-send "$topic-new" 1
        kill -CONT "$follower"
        wait "$follower"
        has_state promoted "$topic-new"
}
