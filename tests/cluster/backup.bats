#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Backups of the whole cluster. tests/unit/cluster/test-backup.c has the faults that need exact timing.
# shellcheck disable=SC2154 # cluster.bash and bats set the variables

load ../gateway/gateway

setup() {
        cd "$BATS_TEST_TMPDIR" || return
        cluster_setup
        pids=()
}

teardown() {
        touch stop
        kill "${pids[@]}" 2>/dev/null || true
        stop_gateway gateway KILL
        cluster_teardown
}

on() { DRMQ_BROKERS=$(cluster_address "$1") "${@:2}"; }
holder() { drmqctl topics describe "$1" --json | jq '.partitions[0].leader'; }
has_no_snapshots() { for n in $(cluster_live); do prints_nothing on "$n" drmq-snapshot list || return; done; }

# Commits transactions of one message for each of six partitions, and appends their names to "committed".
transact() { # NAME
        local n=0

        until [ -e stop ]; do
                n=$((n + 1))
                printf '{"partition":%d,"value":"'"$1-$n"'"}\n' {0..5} | drmq-send wide --json --atomic
                echo "$1-$n" >>committed
        done
}

@test "every node backs up all shards, with whole transactions, while partitions move" {
        cluster_start 4 --set log.segment_size=1M
        drmqctl shards add
        drmqctl shards add
        drmqctl topics create wide --partitions 6
        drmqctl topics create triple --replicas 3
        drmqctl topics create single --replicas 1
        drmqctl topics create moves --partitions 6
        seq 100 | drmq-send moves
        drmq-send single kept
        drmqctl topics describe wide --json | jq -e '[.partitions[].shard] | unique | length > 1'
        touch committed
        for name in a b; do
                transact "$name" 3>&- &
                pids+=($!)
        done

        drmqctl topics alter moves --replicas 2 --yes
        for n in 1 2 3 4; do
                wait_until has_lines committed $(($(wc -l <committed) + 2))
                cp committed "acked-$n"
                on "$n" drmq-snapshot create --to "$n.tar" --timeout 60s
        done
        touch stop
        wait "${pids[@]}"
        wait_until has_no_snapshots
        drmqctl export >before.conf
        cluster_teardown

        for n in 1 2 3 4; do
                drmq-snapshot restore "$n.tar" --data-dir "data-$n"
                drmq-recv wide -e --dir "data-$n" | sort | uniq -c >counts
                [ "$(grep -cv '^ *6 ' counts)" = 0 ]
                prints_nothing comm -23 <(sort "acked-$n") <(awk '{ print $2 }' counts | sort)
                drmq-recv moves -e --dir "data-$n" | sort -n | cmp - <(seq 100)
                [ "$(drmq-recv single -e --dir "data-$n")" = kept ]
        done

        # One node cannot give the topics their replicas, but they still ask for them.
        drmqd --data-dir data-4 --port 0 --listen "unix:$cluster/socket" 2>log 3>&- &
        pids=($!)
        wait_until drmqctl -b "unix:$cluster/socket" topics list
        drmqctl -b "unix:$cluster/socket" export | diff before.conf -
}

@test "chains and batches that span shards continue after a restore, and send each job once" {
        flows=(python3 -B "$BATS_TEST_DIRNAME/flows.py")
        count() { drmq-recv first -e | wc -l; }
        has_more_than() { (($(count) > $1)); }

        cluster_start 4 --set log.segment_size=1M
        drmqctl topics create first --partitions 2 --replicas 1
        drmqctl topics create second --partitions 2 --replicas 2
        drmqctl topics create third --partitions 2
        drmqctl groups alter g --tries 100
        seq -f %g.0 8 | drmq-send first
        start_gateway
        "${flows[@]}" "$url" 3>&- &
        pids=($!)
        for n in 1 2; do
                wait_until has_more_than $(($(count) + 8))
                on "$n" drmq-snapshot create --cluster --to "$n.tar" --timeout 60s
        done
        kill "${pids[@]}"
        stop_gateway gateway KILL
        cluster_teardown

        for n in 1 2; do
                drmq-snapshot restore "$n.tar" --data-dir "data-$n"
                drmqd --data-dir "data-$n" --port 0 --listen "unix:$cluster/socket-$n" 2>log 3>&- &
                pids=($!)
                DRMQ_BROKERS=unix:$cluster/socket-$n
                wait_until drmqctl topics list
                start_gateway
                end=$(($(drmq-recv first -e | cut -d . -f 2 | sort -n | tail -n 1) + 2))
                timeout 120 "${flows[@]}" "$url" "$end"
                drmq-recv first -e | sort | diff - <(for flow in {1..8}; do seq -f "$flow.%g" 0 "$end"; done | sort)
                [ "$(drmq-recv second -e | wc -l) $(drmq-recv third -e | wc -l)" = "$((8 * end)) $((16 * end))" ]
                stop_gateway gateway KILL
                kill "${pids[@]}"
                wait "${pids[@]}"
        done
}

@test "backups continue without one node, and fail in plain sight if it has the only replica of a shard" {
        cluster_start 3 --set log.segment_size=1M
        drmq-send everywhere a
        on 1 drmq-snapshot rotate backups --keep 1
        cluster_kill 1
        drmq-snapshot rotate backups --keep 1 --status good --timeout 60s
        [ -e good.ok ]
        [ "$(find backups -type f | wc -l)" = 1 ]
        drmq-snapshot drill --cluster backups

        cluster_node_start 1
        cluster_wait_healthy
        drmqctl topics create single --replicas 1
        drmq-send single b
        lost=$(holder single)
        other=$((lost % 3 + 1))
        drmq-snapshot rotate backups --keep 1
        whole=$(echo backups/*)
        cluster_kill "$lost"
        drmq-send everywhere c

        run_timeout drmq-snapshot create --to none.tar -b "$(cluster_address "$other")" --timeout 2s
        expect 1
        says 'Cannot back up the cluster'
        says 'use --own-shards'
        prints_nothing find . -name 'none.tar*'

        # The node's own shards are saved, but the run has failed, and the last copy of the lost shard stays.
        saves_own_shards() {
                run_timeout drmq-snapshot rotate --cluster backups --keep 1 --status bad -b "$(cluster_address "$other")" --timeout 3s
                expect 1 && says "Keeping $whole"
        }
        wait_until saves_own_shards
        [ ! -e bad.ok ]
        [ -e "$whole" ]
        run_timeout drmq-snapshot drill --cluster backups
        expect 7
}

@test "backups are complete without the shards that a deleted topic with few replicas has left behind" {
        cluster_start 3 --set log.segment_size=1M
        drmq-send kept a
        for replicas in 1 2; do
                drmqctl topics create scratch --partitions 3 --replicas "$replicas"
                printf '{"partition":%d,"value":"x"}\n' 0 1 2 | drmq-send scratch --json --atomic
                drmqctl topics delete scratch --yes
        done
        drmq-snapshot create --to all.tar
        drmqctl node ok-to-stop 3 --wait
        cluster_kill 3

        drmq-snapshot rotate --cluster backups
        count_shards() { drmq-snapshot inspect "$1" --json | jq '.shards | length'; }
        [ "$(count_shards backups/*)" -lt "$(count_shards all.tar)" ]
        drmq-snapshot drill --cluster backups --json | jq -e '.is_complete and .missing_shards == []'
        drmq-snapshot restore backups --data-dir data
        # Each node lacks some shards, and at least one has a replica that has lost its quorum.
        for n in 1 2; do
                on "$n" run_timeout drmq-snapshot create --own-shards --to "$n.tar"
                expect 7
                drmq-snapshot restore "$n.tar" --data-dir "data-$n"
                [ "$(drmq-recv kept -e --dir "data-$n")" = a ]
        done
        cluster_teardown

        # The restored cluster uses those shards again.
        drmqd --data-dir data --port 0 --listen "unix:$cluster/socket" 2>log 3>&- &
        pids=($!)
        DRMQ_BROKERS=unix:$cluster/socket
        wait_until drmqctl status
        [ "$(drmq-recv kept -e)" = a ]
        drmqctl topics create scratch --partitions 3 --replicas 1
        printf '{"partition":%d,"value":"y"}\n' 0 1 2 | drmq-send scratch --json --atomic
        [ "$(drmq-recv scratch -e | xargs)" = 'y y y' ]
}

@test "an archive has a writer's messages to two shards up to one moment, and no segment is closed for it" {
        count() { drmq-recv "$@" -e | wc -l; }
        segments() { find "$cluster" -name '*.log' -path '*/shard-*' -not -path '*/snapshots/*' -not -path '*/incoming/*' | sort; }

        cluster_start 3
        drmqctl topics create first --partitions 1
        drmqctl topics create second --partitions 1 --replicas 1
        segments >before
        until [ -e stop ]; do
                drmq-send second x
                drmq-send first x
        done 3>&- &
        pids=($!)
        for n in 1 2 3; do
                on "$n" run_timeout drmq-snapshot create --cluster --to "$n.tar"
                expect 0
                [[ $output$stderr != *'different times'* ]]
                drmq-snapshot restore "$n.tar" --data-dir "data-$n"
                lead=$(($(count second --dir "data-$n") - $(count first --dir "data-$n")))
                [[ $lead = [01] ]]
        done
        prints_nothing comm -13 <(xargs -n 1 basename <before | sort -u) <(segments | xargs -n 1 basename | sort -u)
}

@test "Kafka's idempotent producers continue after a restore, whether the backup knows them or not" {
        has() { [ "$(drmq-recv t -e | sort | xargs)" = "$1" ]; }
        start_producer() { # NAME
                mkfifo "$1"
                /usr/bin/python3 -B "$BATS_TEST_DIRNAME/idempotent.py" "$DRMQ_BROKERS" t <"$1" 3>&- 5>&- 6>&- &
                pids+=($!)
        }

        cluster_start 3 --set log.segment_size=1M
        drmqctl topics create t --partitions 1
        start_producer known
        exec 5>known
        echo a1 >&5
        wait_until has a1
        drmq-snapshot create --cluster --to backup.tar

        # The producers also learn of a leader and an epoch that the backup does not have.
        old=$(holder t)
        cluster_kill "$old"
        start_producer unknown
        exec 6>unknown
        echo a2 >&5
        echo b1 >&6
        wait_until has 'a1 a2 b1'
        for n in $(cluster_live); do cluster_kill "$n"; done

        drmq-snapshot restore backup.tar --data-dir data
        DRMQ_BROKERS=$(cluster_address $((old % 3 + 1)))
        XDG_RUNTIME_DIR=$cluster drmqd --node restored --data-dir data --port "${DRMQ_BROKERS#*:}" 2>log 3>&- 5>&- 6>&- &
        pids+=($!)
        printf 'a3\na4\n' >&5
        printf 'b2\nb3\n' >&6
        exec 5>&- 6>&-
        wait "${pids[0]}"
        wait "${pids[1]}"
        has 'a1 a3 a4 b2 b3'
}
