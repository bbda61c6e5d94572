#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the loaded files set them
#
# Native clients while partitions move to new shards. tests/upgrade/moves.bats has the released ones.

load ../lib/drmq
load ../lib/cluster
load ../lib/moves

setup() { moves_setup; }
teardown() { moves_teardown; }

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
