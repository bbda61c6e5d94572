# SPDX-License-Identifier: Apache-2.0
"""Requests that several scenarios send. Each names its topic in both ways, so that it suits every version."""
import struct

from kafka.record.default_records import DefaultRecordBatchBuilder
from kafka.record.util import calc_crc32c

TIME = 1_700_000_000_000
HEADER = {"magic": (16, ">b"), "attributes": (21, ">h"), "last_delta": (23, ">i"), "producer": (43, ">q"),
          "epoch": (51, ">h"), "sequence": (53, ">i"), "count": (57, ">i")}


def batch(values, keys=None, times=None, codec=0, headers=(), **header):
    builder = DefaultRecordBatchBuilder(2, codec, False, -1, -1, -1, 1 << 30)
    for i, value in enumerate(values):
        builder.append(i, times[i] if times else TIME, keys[i] if keys else None, value, list(headers))
    data = builder.build()
    for name, value in header.items():
        struct.pack_into(HEADER[name][1], data, HEADER[name][0], value)
    struct.pack_into(">I", data, 17, calc_crc32c(bytes(data[21:])))
    return bytes(data)


def produce(s, case, topic, data, partition=0, **values):
    return s.call("Produce", case, **dict(since=3, Acks=-1, TimeoutMs=30000) | values, TopicData=[
        dict(Name=topic, TopicId=s.id(topic), PartitionData=[dict(Index=partition, Records=data)])])


def fetch(s, case, topic, offset, partition=0, limit=1 << 24, **values):
    return s.call("Fetch", case, **values, Topics=[dict(Topic=topic, TopicId=s.id(topic), Partitions=[
        dict(Partition=partition, FetchOffset=offset, PartitionMaxBytes=limit)])])


def list_offsets(s, case, topic, time, partition=0, **values):
    return s.call("ListOffsets", case, ReplicaId=-1, **values, Topics=[
        dict(Name=topic, Partitions=[dict(PartitionIndex=partition, Timestamp=time)])])


def delete_records(s, case, topic, offset, partition=0):
    return s.call("DeleteRecords", case, TimeoutMs=30000, Topics=[
        dict(Name=topic, Partitions=[dict(PartitionIndex=partition, Offset=offset)])])


def metadata(s, case, topic, **values):
    return s.call("Metadata", case, **dict(since=4, AllowAutoTopicCreation=False) | values, Topics=[dict(Name=topic)])


def commit(s, case, group, topic, offset, partition=0, text="", epoch=-1, **values):
    return s.call("OffsetCommit", case, GroupId=group, **values, Topics=[dict(
        Name=topic, TopicId=s.id(topic), Partitions=[dict(PartitionIndex=partition, CommittedOffset=offset,
                                                          CommittedMetadata=text, CommittedLeaderEpoch=epoch)])])


def committed(s, case, group, topic=None, partitions=(0,), member={}, **values):
    """Without a topic, asks for all offsets of the group."""
    topics = topic and [dict(Name=topic, PartitionIndexes=partitions)]
    with_ids = topic and [topics[0] | dict(TopicId=s.id(topic))]
    return s.call("OffsetFetch", case, **dict(since=1 if topic else 2) | values, GroupId=group, Topics=topics,
                  Groups=[dict(GroupId=group, Topics=with_ids) | member])
