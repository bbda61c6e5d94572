#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Racks and replicas per topic, on five nodes: 1 and 2 in rack a, 3 and 4 in rack b, and 5 in rack c. The tests share the
# cluster, and the last one stops rack a.

load ../gateway/gateway

racks=(- a a b b c)

setup_file() {
        local node ports

        export BATS_NO_PARALLELIZE_WITHIN_FILE=true
        cluster_setup
        export cluster
        mapfile -t ports < <(cluster_ports 5)
        for node in 1 2 3 4 5; do
                mkdir "$cluster/$node"
                echo "${ports[node - 1]}" >"$cluster/$node/port"
        done
        for node in 1 2 3 4 5; do
                cluster_node_start "$node" --peers "$(cluster_peers_of "$node")" --set "node.rack=${racks[node]}" --set log.segment_size=1M
        done
        cluster_ask
        drmqctl topics create orders --partitions 4 --replicas 3 --rack-aware
        drmqctl balance pause # the tests check where new shards go
        start_gateway --timeout 30s
}

teardown_file() {
        stop_gateway
        [ ! -e "$(drmqd_dir restored)/pid" ] || stop_drmqd restored
        cluster_teardown
}

setup() { cd "$BATS_TEST_TMPDIR" || return; }
teardown() { cluster_load_kill; }

# shellcheck disable=SC2016 # a jq program
described() { drmqctl topics describe "$1" --json | jq -e 'def racks: map(["-", "a", "a", "b", "b", "c"][.]) | sort; '"$2"; }
shards_of() { described "$1" '[.partitions[].shard]' | tr -d ' \n'; }
spans_racks() { described "$1" 'all(.partitions[]; (.replicas | racks) == ["a", "b", "c"] and .in_sync == .replicas and (.leader | IN(1, 2, 3, 4, 5)))'; }
python() { timeout 60 /usr/bin/python3 - "$DRMQ_BROKERS"; }

@test "a rack-aware topic has one replica in each rack, and so do added partitions" {
        [ "$(drmqctl nodes --json | jq -r .rack | tr -d '\n')" = aabbc ]
        cluster_until 20 spans_racks orders
        described orders '[.partitions[].shard] | unique | length == 4 and all(. > 1)'

        drmqctl topics alter orders --partitions 5
        cluster_until 20 spans_racks orders
        described orders '[.partitions[].shard] | unique | length == 5'
}

@test "a topic without --replicas stays on the default shards, and --with and dead letters follow their source" {
        drmqctl topics create plain --partitions 3
        [ "$(shards_of plain)" = '[1,1,1]' ]

        drmqctl topics create results --partitions 5 --with orders
        [ "$(shards_of results)" = "$(shards_of orders)" ]
        drmq-send results poison
        timeout 60 drmq-recv results -g workers --tries 1 -n 1 --exec false || true
        [ "$(timeout 60 drmq-recv dlq.workers.results -n 1)" = poison ]
        [ "$(shards_of dlq.workers.results)" = "$(shards_of orders)" ]
}

@test "what the cluster cannot provide is rejected, and few replicas get a warning" {
        run -1 drmqctl topics create wide --replicas 6
        [[ $output == *'needs as many active data nodes, but the cluster has 5'* ]]
        run -1 drmqctl topics create wide --replicas 4 --rack-aware
        [[ $output == *'needs as many racks, but the cluster has 3'* ]]
        run -2 drmqctl topics create wide --replicas 8
        run -2 drmqctl topics create wide --replicas 3 --with orders
        run ! drmqctl topics describe wide
        run ! drmqctl shards alter 2 --replicas 5
        [[ $output == *'keeps that number'* ]]

        run -0 drmqctl topics create lonely --replicas 1 --partitions 5
        [[ $output == *'a partition stops if its node fails'* ]]
        described lonely 'all(.partitions[]; .replicas | length == 1)'
}

@test "topics.replicas applies to topics that are created automatically" {
        drmqctl config set topics.replicas 7
        cluster_until 20 every_node_has 7
        run ! drmq-send automatic one
        [[ $output == *topics.replicas* ]]

        drmqctl config set topics.replicas 1
        cluster_until 20 every_node_has 1
        drmq-send automatic one
        described automatic '.partitions[0] | .shard > 1 and (.replicas | length) == 1'
        drmqctl config unset topics.replicas
}
every_node_has() {
        for node in 1 2 3 4 5; do
                drmqctl -b "$(cluster_address "$node")" config show --json | jq -e --arg n "$1" -s 'any(.key == "topics.replicas" and .value == $n)' || return
        done
}

http_shows_two_in_sync() {
        http GET /topics/web
        replies 200 'all(.partitions[]; .leader != null and (.in_sync | length) == 2)'
}

@test "HTTP creates a rack-aware topic and shows its replicas" {
        http POST /topics/web -d '{"num_partitions":3,"replication_factor":2,"rack_awareness":true}'
        replies 201 '.num_partitions == 3 and .replication_factor == 2 and (.warning | contains("stops"))'
        cluster_until 20 http_shows_two_in_sync
        described web 'all(.partitions[]; .replicas | racks | unique | length == 2)'
        http POST /topics/web4 -d '{"replication_factor":4,"rack_awareness":true}'
        problem 422 racks
}

@test "Kafka clients see the racks and set the replication factor" {
        python <<'EOF'
import sys
from kafka import KafkaAdminClient, errors
from kafka.admin import NewTopic

admin = KafkaAdminClient(bootstrap_servers=sys.argv[1].split(","))
racks = {b["node_id"]: b["rack"] for b in admin.describe_cluster()["brokers"]}
assert racks == {1: "a", 2: "a", 3: "b", 4: "b", 5: "c"}, racks
admin.create_topics([NewTopic("kafka", 1, 3)])
replicas = admin.describe_topics(["orders"])[0]["partitions"][0]["replicas"]
assert sorted(racks[n] for n in replicas) == ["a", "b", "c"], replicas
try:
    admin.create_topics([NewTopic("kafka6", 1, 6)])
    sys.exit("6 replicas were accepted")
except errors.InvalidReplicationFactorError:
    pass
EOF
        cluster_until 20 spans_racks kafka
}

# The racks of the nodes that have sent messages of the topic to a reader.
served_by() { # TOPIC
        local node

        for node in 1 2 3 4 5; do
                if drmqctl -b "$(cluster_address "$node")" metrics | grep -E "^drmq_messages_consumed_total\{topic=\"$1\".* [1-9]" >/dev/null; then
                        echo "${racks[node]}"
                fi
        done
}

# A reader leaves a replica that is slow to respond, so the test allows a second round on a busy machine.
reads_near() { # READER
        local rack topic

        for rack in a b c; do
                topic=near-$((++n_topics))
                drmqctl topics create "$topic" --with orders && drmq-send "$topic" one &&
                        [ "$("$1" "$topic" "$rack")" = one ] && [ "$(served_by "$topic")" = "$rack" ] || return
        done
}
native_reader() { timeout 60 drmq-recv "$1" --rack "$2" -n 1; }
kafka_reader() { timeout 60 kcat -b "$DRMQ_BROKERS" -C -q -t "$1" -c 1 -X "client.rack=$2"; }

@test "readers prefer a replica in their own rack" {
        n_topics=0
        reads_near native_reader || reads_near native_reader
        reads_near kafka_reader || reads_near kafka_reader
        [ "$(native_reader near-1 nowhere)" = one ]
}

@test "the archives of several nodes restore all shards" {
        local node

        for partition in 0 1 2 3 4; do drmq-send lonely --partition "$partition" "$partition"; done
        for node in 1 2 3 4 5; do
                drmq-snapshot create --own-shards -b "$(cluster_address "$node")" --to "$node.tar.zst" || [ $? -eq 7 ]
                drmq-send plain "after $node"
        done
        run -7 drmq-snapshot restore 1.tar.zst --data-dir part
        [[ $output == *'restored empty'* ]]
        run -0 drmq-snapshot restore {1,2,3,4,5}.tar.zst --data-dir all
        [[ $output != *'restored empty'* ]]

        mkdir "$(drmqd_dir restored)"
        mv all "$(drmqd_dir restored)/data"
        start_drmqd_as restored
        export DRMQ_BROKERS=unix:$BATS_FILE_TMPDIR/restored/socket
        [ "$(drmq-recv lonely -e | sort | tr -d '\n')" = 01234 ]
        # Shard 1 is on three nodes, so its last archive has at least two of these.
        [ "$(drmq-recv plain -e | wc -l)" -ge 2 ]
        drmq-send orders restored
        drmqctl topics alter orders --partitions 6
        described orders '.partitions[5].shard | IN(2, 3, 4, 5, 6)'
}

@test "a rack-aware topic stays writable when a whole rack is lost" {
        cluster_until 20 spans_racks orders
        cluster_load_start orders --partition 0
        cluster_wait_acked 100
        cluster_kill 1
        cluster_kill 2
        for partition in 1 2 3 4; do drmq-send orders --partition "$partition" --timeout 60s later; done
        cluster_wait_acked 100
        cluster_load_stop
        timeout 60 drmq-recv orders --partition 0 --read-from leader -e | cmp - <(seq "$(cluster_acked)")

        [ "$(timeout 60 drmq-recv orders --partition 1 --rack a -n 1)" = later ]
        cluster_until 20 described orders 'all(.partitions[]; (.in_sync | racks) == ["b", "c"])'
        drmqctl topics create meanwhile --rack-aware
        drmq-send meanwhile one
}
