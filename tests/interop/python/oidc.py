# SPDX-License-Identifier: Apache-2.0
"""oidc.py SECONDS: as the provider's client "python", writes to "ticks" that long, and reads it in a group."""
import os
import sys
import time

from confluent_kafka import Consumer, KafkaError, Producer

errors: list[KafkaError] = []
config = {"bootstrap.servers": os.environ["KAFKA"], "enable.metrics.push": False, "error_cb": errors.append,
          "security.protocol": "SASL_PLAINTEXT", "sasl.mechanism": "OAUTHBEARER", "sasl.oauthbearer.method": "oidc",
          "sasl.oauthbearer.token.endpoint.url": os.environ["ISSUER"] + "/token",
          "sasl.oauthbearer.client.id": "python", "sasl.oauthbearer.client.secret": "secret-of-python"}
producer = Producer(config)
consumer = Consumer({**config, "group.id": "readers", "auto.offset.reset": "earliest"})
assignments: list[object] = []
consumer.subscribe(["ticks"], on_assign=lambda _, partitions: assignments.append(partitions))

for i in range(1, 5 * int(sys.argv[1]) + 1):
    value = f"python {i}".encode()
    producer.produce("ticks", value)
    assert producer.flush(60) == 0
    while consumer.poll(60).value() != value:
        pass
    time.sleep(0.2)
consumer.close()
assert not errors and len(assignments) == 1, (errors, assignments)
