#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# MirrorMaker 2 between Apache Kafka and DRMQ, in both directions at once.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

start_kafka() {
        PYTHONPATH=$root/tests/reference python3 -B "$here/python/kafka_broker.py" "$root/build/kafka" \
                >kafka.out 2>kafka.err 3>&- &
        started+=($!)
        eventually test -s kafka.out
        apache=$(<kafka.out)
}

start_mirror() {
        cat >mirror.properties <<END
clusters=kafka,drmq
kafka.bootstrap.servers=$apache
drmq.bootstrap.servers=$KAFKA
kafka->drmq.enabled=true
drmq->kafka.enabled=true
topics=orders
groups=billing
sync.group.offsets.enabled=true
offset.lag.max=0
plugin.discovery=service_load
$(printf '%s.interval.seconds=2\n' refresh.groups emit.checkpoints sync.group.offsets)
$(printf '%sreplication.factor=-1\n' '' {checkpoints,heartbeats,offset-syncs}.topic. {config,offset,status}.storage.)
$(printf '%senable.metrics.push=false\n' {kafka,drmq}.{,producer.,consumer.,admin.})
END
        start mirror "${jvm[@]}" -cp "$installed/mirror/*" org.apache.kafka.connect.mirror.MirrorMaker mirror.properties
}

# admin ADDRESS EXPRESSION prints the value of a Python expression, which can use confluent-kafka's admin client.
admin() {
        timeout "$limit" "$python" -c 'import sys
from confluent_kafka import *
from confluent_kafka.admin import *
client = AdminClient({"bootstrap.servers": sys.argv[1], "enable.metrics.push": False})
def result(futures): return next(iter(futures.values())).result()
print(eval(sys.argv[2]))' "$@"
}
lag_config() { admin "$1" "result(client.describe_configs([ConfigResource('topic', '$2')]))['min.compaction.lag.ms'].value"; }
end_offset() { kcat -Q -b "$1" -t "$2:0:-1" | awk '{ print $NF }'; }
# Whether the group is at the end of partition 0.
is_at_end() { # ADDRESS TOPIC
        [ "$(admin "$1" "result(client.list_consumer_group_offsets([ConsumerGroupTopicPartitions('billing',
                [TopicPartition('$2', 0)])])).topic_partitions[0].offset")" -eq "$(end_offset "$1" "$2")" ]
}

# Each message with its partition, key, headers and timestamp, without duplicates.
dump() { timeout 60 kcat -C -E -b "$1" -t "$2" -e -q -f '%p %k %s %h %T\n' | sort -u; }
is_mirrored() { # ADDRESS TOPIC FILE
        dump "$1" "$2" | diff - "$3"
}
round() { # FIRST LAST
        for address in "$apache" "$KAFKA"; do
                seq "$1" "$2" | sed "s/.*/&=$address/" |
                        timeout "$limit" kcat -P -E -b "$address" -t orders -K = -H "first=$1" -X enable.idempotence=true
        done
        dump "$apache" orders >from-kafka
        dump "$KAFKA" orders >from-drmq
        [ "$(cat from-kafka from-drmq | wc -l)" = $((2 * $2)) ]
        eventually is_mirrored "$KAFKA" kafka.orders from-kafka
        eventually is_mirrored "$apache" drmq.orders from-drmq
}

@test "MirrorMaker copies messages, topic configs and group offsets both ways while leaders are killed" {
        start_kafka
        for address in "$apache" "$KAFKA"; do
                admin "$address" "result(client.create_topics([NewTopic('orders', 2, config={
                        'cleanup.policy': 'compact', 'min.compaction.lag.ms': '3600000', 'max.message.bytes': '1048588'})]))"
        done
        start_mirror
        round 1 100
        [ "$(lag_config "$KAFKA" kafka.orders)" = 3600000 ]
        [ "$(lag_config "$apache" drmq.orders)" = 3600000 ]
        for address in "$apache" "$KAFKA"; do
                admin "$address" "result(client.alter_consumer_group_offsets([ConsumerGroupTopicPartitions('billing',
                        [TopicPartition('orders', 0, $(end_offset "$address" orders))])]))"
        done
        eventually is_at_end "$KAFKA" kafka.orders
        eventually is_at_end "$apache" drmq.orders

        without_leader kafka.orders round 101 200
        without_leader orders round 201 300
        without_coordinator round 301 400
}
