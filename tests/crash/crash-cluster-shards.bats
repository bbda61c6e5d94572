#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # lib/cluster sets it
#
# Three data shards, each led by another node, and topics that are spread over them. Nodes are killed while several senders
# send to all of it: whoever goes is a leader here and a follower there. Of each sender every message is there once, where
# its acknowledgement says, and those of a key are in order.

load ../lib/drmq
load ../lib/cluster
load ../lib/volume

KEYS=20

setup_file() { export ROUNDS=${ROUNDS:-$(volume 2 6)}; }
setup() {
        cluster_setup
        cluster_start 3
        drmqctl shards add --replicas 3
        cluster_until 30 drmqctl shards add --replicas 3
        cluster_until 30 cluster_leaders_differ 1 2 3
        cluster_until 30 is_made 3
        drmqctl topics create wide --partitions 6
        drmqctl topics create narrow --partitions 3
        for topic in wide narrow; do
                [ "$(drmqctl topics describe "$topic" --json | jq '[.partitions[].shard] | unique | length')" -eq 3 ]
        done
        senders=()
}
# Until that is logged no partition is put on it.
is_made() { # SHARD
        drmqctl log dump "$(cluster_data 1)" --shard 0 --json | jq -r '.what[]?' | grep "^shard $1 " | tail -n 1 |
                grep -q "^shard $1 has"
}
teardown() {
        kill -KILL "${senders[@]}" 2>/dev/null || true
        cluster_teardown
}

# sender_start NAME — numbers from 1 on, to both topics in turn, each topic's under so many keys in turn.
sender_start() {
        perl -e '
                my ($name, $keys) = @ARGV;
                for (my $i = 1;; $i++) {
                        my $topic = $i % 2 ? "wide" : "narrow";
                        printf qq({"topic": "%s", "key": "%s-%d", "value": "%d"}\n), $topic, $name, $i % $keys, $i or exit;
                }' "$1" "$KEYS" 2>/dev/null |
                drmq-send --json - --offsets --rate 5000 --timeout 60s >"$cluster/acked-$1" 2>"$cluster/send-$1.log" 3>&- &
        senders+=($!)
}

# Each sender has so many more acknowledged.
wait_for_all() { # MESSAGES
        local name

        for name in a b c; do
                cluster_until 60 has_lines "$cluster/acked-$name" $(($(wc -l <"$cluster/acked-$name") + $1))
        done
}

# Ends the senders: what they have taken they still send, so all of it is acknowledged. Then each node has what was
# acknowledged, there where that was said, and nothing else; and of each sender 1, 2, 3 …, those of a key in order.
settle() {
        local names=(a b c) i

        cluster_wait_healthy 60
        for i in "${!senders[@]}"; do stop_sender "${senders[i]}" "$cluster/send-${names[i]}.log"; done
        sort "$cluster"/acked-[abc] >"$cluster/acked"
        for i in 1 2 3; do
                for topic in wide narrow; do
                        timeout 120 drmq-recv "$topic" -e -b "$(cluster_address "$i")" -f '%t\t%p\t%o\t%k\t%v\n'
                done >"$cluster/read"
                cut -f 1-3 "$cluster/read" | sort | cmp - "$cluster/acked"
                awk -F '\t' -v keys="$KEYS" '
                        { split($4, key, "-"); n[key[1]]++ }
                        # The first of a key is its number, or the number of keys.
                        $5 != ($4 in last ? last[$4] : key[2] == 0 ? 0 : key[2] - keys) + keys {
                                printf "Not what was acknowledged: %s: %d follows %d\n", $4, $5, last[$4]
                                exit bad = 1
                        }
                        { last[$4] = $5; if ($5 > highest[key[1]]) highest[key[1]] = $5 }
                        END {
                                for (name in n) if (n[name] != highest[name]) { printf "Not what was acknowledged: %s: %d of %d\n", name, n[name], highest[name]; bad = 1 }
                                exit bad
                        }' "$cluster/read"
        done
        echo "# $(wc -l <"$cluster/acked") messages" >&3
}

@test "kill -9 of who leads one shard and follows in the others, over and over" {
        for name in a b c; do sender_start "$name"; done
        for ((round = 0; round < ROUNDS; round++)); do
                wait_for_all $((RANDOM % 2000 + 1))
                node=$(cluster_leader $((round % 3 + 1)))
                cluster_kill "$node"
                wait_for_all 1000
                cluster_node_start "$node"
                cluster_wait_healthy 60
        done
        settle
}

@test "kill -9 of two of three, and of all, over and over" {
        for name in a b c; do sender_start "$name"; done
        for ((round = 0; round < ROUNDS; round++)); do
                wait_for_all $((RANDOM % 2000 + 1))
                mapfile -t victims < <(shuf -n $((round % 2 + 2)) -e 1 2 3)
                for node in "${victims[@]}"; do kill -KILL "$(cluster_pid "$node")"; done
                for node in "${victims[@]}"; do cluster_kill "$node"; done
                for node in "${victims[@]}"; do cluster_node_start "$node"; done
                cluster_wait_healthy 60
        done
        settle
}
