#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
# shellcheck disable=SC2154 # the helpers set the variables
#
# drmq-mirror from Kafka 2.1 and 2.8 with ZooKeeper. They fetch by name, and can still store old message formats.

load ../lib/drmq
load ../lib/cluster
load ../lib/tls
load ../kafka/scenario
load interop

admin() { REPLICAS=1 timeout "$limit" "$python" "$here/python/migration.py" "$plain" "$@"; }
dump() { timeout "$limit" kcat -C -E -e -q -b "$1" -t "$2" -X isolation.level=read_committed -f '%p %o %T %k %s %h\n' | sort; }
is_equal() { dump "$plain" "$1" >kafka.dump && [ -s kafka.dump ] && dump "$KAFKA" "$1" | diff kafka.dump -; }
is_stopped() { drmqctl mirrors list --json | jq -es "any(.topic == \"$1\" and .state == \"stopped\" and (.problem | test(\"$2\")))"; }
has_offsets() { plain=$KAFKA admin committed "$1" | grep orders; }

# The certificate is for another host.
start_old_kafka() { # JARS [PROPERTY]...
        local ports

        mapfile -t ports < <(cluster_ports 3)
        plain=127.0.0.1:${ports[0]} secure=127.0.0.1:${ports[1]}
        tls_ca ca
        tls_certificate node DNS:elsewhere.invalid
        openssl pkcs12 -export -in "$tls/node.pem" -inkey "$tls/node.key" -passout pass:changeit -out node.p12
        printf '%s\n' "dataDir=$PWD/zookeeper" "clientPort=${ports[2]}" clientPortAddress=127.0.0.1 admin.enableServer=false >zookeeper.properties
        printf '%s\n' "zookeeper.connect=127.0.0.1:${ports[2]}" zookeeper.connection.timeout.ms=120000 "log.dirs=$PWD/kafka" \
                "listeners=PLAINTEXT://$plain,SSL://$secure" auto.create.topics.enable=false log.cleaner.dedupe.buffer.size=8000000 \
                ssl.keystore.{type=PKCS12,location=node.p12,password=changeit} transaction.state.log.min.isr=1 \
                {offsets.topic,transaction.state.log}.{replication.factor,num.partitions}=1 group.initial.rebalance.delay.ms=0 \
                "${@:2}" >kafka.properties
        start zookeeper "${jvm[@]}" -cp "$installed/old-kafka/*" org.apache.zookeeper.server.ZooKeeperServerMain zookeeper.properties
        start kafka "${jvm[@]}" -cp "$installed/$1/*" kafka.Kafka kafka.properties
        eventually admin create orders 2
}

@test "Kafka 2.8 is mirrored, and an old message format, a recreated topic or a wrong host name is an error" {
        start_old_kafka old-kafka
        for topic in users payments stamped recreated; do admin create "$topic" 1; done
        admin create ancient 1 message.format.version=0.10.2
        for topic in ancient recreated; do seq 10 | kcat -P -b "$plain" -t "$topic"; done
        printf '%s\n' security.protocol=SSL "ssl.ca.location=$tls/ca.pem" >client.properties
        run -6 drmq-mirror --from "$secure" -F client.properties --topics '*' --groups '!*' -e
        [[ $output == *'not valid for host 127.0.0.1'* ]]

        echo ssl.endpoint.identification.algorithm= >>client.properties
        start mirror drmq-mirror --from "$secure" -F client.properties --topics '*' --groups '*'
        start load "$python" "$here/python/migration.py" "$plain" load
        eventually has_offsets billing
        touch stop
        wait "${programs[load]}"
        unset 'programs[load]'
        for topic in orders payments recreated; do eventually is_equal "$topic"; done
        eventually is_stopped ancient 'before Kafka 0.11'

        kill -STOP "${programs[mirror]}"
        admin delete recreated
        eventually admin create recreated 1
        seq 30 | kcat -P -b "$plain" -t recreated
        kill -CONT "${programs[mirror]}"
        eventually is_stopped recreated 'created again|deleted it'
        drmq-recv recreated -e | diff - <(seq 10)
}

has_id() { drmqctl mirrors list --json | jq -es "any(.topic == \"$1\" and .source_topic_id != \"none\")"; }

@test "Kafka 2.1 is mirrored with a login, also through the upgrade that gives its topics ids" {
        local module=org.apache.kafka.common.security.plain.PlainLoginModule

        start_old_kafka oldest-kafka listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SSL:SASL_PLAINTEXT sasl.enabled.mechanisms=PLAIN \
                "listener.name.ssl.plain.sasl.jaas.config=$module required user_mirror=\"secret\";" zookeeper.session.timeout.ms=60000
        printf '%s\n' security.protocol=SASL_PLAINTEXT sasl.{mechanism=PLAIN,username=mirror,password=secret} >client.properties
        admin create recreated 1
        admin create resting 1 retention.ms=259200000
        for topic in orders recreated resting; do seq 10 | kcat -P -b "$plain" -t "$topic" -z zstd -H h=1; done
        timeout "$limit" kcat -b "$plain" -G billing -X auto.offset.reset=earliest -e orders
        drmq-mirror --from "$secure" -F client.properties --topics resting --groups '!*' -e
        drmqctl topics describe resting --table | grep -i retention | grep -q 3d
        start mirror drmq-mirror --from "$secure" -F client.properties --topics orders,recreated --groups '*'
        for topic in orders recreated; do eventually is_equal "$topic"; done
        eventually has_offsets billing

        # An earlier pause must not hide the next one.
        kill -STOP "${programs[mirror]}"
        let_time_pass 3 'the mirror is paused for long enough to notice'
        kill -CONT "${programs[mirror]}"
        let_time_pass 0.1 'the mirror runs only briefly between its pauses'
        kill -STOP "${programs[mirror]}"
        admin delete recreated
        eventually admin create recreated 1
        seq 30 | kcat -P -b "$plain" -t recreated
        kill -CONT "${programs[mirror]}"
        eventually is_stopped recreated 'different messages|deleted it'
        drmq-recv recreated -e | diff - <(seq 10)

        stop kafka
        start kafka "${jvm[@]}" -cp "$installed/old-kafka/*" kafka.Kafka kafka.properties
        eventually admin create upgraded 1
        for topic in orders resting; do seq 5 | kcat -P -b "$plain" -t "$topic"; done
        drmq-mirror --from "$plain" --topics resting --groups '!*' -e
        for topic in orders resting; do eventually is_equal "$topic"; done
        for topic in orders resting; do eventually has_id "$topic"; done
        drmqctl mirrors promote orders
}
