# SPDX-License-Identifier: Apache-2.0
"""with_kafka.py ROLE SETTINGS GROUP TOPIC [TARGET]: an idempotent producer, and the consumer that ROLE names."""
import re
import sys
import time
from pathlib import Path

from confluent_kafka import (AcknowledgeType, Consumer, KafkaError, KafkaException, Producer, ShareConsumer,
                             TopicPartition)

from common import report, run

role, path, group, topic, *target = sys.argv[1:]
with open(path) as f:
    settings = dict(line.rstrip("\n").split("=", 1) for line in f) | {"enable.metrics.push": False}
producer = Producer(settings | {"enable.idempotence": True})
# After these errors, no commit can succeed until a poll has joined the group again.
SESSION_ENDED = KafkaError.UNKNOWN_MEMBER_ID, KafkaError.ILLEGAL_GENERATION, KafkaError._ASSIGNMENT_LOST


def send(number):
    producer.produce(topic, str(number), partition=number % 3,
                     on_delivery=lambda error, _: error and report("error", number, error))


def member(**options):
    consumer = Consumer(settings | {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False,
                                    **options})
    consumer.subscribe([topic])
    return consumer


def next_message(consumer):
    while (message := consumer.poll(5)) is None or message.error():
        if message is not None:
            report("error in poll:", message.error())
    return message


def consume():
    consumer = member(**{"group.protocol": role})
    while True:
        message = next_message(consumer)
        report(number := int(message.value()))
        while True:
            try:
                errors = [p.error for p in consumer.commit(message, asynchronous=False) if p.error]
            except KafkaException as error:
                errors = [error.args[0]]
            if not errors:
                break
            report("error", number, "in commit:", *errors)
            if any(error.code() in SESSION_ENDED for error in errors):
                break
            time.sleep(0.5)


def transform():
    """Copies each message in a transaction, and handles errors as librdkafka's manual says."""
    def retry(call, *arguments):
        while True:
            try:
                return call(*arguments)
            except KafkaException as error:
                if not error.args[0].retriable():
                    raise
                report("error in", call.__name__, error)

    guide = (Path(__file__).parents[3] / "docs/production.md").read_text()
    advice = dict(re.findall(r"^([\w.]+)=(.*)", re.search(r"```properties(.*?)```", guide, re.S)[1], re.M))
    consumer, writer = member(), Producer(settings | advice | {"transactional.id": group})
    retry(writer.init_transactions)
    while True:
        message = next_message(consumer)
        number, position = int(message.value()), TopicPartition(topic, message.partition(), message.offset() + 1)
        while True:
            try:
                writer.begin_transaction()
                writer.produce(target[0], str(number), partition=number % 3)
                writer.produce(target[0], f"{number}.copy", partition=(number + 1) % 3)
                retry(writer.send_offsets_to_transaction, [position], consumer.consumer_group_metadata())
                retry(writer.commit_transaction)
                break
            except KafkaException as error:
                if not error.args[0].txn_requires_abort():
                    raise
                report("error", number, error)
                retry(writer.abort_transaction)


def share():
    consumer = ShareConsumer(settings | {"group.id": group, "share.acknowledgement.mode": "explicit"})
    consumer.subscribe([topic])
    while True:
        try:
            messages = list(consumer.poll(5))
        except KafkaException as error:
            report("error in poll:", error)
            continue
        for message in messages:
            if message.error():
                report("error in poll:", message.error())
            else:
                report(int(message.value()), message.delivery_count())
        time.sleep(0.8 * bool(messages))  # the work
        for message in messages:
            consumer.acknowledge(message, AcknowledgeType.ACCEPT)
        for error in filter(None, consumer.commit_sync().values()):
            report("error in commit:", error)


consumers = {"produce": [], "classic": [consume], "consumer": [consume], "transform": [transform], "share": [share]}
run(send, lambda: producer.poll(5), *consumers[role])
