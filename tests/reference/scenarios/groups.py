# SPDX-License-Identifier: Apache-2.0
"""Committed offsets, and consumer groups of both protocols."""
import struct

from common import commit, committed


def delete_offset(s, case, group, topic, partition=0):
    s.call("OffsetDelete", case, GroupId=group, Topics=[dict(Name=topic, Partitions=[dict(PartitionIndex=partition)])])


def show(s, case, group):
    s.call("DescribeGroups", case, Groups=[group])
    s.call("ListGroups", case)


def compare_committed_offsets(s):
    topic, group = s.topic("t", 2), s.name("g")
    committed(s, "no group", group, topic)
    committed(s, "no group, all", group)
    for version in s.versions["OffsetCommit"]:
        commit(s, "valid", group, topic, version, text="m", epoch=0, version=version)
        committed(s, "valid", group, topic)
    for version in s.versions["OffsetFetch"]:
        committed(s, "each version", group, topic, [0, 1], version=version)
    for offset in -3, -2, -1, 0, 1 << 62:
        commit(s, f"offset {offset}", group, topic, offset)
        committed(s, f"offset {offset}", group, topic)
    for text in None, "a\0", "x" * 4096, "x" * 4097:
        commit(s, f"metadata {text!r:.6} of {len(text or '')}", group, topic, 1, text=text)
        committed(s, f"metadata {text!r:.6} of {len(text or '')}", group, topic)
    commit(s, "missing partition", group, topic, 1, 2)
    commit(s, "missing topic", group, s.name("missing"), 1)
    commit(s, "unknown member", group, topic, 1, GenerationIdOrMemberEpoch=1, MemberId="m")
    for before, since in (9, 0), (99, 9):
        commit(s, "member of no group", s.name("none"), topic, 1, GenerationIdOrMemberEpoch=1, MemberId="m",
               before=before, since=since)
    commit(s, "empty group name", "", topic, 1)
    s.call("DeleteGroups", None, GroupsNames=[""])
    committed(s, "missing partition", group, topic, [2])
    committed(s, "missing topic", group, s.name("missing"))
    committed(s, "all", group)
    show(s, "only offsets", group)

    delete_offset(s, "no group", s.name("none"), topic)
    delete_offset(s, "missing topic", group, s.name("missing"))
    delete_offset(s, "missing partition", group, topic, 2)
    commit(s, None, group, topic, 5, 1)
    delete_offset(s, "valid", group, topic)
    committed(s, "deleted", group)
    for case in "valid", "deleted":
        s.call("DeleteGroups", case, GroupsNames=[group])
    for version in s.versions["DescribeGroups"]:
        s.call("DescribeGroups", "no group", version=version, Groups=[group])


def compare_random_offsets(s):
    topic, r = s.topic("t", 3), s.random
    for _ in range(80):
        group, partition, offset = s.name(r.choice("ab")), r.randrange(4), r.randrange(-2, 9)
        r.choices([
            lambda: commit(s, "random", group, topic, offset, partition, text=str(offset), epoch=offset % 3 - 1),
            lambda: committed(s, "random", group, topic, [partition]),
            lambda: committed(s, "random, all", group),
            lambda: s.call("DeleteGroups", "random", GroupsNames=[group]),
        ], [6, 3, 2, 1])[0]()


class Classic:
    """A member of a classic group, with a connection of its own."""

    def __init__(self, s, topic, name, instance=None):
        self.s, self.name, self.generation = s, name, -1
        self.values = dict(GroupId=s.name("g"), MemberId="", GroupInstanceId=instance, via=name)
        self.subscription = struct.pack(">hih", 0, 1, len(topic)) + topic.encode() + b"\xff" * 4

    def start_join(self, case, **values):
        finish = self.s.send("JoinGroup", case, **self.values | dict(
            since=5, SessionTimeoutMs=60000, RebalanceTimeoutMs=60000, ProtocolType="consumer",
            Protocols=[dict(Name="range", Metadata=self.subscription)]) | values)

        def receive():
            response = finish()
            if response["ErrorCode"] in (0, 79):
                self.values["MemberId"], self.generation = response["MemberId"], response["GenerationId"]
                self.is_leader = response["Leader"] == response["MemberId"]
        return receive

    def join(self, case, **values):
        self.start_join(case, **values)()

    def call(self, api, case, **values):
        return self.s.call(api, case, **self.values | dict(GenerationId=self.generation, since=3) | values)

    def sync(self, case, *members, **values):
        partition = struct.pack(">iii", 1, 0, -1)
        self.call("SyncGroup", case, **dict(ProtocolType="consumer", ProtocolName="range") | values, Assignments=[
            dict(MemberId=m.values["MemberId"], Assignment=members[0].subscription[:-4] + partition) for m in members])

    def commit(self, case, topic, **values):
        commit(self.s, case, self.values["GroupId"], topic, 1, **dict(
            GenerationIdOrMemberEpoch=self.generation, MemberId=self.values["MemberId"],
            GroupInstanceId=self.values["GroupInstanceId"], since=7) | values)

    def leave(self, case, **values):
        self.s.call("LeaveGroup", case, GroupId=self.values["GroupId"], MemberId=self.values["MemberId"], **values,
                    Members=[{k: self.values[k] for k in ("MemberId", "GroupInstanceId")}])


def compare_classic_group(s):
    topic, group = s.topic("t"), s.name("g")
    a, b = Classic(s, topic, "a"), Classic(s, topic, "b")
    for case, values in {
        "empty name": dict(GroupId=""), "short session": dict(SessionTimeoutMs=1),
        "long session": dict(SessionTimeoutMs=1 << 30), "unknown member": dict(MemberId="m"),
    }.items():
        a.join(case, **values)
    a.call("Heartbeat", "no group", MemberId="m")
    a.sync("no group", MemberId="m")
    a.join("id required")
    a.join("first")
    show(s, "completing", group)
    a.commit("while completing", topic)
    a.sync("wrong protocol", a, since=5, ProtocolName="other")
    a.sync("old generation", a, GenerationId=0)
    a.sync("leader", a)
    a.sync("again")
    for version in s.versions["Heartbeat"]:
        a.call("Heartbeat", "stable", version=version)
    for version in s.versions["DescribeGroups"]:
        s.call("DescribeGroups", "stable", version=version, Groups=[group], IncludeAuthorizedOperations=True)
    for states, types in (["Stable"], []), (["empty"], []), ([], ["Classic"]), ([], ["consumer"]), (["bad"], ["bad"]):
        s.call("ListGroups", f"filter {states} {types}", since=5, StatesFilter=states, TypesFilter=types)
    s.call("ConsumerGroupDescribe", "classic", GroupIds=[group])
    a.call("Heartbeat", "old generation", GenerationId=0)
    a.call("Heartbeat", "unknown member", MemberId="m")
    a.commit("valid", topic)
    a.commit("old generation", topic, GenerationIdOrMemberEpoch=0)
    a.commit("not a member", topic, GenerationIdOrMemberEpoch=-1, MemberId="")
    delete_offset(s, "subscribed", group, topic)
    s.call("DeleteGroups", "not empty", GroupsNames=[group])

    b.join("other type", ProtocolType="connect")
    b.join("other protocol", Protocols=[dict(Name="other", Metadata=b.subscription)])
    b.join("no protocols", Protocols=[])
    b.join("id required")
    joined = b.start_join("second")
    s.call_until(lambda r: r["ErrorCode"], "Heartbeat", "rebalancing", 4, **a.values, GenerationId=a.generation)
    s.call("ListGroups", "preparing", since=4)
    a.commit("while preparing", topic)
    a.join("again")
    joined()
    a.sync("leader of two", a, b)
    b.sync("follower")
    show(s, "two members", group)
    b.leave("valid")
    b.leave("left")
    a.call("Heartbeat", "after a leave")
    a.leave("last")
    show(s, "empty", group)


def compare_static_members(s):
    topic = s.topic("t")
    old, new = Classic(s, topic, "old", "i"), Classic(s, topic, "new", "i")
    old.join("static")
    old.sync("static", old)
    new.join("replacement", version=9)
    new.sync("replacement")
    old.call("Heartbeat", "fenced")
    old.commit("fenced", topic)
    old.join("fenced")
    old.leave("fenced", since=3)
    new.commit("replacement", topic)
    for instance in "other", "i":
        s.call("LeaveGroup", f"instance {instance}", since=3, GroupId=s.name("g"),
               Members=[dict(GroupInstanceId=instance)])
    new.call("Heartbeat", "removed")


def compare_old_group_versions(s):
    topic = s.topic("t")
    for version in range(5):
        member = Classic(s, topic, "a")
        member.values["GroupId"] = s.name(f"v{version}")
        for _ in range(1 + (version >= 4)):
            member.join("old version", version=version)
        member.sync("old version", member, version=version)
        member.leave("old version", version=version)


class Consumer:
    """A member of a KIP-848 group."""

    def __init__(self, s, group, id):
        self.s, self.values = s, dict(GroupId=s.name(group), MemberId=id, MemberEpoch=0)
        self.owned = []

    def beat(self, case, **values):
        response = self.s.call("ConsumerGroupHeartbeat", case, **self.values | dict(since=1) | values)
        if response["ErrorCode"] == 0:
            self.values["MemberEpoch"] = response["MemberEpoch"]
            self.owned = response["Assignment"]["TopicPartitions"] if response["Assignment"] else self.owned
        return response

    def join(self, case, topics, **values):
        self.beat(case, **dict(MemberEpoch=0, RebalanceTimeoutMs=60000, SubscribedTopicNames=topics,
                               TopicPartitions=[]) | values)

    def commit(self, case, topic, partition=0, **values):
        commit(self.s, case, self.values["GroupId"], topic, 1, partition, **dict(
            since=9, MemberId=self.values["MemberId"], GenerationIdOrMemberEpoch=self.values["MemberEpoch"]) | values)


def settle(s, case, members, counts):
    """How many heartbeats an assignment takes is the broker's choice, so only the result is compared."""
    def is_stable(response):
        for m in members:
            assert m.beat(None, TopicPartitions=m.owned)["ErrorCode"] == 0
        return response["Groups"][0]["GroupState"] == "Stable" and all(
            m["MemberEpoch"] == members[0].values["MemberEpoch"] for m in response["Groups"][0]["Members"][:1]) and \
            counts == [sum(len(t["Partitions"]) for t in m.owned) for m in members]

    for _ in range(2):
        s.call_until(is_stable, "ConsumerGroupDescribe", case, 1, GroupIds=[members[0].values["GroupId"]])


def compare_consumer_group(s):
    topic, group = s.topic("t", 4), s.name("g")
    a, b = Consumer(s, "g", "a"), Consumer(s, "g", "b")
    for case, values in {
        "empty name": dict(GroupId=""), "no member id": dict(MemberId=""), "no timeout": dict(RebalanceTimeoutMs=-1),
        "no subscription": dict(SubscribedTopicNames=None), "unknown assignor": dict(ServerAssignor="x"),
        "empty instance": dict(InstanceId=""), "empty rack": dict(RackId=""), "epoch -3": dict(MemberEpoch=-3),
        "owns partitions": dict(TopicPartitions=[dict(TopicId=s.id(topic), Partitions=[0])]),
        "bad pattern": dict(SubscribedTopicRegex="("), "no group": dict(MemberEpoch=1),
        "static leave without an instance": dict(MemberEpoch=-2),
    }.items():
        a.join(case, [topic], **values)
    s.call("ConsumerGroupDescribe", "no group", GroupIds=[s.name("none")])
    a.join("first", [topic], ServerAssignor="range")
    settle(s, "one member", [a], [4])
    a.beat("stable")
    s.call("ConsumerGroupDescribe", "operations", GroupIds=[group], IncludeAuthorizedOperations=True)
    for version in 5, 6:
        s.call("DescribeGroups", "KIP-848", version=version, Groups=[group])
    s.call("ListGroups", "KIP-848")
    a.commit("valid", topic)
    a.commit("future epoch", topic, GenerationIdOrMemberEpoch=99)
    a.commit("unknown member", topic, MemberId="m")
    a.commit("not a member", topic, MemberId="", GenerationIdOrMemberEpoch=-1)
    a.commit("a topic that it does not own", s.topic("other"))
    for case, member in ("member", {}), ("future epoch", dict(MemberEpoch=99)), ("unknown member", dict(MemberId="m")):
        committed(s, case, group, topic, since=9,
                  member=dict(MemberId="a", MemberEpoch=a.values["MemberEpoch"]) | member)
    a.beat("unknown member", MemberId="m")
    a.beat("future epoch", MemberEpoch=99)
    delete_offset(s, "subscribed", group, topic)
    s.call("DeleteGroups", "not empty", GroupsNames=[group])

    a.join(None, [topic], ServerAssignor="range")
    b.join("second", [topic], ServerAssignor="range")
    settle(s, "two members", [a, b], [2, 2])
    b.beat("leave", MemberEpoch=-1)
    settle(s, "after a leave", [a], [4])
    Classic(s, topic, "c", "i").join("classic member")
    s.call("LeaveGroup", None, since=3, GroupId=group, Members=[dict(GroupInstanceId="i")])
    a.beat("last leave", MemberEpoch=-1)
    commit(s, "after assign()", group, topic, 2, since=9, MemberId="assigned")


def compare_patterns_and_instances(s):
    s.topic("in-1", 2), s.topic("in-2"), s.topic("out")
    a = Consumer(s, "pattern", "a")
    a.join(None, [], SubscribedTopicRegex=s.name(r"in-\d+"))
    settle(s, "pattern", [a], [3])

    old, new = Consumer(s, "static", "old"), Consumer(s, "static", "new")
    old.join("static", [s.name("out")], InstanceId="i")
    new.join("instance in use", [s.name("out")], InstanceId="i")
    old.beat("static leave", MemberEpoch=-2, InstanceId="i")
    new.join("replacement", [s.name("out")], InstanceId="i")
    old.beat("fenced", MemberEpoch=1, InstanceId="i")
    s.call("LeaveGroup", "by an administrator", since=3, GroupId=s.name("static"), Members=[dict(GroupInstanceId="i")])
    new.beat("removed", InstanceId="i")
