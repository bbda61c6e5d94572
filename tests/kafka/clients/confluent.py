# SPDX-License-Identifier: Apache-2.0
"""confluent-kafka for scenario.py."""
import os
import sys

from confluent_kafka import Consumer, Producer

role, name = sys.argv[1:]
config = {"bootstrap.servers": os.environ["KAFKA"]}


def on_delivery(error, _):
    assert error is None, error


if role == "produce":
    producer = Producer({**config, **({"enable.idempotence": True} if os.environ["IDEMPOTENT"] else {})})
    for line in sys.stdin:
        producer.produce(name, line.strip(), on_delivery=on_delivery)
        producer.poll(0)
    producer.flush()
else:
    consumer = Consumer({**config, "group.id": name})
    consumer.subscribe([name])
    while True:
        message = consumer.poll()
        if message.error():
            print(message.error(), file=sys.stderr)
        else:
            print((message.value() or b"").decode(), flush=True)
