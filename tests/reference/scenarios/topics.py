# SPDX-License-Identifier: Apache-2.0
"""The cluster, and the life of topics."""
from common import metadata

SOFTWARE = dict(ClientSoftwareName="test", ClientSoftwareVersion="1.0")


def compare_cluster(s):
    s.call("ApiVersions", "all", since=4, **SOFTWARE)
    s.call("ApiVersions", "bad software name", since=3, ClientSoftwareName="a b!", ClientSoftwareVersion="1")
    for version in s.versions["DescribeCluster"]:
        for operations in False, True:
            s.call("DescribeCluster", "brokers", version=version, IncludeClusterAuthorizedOperations=operations)
    s.call("DescribeCluster", "with fenced brokers", since=2, IncludeFencedBrokers=True)
    for endpoint in 0, 2, 9:
        s.call("DescribeCluster", f"endpoint type {endpoint}", since=1, EndpointType=endpoint)
    for version in s.versions["FindCoordinator"]:
        s.call("FindCoordinator", "group", version=version, Key="g", CoordinatorKeys=["g", "h"])
    s.call("FindCoordinator", "empty name", Key="", CoordinatorKeys=[""])
    s.call("FindCoordinator", "no keys", since=4)
    s.call("FindCoordinator", "unknown key type", since=1, KeyType=9, Key="g", CoordinatorKeys=["g"])


def compare_metadata(s):
    topic = s.topic("t", 3)
    for version in s.versions["Metadata"]:
        metadata(s, "a topic", topic, version=version)
    s.call("Metadata", "all", since=1, Topics=None)
    s.call("Metadata", "all", version=0, Topics=[])
    s.call("Metadata", "none", since=1, Topics=[])
    s.call("Metadata", "twice", Topics=[dict(Name=topic)] * 2)
    metadata(s, "operations", topic, since=8, IncludeTopicAuthorizedOperations=True)
    metadata(s, "cluster operations", topic, since=8, before=11, IncludeClusterAuthorizedOperations=True)
    for name in s.name("missing"), "bad name", "", ".", "x" * 250:
        metadata(s, f"name {name[-8:]!r}", name)
    metadata(s, "bad name with creation", "bad name", AllowAutoTopicCreation=True)
    for name in topic, "missing":
        s.call("Metadata", "by id", since=12, Topics=[dict(Name=None, TopicId=s.id(name))])
    metadata(s, "automatic creation", s.name("new"), AllowAutoTopicCreation=True)
    s.call_until(lambda r: r["Topics"][0]["ErrorCode"] == 0, "Metadata", "created", 12,
                 Topics=[dict(Name=s.name("new"))])


def create(s, case, name, partitions=1, replicas=-1, more={}, **values):
    """Versions before 5 do not return the configs, which the scenarios for configs compare."""
    s.call("CreateTopics", case, **dict(version=4) | values,
           Topics=[dict(Name=name, NumPartitions=partitions, ReplicationFactor=replicas) | more])


def compare_create_topics(s):
    for version in s.versions["CreateTopics"]:
        create(s, "valid", s.name(f"v{version}"), 2, 1, version=version)
        create(s, "exists", s.name(f"v{version}"), 2, 1, version=version)
    for partitions in -2, -1, 0:
        create(s, f"{partitions} partitions", s.name(f"p{partitions}"), partitions)
    for replicas in -2, 0, 2:
        create(s, f"{replicas} replicas", s.name("r"), 1, replicas)
    for name in "", ".", "..", "a b", "ü", "x" * 250:
        create(s, f"name {name[:4]!r}", name)
    create(s, "longest name", s.name("x" * 249)[:249])
    create(s, "with a dot", s.name("a.b"))
    create(s, "dot and underscore collide", s.name("a_b"))
    create(s, "only validate", s.name("validated"), validateOnly=True)
    create(s, "only validate, exists", s.name("v4"), validateOnly=True)
    metadata(s, "only validated", s.name("validated"))
    assignments = dict(Assignments=[dict(PartitionIndex=0, BrokerIds=[1])])
    create(s, "replica assignment", s.name("assigned"), -1, -1, assignments)
    create(s, "assignment and count", s.name("both"), 1, 1, assignments)
    s.call("CreateTopics", "twice", version=4, Topics=[
        dict(Name=s.name(name), NumPartitions=1, ReplicationFactor=1) for name in ("twice", "once", "twice")])
    s.call("CreateTopics", "none")


def grow(s, case, *topics, **values):
    s.call("CreatePartitions", case, TimeoutMs=30000, **values,
           Topics=[dict(Name=name, Count=count, Assignments=None) for name, count in topics])


def compare_assignments(s):
    topic = s.topic("t")
    for i, rows in enumerate([[(1, [1]), (0, [1])], [(1, [1])], [(0, [1]), (0, [1])], [(0, [9])], [(0, [1, 1])],
                              [(0, [])], [(0, [1]), (1, [])], [(-1, [1])], [(0, [-1])]]):
        create(s, f"{rows}", s.name(f"t{i}"), -1, -1,
               dict(Assignments=[dict(PartitionIndex=p, BrokerIds=nodes) for p, nodes in rows]))
    metadata(s, "assigned", s.name("t0"))
    for rows in [[9]], [[1], [1]], [[1, 1]], [[]], [[1]]:
        s.call("CreatePartitions", f"{rows}", TimeoutMs=30000,
               Topics=[dict(Name=topic, Count=2, Assignments=[dict(BrokerIds=nodes) for nodes in rows])])
    metadata(s, "grown", topic)
    for partition, nodes in (0, [1]), (0, [9]), (0, [1, 1]), (0, []), (0, None), (2, [1]):
        s.call("AlterPartitionReassignments", f"{partition} to {nodes}", Topics=[
            dict(Name=name, Partitions=[dict(PartitionIndex=partition, Replicas=nodes)])
            for name in (topic, s.name("missing"))])


def delete(s, case, *names, **values):
    s.call("DeleteTopics", case, TimeoutMs=30000, **values, TopicNames=names, Topics=[dict(Name=n) for n in names])


def compare_change_topics(s):
    topic = s.topic("t", 2)
    for count in -1, 0, 1, 2, 4:
        grow(s, f"to {count}", (topic, count))
    grow(s, "only validate", (topic, 9), ValidateOnly=True)
    grow(s, "twice", (topic, 5), (topic, 6))
    grow(s, "missing", (s.name("missing"), 2))
    metadata(s, "grown", topic)

    for version in s.versions["DeleteTopics"]:
        delete(s, "valid", s.topic(f"v{version}"), version=version)
        delete(s, "missing", s.name(f"v{version}"), version=version)
    for version in 5, 6:
        delete(s, "twice", topic, topic, version=version)
    delete(s, "bad name", "bad name")
    for case, names in (("name and id", dict(Name=topic, TopicId=s.id(topic))), ("neither", {}),
                        ("by id", dict(TopicId=s.id(topic))), ("missing id", dict(TopicId=s.id(topic)))):
        s.call("DeleteTopics", case, since=6, TimeoutMs=30000, Topics=[names])
    metadata(s, "deleted", topic)


def compare_random_topics(s):
    for _ in range(20):
        name, count = s.name(s.random.choice("abc")), s.random.randrange(5)
        s.random.choice([
            lambda: create(s, "random", name, count),
            lambda: grow(s, "random", (name, count)),
            lambda: delete(s, "random", name),
            lambda: metadata(s, "random", name),
        ])()
