#!/usr/bin/env bats
# SPDX-License-Identifier: Apache-2.0
#
# Kafka's command-line tools, by their main classes.

load ../lib/drmq
load ../lib/cluster
load ../kafka/scenario
load interop

# tool CLASS ARGUMENT... runs a tool, and leaves its output in the file "printed" with single spaces between words.
# Some tools report a failure only in their output, so every test checks the effect.
tool() {
        # shellcheck disable=SC2046 # several options
        timeout "$limit" "${kafka_java[@]}" "org.apache.kafka.tools.$1" $(tool_options) "${@:2}" >raw
        tr -s ' \t' ' ' <raw | tee printed
}
printed() { grep -qE -- "$1" printed; }

@test "kafka-topics and kafka-configs" {
        tool TopicCommand --create --topic orders --partitions 2 --replication-factor 3 --config retention.ms=3600000
        tool TopicCommand --alter --topic orders --partitions 3
        tool ConfigCommand --alter --topic orders --add-config max.message.bytes=2000 --delete-config retention.ms
        tool ConfigCommand --describe --topic orders
        printed '^ max.message.bytes=2000 '
        run ! printed retention.ms
        tool TopicCommand --describe
        printed '^Topic: orders .* PartitionCount: 3 ReplicationFactor: 3 Configs: .*max.message.bytes=2000'
        printed 'Partition: 2 Leader: [123] Replicas: [123],[123],[123] Isr: [123],[123],[123]'
        tool TopicCommand --delete --topic orders
        run ! drmqctl topics describe orders
}

@test "kafka-get-offsets, kafka-delete-records and kafka-log-dirs" {
        drmqctl topics create orders
        seq 10 | drmq-send orders
        echo '{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "offset": 4}]}' >offsets.json
        tool DeleteRecordsCommand --offset-json-file offsets.json
        printed 'orders-0 low_watermark: 4$'
        topic_has orders seq 5 10
        tool GetOffsetShell --topic orders --time earliest
        printed '^orders:0:4$'
        tool GetOffsetShell --topic orders
        printed '^orders:0:10$'
        tool LogDirsCommand --describe --topic-list orders
        grep '^{' printed | jq -e '[.brokers[].logDirs[].partitions[] | select(.size > 0) | .partition] == ["orders-0", "orders-0", "orders-0"]'
}

@test "kafka-consumer-groups" {
        groups=consumer.group.ConsumerGroupCommand
        drmqctl topics create orders
        seq 10 | drmq-send orders
        drmq-recv orders -g billing --ordered -e
        tool $groups --reset-offsets --group billing --topic orders --shift-by -3 --execute
        tool $groups --describe --all-groups
        printed '^billing orders 0 7 10 3 '
        [ "$(drmq-recv orders -g billing --ordered -e | xargs)" = '8 9 10' ]
        tool $groups --delete --group billing
        run ! drmqctl groups describe billing
}

@test "kafka-share-groups" {
        groups=consumer.group.ShareGroupCommand
        drmqctl topics create jobs
        seq 10 | drmq-send jobs
        drmq-recv jobs -g workers -e
        tool $groups --list
        printed '^workers$'
        tool $groups --reset-offsets --group workers --topic jobs --to-earliest --execute
        tool $groups --describe --group workers
        printed '^workers jobs 0 0 10 ?$'
        [ "$(drmq-recv jobs -g workers -e)" = "$(seq 10)" ]
        tool $groups --delete --group workers
        run ! drmqctl groups describe workers
}

@test "kafka-acls, and kafka-configs for users" {
        tool ConfigCommand --alter --user anna --add-config "SCRAM-SHA-256=[password=$(openssl rand -hex 16)]"
        tool AclCommand --add --allow-principal User:anna --operation Read --topic orders
        drmqctl acl list anna | grep orders
        tool AclCommand --list
        printed 'resourceType=TOPIC, name=orders, patternType=LITERAL'
        printed 'principal=User:anna, host=\*, operation=READ, permissionType=ALLOW'
        tool AclCommand --remove --force --allow-principal User:anna --operation Read --topic orders
        run -0 drmqctl acl list anna
        [[ $output != *orders* ]]
}

# The console producer's own defaults are 3 retries and a timeout of 1.5 s, which do not outlast an election.
@test "the console producer and consumer continue while each node is killed in turn" {
        cat >console <<END
[ "\$1" = consume ] || exec ${kafka_java[*]@Q} org.apache.kafka.tools.ConsoleProducer $(tool_options) --topic "\$2" \
        --message-send-max-retries 1000 --request-timeout-ms 30000
exec ${kafka_java[*]@Q} org.apache.kafka.tools.consumer.ConsoleConsumer $(tool_options) --topic "\$2" --group "\$2"
END
        client_table() { echo console once bash console; }
        run_clients
}
