# SPDX-License-Identifier: Apache-2.0
"""confluent-kafka for scenario.py. The arguments are the group protocol, the role and the name."""
import os
import signal
import sys

from confluent_kafka import Consumer, Producer

protocol, role, name = sys.argv[1:]
config = {"bootstrap.servers": os.environ["KAFKA"], "enable.metrics.push": False}


def on_delivery(error, _):
    assert error is None, error


if role == "produce":
    producer = Producer(config | {"enable.idempotence": bool(os.environ["IDEMPOTENT"])})
    for line in sys.stdin:
        producer.produce(name, line.strip(), on_delivery=on_delivery)
        producer.poll(0)
    producer.flush()
else:
    signals = []
    signal.signal(signal.SIGTERM, lambda number, _: signals.append(number))
    consumer = Consumer(config | {"group.id": name, "group.protocol": protocol})
    consumer.subscribe([name])
    while not signals:
        message = consumer.poll(0.2)
        if message is not None and message.error():
            print(message.error(), file=sys.stderr)
        elif message is not None:
            print((message.value() or b"").decode(), flush=True)
    consumer.close()
