# SPDX-License-Identifier: Apache-2.0
"""kafka-python with SCRAM over TLS. It uses version 0 of the handshake."""
import os

from kafka import KafkaAdminClient, KafkaConsumer, KafkaProducer
from kafka.errors import GroupAuthorizationFailedError


def login(user):
    return dict(bootstrap_servers=os.environ["KAFKA"], security_protocol="SASL_SSL", ssl_cafile=os.environ["CA"],
                sasl_mechanism="SCRAM-SHA-512", sasl_plain_username=user, sasl_plain_password="the secret of " + user)


def consume(user, topic, group):
    consumer = KafkaConsumer(topic, group_id=group, auto_offset_reset="earliest", consumer_timeout_ms=60000,
                             **login(user))
    value = next(consumer).value
    consumer.commit()
    consumer.close()
    return value


def groups(user):
    return sorted(name for name, _ in KafkaAdminClient(**login(user)).list_consumer_groups())


KafkaProducer(**login("billing")).send("orders-python", b"hello").get(60)
assert consume("billing", "orders-python", "billing") == b"hello"
assert consume("root", "orders", "spies") == b"first"
assert groups("root") == ["billing", "spies"]
assert groups("billing") == ["billing"]
try:
    consume("billing", "orders", "spies")
    raise AssertionError("it joined a group without the right")
except GroupAuthorizationFailedError:
    pass
