# SPDX-License-Identifier: Apache-2.0
"""drmq-mirror logs in to Kafka with SCRAM, and copies transactions, a first offset above zero, configs and groups."""
import hashlib
import subprocess
import traceback

from confluent_kafka import Producer

from brokers import until


def run(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done
    return done


def add_user(kafka):
    salt = b"0123456789abcdef"
    kafka.control.call("AlterUserScramCredentials", 0, Upsertions=[dict(
        Name="mirror", Mechanism=2, Iterations=4096, Salt=salt,
        SaltedPassword=hashlib.pbkdf2_hmac("sha512", b"secret", salt, 4096))])
    kafka.control.call("CreateAcls", 3, Creations=[
        dict(ResourceType=kind, ResourceName="mirrored", ResourcePatternType=4, Principal="User:mirror", Host="*",
             Operation=operation, PermissionType=3) for kind, operation in ((2, 3), (2, 10), (3, 8))])


def fill(kafka):
    kafka.control.call("CreateTopics", 7, Topics=[dict(Name="mirrored", NumPartitions=2, ReplicationFactor=1, Configs=[
        dict(Name="retention.bytes", Value="123456789"), dict(Name="unclean.leader.election.enable", Value="true")])])
    kafka.wait_for_metadata()
    producer = Producer({"bootstrap.servers": f"127.0.0.1:{kafka.port}", "transactional.id": "mirrored",
                         "compression.type": "lz4"})
    producer.init_transactions(60)
    producer.list_topics("mirrored", 60)
    for n in range(4):
        producer.begin_transaction()
        for i in range(6):
            producer.produce("mirrored", f"{n} " * 50, key=str(i), partition=i % 2, headers=[("h", str(n))])
        producer.flush(60)
        (producer.abort_transaction if n % 2 else producer.commit_transaction)(60)
    until(lambda: [p["Offset"] for p in kafka.control.call("ListOffsets", 6, ReplicaId=-1, IsolationLevel=1, Topics=[
        dict(Name="mirrored", Partitions=[dict(PartitionIndex=i, Timestamp=-1) for i in (0, 1)])])
        ["Topics"][0]["Partitions"]] == [16, 16])
    kafka.control.call("DeleteRecords", 2, TimeoutMs=30000, Topics=[
        dict(Name="mirrored", Partitions=[dict(PartitionIndex=0, Offset=1)])])
    kafka.control.call("OffsetCommit", 8, GroupId="mirrored", Topics=[
        dict(Name="mirrored", Partitions=[dict(PartitionIndex=0, CommittedOffset=9, CommittedMetadata="note")])])
    kafka.control.call("AlterShareGroupOffsets", 0, GroupId="mirrored-share", Topics=[
        dict(TopicName="mirrored", Partitions=[dict(PartitionIndex=1, StartOffset=8)])])


def contents(broker):
    messages = run("kcat", "-C", "-e", "-q", "-b", f"127.0.0.1:{broker.port}", "-t", "mirrored",
                   "-X", "fetch.wait.max.ms=10", "-X", "isolation.level=read_committed",
                   "-f", r"%p %o %T %k %s %h\n").stdout
    group = broker.control.call("OffsetFetch", 7, GroupId="mirrored", Topics=None)["Topics"][0]["Partitions"][0]
    configs = broker.control.call("DescribeConfigs", 4, Resources=[dict(
        ResourceType=2, ResourceName="mirrored", ConfigurationKeys=["retention.bytes", "retention.ms"])])
    share = broker.control.call("DescribeShareGroupOffsets", 0, Groups=[dict(GroupId="mirrored-share", Topics=[
        dict(TopicName="mirrored", Partitions=[1])])])["Groups"][0]["Topics"][0]["Partitions"][0]
    return (sorted(messages.splitlines()), share["StartOffset"], group["CommittedOffset"], group["Metadata"],
            {c["Name"]: c["Value"] for c in configs["Results"][0]["Configs"]})


def check(kafka, drmq, directory):
    add_user(kafka)
    fill(kafka)
    properties = directory / "mirror.properties"
    properties.write_text("security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n"
                          "sasl.username=mirror\nsasl.password=secret\n")
    command = ["drmq-mirror", "-b", f"127.0.0.1:{drmq.port}", "--from", f"127.0.0.1:{kafka.sasl_port}",
               "-F", properties, "--topics", "mirrored", "--groups", "mirrored*", "--timeout", "60s"]
    assert "unclean.leader.election.enable=true" in run(*command, "-e").stderr
    run(*command, "--check")
    source, target = contents(kafka), contents(drmq)
    assert len(source[0]) == 11 and source[1] == 8 and source == target, (source, target)


def problems(kafka, drmq, directory):
    try:
        check(kafka, drmq, directory)
    except Exception:
        yield traceback.format_exc(limit=4)
