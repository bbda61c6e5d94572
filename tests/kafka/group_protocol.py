# SPDX-License-Identifier: Apache-2.0
"""The group protocols, one request at a time."""
import json
import os
import random
import signal
import struct
import subprocess

from kafka.coordinator.protocol import ConsumerProtocolMemberAssignment as Assignment
from kafka.coordinator.protocol import ConsumerProtocolMemberMetadata as Subscription
from kafka.protocol.commit import OffsetCommitRequest, OffsetFetchRequest
from kafka.protocol.group import HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest

from group_wire import Connection, until

MINUTE = 60000
ALL_OPERATIONS = sum(1 << bit for bit in (3, 6, 8, 10, 11))


def ctl(*args):
    return subprocess.run(["drmqctl", *args], check=True, stdout=subprocess.PIPE, text=True).stdout


def encoded(value):
    return value.encode()


class Member(Connection):
    """A member of a classic group that reads the topic of the same name."""

    def __init__(self, group, session=MINUTE, rebalance=MINUTE, instance=None, protocols=("range",), address=None):
        super().__init__(address)
        self.group, self.instance, self.id, self.generation = group, instance, "", -1
        metadata = encoded(Subscription(0, [group], b""))
        self.settings = dict(session=session, rebalance=rebalance, type="consumer",
                             protocols=[dict(name=name, metadata=metadata) for name in protocols])

    def names(self):
        return dict(group=self.group, member=self.id, instance=self.instance, generation=self.generation)

    def take_id(self):
        response = self.ask("join", **self.names(), **self.settings)
        assert response.error == 79, response
        self.id = response.member

    def start_join(self):
        if not self.id and not self.instance:
            self.take_id()
        self.start("join", **self.names(), **self.settings)

    def finish_join(self):
        response = self.finish()
        if not response.error:
            self.id, self.generation = response.member, response.generation
        return response

    def join(self):
        self.start_join()
        return self.finish_join()

    def start_sync(self, shares=None):
        self.start("sync", **self.names(), assignments=[
            dict(id=m.id, assignment=encoded(Assignment(0, [(self.group, partitions)], b"")))
            for m, partitions in (shares or {}).items()])

    def finish_sync(self):
        """Returns the partitions, or the error."""
        response = self.finish()
        return response.error or Assignment.decode(response.assignment).assignment[0][1]

    def sync(self, shares=None):
        self.start_sync(shares)
        return self.finish_sync()

    def heartbeat(self):
        return self.ask("heartbeat", **self.names()).error

    def save(self, offset):
        return self.commit(self.group, self.group, {0: offset}, self.generation, self.id, instance=self.instance)[0]

    def settle_alone(self):
        response = self.join()
        assert (response.error, [m.id for m in response.members]) == (0, [self.id]), response
        assert self.sync({self: [0, 1]}) == [0, 1]
        return self


def join_both(leader, other):
    other.start_join()
    until(lambda: leader.heartbeat() == 27)
    assert len(leader.join().members) == 2
    response = other.finish_join()
    assert (response.error, response.leader, response.members) == (0, leader.id, []), response


def settle_both(leader, other):
    join_both(leader, other)
    other.start_sync()
    assert leader.sync({leader: [0], other: [1]}) == [0] and other.finish_sync() == [1]


def offsets(topic):
    c = Connection()
    assert c.commit("a.b", topic, {0: 5, 1: 10**9, 2: 1, -1: 1}, metadata="é") == [0, 0, 3, 3]
    assert c.commit("a.b", topic, {0: 6}, metadata="x" * 4097) == [12]
    assert c.commit("reset", topic, {0: -2, 1: -1}, metadata="\0m\0", epoch=7) == [0, 0]
    assert c.commit("a\nb", topic, {0: 1}) == [24]
    assert c.commit("a.b", topic, {0: 1}, generation=3, member="nobody") == [25]
    assert c.commit("a.b", topic, {1: 7}) == [0]
    stored_offsets(topic)
    for version in range(4):
        head = ["old"] + [-1, ""] * (version >= 1) + [-1] * (version >= 2)
        row = (0, version, -1, "m") if version == 1 else (0, version, "m")
        assert c.call(OffsetCommitRequest[version](*head, [(topic, [row])])).topics == [(topic, [(0, 0)])]
        response = c.call(OffsetFetchRequest[version]("old", [(topic, [0, 1])]))
        assert response.topics == [(topic, [(0, version, "m", 0), (1, -1, "", 0)])], response


def stored_offsets(topic):
    c = Connection()
    for response in c.offsets("a.b", topic, [0, 1]), c.offsets("a.b", None, None):
        rows = [(t.name, p.index, p.offset, p.metadata, p.error) for t in response.topics for p in t.partitions]
        assert rows == [(topic, 0, 5, "é", 0), (topic, 1, 7, "", 0)], response
    rows = [(p.offset, p.epoch, p.metadata) for p in c.offsets("reset", None, None).topics[0].partitions]
    assert rows == [(-2, 7, "\0m\0"), (-1, 7, "\0m\0")], rows
    assert c.offsets("a.b", "absent", [0]).topics[0].partitions[0].offset == -1


def negative_offsets(topic):
    """Partition 0 has the offsets from 2 on."""
    c = Connection()

    def read():
        return [(p.offset, p.epoch) for p in c.offsets(topic, topic, [0]).topics[0].partitions]

    assert read() == [(-1, -1)]
    assert c.commit(topic, topic, {0: 4}, epoch=0) == [0] and read() == [(4, 0)]
    assert c.commit(topic, topic, {0: -1}) == [0] and read() == [(-1, -1)]
    assert json.loads(ctl("groups", "describe", topic, "--json"))["positions"][0]["position"] == 2
    ctl("groups", "reset", topic, topic, "--to", "2", "--yes")
    assert read() == [(2, -1)]
    assert c.commit(topic, topic, {0: -2}) == [0] and delete_offset(c, topic, topic) == 0
    assert read() == [(-1, -1)]


def golden():
    c = Connection()
    assert [(p.offset, p.epoch) for p in c.offsets("offsets", "t", [0, 1]).topics[0].partitions] == [(-2, 7), (0, 7)]
    group = c.ask("consumers", groups=["members"]).groups[0]
    m = group.members[0]
    assert (group.assignor, m.host, m.topics, m.regex) == ("range", "/127.0.0.1", ["named"], "t.*"), group


def newest_versions(topic):
    c = Connection()
    known, unknown = c.ask("metadata", topics=[dict(name=topic)]).topics[0].id, b"x" * 16
    rows = [dict(id=x, partitions=[dict(index=1, offset=5, epoch=3)]) for x in (known, unknown)]
    response = c.ask("commit10", group=topic, generation=-1, topics=rows)
    assert [(t.id, t.partitions[0].error) for t in response.topics] == [(known, 0), (unknown, 100)], response
    groups = [dict(group=topic, topics=[dict(id=x, partitions=[1]) for x in (known, unknown)]), dict(group=topic)]
    rows = [(g.error, t.id, p.offset, p.epoch, p.error)
            for g in c.ask("offsets10", groups=groups).groups for t in g.topics for p in t.partitions]
    assert rows == [(0, known, 5, 3, 0), (0, unknown, -1, -1, 100), (0, known, 5, 3, 0)], rows
    assert [(g.error, g.message, g.state) for g in c.ask("describe6", groups=[topic, "none"]).groups] == [
        (0, None, "Empty"), (69, "Group none not found.", "Dead")]
    assert [g.error for g in c.ask("delete3", groups=[topic, topic]).groups] == [0, 69]


def old_generation(group):
    a, b = Member(group).settle_alone(), Member(group)
    old = a.generation
    b.start_join()
    until(lambda: a.heartbeat() == 27)
    assert a.save(1) == 0  # a member commits before it joins again
    a.join(), b.finish_join()
    assert a.save(2) == 27
    assert a.sync({a: [1], b: [0]}) == [1] and b.sync() == [0]
    assert b.save(3) == 0
    a.generation = old
    assert (a.save(4), a.heartbeat(), a.sync()) == (22, 22, 22)
    assert a.commit(group, group, {0: 5}) == [25]
    assert a.offsets(group, group, [0]).topics[0].partitions[0].offset == 3


def vanishing_members(group):
    Member(group).take_id()
    a = Member(group).settle_alone()

    b = Member(group)  # disconnects while its first join waits
    b.start_join()
    until(lambda: a.heartbeat() == 27)
    b.close()
    until(lambda: len(a.describe(group).members) == 1)
    a.settle_alone()

    b = Member(group, session=1000)  # dies between join and sync
    join_both(a, b)
    b.close()
    assert a.sync({a: [0], b: [1]}) in ([0], 27)
    until(lambda: a.heartbeat() == 27)
    a.settle_alone()


def silent_leaders(group):
    a, b = Member(group, rebalance=2000).settle_alone(), Member(group, rebalance=2000)
    join_both(a, b)
    assert b.sync() == 27  # the leader has not sent an assignment within the rebalance timeout
    assert a.heartbeat() == 25
    b.settle_alone()
    Member(group, rebalance=2000).settle_alone()  # b does not join again in time
    assert b.heartbeat() == 25


def version_zero(group):
    metadata = encoded(Subscription(0, [group], b""))
    a, b = Connection(), Connection()
    first = a.call(JoinGroupRequest[0](group, MINUTE, "", "consumer", [("range", metadata)]))
    me = first.member_id
    assert a.call(SyncGroupRequest[0](group, first.generation_id, me, [(me, b"x")])).member_assignment == b"x"
    request = JoinGroupRequest[0](group, MINUTE, "", "consumer", [("range", metadata)])
    correlation = b.send(request)
    until(lambda: a.call(HeartbeatRequest[0](group, first.generation_id, me)).error_code == 27)
    assert len(a.call(JoinGroupRequest[0](group, MINUTE, me, "consumer", [("range", metadata)])).members) == 2
    assert b.receive(request.RESPONSE_TYPE, correlation).generation_id == first.generation_id + 1
    assert a.call(LeaveGroupRequest[0](group, me)).error_code == 0


def static_members(group):
    a, b = Member(group, instance="a").settle_alone(), Member(group, instance="b")
    settle_both(a, b)
    for old, other, partitions in (b, a, [1]), (a, None, [0]):
        new = Member(group, instance=old.instance)
        response = new.join()
        assert (response.generation, response.skip) == (old.generation, old is a) and new.id != old.id
        assert new.sync() == partitions and new.save(1) == 0
        assert (old.heartbeat(), old.save(2), old.join().error) == (82, 82, 82)
        assert not other or other.heartbeat() == 0
    assert new.ask("leave", group=group, members=[dict(id="", instance="b")]).members[0].error == 0
    assert new.heartbeat() == 27


def static_growth(group):
    a = Member(group, instance="a").settle_alone()
    ctl("topics", "alter", group, "--partitions", "3")
    b = Member(group, instance="a")
    response = b.join()
    assert (response.generation, response.skip) == (a.generation + 1, False), response
    assert b.sync({b: [0, 1, 2]}) == [0, 1, 2]

    c = Member(group, instance="a")
    assert c.join().skip and c.sync() == [0, 1, 2] and c.heartbeat() == 0
    ctl("topics", "alter", group, "--partitions", "4")
    assert c.heartbeat() == 27
    c.settle_alone()  # an assignor may leave partitions out
    assert c.heartbeat() == 0


def initial_delay(group):
    ctl("config", "set", "groups.initial_rebalance_delay", "1h")
    a, b, c = Member(group, rebalance=60 * MINUTE), Member(group), Member(group)
    for n, m in enumerate((a, b), 1):
        m.start_join()
        until(lambda: len(c.describe(group).members) == n)
    assert c.describe(group).state == "PreparingRebalance"
    Member(group + "-brief", rebalance=200).settle_alone()
    ctl("config", "set", "groups.initial_rebalance_delay", "100ms")
    c.start_join()
    assert sorted(len(m.finish_join().members) for m in (a, b, c)) == [0, 0, 3]
    ctl("config", "set", "groups.initial_rebalance_delay", "0")


def rejected_joins(group):
    a = Member(group, protocols=["range", "sticky"]).settle_alone()
    b = Member(group, protocols=["other"])
    response = b.ask("join", **b.names(), **b.settings)
    assert (response.error, response.protocol) == (23, None), response
    assert Member(group, session=10, instance="i").join().error == 26
    assert Member("", instance="i").join().error == 24
    b = Member(group)
    b.id = "made-up"
    assert b.join().error == 25
    b = Member(group, instance="large")
    b.settings["protocols"][0]["metadata"] += bytes(5 << 20)
    assert b.join().error == 81
    assert a.heartbeat() == 0
    join_both(a, Member(group, protocols=["sticky"]))
    assert a.ask("beat", group=group, member="m", rebalance=MINUTE, topics=[group]).error == 69


def damaged_data(group):
    """The broker passes on subscriptions and assignments that it cannot read."""
    rng = random.Random(1)

    def damage(value):
        data = bytearray(value.encode())
        data[rng.randrange(len(data))] = rng.choice([0, 1, 2, 127, 255])
        return bytes(data[:rng.choice([len(data), rng.randrange(len(data))])])

    a = Member(group)
    for _ in range(100):
        metadata = a.settings["protocols"][0]["metadata"] = damage(Subscription(0, [group, group], b""))
        assert a.join().members[0].metadata == metadata
        share = damage(Assignment(0, [(group, [0, 1, 1])], b""))
        assert a.ask("sync", **a.names(), assignments=[dict(id=a.id, assignment=share)]).assignment == share


def lease_group(group):
    c = Member(group, instance="i")
    assert c.join().error == 23 and c.commit(group, group, {0: 1}) == [23]
    assert delete_offset(c, group, group) == 23


def delete_offset(c, group, topic):
    def string(s):
        return struct.pack(">h", len(s)) + s.encode()
    c.socket.sendall(c.frame(47, 0, string(group) + struct.pack(">i", 1) + string(topic) + struct.pack(">ii", 1, 0)))
    response = c.input.read(struct.unpack(">i", c.input.read(4))[0])
    if response[4:6] != bytes(2):
        return struct.unpack(">h", response[4:6])[0]
    assert response[4:-2] == struct.pack(">hii", 0, 0, 1) + string(topic) + struct.pack(">ii", 1, 0), response
    return struct.unpack(">h", response[-2:])[0]


def administration(group):
    a = Member(group).settle_alone()

    def listed(**filters):
        return [(g.state, g.type) for g in a.ask("list", **filters).groups if g.group == group]

    assert a.commit(group, group, {0: 1, 1: 2}, a.generation, a.id) == [0, 0]
    assert listed() == listed(states=["stable"]) == [("Stable", "classic")] and not listed(types=["consumer"])
    assert a.ask("consumers", groups=[group]).groups[0].error == 69
    shown = a.describe(group)
    assert (shown.members[0].host, shown.operations) == ("/127.0.0.1", -2**31), shown
    assert a.ask("describe", groups=[group], operations=True).groups[0].operations == ALL_OPERATIONS
    assert a.ask("delete", groups=[group]).groups[0].error == 68 and delete_offset(a, group, group) == 86
    assert a.ask("leave", group=group, members=[dict(id=a.id)]).error == 0
    until(lambda: delete_offset(a, group, group) == 0)
    assert (delete_offset(a, group, group), delete_offset(a, "none", group)) == (0, 69)
    assert listed() == [("Empty", "classic")] and a.describe(group).state == "Empty"
    assert [p.offset for p in a.offsets(group, group, [0, 1]).topics[0].partitions] == [-1, 2]
    assert [g.error for g in a.ask("delete", groups=[group, group]).groups] == [0, 69]
    assert listed() == [] and a.describe(group).state == "Dead"


class Consumer(Connection):
    """A KIP-848 member of a group that reads the topic of the same name."""

    def __init__(self, group, name, instance=None, rebalance=MINUTE, address=None, **values):
        super().__init__(address)
        self.group, self.id, self.epoch, self.partitions = group, name, 0, None
        self.topic_id = self.ask("metadata", topics=[dict(name=group)]).topics[0].id
        self.error = self.beat(**{"topics": [group], **values}, instance=instance, rebalance=rebalance, owned=[])

    def beat(self, **values):
        response = self.ask("beat", **{"group": self.group, "member": self.id, "epoch": self.epoch, **values})
        self.message = response.message
        if not response.error:
            self.epoch = response.epoch
        if response.assignment:
            self.assigned = {t.id: t.partitions for t in response.assignment.topics}
            self.partitions = [p for t in response.assignment.topics if t.id == self.topic_id for p in t.partitions]
        return response.error

    def report(self, partitions):
        return self.beat(owned=[dict(id=self.topic_id, partitions=partitions)])

    def save(self, partition, epoch=None):
        return self.commit(self.group, self.group, {partition: 1}, epoch or self.epoch, self.id)[0]


def uncommitted(group):
    c = Connection()

    def check_deletion():
        assert c.describe(group).state == "Empty"
        assert [g.error for g in c.ask("delete", groups=[group, group, "never"]).groups] == [0, 69, 69]
        assert c.describe(group).state == "Dead"

    for _ in range(10):  # the deletion races with the logging of the leave
        a = Member(group).settle_alone()
        assert a.ask("leave", group=group, members=[dict(id=a.id)]).error == 0
        check_deletion()
    a = Member(group)
    assert a.join().error == 0  # it leaves before the group is logged
    assert a.ask("leave", group=group, members=[dict(id=a.id)]).error == 0
    check_deletion()
    first, second = Consumer(group, "a"), Consumer(group, "b")
    assert first.beat(epoch=-1) == 0 and c.ask("delete", groups=[group]).groups[0].error == 68
    assert second.beat(epoch=-1) == 0
    check_deletion()


def consumer_protocol(group):
    a = Consumer(group, "a")
    assert a.partitions == [0, 1]
    b = Consumer(group, "b")
    assert a.report([0, 1]) == 0 and len(a.partitions) == 1
    moved, early = 1 - a.partitions[0], b.epoch
    assert (a.beat(), b.beat(), b.partitions) == (0, 0, [])
    assert (a.save(moved), b.save(moved)) == (0, 113)
    shown = a.ask("consumers", groups=[group]).groups[0]
    assert shown.state == "Reconciling" and shown.members[1].target.topics[0].partitions == [moved], shown

    assert (a.report(a.partitions), b.beat(), b.partitions) == (0, 0, [moved])
    assert (a.save(moved), b.save(moved, early), b.save(moved)) == (113, 113, 0)
    assert Assignment.decode(a.describe(group).members[1].assignment).assignment == [(group, [moved])]
    assert json.loads(ctl("groups", "describe", group, "--json"))["members"] == 2
    assert Member(group, instance="i").join().error == 23
    assert (a.beat(epoch=a.epoch + 100), a.beat(regex="x(?=y)"), a.beat(assignor="other")) == (110, 128, 112)

    assert (a.beat(member=""), a.beat(epoch=-2), a.beat(rack=""), a.beat(epoch=0, topics=[group])) == (42,) * 4

    assert b.beat(topics=[]) == 0 and b.partitions == []
    assert (b.report([]), a.beat(), a.partitions) == (0, 0, [0, 1])
    assert (b.beat(epoch=-1), b.beat(epoch=1)) == (0, 25)


def consumer_revocations(group):
    a = Consumer(group, "a", rebalance=100)
    b = Consumer(group, "b")
    until(lambda: a.report([0, 1]) == 110)  # it keeps a revoked partition for too long
    c = Consumer(group, "c")  # b has not heard of its partitions, so it has nothing to give up
    assert (b.beat(), c.beat(), len(b.partitions), len(c.partitions)) == (0, 0, 1, 1)


def static_consumers(group):
    a = Consumer(group, "a", instance="i")
    assert Consumer(group, "early", instance="i").error == 111
    assert a.beat(epoch=-2, instance="i") == 0
    other = Consumer(group, "other")
    assert other.partitions == []
    back = Consumer(group, "back", instance="i")
    assert len(back.partitions) == 1 and back.save(back.partitions[0]) == 0
    assert (a.beat(epoch=back.epoch), a.beat(epoch=back.epoch, instance="i")) == (25, 82)

    assert back.beat(epoch=-2, instance="i") == 0
    assert a.ask("consumers", groups=[group]).groups[0].members[0].epoch == -2
    rows = [dict(instance="other"), dict(id="a", instance="i"), dict(instance="i")]
    assert [m.error for m in a.ask("leave", group=group, members=rows).members] == [25, 82, 0]
    assert (other.beat(), other.partitions) == (0, [0, 1])
    assert a.ask("leave", group=group, members=[dict(id="other")]).members[0].error == 0 and other.beat() == 25


def manual_assignment(group):
    c = Connection()
    assert c.commit(group, group, {0: 3}, member="never-joined") == [0]
    Consumer(group, "a")
    assert c.commit(group, group, {0: 4}, member="never-joined") == [25]
    assert c.offsets(group, group, [0]).topics[0].partitions[0].offset == 3


def targets(c):
    shown = c.ask("consumers", groups=[c.group]).groups[0]
    return shown.assignor, [{t.name: t.partitions for t in m.target.topics} for m in shown.members]


def range_assignor(group):
    for name in "left", "right":
        ctl("topics", "create", name, "--partitions", "5")
    b = Consumer(group, "b", topics=["left", "right"], assignor="range")
    a = Consumer(group, "a", topics=["left", "right"])
    assert targets(a) == ("range", [dict(left=[0, 1, 2], right=[0, 1, 2]), dict(left=[3, 4], right=[3, 4])])
    assert b.beat(assignor="uniform") == 0
    assignor, shares = targets(a)
    assert assignor == "uniform" and [sum(map(len, s.values())) for s in shares] == [5, 5], shares


def patterns(group):
    def topics():
        return sorted(targets(a)[1][0])

    for name in "log.a", "log.b", "blog.a":
        ctl("topics", "create", name)
    a = Consumer(group, "a", topics=[group, "log.b"], regex=r"log\.[a-z]")
    assert topics() == ["log.a", "log.b", group] and len(a.assigned) == 3
    shown = a.ask("consumers", groups=[group], operations=True).groups[0]
    assert (shown.operations, shown.members[0].host) == (ALL_OPERATIONS, "/127.0.0.1")
    assert (shown.members[0].topics, shown.members[0].regex) == (["log.b", group], r"log\.[a-z]")

    epoch = a.epoch
    ctl("topics", "create", "unrelated")
    assert a.beat() == 0 and a.epoch == epoch
    ctl("topics", "create", "log.c")
    assert a.beat() == 0 and len(a.assigned) == 4 and a.save(0, epoch) == 0
    assert a.beat(regex="log.(") == 128 and "parenthesis" in a.message
    assert a.beat(regex="b.*g.a") == 0 and topics() == ["blog.a", "log.b", group]
    assert a.beat(topics=[]) == 0 and topics() == ["blog.a"]
    assert a.beat(regex="") == 0 and topics() == []

    long = [c * 249 for c in "xyz"]  # each takes a slice of its own
    for name in long:
        ctl("topics", "create", name)
    assert a.beat(regex="((.*){1000})[xz]") == 0 and {long[0], long[2]} <= set(topics()) and long[1] not in topics()
    assert a.beat(topics=[f"t{i}" for i in range(1024)]) == 128 and "1024 topics" in a.message


def coordinator():
    """Waits until a node accepts group requests, and returns its address."""
    def find():
        for address in os.environ["KAFKA"].split(","):
            try:
                if Connection(address).ask("heartbeat", group="none", member="none").error == 25:
                    return address
            except (OSError, struct.error):
                pass
        return None
    return until(find)


def move(member):
    Connection.__init__(member, coordinator())


def failover(classic, consumer, pid):
    address = coordinator()
    a, b = Member(classic, address=address).settle_alone(), Member(classic, instance="b", address=address)
    settle_both(a, b)
    c = Consumer(consumer, "c", address=address, topics=None, regex=consumer + ".*", assignor="range")
    assert a.save(1) == 0
    other = next(x for x in os.environ["KAFKA"].split(",") if x != address)
    assert Member(classic, instance="x", address=other).join().error == 16
    os.kill(int(pid), signal.SIGKILL)
    assert a.is_closed()

    move(a), move(b), move(c)
    assert (a.heartbeat(), b.heartbeat(), a.sync(), b.sync()) == (0, 0, [0], [1])
    until(lambda: a.save(2) == 0)
    assert (c.report([0, 1]), c.partitions) == (0, [0, 1])
    ctl("topics", "create", consumer + "2")
    assert (c.beat(), targets(c)) == (0, ("range", [{consumer: [0, 1], consumer + "2": [0]}]))


def unavailable_shard(topic):
    """One of the topic's two partitions is on a shard that is down."""
    c, d, e = (Connection(coordinator()) for _ in range(3))
    rows = [dict(index=i, offset=9) for i in (0, 1)]
    d.start("commit", group="other", generation=-1, member="", topics=[dict(name=topic, partitions=rows)])
    e.start("offsets", groups=[dict(group="g")])
    response = c.offsets("g", topic, [0, 1])
    assert response.error == 14 and sorted((p.error, p.offset) for p in response.topics[0].partitions) == [
        (0, 7), (14, -1)], response
    assert sorted(p.error for p in d.finish().topics[0].partitions) == [0, 14]
    assert e.finish().groups[0].error == 14


def commit_everywhere(topic):
    c = Connection(coordinator())
    until(lambda: c.commit("g", topic, {0: 7, 1: 7}) == [0, 0])
    assert [p.offset for p in c.offsets("g", None, None).topics[0].partitions] == [7, 7]
