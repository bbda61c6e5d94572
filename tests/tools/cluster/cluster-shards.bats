#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Several data shards over three nodes: partitions are spread over the shards and leaders over the nodes, a command may
# concern several of them, and readers choose their replicas. A cluster for the
# whole suite; each test leaves it healthy.

load ../../lib/drmq
load ../../lib/cluster
topic=t$BATS_TEST_NUMBER

# Three different leaders are not enough: the cluster can pass through that state on its way to the preferred leaders.
leaders_are_balanced() {
        [ "$(timeout 10 drmqctl balance --json | jq -c '[.state, .nodes[].leaders]')" = '["balanced",1,1,1]' ] &&
                cluster_leaders_differ 1 2 3
}

setup_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_setup
        cluster_start 3 --set cluster.spread_after=off
        # One after the other: while one is being made, another is refused.
        drmqctl shards add --replicas 3
        drmqctl status # a shard that was added is there: nothing has no leader
        cluster_until 30 drmqctl shards add --replicas 3
        cluster_until 30 leaders_are_balanced
        cluster_keep_leaders 1 2 3
}
teardown_file() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_teardown
}

setup() {
        cluster=$BATS_FILE_TMPDIR/cluster
        cluster_wait_healthy
}
teardown() { # what a test has of its own
        cluster=$BATS_TEST_TMPDIR/small
        [ ! -d "$cluster" ] || cluster_teardown
}

# The shards of a topic's partitions, in their order.
shards_of() { # TOPIC
        timeout 10 drmqctl topics describe "$1" --json | jq -c '[.partitions[].shard]'
}

# The next offsets of a topic's partitions, added up: as many messages as it holds.
held() { # TOPIC
        timeout 10 drmqctl offsets "$1" --json | jq -s 'map(.offset) | add'
}

# Messages that a node has sent to readers of a topic.
consumed_of() { # NODE TOPIC
        timeout 10 drmqctl -b "$(cluster_address "$1")" metrics --json |
                jq -s "[.[] | select(.name == \"drmq_messages_consumed_total\" and .labels.topic == \"$2\") | .value] | add // 0"
}

@test "partitions are spread over the shards, and who leads these over the nodes" {
        drmqctl topics create "$topic" --partitions 6
        [ "$(shards_of "$topic" | jq -c 'group_by(.) | map([.[0], length])')" = '[[1,2],[2,2],[3,2]]' ]
        # Every node says the same.
        for i in 1 2 3; do
                [ "$(drmqctl -b "$(cluster_address "$i")" topics describe "$topic" --json | jq -c '[.partitions[].shard]')" = "$(shards_of "$topic")" ]
                [ "$(drmqctl -b "$(cluster_address "$i")" leader --json | jq -c .leader | sort -u | wc -l)" -eq 3 ]
        done
        # And each shard has all three nodes for its replicas.
        [ "$(drmqctl shards --json | jq -c 'select(.shard > 0 and .votes == "yes") | [.shard, .node]' | wc -l)" -eq 9 ]
}

@test "what the cluster is to look like stands in shard 0's log in words" {
        drmqctl log dump "$(cluster_data 1)" --shard 0 --json | jq -r '.what[]?' >"$BATS_TEST_TMPDIR/what"
        for shard in 0 1 2 3; do grep -qE "^shard $shard has 3 replica\(s\), on nodes [123] [123] [123]$" "$BATS_TEST_TMPDIR/what"; done
        grep -qE '^shard 3 is to be created and has 3 replica\(s\), on nodes [123] [123] [123]$' "$BATS_TEST_TMPDIR/what"
        grep -qE '^node 2 at [^ ]+ is active, incarnation [0-9a-f]{16}$' "$BATS_TEST_TMPDIR/what"
        run -1 grep unknown "$BATS_TEST_TMPDIR/what"
}

@test "one command sends to all shards, through any node: each message once, in order by its key" {
        drmqctl topics create "$topic" --partitions 6
        seq 30000 | awk '{ print $1 % 60 "=" $1 }' >"$BATS_TEST_TMPDIR/in"
        for i in 1 2 3; do
                run_timeout drmq-send "$topic" -K = -b "$(cluster_address "$i")" --offsets <"$BATS_TEST_TMPDIR/in"
                expect 0
                [ "${#lines[@]}" -eq 30000 ]
                # It was sent to each of the partitions.
                [ "$(cut -f 2 <<<"$output" | sort -u | wc -l)" -eq 6 ]
        done
        [ "$(held "$topic")" -eq 90000 ]
        sort "$BATS_TEST_TMPDIR/in" "$BATS_TEST_TMPDIR/in" "$BATS_TEST_TMPDIR/in" >"$BATS_TEST_TMPDIR/want"
        for i in 1 2 3; do
                drmq-recv "$topic" -e -b "$(cluster_address "$i")" -f '%k=%v\n' >"$BATS_TEST_TMPDIR/out"
                sort "$BATS_TEST_TMPDIR/out" | cmp - "$BATS_TEST_TMPDIR/want"
                # Three times each key's messages in their order: it goes back twice.
                awk -F = '$2 <= last[$1] { back[$1]++ } { last[$1] = $2 } END { for (k in back) if (back[k] != 2) exit 1 }' "$BATS_TEST_TMPDIR/out"
        done
}

@test "one request of several topics, some of whose shards change their leaders meanwhile" {
        for i in 1 2 3; do drmqctl topics create "$topic-$i"; done
        [ "$(for i in 1 2 3; do shards_of "$topic-$i"; done | sort -u | wc -l)" -eq 3 ]
        seq 60000 | awk '{ printf "{\"topic\": \"'"$topic"'-%d\", \"value\": \"%d\"}\n", NR % 3 + 1, NR }' |
                drmq-send --json - --rate 20000 --offsets >"$BATS_TEST_TMPDIR/acked" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        sender=$!
        for shard in 1 2 3; do
                wait_until has_lines "$BATS_TEST_TMPDIR/acked" $((shard * 6000))
                # It is led by its own node again soon: the preference is shard 0's.
                run_timeout drmqctl transfer-leader "$shard"
                expect 0
        done
        wait "$sender"
        has_lines "$BATS_TEST_TMPDIR/acked" 60000
        for i in 1 2 3; do
                for node in 1 2 3; do
                        drmq-recv "$topic-$i" -e -b "$(cluster_address "$node")" | cmp - <(seq 60000 | awk -v i="$i" 'NR % 3 + 1 == i')
                done
        done
}

@test "topics create --with: partition by partition on the other one's shards, so both can be sent to at once" {
        drmqctl topics create "$topic-a" --partitions 4
        for i in 1 2 3; do
                drmqctl topics create "$topic-$i" --partitions 4 --with "$topic-a"
                [ "$(shards_of "$topic-$i")" = "$(shards_of "$topic-a")" ]
        done
        for p in 0 1 2 3; do
                printf '{"topic": "%s", "partition": '$p', "value": "both"}\n' "$topic-a" "$topic-1" |
                        drmq-send --json --atomic -
        done
        [ "$(held "$topic-a")" -eq 4 ]
        [ "$(held "$topic-1")" -eq 4 ]
        run_timeout drmqctl topics create "$topic-4" --with "$topic-nowhere"
        expect 1
        says "$topic-nowhere"
        run_timeout drmqctl topics describe "$topic-4"
        expect 1
}

@test "--read-from: the leader, one node, or any: who is named is who is read" {
        drmqctl topics create "$topic"
        seq 1000 | drmq-send "$topic"
        shard=$(shards_of "$topic" | jq '.[0]')
        leader=$(cluster_leader "$shard")
        # It is to stay: tests before this one have moved leaders, who may be on their way back.
        cluster_until 20 drmqctl transfer-leader "$shard" --to "$leader"
        cluster_wait_healthy
        [ "$(cluster_leader "$shard")" = "$leader" ]
        want=$(seq 1000 | sha256sum)
        # Whoever is asked, the leader answers.
        for i in 1 2 3; do
                before=$(consumed_of "$leader" "$topic")
                [ "$(timeout 30 drmq-recv "$topic" -e --read-from leader -b "$(cluster_address "$i")" | sha256sum)" = "$want" ]
                [ $(($(consumed_of "$leader" "$topic") - before)) -eq 1000 ]
        done
        for i in 1 2 3; do
                [ "$i" = "$leader" ] || [ "$(consumed_of "$i" "$topic")" -eq 0 ]
        done
        # A follower, and no other: everything, through whomever it is asked.
        for i in 1 2 3; do
                [ "$i" != "$leader" ] || continue
                before=$(consumed_of "$leader" "$topic")
                [ "$(timeout 30 drmq-recv "$topic" -e --read-from "$i" | sha256sum)" = "$want" ]
                [ "$(consumed_of "$i" "$topic")" -eq 1000 ]
                [ "$(consumed_of "$leader" "$topic")" -eq "$before" ]
        done
        # Any: readers are spread. That twenty of them choose one and the same is no chance.
        for ((n = 0; n < 20; n++)); do
                [ "$(timeout 30 drmq-recv "$topic" -e | sha256sum)" = "$want" ]
        done
        read_by=0
        for i in 1 2 3; do
                own=$([ "$i" = "$leader" ] && echo 3000 || echo 1000)
                [ "$(consumed_of "$i" "$topic")" -le "$own" ] || read_by=$((read_by + 1))
        done
        [ "$read_by" -ge 2 ]
        # Of whom nobody knows.
        run_timeout drmq-recv "$topic" -e --read-from 9 --timeout 2s
        [ "$status" -ne 0 ]
        says 9
}

@test "a follower that is read from goes away: who reads from any goes on, who named it is told" {
        drmqctl topics create "$topic"
        seq 1000 | drmq-send "$topic"
        shard=$(shards_of "$topic" | jq '.[0]')
        follower=$(cluster_follower "$shard")
        cluster_kill "$follower"
        for ((n = 0; n < 3; n++)); do
                [ "$(timeout 30 drmq-recv "$topic" -e | sha256sum)" = "$(seq 1000 | sha256sum)" ]
        done
        run_timeout drmq-recv "$topic" -e --read-from "$follower" --timeout 2s
        cluster_node_start "$follower"
        [ "$status" -eq 5 ] || [ "$status" -eq 4 ]
        [ -z "$output" ]
        says "node $follower"
}

@test "what a leader of shard 0 leaves half made, the next one finishes" {
        # Topics are made while shard 0 changes hands, and its leader is killed in the middle.
        seq -f "$topic-%g" 1500 >"$BATS_TEST_TMPDIR/names"
        drmqctl topics create - --partitions 3 --if-not-exists --timeout 60s <"$BATS_TEST_TMPDIR/names" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        creating=$!
        leader=$(cluster_leader 0)
        wait_until has_topic "$topic-1"
        cluster_kill "$leader"
        wait "$creating"
        cluster_node_start "$leader"
        cluster_wait_healthy
        [ "$(drmqctl topics list | grep -c "^$topic-")" -eq 1500 ]
        # All of them can be written to, wherever their partitions are.
        awk '{ for (p = 0; p < 3; p++) printf "{\"topic\": \"%s\", \"partition\": %d, \"value\": \"x\"}\n", $1, p }' "$BATS_TEST_TMPDIR/names" |
                timeout 120 drmq-send --json -

        # And deleted: on shard 0 first, then on their own, by whoever leads these.
        xargs drmqctl topics delete --yes --timeout 60s <"$BATS_TEST_TMPDIR/names" 2>"$BATS_TEST_TMPDIR/log" 3>&- &
        deleting=$!
        leader=$(cluster_leader 0)
        wait_until lacks_topic "$topic-1"
        cluster_kill "$leader"
        wait "$deleting" || true # what is gone already is no topic any more
        cluster_node_start "$leader"
        cluster_wait_healthy
        drmqctl topics list | cut -f 1 | grep "^$topic-" | xargs -r drmqctl topics delete --yes
        [ "$(drmqctl topics list | grep -c "^$topic-")" -eq 0 ]
        # That is shard 0's word: the others have dropped each partition, too.
        cluster_until 60 is_dropped "$topic-"
        rm -f "$BATS_TEST_TMPDIR/what"
}
# Whether the log of some shard says of each partition of topics with this prefix that it is dropped, as node 1 has it.
is_dropped() { # PREFIX
        drmqctl log dump "$(cluster_data 1)" --json | jq -r '.what[]?' >"$BATS_TEST_TMPDIR/what" || return
        awk -v prefix="$1" '
                $1 == "create" && index($2, prefix) == 1 {
                        for (i = 3; i < NF; i++) if ($i == "from") from = $(i + 1) + 0
                        for (i = 0; i < $3; i++) wanted[from + i]
                }
                $1 == "drop" { dropped[$3] }
                END {
                        for (id in wanted) { n++; if (!(id in dropped)) left++ }
                        printf "%d partitions, %d left\n", n, left
                        exit !(n >= 4500 && left == 0)
                }' "$BATS_TEST_TMPDIR/what"
}
has_topic() { timeout 5 drmqctl topics describe "$1" >/dev/null 2>&1; }
lacks_topic() { ! has_topic "$1"; }

@test "dead letters whose topic cannot be made wait, and who gives them up says so, though another node makes topics" {
        cluster=$BATS_TEST_TMPDIR/small
        cluster_setup
        cluster_start 3 --set limits.partitions=2
        lead_apart() { cluster_leaders_differ 0 1 || ! drmqctl transfer-leader 1; }
        cluster_until 30 lead_apart
        drmqctl topics create "$topic" other
        seq 2 | drmq-send "$topic"
        jobs_fail timeout 30 drmq-recv "$topic" -g g --exec 'exit 100' -n 2
        is_said() { grep -q "Dead letters of group g from topic $topic are waiting: " "$cluster/$(cluster_leader 1)/log"; }
        wait_until is_said
        drmqctl groups describe g --json | jq -e '.dying == 2 and (.why_dying | test("limits.partitions"))'
        drmqctl topics delete other --yes
        are_dead() { drmqctl groups describe g --json | jq -e '.dead == 2 and .why_dying == null' >/dev/null; }
        wait_until are_dead
        all_of "dlq.g.$topic" | sort | cmp - <(seq 2)
}

voters_of() { # SHARD
        timeout 10 drmqctl shards --json | jq -r "select(.shard == $1 and .votes == \"yes\") | .node" | wc -l
}
has_voters() { # SHARD N
        [ "$(voters_of "$1")" -eq "$2" ]
}

@test "a shard has as many replicas as it is told, and no more than there are nodes" {
        cluster=$BATS_TEST_TMPDIR/small
        cluster_setup
        cluster_start 3
        drmqctl topics create "$topic"
        seq 1000 | drmq-send "$topic"

        # With one replica less than nodes, and as many again.
        run_timeout drmqctl shards alter 1 --replicas 2
        expect 0
        silent
        cluster_until 30 has_voters 1 2
        cluster_wait_healthy
        drmqctl shards alter 1 --replicas 3
        cluster_until 30 has_voters 1 3
        cluster_wait_healthy
        run_timeout drmqctl shards alter 1 --replicas 4
        expect 1
        says 'Cannot alter shard 1: Cannot place 4 replicas: only 3 node\(s\) can hold one'

        for node in 3 2; do
                cluster_until 30 drmqctl node remove "$node" --yes
                has_gone() { ! cluster_is_up "$node"; }
                cluster_until 60 has_gone
                touch "$cluster/$node/removed"
        done
        cluster_ask 1
        cluster_wait_healthy
        run_timeout drmqctl shards alter all --replicas 2
        expect 1
        says 'Cannot place 2 replicas: only 1 node\(s\) can hold one'
        run_timeout drmqctl shards alter all --replicas 1
        expect 0
        cluster_wait_healthy
        run_timeout drmqctl status
        expect 0
        cluster_check_numbers "$topic" 1000
        seq 1001 2000 | drmq-send "$topic"
        cluster_check_numbers "$topic" 2000
}

@test "what cannot be altered of a shard is refused" {
        run_timeout drmqctl shards alter 1
        expect 2
        says "needs --replicas"
        run_timeout drmqctl shards alter one --replicas 1
        expect 2
        run_timeout drmqctl shards alter 0 --replicas 1
        expect 1
        says 'Shard 0 has a replica on every node'
        run_timeout drmqctl shards alter 99 --replicas 1
        expect 1
        says 'There is no shard 99'
        run_timeout drmqctl shards alter 1 --replicas 8
        expect 2
        has_voters 1 3
}

@test "a snapshot of a node that has not all shards: it says which, and that it is not all" {
        cluster=$BATS_TEST_TMPDIR/small
        mkdir "$cluster"
        cluster_start 3 --set cluster.spread_after=off
        shard=$(drmqctl shards add --replicas 1)
        cluster_wait_healthy
        with=$(drmqctl leader "$shard" --json | jq .leader)
        without=$((with % 3 + 1))

        run_timeout drmq-snapshot create --own-shards --to "$BATS_TEST_TMPDIR/all" -b "$(cluster_address "$with")"
        expect 0
        silent
        run_timeout drmq-snapshot create --own-shards --to "$BATS_TEST_TMPDIR/some" -b "$(cluster_address "$without")"
        expect 7
        says "Node $without has no replica of shard $shard, so the snapshot omits that shard's messages"
        run_timeout drmq-snapshot create -b "$(cluster_address "$without")"
        expect 7
        says "has no replica of shard $shard"
        drmq-snapshot verify "$BATS_TEST_TMPDIR/some"
}

@test "a node that is left alone makes no snapshot, and says what there is instead" {
        cluster=$BATS_TEST_TMPDIR/small
        mkdir "$cluster"
        cluster_start 3
        seq 10 | drmq-send "$topic"
        cluster_check_numbers "$topic" 10
        cluster_kill 1
        cluster_kill 2
        run_timeout drmq-snapshot create --own-shards --to "$BATS_TEST_TMPDIR/a" -b "$(cluster_address 3)" --timeout 8s
        expect 5
        says 'back up its data directory as it is with --dir'
        # It was asked again and again.
        [ "$(grep 'was not created' "$cluster/3/log" | grep -c 'this node may be missing acknowledged data')" -eq 1 ]

        cluster_kill 3 TERM
        drmq-snapshot create --dir "$(cluster_data 3)" --to "$BATS_TEST_TMPDIR/b"
        drmq-snapshot restore "$BATS_TEST_TMPDIR/b" --data-dir "$BATS_TEST_TMPDIR/restored"
        drmq-recv --dir "$BATS_TEST_TMPDIR/restored" "$topic" -e | cmp - <(seq 10)
}

@test "what is restored of one node is a cluster of its own, which others join empty" {
        cluster=$BATS_TEST_TMPDIR/small
        mkdir "$cluster"
        cluster_start 3
        seq 10 | drmq-send "$topic"
        drmq-snapshot create --own-shards --to "$BATS_TEST_TMPDIR/a" -b "$(cluster_address 2)"
        for i in 1 2 3; do
                cluster_kill "$i"
                cluster_wipe "$i"
        done

        drmq-snapshot restore "$BATS_TEST_TMPDIR/a" --data-dir "$(cluster_data 2)"
        touch "$cluster/1/removed" "$cluster/3/removed"
        # With the very command of before.
        cluster_node_start 2
        cluster_ask 2
        cluster_wait_healthy
        has_voters 1 1
        drmqctl node add 3 "$(cluster_address 3)"
        rm "$cluster/3/removed"
        cluster_node_start 3 --join "$(cluster_address 2)"
        cluster_until 30 has_voters 1 2
        cluster_wait_healthy
        seq 11 20 | drmq-send "$topic"
        cluster_check_numbers "$topic" 20
        cluster_is_one
}
