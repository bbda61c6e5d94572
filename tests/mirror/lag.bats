#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# A lagging standby may repeat work, but never ends a job without what followed it (drmq-mirror/hold.c).
# shellcheck disable=SC2154 # the helpers set variables

load ../gateway/gateway
load ../lib/cluster
load ../lib/mirror
load ../lib/transactions

# The mirror's fetches and appends wait for the seconds in the files "fetch" and "append".
setup() {
        local ports

        cd "$BATS_TEST_TMPDIR" || return
        export DRMQ_GROUPS_JOIN_GRACE=off
        mapfile -t ports < <(cluster_ports 4)
        start_side a 3 fetch "${ports[@]:0:2}"
        start_side b 86 append "${ports[@]:2:2}"
        A=unix:$(drmqd_dir a)/socket B=unix:$(drmqd_dir b)/socket
        links=(--from "drmq://127.0.0.1:${ports[0]}" -b "127.0.0.1:${ports[2]}")
        DRMQ_BROKERS=$A start_gateway
        queue "$topic"
}
teardown() {
        end_transaction KILL
        stop_followers
        stop_gateway gateway KILL
        stop_sides
        rm -r "$(drmqd_dir a)" "$(drmqd_dir b)"
}

background() {
        "$@" 3>&- &
        followers+=("$!")
}
start_side() { # NAME TYPE FILE PORT TO
        echo 0 >"$3"
        start_drmqd_as "$1" --listen "127.0.0.1:$5" --set "node.advertise_on=far:$5=127.0.0.1:$4"
        background python3 "$BATS_TEST_DIRNAME/late-link.py" "$4" "$5" "$2" "$3"
        wait_until bash -c ": 2>/dev/null </dev/tcp/127.0.0.1/$4"
}
queue() { a drmqctl topics create "$1" --partitions 1 --cleanup acked "${@:2}" && a drmq-recv "$1" -g g -e; }
chain() { background python3 "$BATS_TEST_DIRNAME/chain-worker.py" "$url" "$@"; }
catch_up() { follow "${links[@]}" && wait_until grep -q 'Caught up' log; }
offset() { "$1" drmqctl topics describe "${3:-$topic}" --json | jq -e ".partitions[0].$2_offset"; }
has_deleted() { [ "$(offset "$1" first "${3:-}")" -ge "$2" ]; } # SIDE N [TOPIC]
metric() { b drmqctl metrics | sed -n "s/^drmq_mirror_$1{topic=\"${2:-$topic}\"} \([0-9]*\).*/\1/p"; }
is_late() { [ "$(metric "$1_seconds" "${2:-}")" -ge 3 ]; }
fail_over() { stop_followers && b drmqctl mirrors promote '*' --force; }
has_run() { # VALUES QUEUE...
        b drmq-recv "${@:2}" -g g -e >>ran
        [ "$(sort -un ran | xargs)" = "$1" ]
}

@test "chains, replacements and retried dead letters survive a forced failover, also if the mirror restarts" {
        queue "$topic-next"
        queue "$topic-replaced"
        queue "$topic-dead"
        seq 10 | a drmq-send "$topic"
        a drmq-send "$topic-replaced" --id a --replace old
        a drmq-send "$topic-dead" letter
        jobs_fail a drmq-recv "$topic-dead" -g g -n 1 --exec 'exit 100'
        wait_until a drmq-recv "dlq.g.$topic-dead" -e --fail-if-empty
        mirror -e
        expect 0

        chain "$topic" "$topic-next"
        a drmq-send "$topic-replaced" --id a --replace new
        a drmqctl dlq retry g "$topic-dead"
        wait_until has_deleted a 10
        echo inf >append
        follow "${links[@]}"
        wait_until is_late lag "$topic-next"
        waited=$(metric progress_lag_seconds)
        fail_over

        has_run "$(seq -s ' ' 10)" "$topic"
        [ "$(b drmq-recv "$topic-replaced" -g g -e)" = old ]
        b drmqctl dlq retry g "$topic-dead"
        [ "$(b drmq-recv "$topic-dead" -g g -n 1)" = letter ]
        [ "$waited" -ge 2 ]
}

@test "a restarted mirror does not trim jobs whose follow-ups it lacks, and names the topics that it leaves out" {
        queue "$topic-next"
        queue elsewhere
        seq 5 | a drmq-send "$topic"
        mirror -e
        a drmq-send "$topic" 6
        chain "$topic" "$topic-next"
        wait_until has_deleted a 6
        echo inf >fetch
        follow "${links[@]}"
        wait_until is_late lag "$topic-next"
        [ "$(offset b first) $(offset b next)" = '0 6' ]
        grep 'not being copied: elsewhere$' log

        echo 0 >fetch
        wait_until has_deleted b 6
        is_copied "$topic-next"
        b drmqctl groups describe g --json | jq -e '.lost == 0'
}

# The mirror is frozen while the source grows, so that it first sees each new partition with a message in it.
@test "progress is still copied after the source gains a topic" {
        seq 2 | a drmq-send "$topic"
        catch_up
        kill -STOP "$follower"
        a drmq-send "$topic-log" first
        kill -CONT "$follower"
        wait_until is_copied "$topic-log"

        a drmq-recv "$topic" -g g -n 1
        wait_until has_deleted b 1
        fail_over
        has_run 2 "$topic"
}

@test "progress is still copied after a topic of the source gains a partition" {
        seq 2 | a drmq-send "$topic"
        a drmqctl topics create "$topic-log" --partitions 1
        catch_up
        kill -STOP "$follower"
        a drmqctl topics alter "$topic-log" --partitions 2
        a drmq-send "$topic-log" --partition 1 first
        kill -CONT "$follower"
        wait_until is_copied "$topic-log"

        a drmq-recv "$topic" -g g -n 1
        wait_until has_deleted b 1
        fail_over
        has_run 2 "$topic"
}

# Each fetch comes too late for the jobs that it asks for.
@test "under constant lag, the progress of endless chains advances, and every chain survives" {
        a drmqctl shards add
        queue "$topic-back"
        seq 5 | a drmq-send "$topic"
        catch_up
        echo 1.5 >fetch
        chain "$topic" "$topic-back"
        chain "$topic-back" "$topic"
        wait_until has_deleted a 100
        wait_until has_deleted b "$(offset a next)"
        fail_over
        wait_until has_run '1 2 3 4 5' "$topic" "$topic-back"
}

# The delayed job fills more than half of the partition, so the source postpones nothing.
@test "under constant lag, a busy queue without chains advances even if the source deletes at once" {
        acked() { "$1" drmqctl groups describe g --json | jq -e '.acknowledged'; }
        has_acked() { [ "$(acked "$1")" -ge "$2" ]; }

        a drmqctl topics alter "$topic" --max-partition-bytes 1M
        printf '%600000s' late | a drmq-send "$topic" --compress none --delay 1h
        catch_up
        echo 1.5 >fetch
        seq 100000 >input
        background bash -c "exec drmq-send -b $A $topic --rate 100/s <input"
        background drmq-recv -b "$A" "$topic" -g g -f ''
        wait_until has_acked a 100
        wait_until has_acked b 100
}

@test "a queue without chains can be promoted while another topic lags" {
        a drmqctl topics alter "$topic" --cleanup delete
        a drmq-send "$topic" 1 2
        a drmq-send "$topic-other" 1
        catch_up
        echo inf >append
        a drmq-send "$topic-other" 2
        a drmq-recv "$topic" -g g -n 1 --take 1
        wait_until is_late progress_lag
        b drmqctl mirrors promote "$topic"
        has_run 2 "$topic"
}

@test "a job is not finished while its follow-up is behind an open transaction" {
        a drmqctl topics create "$topic-next" --partitions 1
        a drmq-send "$topic" 1
        mirror -e
        DRMQ_BROKERS=$A open_transaction "$topic-next"
        chain "$topic" "$topic-next"
        wait_until has_deleted a 1 "drmq-steps.$topic"
        a drmq-send "$topic-other" 2 3
        a drmq-recv "$topic-other" -g g -n 1 --take 1
        mirror --promote --timeout 10s
        expect 1
        has_state mirroring
        mirror -e
        expect 0
        says "topic $topic waits for an open transaction"
        fail_over
        has_run '1 3' "$topic" "$topic-other"
}
