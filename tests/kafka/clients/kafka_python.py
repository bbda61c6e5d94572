# SPDX-License-Identifier: Apache-2.0
"""kafka-python for scenario.py. By default its producer does not retry."""
import os
import sys

from kafka import KafkaConsumer, KafkaProducer

role, name = sys.argv[1:]

if role == "produce":
    producer = KafkaProducer(bootstrap_servers=os.environ["KAFKA"])
    for line in sys.stdin.buffer:
        producer.send(name, line.strip()).add_errback(lambda failed, _: os.write(1, failed), line)
    producer.flush()
else:
    for message in KafkaConsumer(name, bootstrap_servers=os.environ["KAFKA"], group_id=name):
        print((message.value or b"").decode(), flush=True)
