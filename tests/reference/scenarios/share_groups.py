# SPDX-License-Identifier: Apache-2.0
"""Share groups and their administration."""
from common import batch, produce

ACCEPT, RELEASE, REJECT = 1, 2, 3


class Member:
    def __init__(self, s, topic, id):
        self.s, self.topic, self.epoch, self.session = s, topic, 0, 0
        self.values = dict(GroupId=s.name("g"), MemberId=id.ljust(21, "A") + "Q", via=id)

    def beat(self, case, **values):
        response = self.s.call("ShareGroupHeartbeat", case, **self.values | dict(
            MemberEpoch=self.epoch, SubscribedTopicNames=[self.topic]) | values)
        self.epoch = self.epoch if response["ErrorCode"] else response["MemberEpoch"]
        return response

    def join(self):
        self.s.until(lambda: (self.beat(None)["Assignment"] or {}).get("TopicPartitions"))

    def call(self, api, case, *acks, partition=0, **values):
        limits = dict(MaxRecords=100, BatchSize=100) if api == "ShareFetch" else {}
        values = self.values | limits | dict(ShareSessionEpoch=self.session) | values
        response = self.s.call(api, case, **values, Topics=[
            dict(TopicId=self.s.id(self.topic), Partitions=[dict(PartitionIndex=partition, AcknowledgementBatches=[
                dict(FirstOffset=first, LastOffset=last, AcknowledgeTypes=types) for first, last, *types in acks])])])
        self.session += response["ErrorCode"] == 0
        return response

    def fetch(self, case):
        """Waits for records."""
        def attempt():
            response = self.call("ShareFetch", None, version=1, MaxWaitMs=500, MinBytes=1)
            return any(p["AcquiredRecords"] for t in response["Responses"] for p in t["Partitions"]) and response

        self.s.record("ShareFetch", case, 1, self.s.until(attempt))


def offsets(s, case, group, topic=None, partitions=(0,)):
    return s.call("DescribeShareGroupOffsets", case, Groups=[
        dict(GroupId=group, Topics=topic and [dict(TopicName=topic, Partitions=partitions)])])


def move(s, case, group, topic, offset, partition=0):
    s.call("AlterShareGroupOffsets", case, GroupId=group,
           Topics=[dict(TopicName=topic, Partitions=[dict(PartitionIndex=partition, StartOffset=offset)])])


def forget(s, case, group, topic):
    s.call("DeleteShareGroupOffsets", case, GroupId=group, Topics=[dict(TopicName=topic)])


def compare_share_group(s):
    topic, group = s.topic("t"), s.name("g")
    s.call("IncrementalAlterConfigs", None, Resources=[dict(ResourceType=32, ResourceName=group, Configs=[
        dict(Name="share.auto.offset.reset", Value="earliest")])])
    produce(s, None, topic, batch([b"a", b"b", b"c", b"d"]))
    m = Member(s, topic, "m")
    for case, values in {
        "empty name": dict(GroupId=""), "no member id": dict(MemberId=""), "epoch -2": dict(MemberEpoch=-2),
        "no subscription": dict(SubscribedTopicNames=None), "no group": dict(MemberEpoch=1),
    }.items():
        m.beat(case, **values)
    m.epoch = 0
    s.call("ShareGroupDescribe", "no group", GroupIds=[s.name("none")])
    offsets(s, "no group", s.name("none"), topic)
    forget(s, "no group", s.name("none"), topic)
    m.join()
    m.beat("stable", SubscribedTopicNames=None)

    m.call("ShareFetch", "no session", ShareSessionEpoch=1)
    m.call("ShareAcknowledge", "epoch 0")
    m.call("ShareFetch", "acknowledgements at epoch 0", (0, 0, ACCEPT))
    m.fetch("first")
    m.call("ShareFetch", "wrong epoch", ShareSessionEpoch=99)
    for case, acks in {
        "backwards": [(1, 0, ACCEPT)], "unknown type": [(0, 0, 9)], "too few types": [(0, 2, ACCEPT, ACCEPT)],
        "overlapping": [(0, 1, ACCEPT), (1, 1, ACCEPT)], "past the end": [(9, 9, ACCEPT)],
        "valid": [(0, 3, ACCEPT, REJECT, RELEASE, ACCEPT)], "again": [(3, 3, ACCEPT)],
    }.items():
        m.call("ShareAcknowledge", case, *acks)
    m.fetch("released")
    m.call("ShareFetch", "with an acknowledgement", (2, 2, ACCEPT))
    s.call("ShareGroupDescribe", "stable", GroupIds=[group], IncludeAuthorizedOperations=True)
    s.call("ListGroups", "share", since=5)
    s.call("DescribeGroups", "share", Groups=[group])
    move(s, "not empty", group, topic, 0)
    forget(s, "not empty", group, topic)
    s.call("DeleteGroups", "share, not empty", GroupsNames=[group])

    m.call("ShareFetch", "close", ShareSessionEpoch=-1)
    m.beat("leave", MemberEpoch=-1)
    s.call_until(lambda r: r["Groups"][0]["GroupState"] == "Empty", "ShareGroupDescribe", "empty", 1, GroupIds=[group])
    move(s, "valid", group, topic, 1)
    move(s, "missing partition", group, topic, 1, 5)
    move(s, "missing topic", group, s.name("missing"), 1)
    offsets(s, "moved", group, topic)
    offsets(s, "all", group)
    offsets(s, "missing topic", group, s.name("missing"))
    forget(s, "missing topic", group, s.name("missing"))
    s.call("DeleteGroups", "share", GroupsNames=[group])
    s.call("ListGroups", "deleted", since=5)
    move(s, "new group", s.name("new"), topic, 2)
    forget(s, "valid", s.name("new"), topic)
    offsets(s, "forgotten", s.name("new"))
