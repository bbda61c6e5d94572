# SPDX-License-Identifier: Apache-2.0
"""The cases of admin.bats."""
import json
import os
import subprocess

import confluent_kafka.admin
import kafka.admin

import group_wire
from batches import batch, fetch, produce, produce_request
from group_wire import Connection, until

TOPIC, BROKER = 2, 4
SET, DELETE, APPEND, SUBTRACT = range(4)
ADDRESSES = os.environ["KAFKA"].split(",")
CONFIG = ["name:S", "value:S", "read_only:b", "source:b", "sensitive:b"]
ALTERED = ["throttle:i", ("results", ["error:h", "message:S", "type:b", "name:S"])]
group_wire.APIS.update({
    "create_topics": (19, 7, [("topics", ["name:S", "partitions:i", "replicas:h", ("assigned", ["index:i", "nodes:[i"]),
                                          ("configs", ["name:S", "value:S"])]), "timeout:i", "validate:b"],
                      ["throttle:i", ("topics", ["name:S", "id:U", "error:h", "message:S", "partitions:i",
                                                 "replicas:h", ("configs", CONFIG)])]),
    "delete_topics": (20, 6, [("topics", ["name:S", "id:U"]), "timeout:i"],
                      ["throttle:i", ("topics", ["name:S", "id:U", "error:h", "message:S"])]),
    "delete_records": (21, 2, [("topics", ["name:S", ("partitions", ["index:i", "offset:q"])]), "timeout:i"],
                       ["throttle:i", ("topics", ["name:S", ("partitions", ["index:i", "first:q", "error:h"])])]),
    "configs": (32, 4, [("resources", ["type:b", "name:S", "keys:[S"]), "synonyms:b", "documentation:b"],
                ["throttle:i", ("results", ["error:h", "message:S", "type:b", "name:S", (
                    "configs", CONFIG + ["synonyms:[b", "type:b", "doc:S"])])]),
    "extend": (37, 3, [("topics", ["name:S", "count:i", ("assigned", ["nodes:[i"])]), "timeout:i", "validate:b"],
               ["throttle:i", ("topics", ["name:S", "error:h", "message:S"])]),
    "alter": (44, 1, [("resources", ["type:b", "name:S", ("configs", ["name:S", "operation:b", "value:S"])]),
                      "validate:b"], ALTERED),
    "cluster": (60, 1, ["operations:b", "type:b"],
                ["throttle:i", "error:h", "message:S", "type:b", "id:S", "controller:i",
                 ("nodes", ["id:i", "host:S", "port:i", "rack:S"]), "operations:i"]),
    "cluster_v2": (60, 2, ["operations:b", "type:b", "fenced:b"],
                   ["throttle:i", "error:h", "message:S", "type:b", "id:S", "controller:i",
                    ("nodes", ["id:i", "host:S", "port:i", "rack:S", "fenced:b"]), "operations:i"]),
})


def drmqctl(*arguments):
    return subprocess.run(["drmqctl", *arguments], check=True, capture_output=True, text=True).stdout


def new_topic(name, partitions=-1, replicas=-1, configs=None, assigned=()):
    return dict(name=name, partitions=partitions, replicas=replicas, assigned=assigned,
                configs=[dict(name=k, value=v) for k, v in (configs or {}).items()])


def metadata(c, name):
    return c.ask("metadata", topics=[dict(name=name)]).topics[0]


def describe(c, name, kind=TOPIC, keys=None):
    result = c.ask("configs", resources=[dict(type=kind, name=name, keys=keys)]).results[0]
    return result.error or {x.name: x.value for x in result.configs}


def alter(c, name, *changes, kind=TOPIC, validate=False):
    configs = [dict(name=key, operation=operation, value=value) for key, operation, value in changes]
    return c.ask("alter", resources=[dict(type=kind, name=name, configs=configs)], validate=validate).results[0].error


def rejections_change_nothing():
    """In each request, only the last part is wrong."""
    c, name, group = Connection(), "whole", 32
    drmqctl("topics", "create", name, "--partitions", "2")
    drmqctl("users", "add", name, "--no-password")
    group_wire.APIS["quotas"] = (49, 1, [("entries", [("entity", ["type:S", "name:S"]),
                                                      ("values", ["key:S", "value:d", "remove:b"])]), "validate:b"],
                                 ["throttle:i", ("entries", ["error:h", "message:S", ("e", ["type:S", "name:S"])])])
    rates = [dict(key="producer_byte_rate", value=1e6), dict(key="consumer_byte_rate", value=-1)]

    def state():
        return (describe(c, name), describe(c, name, group), len(metadata(c, name).partitions),
                metadata(c, name + "-new").error, drmqctl("quota", "list"))

    before = state()
    for i, request in enumerate([
        lambda: alter(c, name, ("retention.ms", SET, "60000"), ("retention.bytes", SET, "many")),
        lambda: alter(c, name, ("share.auto.offset.reset", SET, "earliest"), ("unknown", SET, "1"), kind=group),
        lambda: c.ask("create_topics", topics=[
            new_topic(name + "-new", configs={"retention.ms": "soon"})]).topics[0].error,
        lambda: c.ask("extend", topics=[
            dict(name=name, count=4, assigned=[dict(nodes=[1, 2, 3]), dict(nodes=[1, 2, 9])])]).topics[0].error,
        lambda: c.ask("quotas", entries=[dict(entity=[dict(type="user", name=name)], values=rates)]).entries[0].error,
    ]):
        assert request() != 0 and state() == before, i


def confluent_client():
    api = confluent_kafka.admin
    client = api.AdminClient({"bootstrap.servers": ADDRESSES[2]})

    def only(futures):
        try:
            return next(iter(futures.values())).result(30)
        except confluent_kafka.KafkaException as e:
            return e.args[0].name()

    def described(kind, name):
        return only(client.describe_configs([api.ConfigResource(kind, name)]))

    topic = api.NewTopic("confluent", 3, 3, config={"retention.ms": "60000", "retention.bytes": "1000000"})
    assert only(client.create_topics([topic])) is None
    assert only(client.create_topics([topic])) == "TOPIC_ALREADY_EXISTS"
    assert only(client.create_partitions([api.NewPartitions("confluent", 5)])) is None
    assert only(client.create_partitions([api.NewPartitions("confluent", 5)])) == "INVALID_PARTITIONS"
    assert len(client.list_topics("confluent", 30).topics["confluent"].partitions) == 5
    entry = described("topic", "confluent")["retention.ms"]
    assert (entry.value, entry.is_default) == ("60000", False)

    # AlterConfigs resets what it does not name.
    resource = api.ConfigResource("topic", "confluent", {"retention.bytes": "5000000"})
    assert only(client.alter_configs([resource])) is None
    entries = described("topic", "confluent")
    assert (entries["retention.ms"].value, entries["retention.ms"].is_default) == ("-1", True)
    assert entries["retention.bytes"].value == "5000000"
    for node in "123":
        assert described("broker", node)["broker.id"].value == node
    assert only(client.delete_topics(["confluent"])) is None
    assert only(client.delete_topics(["confluent"])) == "UNKNOWN_TOPIC_OR_PART"
    assert described("topic", "confluent") == "UNKNOWN_TOPIC_OR_PART"


def python_client():
    api = kafka.admin
    client = api.KafkaAdminClient(bootstrap_servers=ADDRESSES[1])

    def described(kind, name):
        return {x[0]: x[1] for x in client.describe_configs([api.ConfigResource(kind, name)])[0].resources[0][4]}

    client.create_topics([api.NewTopic("python", 1, 1, topic_configs={"cleanup.policy": "compact"})])
    client.create_partitions({"python": api.NewPartitions(4)})
    assert len(client.describe_topics(["python"])[0]["partitions"]) == 4
    configs = described("topic", "python")
    assert configs["cleanup.policy"] == "compact"
    # A tool may send back all that it was told.
    configs["delete.retention.ms"] = "5000"
    assert client.alter_configs([api.ConfigResource("topic", "python", configs)]).resources[0][0] == 0
    assert described("topic", "python") == configs
    assert described("broker", "3")["num.partitions"] == "2"
    assert len(client.describe_cluster()["brokers"]) == 3
    # Results are deleted with their topic, whether or not the request names them.
    names = ["python", "drmq-results.python", "drmq-steps.python", "queue", "drmq-results.queue",
             "drmq-results.drmq-steps.python"]
    client.create_topics([api.NewTopic(name, 1, 1) for name in names[1:]])
    client.delete_topics(names[:4])
    assert not set(names) & set(client.list_topics())


def any_node():
    nodes = [Connection(address) for address in ADDRESSES]
    for i, c in enumerate(nodes):
        other, name = nodes[i - 1], f"any-{i}"
        made = c.ask("create_topics", topics=[new_topic(name, configs={"retention.ms": "90000"})]).topics[0]
        assert (made.error, made.partitions, made.replicas) == (0, 2, 3), made
        assert {x.name: x.value for x in made.configs} == describe(other, name)
        assert sorted(produce(node, name, batch([b"x"])) for node in nodes) == [(0, 0), (6, -1), (6, -1)]

        assert c.ask("extend", topics=[dict(name=name, count=9)], validate=True).topics[0].error == 0
        assert c.ask("extend", topics=[dict(name=name, count=4, assigned=[dict(nodes=[1])])]).topics[0].error == 39
        assert c.ask("extend", topics=[dict(name=name, count=3)]).topics[0].error == 0
        assert len(metadata(other, name).partitions) == 3
        assert alter(c, name, ("retention.ms", SET, "70000")) == 0
        assert describe(other, name, keys=["retention.ms", "unknown"]) == {"retention.ms": "70000"}

        gone = c.ask("delete_topics", topics=[dict(id=made.id), dict(id=b"x" * 16), dict(name="absent")]).topics
        assert [(t.name, t.error) for t in gone] == [(name, 0), (None, 100), ("absent", 3)]
        assert metadata(other, name).error == 3


def assignments() -> None:
    c = Connection(ADDRESSES[1])

    def create(name: str, *rows: list[int], **options: object) -> int:
        assigned = [dict(index=i, nodes=nodes) for i, nodes in enumerate(rows)]
        return c.ask("create_topics", topics=[new_topic(name, assigned=assigned[::-1], **options)]).topics[0].error

    def extend(name: str, count: int, *rows: list[int]) -> tuple[int, str]:
        t = c.ask("extend", topics=[dict(name=name, count=count, assigned=[dict(nodes=n) for n in rows])]).topics[0]
        return t.error, t.message

    def replicas(name: str) -> list[list[int]]:
        return [p.a for p in metadata(c, name).partitions]

    # An end-to-end probe, such as kminion's, wants one partition on each node.
    assert create("probe", [3], [1], configs={"segment.ms": "43200000", "min.insync.replicas": "1"}) == 0
    assert extend("probe", 4, [2], [3]) == (0, None)
    assert replicas("probe") == [[3], [1], [2], [3]]
    for i, (node,) in enumerate(replicas("probe")):
        leader = Connection(ADDRESSES[node - 1])
        until(lambda: leader.call(produce_request("probe", {i: batch([b"ping"])})).topics[0][1][0][1] == 0)
        assert [r.value for r in fetch(leader, "probe", {i: 0})[i].records] == [b"ping"]

    assert create("pairs", [2, 1], [1, 2], [3, 2]) == 0
    assert replicas("pairs") == [[2, 1], [1, 2], [3, 2]]
    assert create("uneven", [1, 2], [3]) == create("repeated", [1, 1]) == 39

    drmqctl("topics", "create", "default")
    assert extend("default", 3, [3, 1, 2]) == (0, None)
    for error, message in extend("default", 4, [1, 2]), extend("pairs", 4, [1]):
        assert error == 39 and "drmqctl shards" in message, message


def probe(*factors: str) -> None:
    """Like kminion, which reassigns partitions unless each node is the preferred leader of one."""
    c = Connection()
    nodes = {n.id: f"{n.host}:{n.port}" for n in c.ask("metadata", topics=[]).nodes}
    for factor in map(int, factors):
        name = f"end-to-end-{factor}"
        settings = {"cleanup.policy": "delete", "segment.ms": "43200000", "retention.ms": "86400000",
                    "min.insync.replicas": "2" if factor >= 3 else "1"}
        assert metadata(c, name).error == 3
        assert c.ask("create_topics", topics=[new_topic(name, len(nodes), factor, settings)]).topics[0].error == 0
        partitions = metadata(c, name).partitions
        assert {(p.a[0], len(p.a)) for p in partitions} == {(node, factor) for node in nodes}, partitions

        def is_sent(i: int) -> bool:
            address = nodes.get(metadata(c, name).partitions[i].leader)
            return Connection(address).call(produce_request(name, {i: batch([b"ping"])})).topics[0][1][0][1] == 0

        for p in partitions:
            until(lambda: is_sent(p.index))
        consumer = confluent_kafka.Consumer({"bootstrap.servers": ADDRESSES[0], "group.id": name,
                                             "auto.offset.reset": "earliest", "enable.auto.commit": False})
        consumer.subscribe([name])
        assert [m.value() for m in consumer.consume(len(nodes), 60)] == [b"ping"] * len(nodes)
        assert not any(p.error for p in consumer.commit(asynchronous=False))
        consumer.close()


def create_errors():
    c = Connection()
    cases = [
        (0, new_topic("first")),
        (17, new_topic("a b")),
        (37, new_topic("none", 0)),
        (37, new_topic("many", 10001)),
        (38, new_topic("four", replicas=4)),
        (38, new_topic("zero", replicas=0)),
        (39, new_topic("placed", assigned=[dict(index=0, nodes=[9])])),
        (17, new_topic("__consumer_offsets")),
        (42, new_topic("twice")),
        (0, new_topic("tuned", configs={"segment.bytes": "1000000", "min.insync.replicas": "2"})),
    ] + [(40, new_topic(f"config-{i}", configs=configs)) for i, configs in enumerate([
        {"unknown": "1"}, {"retention.ms": "soon"}, {"retention.ms": "-2"}, {"cleanup.policy": "shred"},
        {"message.timestamp.type": "logappendtime"}, {"min.insync.replicas": "3"}, {"max.message.bytes": "2147483648"},
        {"min.compaction.lag.ms": "1000", "max.compaction.lag.ms": "999"}, {"cleanup.policy": "acked,delete"},
        {"remote.storage.enable": "true"}, {"preallocate": "1"}, {"min.cleanable.dirty.ratio": "1.5"},
        {"compression.gzip.level": "0"}, {"leader.replication.throttled.replicas": "1"}, {"segment.ms": "0"},
        {"message.format.version": "3\nretention.ms=1"},
    ])]
    for validate in True, False:
        results = c.ask("create_topics", topics=[topic for _, topic in cases] + [new_topic("twice")],
                        validate=validate).topics
        for (error, topic), result in zip(cases, results, strict=True):
            assert result.error == error and bool(result.message) == bool(error), result
            assert (metadata(c, topic["name"]).error == 0) == (error == 0 and not validate)


def configs():
    c = Connection()
    keys = ["cleanup.policy", "retention.ms", "retention.bytes", "delete.retention.ms"]

    def current():
        return [describe(c, "set")[key] for key in keys]

    drmqctl("topics", "create", "set")
    assert current() == ["delete", "2592000000", "-1", "86400000"]  # log.max_age applies
    drmqctl("topics", "alter", "set", "--cleanup", "acked", "--retention-bytes", "1M")
    assert current() == ["acked", "-1", "1048576", "86400000"]
    for changes, expected, policy in [
        ([("retention.ms", SET, "7200000")], ["acked", "7200000", "1048576", "86400000"],
         "cleanup=acked, retention=2h, retention-bytes=1M"),
        # As in Kafka, a topic that is only compacted keeps its retention, but loses nothing by it.
        ([("cleanup.policy", SET, "compact"), ("delete.retention.ms", SET, "9000")],
         ["compact", "7200000", "1048576", "9000"], "cleanup=compact, tombstone-retention=9s"),
        ([("retention.bytes", DELETE, None)],
         ["compact", "7200000", "-1", "9000"], "cleanup=compact, tombstone-retention=9s"),
        ([("cleanup.policy", APPEND, "delete")],
         ["compact,delete", "7200000", "-1", "9000"], "cleanup=compact, retention=2h, tombstone-retention=9s"),
        ([("cleanup.policy", SET, "")], ["", "7200000", "-1", "9000"], "retention=forever"),
        ([("cleanup.policy", SET, "delete, compact"), ("cleanup.policy", SUBTRACT, "compact"),
          ("retention.ms", SET, "10800000")], ["delete", "10800000", "-1", "9000"], "retention=3h"),
    ]:
        before = current()
        assert alter(c, "set", *changes, validate=True) == 0 and current() == before
        assert alter(c, "set", *changes) == 0 and current() == expected, (changes, current())
        assert json.loads(drmqctl("topics", "describe", "set", "--json"))["policy"] == policy
    assert alter(c, "set", ("retention.ms", SET, "1"), ("unknown", SET, "1")) == 40
    assert alter(c, "set", ("retention.ms", APPEND, "1")) == 40
    assert current()[1] == "10800000"
    assert alter(c, "set", ("retention.ms", DELETE, None)) == 0 and current()[1] == "2592000000"
    drmqctl("topics", "alter", "set", "--cleanup", "compact")
    assert current() == ["compact", "-1", "-1", "86400000"]


def delete_records():
    drmqctl("topics", "create", "purged", "--partitions", "3")
    leader = metadata(Connection(), "purged").partitions[0].leader
    c = Connection(ADDRESSES[leader - 1])

    def purge(node, offsets):
        partitions = [dict(index=index, offset=offset) for index, offset in offsets.items()]
        topic = node.ask("delete_records", topics=[dict(name="purged", partitions=partitions)]).topics[0]
        return [(p.error, p.first) for p in topic.partitions]

    c.call(produce_request("purged", {index: batch([b"a", b"b", b"c"]) for index in range(3)}))
    assert purge(Connection(ADDRESSES[leader - 2]), {0: 1}) == [(6, -1)]
    assert purge(c, {0: 2, 1: 4, 2: -1, 3: 0}) == [(0, 2), (1, -1), (0, 3), (3, -1)]
    assert purge(c, {0: 1}) == [(0, 2)]
    assert [p.error for p in fetch(c, "purged", {0: 1, 1: 0, 2: 2}).values()] == [1, 0, 1]


def print_broker_config(name):
    print(describe(Connection(), "1", BROKER, [name])[name])


def brokers():
    drmqctl("config", "set", "limits.connections", "777")
    for node, address in enumerate(ADDRESSES, 1):
        c = Connection(address)
        own = describe(c, str(node), BROKER)
        assert (own["log.retention.ms"], own["default.replication.factor"]) == ("2592000000", "3")
        assert own["listeners"] == own["advertised.listeners"] == f"PLAINTEXT://{address}", own
        assert (own["broker.rack"], own["log.dirs"]) == (None, own["node.data_dir"])
        assert own["num.partitions"] == own["topics.partitions"] == "2"
        until(lambda: describe(c, "", BROKER) == {"max.connections": "777", "limits.connections": "777"})
        assert describe(c, str(node + 1), BROKER) == 42
        assert alter(c, str(node), ("num.partitions", SET, "1"), kind=BROKER) == 42

        cluster, expected = c.ask("cluster", type=1), c.ask("metadata", topics=[])
        assert (cluster.id, cluster.controller) == (expected.cluster, expected.controller)
        assert cluster.nodes == expected.nodes
        assert [f"{n.host}:{n.port}" for n in cluster.nodes] == ADDRESSES
        assert c.ask("cluster", type=2).error == 114


def fenced_node():
    def nodes(fenced):
        return [(n.id, n.fenced) for n in c.ask("cluster_v2", type=1, fenced=fenced).nodes]

    c = Connection(ADDRESSES[0])
    until(lambda: nodes(0) == [(1, 0), (2, 0)])
    assert nodes(1) == [(1, 0), (2, 0), (3, 1)]
