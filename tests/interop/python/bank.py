# SPDX-License-Identifier: Apache-2.0
"""A worker of bank.bats on librdkafka. The argument is its transactional id. It exits after a fatal error."""
import itertools
import os
import re
import sys
from collections.abc import Callable
from pathlib import Path

from confluent_kafka import Consumer, KafkaException, Message, Producer, TopicPartition

config = {"bootstrap.servers": os.environ["KAFKA"], "enable.metrics.push": False}
guide = (Path(__file__).parents[3] / "docs/kafka.md").read_text()
advice = dict(re.findall(r"Set\s+`([\w.]+)=(\w+)`\s+in\s+a\s+transactional\s+producer", guide))
assert advice, "docs/kafka.md no longer names the setting for a transactional producer"
producer = Producer(config | advice | {"transactional.id": sys.argv[1]})
consumer = Consumer(config | {"group.id": "bank", "enable.auto.commit": False, "auto.offset.reset": "earliest",
                              "session.timeout.ms": 10000, "heartbeat.interval.ms": 1000})
transfers: list[Message] = []


def retry(function: Callable[..., None], *arguments: object) -> None:
    while True:
        try:
            return function(*arguments)
        except KafkaException as e:
            if not e.args[0].retriable():
                raise


def receive() -> None:
    """Collects up to 500 transfers. A rebalance discards them, because their partitions are revoked."""
    while len(transfers) < 500 and ((message := consumer.poll(0 if transfers else 1)) is not None or not transfers):
        if message is not None and message.error():
            print(message.error(), file=sys.stderr)
        elif message is not None:
            transfers.append(message)


def process(commits: bool) -> bool:
    """Returns whether the transaction has committed."""
    ends = {m.partition(): m.offset() + 1 for m in transfers}
    try:
        for transfer in transfers:
            account, amount = map(int, transfer.value().split())
            producer.produce("debits", f"{account} {-amount}", str(account))
            producer.produce("credits", f"{account + 1} {amount}", str(account + 1))
        producer.flush()
        retry(producer.send_offsets_to_transaction, [TopicPartition("transfers", *end) for end in ends.items()],
              consumer.consumer_group_metadata())
        if commits:
            retry(producer.commit_transaction)
        return commits
    except KafkaException as e:
        if not e.args[0].txn_requires_abort():
            raise
        print(e, file=sys.stderr)
        return False


retry(producer.init_transactions)
consumer.subscribe(["transfers"], on_revoke=lambda *_: transfers.clear())
for count in itertools.count(1):
    transfers.clear()
    receive()
    producer.begin_transaction()
    if not process(commits=count % 5 != 0):
        retry(producer.abort_transaction)
        for partition, offset in {m.partition(): m.offset() for m in reversed(transfers)}.items():
            consumer.seek(TopicPartition("transfers", partition, offset))
