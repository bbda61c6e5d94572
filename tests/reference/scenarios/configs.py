# SPDX-License-Identifier: Apache-2.0
"""The configs of topics, brokers and groups, and their effects."""
import time

from common import batch, fetch, list_offsets, produce

TOPIC, BROKER, GROUP = 2, 4, 32
SET, DELETE, APPEND, SUBTRACT = range(4)
# Valid values first.
VALUES = {
    "cleanup.policy": ["compact", "compact,delete", "bad"],
    "compression.type": ["producer", "lz4", "bad"],
    "compression.gzip.level": ["5", "99"],
    "delete.retention.ms": ["1000", "-2"],
    "file.delete.delay.ms": ["5", "-1"],
    "flush.messages": ["1", "0"],
    "index.interval.bytes": ["8192", "x"],
    "max.compaction.lag.ms": ["86400000", "0"],
    "max.message.bytes": ["1000", "1048588", "-1"],
    "message.timestamp.after.max.ms": ["1000", "-1"],
    "message.timestamp.before.max.ms": ["1000", "-1"],
    "message.timestamp.type": ["LogAppendTime", "CreateTime", "logappendtime"],
    "min.cleanable.dirty.ratio": ["0.1", "2"],
    "min.compaction.lag.ms": ["1000", "-1"],
    "min.insync.replicas": ["1", "0"],
    "preallocate": ["true", "yes"],
    "remote.storage.enable": ["false", "true"],
    "retention.bytes": ["-1", "1000000", "1.5"],
    "retention.ms": ["-1", "86400000", " 5000 ", "-2", ""],
    "segment.bytes": ["1048576", "5"],
    "segment.ms": ["600000", "0"],
    "unclean.leader.election.enable": ["false"],
    "no.such.config": ["1"],
}


def describe(s, case, kind, name, keys=None, **values):
    s.call("DescribeConfigs", case, **values,
           Resources=[dict(ResourceType=kind, ResourceName=name, ConfigurationKeys=keys)])


def change(s, case, kind, name, *changes, **values):
    response = s.call("IncrementalAlterConfigs", case, **values, Resources=[dict(
        ResourceType=kind, ResourceName=name,
        Configs=[dict(Name=key, ConfigOperation=operation, Value=value) for key, operation, value in changes])])
    return response["Responses"][0]["ErrorCode"] == 0


def replace(s, case, name, configs, **values):
    s.call("AlterConfigs", case, **values, Resources=[dict(
        ResourceType=TOPIC, ResourceName=name, Configs=[dict(Name=k, Value=v) for k, v in configs.items()])])


def compare_topic_configs(s):
    topic = s.topic("t")
    describe(s, "defaults", TOPIC, topic, version=4)
    describe(s, "synonyms", TOPIC, topic, ["cleanup.policy"], IncludeSynonyms=True)
    describe(s, "unknown key", TOPIC, topic, ["no.such.config"])
    describe(s, "missing topic", TOPIC, s.name("missing"))
    describe(s, "bad name", TOPIC, "bad name")
    describe(s, "unknown resource type", 1, topic)
    for key, values in VALUES.items():
        for value in values:
            if change(s, f"{key}={value}", TOPIC, topic, (key, SET, value)):
                describe(s, f"{key}={value}", TOPIC, topic, [key])
        change(s, f"delete {key}", TOPIC, topic, (key, DELETE, None))
    for key, value in ("delete.retention.ms", "-1"), ("min.insync.replicas", "2"), \
            ("unclean.leader.election.enable", "true"):
        change(s, f"{key}={value}", TOPIC, topic, (key, SET, value), ValidateOnly=True)

    policy, retention = "cleanup.policy", "retention.ms"
    for case, changes in {
        "append": [(policy, APPEND, "compact")], "append again": [(policy, APPEND, "compact")],
        "subtract": [(policy, SUBTRACT, "delete")], "append to a number": [(retention, APPEND, "1")],
        "null": [(retention, SET, None)], "twice": [(retention, SET, "1"), (retention, SET, "2")],
        "unknown operation": [(retention, 9, "1")], "nothing": [],
        "crossed lags": [("min.compaction.lag.ms", SET, "9"), ("max.compaction.lag.ms", SET, "8")],
    }.items():
        change(s, case, TOPIC, topic, *changes)
        describe(s, case, TOPIC, topic, [policy])
    change(s, "only validate", TOPIC, topic, (policy, SET, "delete"), ValidateOnly=True)
    change(s, "missing topic", TOPIC, s.name("missing"), (retention, SET, "1"))
    describe(s, "only validated", TOPIC, topic, [policy])

    for version in s.versions["AlterConfigs"]:
        replace(s, "valid", topic, {retention: "86400000", "segment.ms": "1000"}, version=version)
    replace(s, "bad value", topic, {retention: "x"})
    replace(s, "null", topic, {retention: None}, ValidateOnly=True)
    replace(s, "missing topic", s.name("missing"), {})
    describe(s, "replaced", TOPIC, topic, [retention, "segment.ms"])
    s.call("CreateTopics", "bad config", Topics=[dict(Name=s.name("bad"), NumPartitions=1, ReplicationFactor=1,
                                                      Configs=[dict(Name=retention, Value="x")])])


def compare_config_effects(s):
    now, hour = int(time.time() * 1000), 3_600_000
    small = s.topic("small", max_message_bytes=200)
    for size in 100, 200:
        produce(s, f"{size} bytes", small, batch([bytes(size)]))
    produce(s, "small once compressed", small, batch([bytes(5000)], codec=1))

    bounded = s.topic("bounded", message_timestamp_before_max_ms=hour, message_timestamp_after_max_ms=hour)
    for codec in 0, 1:
        for case, offset in ("in bounds", 0), ("too old", -2 * hour), ("too new", 2 * hour):
            data = batch([bytes(99)] * 2, times=[now, now + offset], codec=codec)
            produce(s, f"{case}, codec {codec}", bounded, data)
    produce(s, "far in the future", s.topic("default"), batch([b"a"], times=[now + 48 * hour]))

    appended = s.topic("appended", message_timestamp_type="LogAppendTime")
    for codec in 0, 1:
        produce(s, "LogAppendTime", appended, batch([bytes(99)] * 2, codec=codec))
    fetch(s, "LogAppendTime", appended, 0)
    list_offsets(s, "LogAppendTime", appended, now - hour)


def compare_broker_configs(s):
    keys = ["auto.create.topics.enable", "num.partitions", "message.max.bytes", "offsets.retention.minutes",
            "transaction.max.timeout.ms", "transactional.id.expiration.ms"]
    describe(s, "some", BROKER, "1", keys)
    for name in "", "2", "x":
        describe(s, f"broker {name!r}", BROKER, name, keys)
    change(s, "broker", BROKER, "1", ("log.cleaner.threads", SET, "1"), ValidateOnly=True)


def compare_group_configs(s):
    group = s.name("g")
    describe(s, "group defaults", GROUP, group)
    for key, values in {
        "share.auto.offset.reset": ["earliest", "latest", "bad"],
        "share.record.lock.duration.ms": ["20000", "x"],
        "share.delivery.count.limit": ["3", "0"],
        "share.isolation.level": ["read_committed", "bad"],
        "consumer.session.timeout.ms": ["50000", "-1"],
        "consumer.heartbeat.interval.ms": ["6000", "0"],
        "no.such.config": ["1"],
    }.items():
        for value in values:
            if change(s, f"group {key}={value}", GROUP, group, (key, SET, value)):
                describe(s, f"group {key}={value}", GROUP, group, [key])
    change(s, "group without a name", GROUP, "", ("share.auto.offset.reset", SET, "latest"))
    s.topic("t")
    for kinds in [GROUP], [TOPIC], [BROKER], [1]:
        s.call("ListConfigResources", f"types {kinds}", since=1, ResourceTypes=kinds)
