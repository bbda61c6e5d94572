#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Nodes come, go, are drained and replaced while messages are sent: none is lost, doubled or out of order.

load ../lib/drmq
load ../lib/cluster
topic=numbers

setup() {
        cluster_setup
        cluster_start 3 --set cluster.spread_after=off
        drmqctl topics create "$topic"
        cluster_load_start "$topic" --rate 10000
        cluster_wait_acked 5000
}
teardown() {
        kill ${watching:+"$watching"} 2>/dev/null || true
        cluster_load_kill
        cluster_teardown
}

settle() {
        cluster_wait_healthy 60
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)"
}

# Voters of a shard, by number, with spaces between them.
voters() { # SHARD
        timeout 10 drmqctl shards --json --timeout 2s | jq -r "select(.shard == $1 and .votes == \"yes\") | .node" | sort -n | tr '\n' ' '
}
has_voters() { # SHARD WANTED
        [ "$(voters "$1")" = "$2 " ]
}

join() { # NODE
        cluster_node_start "$1" --join "$(cluster_brokers 1 2 3)"
}

has_gone() { ! cluster_is_up "$1"; }

@test "a node is added, and takes the place of one that is removed" {
        cluster_add_node 4
        # It asks until it is let in.
        join 4
        # shellcheck disable=SC2154 # cluster_setup sets it
        cluster_until 20 grep -q 'cannot join the cluster' "$cluster/4/log"
        timeout 300 drmqctl -b "$(cluster_address 1)" watch --json >"$BATS_TEST_TMPDIR/events" 2>/dev/null 3>&- &
        watching=$!
        run_timeout drmqctl node add 4 "$(cluster_address 4)"
        expect 0
        cluster_until 30 cluster_is_healthy
        run_timeout drmqctl node remove 3
        expect 2
        says 'needs --yes'
        run_timeout drmqctl node remove 3 --yes
        expect 0
        cluster_until 60 has_voters 1 '1 2 4'
        cluster_until 60 has_gone 3
        grep -q 'is no longer a member of its cluster' "$cluster/3/log"
        touch "$cluster/3/removed"
        cluster_ask 1 2 4
        wait_until tells 'select(.kind == "member-added" and .shard == 1 and .node == 4)'
        wait_until tells 'select(.kind == "member-removed" and .shard == 1 and .node == 3)'
        settle
        # Started again, it is told and stops.
        mapfile -t options <"$cluster/3/options"
        run_timeout drmqd --node "$(cluster_name 3)" --node-id 3 --data-dir "$(cluster_data 3)" --port "$(cat "$cluster/3/port")" "${options[@]}"
        expect 77
        says 'is no longer a member of its cluster'
        # Known for what it was.
        run_timeout drmqctl node remove 9 --yes
        expect 1
}

tells() { [ -n "$(jq -c "$1" "$BATS_TEST_TMPDIR/events")" ]; }

is_removed() { [ "$(drmqctl nodes --json --timeout 2s | jq -r 'select(.node == 3).state')" = removed ]; }

@test "a node that was removed twice while it was down is told so" {
        cluster_kill 3
        run_timeout drmqctl node remove 3 --yes
        expect 0
        cluster_until 60 is_removed
        run_timeout drmqctl node add 3 "$(cluster_address 3)"
        expect 0
        run_timeout drmqctl node remove 3 --yes
        expect 0
        cluster_until 60 is_removed
        touch "$cluster/3/removed"
        cluster_ask 1 2
        cluster_node_start 3
        cluster_until 30 has_gone 3
        grep -q 'is no longer a member of its cluster' "$cluster/3/log"
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)"
}

@test "a drained node leads nothing, and leads again" {
        node=$(cluster_leader 1)
        run_timeout drmqctl node drain "$node"
        expect 0
        cluster_until 30 leads_nothing "$node"
        cluster_wait_acked 5000
        run_timeout drmqctl status
        expect 1
        run_timeout drmqctl node undrain "$node"
        expect 0
        settle
}
leads_nothing() { # NODE
        local leaders

        leaders=$(timeout 10 drmqctl leader --json --timeout 2s | jq .leader)
        [ -n "$leaders" ] && ! grep -qx "$1" <<<"$leaders"
}

@test "a node is replaced by an empty one at another address, and the old one stops if it returns" {
        cluster_kill 3
        mv "$(cluster_data 3)" "$BATS_TEST_TMPDIR/old"
        cluster_ports 1 >"$cluster/3/port"
        run_timeout drmqctl node replace 3 "$(cluster_address 3)" --yes
        expect 0
        cluster_node_start 3 --join "$(cluster_brokers 1 2)"
        cluster_ask
        cluster_until 60 has_voters 1 '1 2 3'
        settle
        [ "$(drmqctl nodes --json | jq -r 'select(.node == 3).address')" = "$(cluster_address 3)" ]

        # Only the leader can tell it. That one has the same id, and an address that the old node does not know.
        cluster_until 30 drmqctl transfer-leader 0 --to 3
        XDG_RUNTIME_DIR=$BATS_TEST_TMPDIR run_timeout drmqd --node "$(cluster_name old)" --data-dir "$BATS_TEST_TMPDIR/old" \
                --port "$(cluster_ports 1)"
        expect 77
        says 'this data directory was replaced'
}

@test "shards are added, and a topic is spread over them" {
        run_timeout drmqctl shards add --replicas 3 --json
        expect 0
        shard=$(jq .shard <<<"$output")
        cluster_until 30 has_voters "$shard" '1 2 3'
        cluster_until 30 cluster_has_leader "$shard"
        cluster_until 30 grep -qh "Shard $shard was created" "$cluster"/{1,2,3}/log
        drmqctl topics create wide --partitions 8
        [ "$(drmqctl topics describe wide --json | jq -c '[.partitions[].shard] | unique')" = "[1,$shard]" ]
        drmqctl topics alter wide --partitions 10
        drmqctl topics describe wide --json | jq -e '.partitions | length == 10'
        seq 10000 | drmq-send wide
        for i in 1 2 3; do
                drmq-recv wide -e -b "$(cluster_address "$i")" | sort -n | cmp - <(seq 10000)
        done
        settle
}

@test "status tells of a shard without a leader, and of those that others lead nothing that it does not know" {
        drmqctl shards add --replicas 2
        cluster_until 30 cluster_has_leader 2
        read -r one other <<<"$(voters 2)"
        third=$((6 - one - other))
        for i in 0 1; do
                drmqctl transfer-leader "$i" --to "$third" || [ "$(cluster_leader "$i")" = "$third" ]
        done
        cluster_kill "$other"
        cluster_until 20 has_no_quorum "$one"
        grep -q 'shard 2 has no leader' "$cluster/$one/status"
        [ "$(grep -c 'is unreachable' "$cluster/$one/status")" -eq 0 ]
        cluster_node_start "$other"
        settle
}
has_no_quorum() { [ "$(cluster_status "$1")" = 5 ]; } # NODE

@test "a replica that has moved away leaves nothing behind, and may come back" {
        drmqctl shards add --replicas 2
        cluster_until 30 cluster_has_leader 2
        read -r one other <<<"$(voters 2)"
        third=$((6 - one - other))
        drmqctl topics create wide --partitions 4
        seq 50000 | drmq-send wide
        [ -d "$(cluster_data "$one")/shard-2" ]
        drmqctl node drain "$one"
        cluster_until 60 has_voters 2 "$(printf '%s\n' "$other" "$third" | sort | xargs)"
        cluster_until 30 has_nothing "$one"
        # A start finds no shard that it would miss.
        cluster_kill "$one"
        cluster_node_start "$one"
        drmqctl node undrain "$one"
        drmqctl node drain "$third"
        cluster_until 60 has_voters 2 "$(printf '%s\n' "$one" "$other" | sort | xargs)"
        cluster_until 30 has_nothing "$third"
        drmqctl node undrain "$third"
        # Its word counts: without it there would be no majority, and it may lead.
        seq 50001 60000 | drmq-send wide
        drmqctl transfer-leader 2 --to "$one" || [ "$(cluster_leader 2)" = "$one" ]
        drmq-recv wide -e --read-from leader | sort -n | cmp - <(seq 60000)
        settle
}
has_nothing() { # NODE
        [ ! -e "$(cluster_data "$1")/shard-2" ] && [ -z "$(ls "$(cluster_data "$1")/incoming")" ]
}

@test "a replica that has nothing yet is left out of a snapshot of its directory" {
        drmqctl shards add --replicas 1
        cluster_until 30 cluster_has_leader 2
        one=$(voters 2 | tr -d ' ')
        mapfile -t others < <(cluster_nodes | grep -vx "$one")
        for i in 0 1; do
                drmqctl transfer-leader "$i" --to "${others[0]}" || [ "$(cluster_leader "$i")" = "${others[0]}" ]
        done
        cluster_pause "$one"
        drmqctl node drain "$one" -b "$(cluster_brokers "${others[@]}")"
        cluster_until 30 has_folder "${others[@]}"
        cluster_kill "$holder"
        run_timeout drmq-snapshot create --dir "$(cluster_data "$holder")" --to "$BATS_TEST_TMPDIR/a"
        expect 7
        says 'has no entries of shard 2 yet'
        drmq-snapshot verify "$BATS_TEST_TMPDIR/a"
        cluster_continue "$one"
        cluster_node_start "$holder"
        drmqctl node undrain "$one"
        settle
}
has_folder() { # NODE...
        for holder; do
                if [ -d "$(cluster_data "$holder")/shard-2" ]; then return 0; fi
        done
        return 1
}

@test "a shard is made while one of its nodes is down" {
        cluster_kill 2
        run_timeout drmqctl shards add --replicas 3 --json
        expect 0
        shard=$(jq .shard <<<"$output")
        cluster_until 20 cluster_has_leader "$shard"
        cluster_node_start 2
        cluster_until 30 has_voters "$shard" '1 2 3'
        settle
}

@test "a shard is made though one of its founders loses its disk at once" {
        drmqctl transfer-leader 0 --to 1 || [ "$(cluster_leader 0)" = 1 ]
        cluster_pause 2
        run_timeout drmqctl shards add --replicas 3 --json
        expect 0
        shard=$(jq .shard <<<"$output")
        cluster_kill 2
        cluster_wipe 2
        cluster_node_start 2
        cluster_until 60 has_voters "$shard" '1 2 3'
        settle
}

@test "a shard is made though one of its founders is removed at once" {
        drmqctl transfer-leader 0 --to 1 || [ "$(cluster_leader 0)" = 1 ]
        cluster_pause 2
        run_timeout drmqctl shards add --replicas 3 --json
        expect 0
        shard=$(jq .shard <<<"$output")
        cluster_kill 2
        run_timeout drmqctl node remove 2 --yes
        expect 0
        touch "$cluster/2/removed"
        cluster_ask 1 3
        cluster_until 60 has_voters "$shard" '1 3'
        cluster_load_stop
        cluster_check_prefix "$topic" "$(cluster_acked)" 1 3
}

@test "a majority is gone for ever: what is left becomes a cluster of its own, and grows again" {
        cluster_load_stop
        acked=$(cluster_acked)
        cluster_until 30 cluster_is_healthy
        for i in 1 2 3; do cluster_kill "$i"; done
        rm -r "$(cluster_data 2)" "$(cluster_data 3)"

        run_timeout drmqctl node recover --data-dir "$(cluster_data 1)" --json
        expect 2
        says 'had 3 voters'
        says 'Nothing was changed\. With --accept-loss'
        jq -e -s 'map(select(.shard == 1 and .here and .voters == 3 and .last_index >= .commit_index)) | length == 1' <<<"$output"
        before=$(od -A n -t x1 -j 32 -N 32 "$(cluster_data 1)/node")
        ASAN_OPTIONS=detect_leaks=0 run_timeout strace -o /dev/null -e trace=flock -e inject=flock:signal=INT \
                drmqctl node recover --data-dir "$(cluster_data 1)" --accept-loss
        expect 130
        says 'still belongs to its original cluster'
        [ "$before" = "$(od -A n -t x1 -j 32 -N 32 "$(cluster_data 1)/node")" ]
        run_timeout drmqctl node recover --data-dir "$(cluster_data 1)" --accept-loss
        expect 0
        [ "$before" != "$(od -A n -t x1 -j 32 -N 32 "$(cluster_data 1)/node")" ]
        grep -q '^recovered$' "$(cluster_data 1)/origin"
        # Once is enough.
        before=$(md5sum "$(cluster_data 1)/node")
        run_timeout drmqctl node recover --data-dir "$(cluster_data 1)" --accept-loss
        expect 0
        says 'there is nothing to recover'
        [ "$(md5sum "$(cluster_data 1)/node")" = "$before" ]

        # With the very command of before; the others come in as new ones.
        touch "$cluster/2/removed" "$cluster/3/removed"
        cluster_node_start 1
        cluster_ask 1
        cluster_until 30 has_voters 1 1
        cluster_check_prefix "$topic" "$acked"
        run_timeout drmqctl node add 2 "$(cluster_address 2)"
        expect 0
        rm "$cluster/2/removed"
        cluster_node_start 2 --join "$(cluster_brokers 1)"
        # And holds the messages, too.
        cluster_until 30 has_voters 1 '1 2'
        cluster_until 30 cluster_is_healthy
        seq 10 | drmq-send later
        [ "$(drmq-recv later -e -b "$(cluster_address 2)" | tail -n 1)" = 10 ]
}

incarnation() { # NODE ASKED
        timeout 10 drmqctl -b "$(cluster_address "$2")" nodes --json | jq -r "select(.node == $1 and .up) | .incarnation"
}
is_another() { # NODE ASKED BEFORE
        local now

        now=$(incarnation "$1" "$2") && [ -n "$now" ] && [ "$now" != "$3" ]
}

# A shard has no majority without its disk, which may only not be mounted: so it is said that it is lost.
lose_disk() { # NODE
        cluster_kill "$1"
        cluster_wipe "$1"
        cluster_node_start "$1"
        cluster_until 30 grep -q 'has no quorum without the previous disk' "$cluster/$1/log"
        run_timeout drmqctl node replace "$1" "$(cluster_address "$1")" --yes
        expect 0
}

@test "a shard alone has lost its majority for ever: who is left goes on with it, and the cluster stays as it is" {
        settle
        shard=$(drmqctl shards add --replicas 2)
        cluster_wait_healthy
        drmqctl topics create pair --partitions 4
        [[ $(drmqctl topics describe pair --json | jq -c '[.partitions[].shard]') == *"$shard"* ]]
        seq 1000 | drmq-send pair
        read -r left lost <<<"$(voters "$shard")"
        before=$(incarnation "$lost" "$left")
        lose_disk "$lost"
        cluster_until 30 is_another "$lost" "$left" "$before"
        cluster_until 10 has_no_quorum "$left"

        cluster_kill "$left" TERM
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$left")" --shard 1 --accept-loss
        expect 1
        says 'Shard 1 can still regain its quorum'
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$left")" --shard "$shard"
        expect 2
        says 'Nothing was changed'
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$left")" --shard "$shard" --accept-loss
        expect 0
        cluster_node_start "$left"
        cluster_wait_healthy 60
        has_voters "$shard" "$left $lost"
        drmq-recv pair -e | sort -n | cmp - <(seq 1000)
        cluster_check_prefix "$topic" "$(cluster_acked)"
}

# In shard 0, and not only what it was before its disk was lost, which lacks what came since.
votes_again() { # NODE
        drmqctl shards --json --timeout 2s |
                jq -es "map(select(.shard == 0 and .node == $1)) | length == 1 and .[0].votes == \"yes\" and .[0].lag_entries == 0"
}

@test "of two replicas that are left the one that has more goes on with the shard" {
        cluster_load_kill
        cluster_teardown
        rm -rf "${cluster:?}"/[0-9]*
        cluster_start 5 --set cluster.spread_after=off
        shard=$(drmqctl shards add --replicas 4)
        cluster_wait_healthy
        drmqctl topics create wide --partitions 4
        read -r behind ahead lost1 lost2 <<<"$(voters "$shard")"
        seq 1000 | sed 's,.*,&=&,' | drmq-send wide -K = # to all partitions
        cluster_kill "$behind" TERM
        seq 1001 2000 | sed 's,.*,&=&,' | drmq-send wide -K =
        for lost in "$lost1" "$lost2"; do
                before=$(incarnation "$lost" "$ahead")
                lose_disk "$lost"
                cluster_until 30 is_another "$lost" "$ahead" "$before"
                cluster_until 30 votes_again "$lost"
        done
        cluster_node_start "$behind"
        cluster_until 30 is_another "$lost" "$behind" "$before"
        cluster_until 10 has_no_quorum "$behind"

        cluster_kill "$behind" TERM
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$behind")" --shard "$shard" --accept-loss
        expect 1
        says "Node $ahead has a more recent log of shard $shard"
        # Who says nothing may have more, too.
        cluster_kill "$ahead" TERM
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$behind")" --shard "$shard" --accept-loss
        expect 1
        says "Node $ahead did not report its state of shard $shard"
        cluster_node_start "$behind"
        cluster_until 30 is_another "$behind" "$lost1" none
        run_timeout drmqctl node recover -b "$(cluster_address "$lost1")" --data-dir "$(cluster_data "$ahead")" \
                --shard "$shard" --accept-loss
        expect 0
        cluster_node_start "$ahead"
        cluster_wait_healthy 60
        drmq-recv wide -e | sort -n | cmp - <(seq 2000)
}

@test "the only replica of a shard is lost: it begins anew, and the cluster stays as it is" {
        settle
        shard=$(drmqctl shards add --replicas 1)
        cluster_wait_healthy
        drmqctl topics create alone --partitions 4
        seq 1000 | sed 's,.*,&=&,' | drmq-send alone -K = # to all partitions
        lost=$(cluster_leader "$shard")
        asked=$((lost % 3 + 1))
        before=$(incarnation "$lost" "$asked")
        lose_disk "$lost"
        cluster_until 30 is_another "$lost" "$asked" "$before"
        cluster_until 30 test -e "$(cluster_data "$lost")/shard-$shard"
        cluster_until 10 has_no_quorum "$lost"

        cluster_kill "$lost" TERM
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$lost")" --shard "$shard"
        expect 2
        says 'restarts empty'
        run_timeout drmqctl node recover --data-dir "$(cluster_data "$lost")" --shard "$shard" --accept-loss
        expect 0
        cluster_node_start "$lost"
        cluster_wait_healthy 60
        left=$(drmq-recv alone -e | wc -l)
        [ "$left" -lt 1000 ]
        seq 1000 | sed 's,.*,&=&,' | drmq-send alone -K =
        [ "$(drmq-recv alone -e | wc -l)" -eq $((left + 1000)) ]
        cluster_check_prefix "$topic" "$(cluster_acked)"
}
