# SPDX-License-Identifier: Apache-2.0
"""Checks that Kafka's configs for remote storage and the local retention are the same setting."""

import json
import os
import subprocess

from confluent_kafka import KafkaError, KafkaException
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic

ENABLE, LOCAL = "remote.storage.enable", "local.retention.ms"
FOREVER = 2**63 - 1
admin = AdminClient({"bootstrap.servers": os.environ["DRMQ_BROKERS"]})


def wait(futures):
    return next(iter(futures.values())).result(30)


def native():
    output = subprocess.check_output(["drmqctl", "topics", "describe", "kafka", "--json"])
    return json.loads(output)["local_retention_ms"]


def described():
    configs = wait(admin.describe_configs([ConfigResource("topic", "kafka")]))
    return configs[ENABLE].value, configs[LOCAL].value


def alter(configs):
    wait(admin.alter_configs([ConfigResource("topic", "kafka", set_config=configs)]))


wait(admin.create_topics([NewTopic("kafka", 1, config={ENABLE: "true", LOCAL: "5000"})]))
assert (native(), described()) == (5000, ("true", "5000"))

for configs, setting, shown in [
    ({ENABLE: "true"}, FOREVER, ("true", "-2")),
    ({LOCAL: "7000"}, None, ("false", "7000")),
    ({ENABLE: "false"}, None, ("false", "-2")),
]:
    alter(configs)
    assert (native(), described()) == (setting, shown), configs

subprocess.check_call(["drmqctl", "topics", "alter", "kafka", "--local-retention", "1h"])
assert described() == ("true", "3600000")

for enable, name, value, reason in [
    ("true", "cleanup.policy", "compact", "compaction does not reach"),
    ("true", "local.retention.bytes", "1000", "use local.retention.ms"),
    ("true", "remote.log.delete.on.disable", "true", "is not supported"),
    ("false", "remote.log.delete.on.disable", "true", "is not supported"),
]:
    try:
        alter({ENABLE: enable, name: value})
        raise AssertionError(f"{name} was accepted")
    except KafkaException as e:
        assert e.args[0].code() == KafkaError.INVALID_CONFIG and reason in e.args[0].str(), e
