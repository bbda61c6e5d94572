#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Key compaction: the latest value of each key stays at its offset, and a deleted key does not come back.

load ../lib/drmq
load ../lib/cluster

setup() {
        cluster_setup
}

teardown() {
        cluster_teardown
}

# Lines of KEY:VALUE. Every tenth key is written once, and the others are among seven that are updated.
updates() { # COUNT
        awk -v n="$1" 'BEGIN { for (i = 0; i < n; i++) printf "k%d:value-%040d\n", i % 10 == 3 ? i : i % 7, i }'
}

# What compaction leaves of the lines on stdin, with offsets.
latest() {
        awk -F: '{ last[$1] = NR - 1 " " $0 } END { for (k in last) print last[k] }' | sort -n
}

contents() { # TOPIC [OPTION OF drmq-recv]...
        all_of "$@" -f '%o %k:%v\n'
}

metric() { # NAME [NODE]
        drmqctl -b "$(cluster_address "${2:-1}")" metrics |
                awk -v name="drmq_compaction_$1{shard=\"1\"}" '$1 == name { print $2 }'
}

holds() { # TEXT TOPIC [OPTION OF drmq-recv]...
        [ "$(contents "${@:2}")" = "$1" ]
}

@test "priorities and a limit per key hold for a compacted topic" {
        cluster_start 1
        drmqctl topics create jobs --cleanup compact
        updates 3000 | drmq-send jobs -K : -z zstd --batch 16K
        printf '%s\n' urgent:old urgent:new | drmq-send jobs -K : --priority 2
        drmqctl clean --wait
        expected=$(echo '3001 urgent:new' && updates 3000 | latest)

        [ "$(timeout 60 drmq-recv jobs -g plain -e -f '%o %k:%v\n')" = "$expected" ]
        [ "$(timeout 60 drmq-recv jobs -g keyed --per-key 1 -e -f '%o %k:%v\n')" = "$expected" ]
        jobs_fail timeout 60 drmq-recv jobs -g failing -n 1 --exec 'exit 100'
        wait_until drmqctl topics describe dlq.failing.jobs
        timeout 60 drmq-recv dlq.failing.jobs -n 1 --json | jq -e '.headers["drmq-dead-priority"] == "2"'
}

@test "every codec is compacted, and all readers pass over the gaps" {
        cluster_start 1
        codecs=(none gzip snappy lz4 zstd)
        drmqctl topics create "${codecs[@]}" --cleanup compact
        for codec in "${codecs[@]}"; do
                updates 3000 | drmq-send "$codec" -K : -z "$codec" --batch 16K
        done
        updates 3000 | drmq-send plain -K :
        expected=$(updates 3000 | latest)
        n=$(wc -l <<<"$expected")

        drmqctl clean --wait
        for codec in "${codecs[@]}"; do
                holds "$expected" "$codec"
                [ "$(drmqctl topics describe "$codec" --json | jq .live_messages)" -eq "$n" ]
        done
        [ "$(all_of plain | wc -l)" -eq 3000 ]
        [ "$(metric superseded_messages_total)" -eq $((5 * (3000 - n))) ]
        [ "$(drmq-recv zstd --from 1004 -n 1 -f '%o')" -eq 1013 ]
        drmqctl topics describe lz4 --table 2>&1 | grep -q 'upper bound'

        cluster_kill 1
        holds "$expected" gzip --dir "$(cluster_data 1)"
        cluster_node_start 1
        cluster_wait_healthy
        [ "$(drmqctl topics describe lz4 --json | jq .live_messages)" -eq "$n" ]
        holds "$expected" lz4 -g workers
        holds "$expected" lz4 -g few --take 3
        holds "$expected" snappy -g ordered --ordered
        drmqctl groups list --json | jq -es 'length == 3 and all(.lag == 0)'
        [ "$(drmqctl topics purge none --yes --json | jq .purged)" -eq "$n" ]
}

@test "a quiet topic is compacted by itself, and its tombstones go after their retention" {
        cluster_start 1 --set log.clean_within=1s
        drmqctl topics create short --cleanup compact --tombstone-retention 1s
        drmqctl topics create long --cleanup compact
        for topic in long short; do
                drmq-send "$topic" -K : gone:SECRET kept:1
                drmq-send "$topic" -k gone --tombstone
                drmq-send "$topic" -K : kept:2
        done

        wait_until holds '3 kept:2' short
        holds $'2 gone:\n3 kept:2' long
        [ "$(metric tombstones_total)" -eq 1 ]
        run ! grep -rq SECRET "$(cluster_data 1)"
        holds '3 kept:2' short -g workers
        holds '3 kept:2' short -g ordered --ordered
        drmqctl groups list --json | jq -es 'length == 2 and all(.lag == 0)'
}

@test "the last tombstone stays, but a purge and retention erase it" {
        cluster_start 1 --set log.clean_within=1s
        drmqctl topics create purged aged --cleanup compact --tombstone-retention 1s
        for topic in purged aged; do
                printf '%s\n' first "SECRET-$topic" | drmq-send "$topic" --tombstone
        done
        wait_until holds '1 SECRET-purged:' purged
        wait_until holds '1 SECRET-aged:' aged

        drmqctl topics purge purged --yes
        drmqctl topics alter aged --retention 1s
        is_erased() { ! grep -rq SECRET "$(cluster_data 1)"; }
        wait_until is_erased
}

@test "a purge counts only the messages that compaction has left" {
        cluster_start 1
        drmqctl topics create prices --cleanup compact
        updates 1000 | drmq-send prices -K : -z zstd --batch 4K
        drmqctl clean --wait
        seq -f 'late%.0f:v' 5 | drmq-send prices -K :

        for before in 4 500 995 1002 1005; do
                expected=$(contents prices | awk -v before="$before" '$1 < before' | wc -l)
                [ "$(drmqctl topics purge prices --before "$before" --yes --json | jq .purged)" -eq "$expected" ]
        done
}

@test "more keys than fit into memory take several passes" {
        cluster_start 1 --set log.compact_memory=1M
        drmqctl topics create many --cleanup compact --partitions 3
        seq -f 'key-%.0f:old' 100000 | drmq-send many -K :
        seq -f 'key-%.0f:new' 100000 | drmq-send many -K :
        drmqctl clean --wait
        cmp <(all_of many -f '%k:%v\n' | sort) <(seq -f 'key-%.0f:new' 100000 | sort)
        [ "$(metric passes_total)" -ge 3 ]
}

@test "a key that was deleted while a replica was offline does not come back" {
        cluster_start 3 --set log.clean_within=1s --set log.lag_bytes=1M
        drmqctl topics create prices --cleanup compact --tombstone-retention 1s
        drmq-send prices -K : gone:1 kept:1 kept:2
        drmqctl clean --wait
        leader=$(cluster_leader 1)
        away=$(cluster_follower 1)
        holds $'0 gone:1\n2 kept:2' prices --read-from "$away"
        cluster_kill "$away"

        # Each round takes seconds, and the leader moves its log to the store past the missing replica.
        drmq-send prices -k gone --tombstone
        for offset in 4 5 6; do
                drmq-send prices -k kept "$offset"
                drmqctl clean --wait || true
                wait_until holds $'3 gone:\n'"$offset kept:$offset" prices --read-from "$leader"
        done
        [ "$(metric tombstones_total "$leader")" -eq 0 ]

        cluster_node_start "$away"
        for node in 1 2 3; do
                wait_until holds '6 kept:6' prices --read-from "$node"
        done
}

@test "a topic that is compacted alone keeps its tombstone for an offline replica, and leaves the other topic for later" {
        cluster_start 3 --set log.clean_within=1s --set log.lag_bytes=1M
        drmqctl topics create prices --cleanup compact --tombstone-retention 1s
        drmqctl topics create table --cleanup compact
        drmq-send prices -K : gone:1 kept:1
        seq -f '%.0f:value' 1000 | drmq-send table -K :
        drmqctl clean --wait
        leader=$(cluster_leader 1)
        away=$(cluster_follower 1)
        other=$((6 - leader - away)) # the leader keeps its log for the offline replica, and compacts later
        cluster_kill "$away"

        drmq-send table -k 1 newer
        drmq-send prices -k gone --tombstone
        for offset in 3 4; do
                drmq-send prices -k kept "$offset"
                wait_until holds $'2 gone:\n'"$offset kept:$offset" prices --read-from "$other"
        done

        cluster_node_start "$away"
        for node in 1 2 3; do
                wait_until holds '4 kept:4' prices --read-from "$node"
                [ "$(all_of table --read-from "$node" | wc -l)" -eq 1001 ]
        done
}

@test "messages from before a topic was compacted stay if they have no key" {
        cluster_start 1
        drmq-send mixed bare
        drmq-send mixed -K : a:1 a:2
        drmq-send mixed -k a --ttl 1h passing
        drmqctl topics alter mixed --cleanup compact
        drmqctl clean --wait
        holds $'0 :bare\n2 a:2\n3 a:passing' mixed

        drmqctl topics alter mixed --cleanup default
        drmq-send mixed -k a 3
        drmqctl clean --wait
        [ "$(all_of mixed | wc -l)" -eq 4 ]
}
