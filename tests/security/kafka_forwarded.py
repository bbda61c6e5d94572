# SPDX-License-Identifier: Apache-2.0
"""Committed offsets of a restricted user, while the coordinator does not lead the data shard."""
import os

from kafka import KafkaAdminClient, KafkaConsumer, OffsetAndMetadata, TopicPartition
from kafka.errors import GroupAuthorizationFailedError, TopicAuthorizationFailedError

ORDERS, SECRETS = TopicPartition("orders", 0), TopicPartition("secrets", 0)


def login(user):
    return dict(bootstrap_servers=os.environ["KAFKA"], security_protocol="SASL_PLAINTEXT", api_version=(2, 0, 0),
                sasl_mechanism="SCRAM-SHA-256", sasl_plain_username=user, sasl_plain_password="the secret of " + user)


def commit(user, group, partition, offset):
    consumer = KafkaConsumer(group_id=group, enable_auto_commit=False, **login(user))
    try:
        consumer.commit({partition: OffsetAndMetadata(offset, "")})
    finally:
        consumer.close()


def is_denied(error, *arguments):
    try:
        commit(*arguments)
    except error:
        return True
    return False


def offsets(admin, group):
    return {partition: found.offset for partition, found in admin.list_consumer_group_offsets(group).items()}


commit("billing", "billing", ORDERS, 1)
commit("root", "billing", SECRETS, 1)
commit("root", "spies", ORDERS, 1)
assert is_denied(TopicAuthorizationFailedError, "billing", "billing", SECRETS, 0)
assert is_denied(GroupAuthorizationFailedError, "billing", "spies", ORDERS, 0)

root, billing = KafkaAdminClient(**login("root")), KafkaAdminClient(**login("billing"))
assert offsets(root, "billing") == {ORDERS: 1, SECRETS: 1}
assert offsets(billing, "billing") == {ORDERS: 1}
assert {name for name, _ in root.list_consumer_groups()} == {"billing", "spies"}
assert {name for name, _ in billing.list_consumer_groups()} == {"billing"}
