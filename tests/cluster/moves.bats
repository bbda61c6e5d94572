#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154,SC2016 # the loaded files set the variables; the workers' shells expand the commands
#
# Native clients while partitions move to new shards.

load ../gateway/gateway
load ../lib/moves

setup() { moves_setup; }
teardown() {
        [ -z "${url:-}" ] || stop_gateway gateway
        [ -z "${far:-}" ] || stop_drmqd far
        moves_teardown
}

n_relayed() {
        local node

        for node in 1 2 3; do drmqctl -b "$(cluster_address $node)" metrics; done |
                awk '/^drmq_requests_total.*"relay"/ { n += $2 } END { print n + 0 }'
}
relays_nothing() {
        local before

        before=$(n_relayed)
        advance "$@"
        [ "$(n_relayed)" = "$before" ]
}
shows() { [ "$(drmq-recv "$1" -e | sort | xargs)" = "$2" ]; }

@test "the tools notice nothing" {
        tools_notice_nothing "$DRMQ_BUILD/bin"
}

@test "clients follow their partitions, and ids stay known" {
        drmqctl topics create orders ids --partitions 3
        client sender drmq-send orders --json --offsets < <(numbers 3>&-)
        client ids drmq-send ids --json --offsets < <(numbers id 3>&-)
        client reader drmq-recv orders --read-from leader
        client member drmq-recv orders -g members
        advance reader member
        # The clients settle on the old leader first, and must notice when it begins to relay for them.
        move 1 1 orders:1 ids:0 ids:2
        cluster_until 60 relays_nothing reader member
        cluster_until 30 drmqctl transfer-leader 2 --to 2
        cluster_until 60 relays_nothing reader member

        touch stop
        finish sender ids
        has_all member "$(wc -l <sender.out)"
        seq "$(wc -l <ids.out)" | jq -c '{dedup_id: tostring, value: "again"}' | drmq-send ids --json
        client stored drmq-recv ids -e
        finish stored
        has_all stored "$(wc -l <ids.out)"
}

@test "atomic requests and acknowledgements span partitions that a split has separated" {
        drmqctl topics create a b in out
        mkfifo input
        exec 5<>input
        client stale drmq-send a --json --atomic <input 5>&-
        printf '%s\n' '{"topic":"a","value":"1"}' '{"topic":"b","value":"2"}' >&5
        move 1 2 b out
        exec 5>&-
        finish stale
        printf '%s\n' '{"topic":"a","value":"3"}' '{"topic":"b","value":"4"}' | drmq-send a --json --atomic
        cluster_until 30 shows a '1 3'
        cluster_until 30 shows b '2 4'

        drmq-send in x y
        timeout 60 drmq-recv in -g pipe -n 2 --to out --exec cat
        shows out 'x y'
        [ "$(drmqctl groups list --json | jq .lag)" = 0 ]

        # The leader of the output never responds, so the pipeline cannot know whether its request was carried out.
        cluster_until 30 drmqctl transfer-leader 0 --to 1
        client pipe drmq-recv in -g pipe -n 2 --to out --exec cat
        drmq-send in z1
        cluster_until 30 shows out 'x y z1'
        cluster_pause 2
        cluster_ask 1 3
        drmq-send in z2
        finish pipe
        cluster_continue 2
        cluster_until 30 shows out 'x y z1 z2'
}

@test "a pipeline does not repeat output that was stored without a response before a split" {
        local options

        # Node 1 will go on leading without its followers. The tie of "in" and "out" will be lost with node 2.
        mapfile -t options <"$cluster/1/options"
        cluster_kill 1 TERM
        cluster_node_start 1 "${options[@]}" --set cluster.election_timeout=1min
        cluster_wait_healthy
        cluster_until 30 drmqctl transfer-leader 0 --to 2
        cluster_until 30 drmqctl transfer-leader 1 --to 1
        drmqctl topics create first in out
        mkfifo gate
        client pipe drmq-recv first in -g pipe -n 3 -P 2 --take 3 --to out --timeout 5min \
                --exec 'read -r m; echo "$m" >>runs; [ "$m" != x ] || read -r _ <gate; printf %s "$m"'
        drmq-send first w # so that the pipeline looks up its output while shard 0 has a leader
        cluster_until 30 shows out w
        drmq-send in x
        cluster_until 60 grep x runs

        cluster_pause 2
        cluster_pause 3
        echo >gate
        is_appended() { drmqctl log dump "$(cluster_data 1)" | grep 'out/0 1-1.*acknowledged'; }
        cluster_until 30 is_appended
        kill -STOP "${clients[pipe]}"
        cluster_kill 1
        cluster_kill 2
        cluster_continue 3
        cluster_node_start 1 "${options[@]}"
        cluster_until 30 shows out 'w x'
        cluster_node_start 2
        cluster_wait_healthy
        move 1 2 out
        [ "$(shard_of in) $(shard_of out)" = '1 2' ]

        kill -CONT "${clients[pipe]}"
        drmq-send in y
        finish pipe
        [ ! -s pipe.err ]
        [ "$(xargs <runs)" = 'w x y' ]
        cluster_until 30 shows out 'w x y'
}

@test "a gateway finds the leader of a topic that was created on a split-off shard" {
        start_gateway
        gateway_acks_on_a_child
}

@test "every kind of client follows a topic that gains replicas, and its first node stops at once" {
        local path=/consumer-groups/web/topics/jobs readers=(any leader single member ordered piped copy) node name leases before late

        start_drmqd_as far
        far=unix:$(drmqd_dir far)/socket
        start_gateway
        drmqctl topics create stays --partitions 12 --replicas 1 # it is on every shard, so the change splits them
        drmqctl topics create orders jobs quiet --partitions 3 --replicas 1
        drmqctl topics create piped --partitions 3 --with orders
        before=$(shard_of jobs)
        node=$(leader_of jobs)
        drmq-send jobs long --partition 0
        mkfifo gate
        client sender drmq-send orders --json --offsets < <(numbers 3>&-)
        client silent drmq-send quiet --json --acks none < <(numbers 3>&-)
        client quiet drmq-recv quiet
        client any drmq-recv orders
        client leader drmq-recv orders --read-from leader
        client single drmq-recv orders --single -g single
        client member drmq-recv orders stays -g members
        client ordered drmq-recv orders -g ordered --ordered
        client pipe drmq-recv orders -g pipe --to piped --exec 'read -r n; printf %s "$n"'
        client piped drmq-recv piped
        client mirror drmq-mirror --from "drmq://$DRMQ_BROKERS" -b "$far" --topics orders --groups '!*'
        client job drmq-recv jobs -g workers -n 1 --exec 'echo ran >>runs; read -r _ <gate'
        # These two, the pipeline and the mirror learn nothing until the node has gone.
        client late-reader drmq-recv orders
        client late-member drmq-recv orders stays -g late
        cluster_until 60 drmqctl -b "$far" topics describe orders
        client copy drmq-recv -b "$far" orders
        cluster_until 60 test -s runs
        http POST "$path/receive" -d '{"lease_ms":600000,"wait_ms":20000}'
        leases=$(jq -e '{leases: [.messages[0].lease]}' "$reply")
        advance "${readers[@]}" quiet late-reader late-member
        late=("${clients[late-reader]}" "${clients[late-member]}" "${clients[pipe]}" "${clients[mirror]}")
        kill -STOP "${late[@]}"

        timeout 120 drmqctl topics alter orders jobs piped quiet --replicas 3 --wait
        [ "$(shard_of jobs)" != "$before" ]
        drmqctl node ok-to-stop "$node" --wait --ignore-few-replicas
        cluster_kill "$node" TERM
        kill -CONT "${late[@]}"
        advance "${readers[@]}" quiet late-reader late-member
        http POST "$path/ack" -d "$leases"
        replies 200

        touch stop
        echo 1<>gate
        finish sender silent job
        for name in "${readers[@]}" late-reader; do has_all "$name" "$(wc -l <sender.out)"; done
        for name in single ordered pipe; do kill "${clients[$name]}"; done
        finish single ordered pipe
        [ "$(cat runs)" = ran ]
}

@test "partitions that atomic requests use together are not separated" {
        drmqctl topics create a b --partitions 2
        drmqctl topics create other
        printf '%s\n' '{"topic":"a","partition":0,"value":"1"}' '{"topic":"b","partition":1,"value":"2"}' |
                drmq-send a --json --atomic
        cluster_until 30 grep -q 'stay on one shard' "$cluster"/*/log
        move 1 2 a:1
        [ "$(shard_of a 0) $(shard_of b 0) $(shard_of b 1) $(shard_of other)" = '2 2 2 1' ]
}
