# SPDX-License-Identifier: Apache-2.0
"""migration.py BROKERS FUNCTION [ARGUMENT]... prepares and loads a Kafka cluster for migrate.bats."""
import itertools
import os
import sys
import time

from confluent_kafka import Consumer, ConsumerGroupTopicPartitions, KafkaException, Producer, TopicPartition
from confluent_kafka import admin as a

SETTINGS = {"bootstrap.servers": sys.argv[1], "enable.metrics.push": False, "log_level": 2}
client = a.AdminClient(SETTINGS)


def results(futures):
    return [future.result() for future in futures.values()]


def acl(user, kind, name, operation, permission=a.AclPermissionType.ALLOW):
    return a.AclBinding(kind, name, a.ResourcePatternType.LITERAL, f"User:{user}", "*", operation, permission)


def add_reader(user, password):
    """Grants exactly the rights that docs/migrating.md lists."""
    for mechanism in a.ScramMechanism.SCRAM_SHA_256, a.ScramMechanism.SCRAM_SHA_512:
        results(client.alter_user_scram_credentials(
            [a.UserScramCredentialUpsertion(user, a.ScramCredentialInfo(mechanism, 4096), password.encode())]))
    results(client.create_acls([acl(user, a.ResourceType.TOPIC, "*", a.AclOperation.READ),
                                acl(user, a.ResourceType.TOPIC, "*", a.AclOperation.DESCRIBE_CONFIGS),
                                acl(user, a.ResourceType.GROUP, "*", a.AclOperation.DESCRIBE)]))


def deny(user, topic, operation):
    rule = acl(user, a.ResourceType.TOPIC, topic, a.AclOperation[operation], a.AclPermissionType.DENY)
    results(client.create_acls([rule]))


def create(topic, partitions, *configs):
    """The partitions are a count, or the replicas of a single one, such as 2:3."""
    placement = (dict(num_partitions=1, replica_assignment=[list(map(int, partitions.split(":")))]) if ":" in partitions
                 else dict(num_partitions=int(partitions), replication_factor=int(os.environ.get("REPLICAS", -1))))
    results(client.create_topics([a.NewTopic(topic, config=dict(c.split("=") for c in configs), **placement)]))


def grow(topic, partitions):
    results(client.create_partitions([a.NewPartitions(topic, int(partitions))]))


def delete(*topics):
    results(client.delete_topics(list(topics)))


def purge(topic, offset):
    results(client.delete_records([TopicPartition(topic, 0, int(offset))]))


def members(group):
    print(len(results(client.describe_consumer_groups([group]))[0].members))


def committed(group):
    offsets = results(client.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)]))[0]
    for p in sorted(offsets.topic_partitions):
        print(p.topic, p.partition, p.offset)


def persist(function):
    while True:
        try:
            return function()
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def load():
    """Until the file "stop" exists, writes to four topics and reads one. Every third transaction aborts."""
    plain = [Producer(SETTINGS | {"enable.idempotence": True, "compression.type": codec})
             for codec in ("none", "gzip", "snappy", "lz4", "zstd")]
    writers = [Producer(SETTINGS | {"transactional.id": f"load-{i}", "transaction.timeout.ms": 240000})
               for i in range(2)]
    consumer = Consumer(SETTINGS | {"group.id": "billing", "auto.offset.reset": "earliest",
                                    "auto.commit.interval.ms": 200})
    consumer.subscribe(["orders"])
    for writer in writers:
        persist(writer.init_transactions)
    for n in itertools.takewhile(lambda _: not os.path.exists("stop"), itertools.count()):
        producer = plain[n % len(plain)]
        for writer in writers:
            writer.begin_transaction()
        for i in range(100):
            producer.produce("orders", f"order {n} {i}" if i else "", key=f"k{i}" if i % 7 else None,
                             headers=[("round", str(n)), ("none", None)], timestamp=1_600_000_000_000 + n)
            producer.produce("users", f"user {n}" if i % 10 else None, key=f"u{(n * 31 + i) % 500}")
            producer.produce("stamped", f"{n} {i}")
            fate = "aborted" if (n + i % 2) % 3 == 0 else "paid"
            writers[i % 2].produce("payments", f"{fate} {n} {i}", key=str(i // 2))
        for p in writers + [producer]:
            p.flush()
        for i, writer in enumerate(writers):
            persist(writer.abort_transaction if (n + i) % 3 == 0 else writer.commit_transaction)
        consumer.consume(70, 0)
        time.sleep(0.05)
    consumer.close()


globals()[sys.argv[2]](*sys.argv[3:])
