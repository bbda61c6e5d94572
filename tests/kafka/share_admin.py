# SPDX-License-Identifier: Apache-2.0
"""The cases of share.bats for group configs and for the administration of share groups."""
import os
import time

import group_wire
from batches import batch, produce_request
from group_wire import Connection, until
from share import ACCEPT, REJECT, RELEASE, RENEW, Member, acquired, dead_letters, make_queue, run

GROUP, TOPIC, BROKER = 32, 2, 4
ERROR = ["error:h", "message:S"]
ALTERED = ["throttle:i", ("resources", ERROR + ["type:b", "name:S"])]
group_wire.APIS.update({
    "configs": (32, 4, [("resources", ["type:b", "name:S", "keys:[S"]), "synonyms:b", "documentation:b"],
                ["throttle:i", ("resources", ERROR + ["type:b", "name:S", ("configs", [
                    "name:S", "value:S", "read_only:b", "source:b", "secret:b", "synonyms:[b", "type:b", "doc:S"])])]),
    "replace": (33, 2, [("resources", ["type:b", "name:S", ("configs", ["name:S", "value:S"])]), "dry:b"], ALTERED),
    "configure": (44, 1, [("resources", ["type:b", "name:S", ("configs", ["name:S", "op:b", "value:S"])]), "dry:b"],
                  ALTERED),
    "resources": (74, 1, ["types:[b"], ["throttle:i", "error:h", ("resources", ["name:S", "type:b"])]),
    "share_offsets": (90, 1, [("groups", ["group:S", ("topics", ["name:S", "partitions:[i"])])],
                      ["throttle:i", ("groups", ["group:S", ("topics", ["name:S", "id:U", (
                          "partitions", ["index:i", "start:q", "epoch:i", "lag:q"] + ERROR)])] + ERROR)]),
    "share_alter": (91, 0, ["group:S", ("topics", ["name:S", ("partitions", ["index:i", "start:q"])])],
                    ["throttle:i", *ERROR, ("topics", ["name:S", "id:U", ("partitions", ["index:i"] + ERROR)])]),
    "share_delete": (92, 0, ["group:S", ("topics", ["name:S"])],
                     ["throttle:i", *ERROR, ("topics", ["name:S", "id:U"] + ERROR)]),
})
LEASE, TRIES, START = "share.record.lock.duration.ms", "share.delivery.count.limit", "share.auto.offset.reset"


class Admin(Connection):
    def configure(self, group, values, api="configure", dry=False):
        """A value of None deletes the config."""
        rows = [dict(name=k, op=v is None, value=v) for k, v in values.items()]
        return self.ask(api, resources=[dict(type=GROUP, name=group, configs=rows)], dry=dry).resources[0].error

    def configs(self, group, source=8):
        resource = self.ask("configs", resources=[dict(type=GROUP, name=group)]).resources[0]
        assert resource.error == 0, resource
        return {c.name: c.value for c in resource.configs if c.source == source}

    def listed(self, group, **filters):
        return [(g.type, g.state) for g in self.ask("list", **filters).groups if g.group == group]

    def progress(self, group, topics=None):
        g = self.ask("share_offsets", groups=[dict(group=group, topics=topics)]).groups[0]
        return g.error or [(t.name, p.index, p.start, p.lag) for t in g.topics for p in t.partitions]

    def reset(self, group, topic, starts):
        rows = [dict(index=i, start=start) for i, start in starts.items()]
        response = self.ask("share_alter", group=group, topics=[dict(name=topic, partitions=rows)])
        return response.error or [p.error for p in response.topics[0].partitions]

    def forget(self, group, *topics):
        response = self.ask("share_delete", group=group, topics=[dict(name=t) for t in topics])
        return response.error or [t.error for t in response.topics]

    def delete(self, group):
        return self.ask("delete", groups=[group]).groups[0].error


def export():
    a = Admin()
    assert a.configure("billing:eu", {TRIES: "3"}) == 0
    assert "billing:eu" not in run("drmqctl export")
    assert a.configure("billing:eu", {TRIES: None}) == 0


def validation():
    a = Admin()
    make_queue("configured")
    assert a.configs("v", source=5).items() >= {LEASE: "30000", TRIES: "5", START: "earliest"}.items()
    for bad in ({TRIES: "1"}, {LEASE: "1s"}, {START: "none"}, {TRIES: "3", "share.partition.max.record.locks": "100"},
                {"errors.deadletterqueue.topic.name": "t"}, {"consumer.heartbeat.interval.ms": "45000"}):
        assert a.configure("v", bad) == 40, bad
    assert (a.configure("", {TRIES: "3"}), a.configure("v", {TRIES: "3"}, dry=True), a.configs("v")) == (42, 0, {})
    assert a.configure("v", {TRIES: "3", START: "latest"}) == a.configure("v", {TRIES: None, LEASE: "2000"}) == 0
    assert a.configs("v") == {START: "latest", LEASE: "2000"}

    def resources(*types):
        response = a.ask("resources", types=types)
        return response.error or [(r.type, r.name) for r in response.resources if r.name in ("v", "1", "configured")]

    assert resources() == [(GROUP, "v"), (BROKER, "1"), (TOPIC, "configured")]
    assert (resources(GROUP), resources(16), resources(3)) == ([(GROUP, "v")], [], 35)
    assert a.configure("v", {TRIES: "4"}, api="replace") == 0 and a.configs("v") == {TRIES: "4"}
    assert a.configure("v", {}, api="replace") == 0 and resources(GROUP) == []


def starts():
    now = int(time.time() * 1000)
    for name, start, first in ("latest", "latest", 3), ("hour", "by_duration:PT1H", 1), ("now", "by_duration:PT1S", 3):
        make_queue(name)
        Connection().call(produce_request(name, batch([b"a", b"b", b"c"], [now - 7200000, now - 60000, now - 50000])))
        assert Admin().configure(name, {START: start}) == 0
        m = Member(name)
        received = m.fetch(wait=0)
        run(f"drmq-send {name} d")
        assert [r[1] for r in received + m.fetch()] == list(range(first, 4)), name


def share_settings():
    make_queue("tuned", "a b", settings="--backoff 1ms --lease 50s")
    a, m = Admin(), Member("tuned")

    def lease():
        return m.request("share_fetch", wait=0).lease

    assert len(m.fetch()) == 2 and lease() == 50000 and m.ack((0, 0, RENEW), renewal=True) == 0
    assert a.configure("tuned", {LEASE: "40000", TRIES: "2", "share.renew.acknowledge.enable": "false",
                                 "share.heartbeat.interval.ms": "1234"}) == 0
    assert lease() == 40000 and m.ack((0, 0, RENEW), renewal=True) == 121
    assert a.ask("share_beat", group="tuned", member="m", topics=["tuned"]).interval == 1234
    assert m.fetch({0: [(0, 1, RELEASE, ACCEPT)]}) == [(0, 0, "a", 2)] and m.ack((0, 0, RELEASE)) == 0
    until(lambda: dead_letters("tuned") == ["a"])
    assert a.configure("tuned", {LEASE: None}) == 0 and lease() == 30000


def consumer_settings():
    make_queue("timed")
    a = Admin()
    joined = a.ask("beat", group="timed", member="m", rebalance=60000, topics=["timed"], owned=[])
    assert a.configure("timed", {"consumer.session.timeout.ms": "90000", "consumer.heartbeat.interval.ms": "100"}) == 0
    assert a.ask("beat", group="timed", member="m", epoch=joined.epoch, rebalance=-1).interval == 100
    assert '"session_usec":90000000' in "".join(run("drmqctl groups describe timed --json"))
    assert a.ask("share_beat", group="timed", member="s", topics=["timed"]).error == 69

    assert a.configure("brief", {"consumer.session.timeout.ms": "1000", "consumer.heartbeat.interval.ms": "100"}) == 0
    assert a.ask("beat", group="brief", member="m", rebalance=60000, topics=["timed"], owned=[]).error == 0
    until(lambda: not a.describe("brief").members, seconds=30)  # the default is 45 s


def offsets():
    make_queue("managed", "a b c d", partitions=2)
    a, m = Admin(), Member("managed")
    assert (a.progress("managed"), a.forget("managed", "managed"), a.delete("managed")) == ([], 69, 69)
    assert len(m.fetch()) == 8 and m.ack((0, 0, ACCEPT), (2, 2, ACCEPT)) == 0
    assert a.progress("managed") == [("managed", 0, 1, 2), ("managed", 1, 0, 4)]
    assert a.progress("managed", [dict(name="managed", partitions=[1, 5])]) == [
        ("managed", 1, 0, 4), ("managed", 5, -1, -1)]
    assert a.listed("managed") == a.listed("managed", types=["Share"]) == [("share", "Stable")]
    assert not a.listed("managed", types=["classic", "consumer"]) and not a.listed("managed", states=["Empty"])
    operations = [a.ask("share_describe", groups=["managed"], operations=x).groups[0].operations for x in (0, 1)]
    assert operations == [-1 << 31, sum(1 << bit for bit in (3, 6, 8, 10, 11))]
    assert (a.reset("managed", "managed", {0: 0}), a.forget("managed", "managed"), a.delete("managed")) == (68, 68, 68)

    assert m.ack(epoch=-1) == 0 and a.listed("managed") == [("share", "Empty")]
    assert a.reset("managed", "managed", {0: 3, 1: 4, 2: 0}) == [0, 0, 3]
    assert a.reset("managed", "managed", {0: 5}) == a.reset("managed", "managed", {0: -1}) == [1]
    m = Member("managed")
    assert m.fetch() == [(0, 3, "d", 1)] and m.ack(epoch=-1) == 0

    make_queue("managed-2", "a b")
    assert a.reset("managed", "managed-2", {0: 1}) == [0]
    assert a.forget("managed", "managed", "absent") == [0, 3] and a.progress("managed") == [("managed-2", 0, 1, 1)]
    assert a.delete("managed") == 0 and not a.listed("managed") and a.progress("managed") == []
    assert a.commit("managed", "managed", {0: 1}) == [0] and a.reset("managed", "managed", {0: 0}) == [23]


def any_node():
    nodes = [Admin(address) for address in os.environ["KAFKA"].split(",")]
    make_queue("spread", partitions=2)
    run("drmq-send spread --partition 0 a b c; drmq-send spread --partition 1 a b c")
    for i, a in enumerate(nodes):
        other = nodes[i - 1]
        assert a.configure("spread", {TRIES: str(i + 2)}) == 0 and other.configs("spread") == {TRIES: str(i + 2)}
        assert a.reset("spread", "spread", {0: i, 1: 3}) == [0, 0]
        assert other.progress("spread") == [("spread", 0, i, 3 - i), ("spread", 1, 3, 0)]
        assert sum((node.listed("spread") for node in nodes), []) == [("share", "Empty")]
        assert a.forget("spread", "spread") == [0] and other.progress("spread") == []


def altered():
    make_queue("altered", "a b c d")
    a, m = Admin(), Member("altered")
    assert a.configure("altered", {LEASE: "40000"}) == 0
    run("drmqctl groups alter altered --lease 50s --tries 1 --concurrency 2")
    assert a.configure("altered", {TRIES: "3"}) == 40
    response = m.request("share_fetch", wait=20000)
    assert (response.lease, [r[2] for r in acquired(response)]) == (50000, ["a", "b"])
    assert m.fetch(wait=0) == []
    assert m.fetch({0: [(0, 0, RELEASE)]}) == [(0, 2, "c", 1)]
    until(lambda: dead_letters("altered") == ["a"])

    run("drmqctl groups alter altered --lease default --concurrency none --rate 1/h")
    response = m.request("share_fetch", {0: [(1, 2, ACCEPT)]}, wait=20000)
    assert (response.lease, [r[2] for r in acquired(response)]) == (40000, ["d"])
    run("drmq-send altered e")
    assert m.fetch(wait=200) == []


def make_golden():
    make_queue("go.ld", "x " * 602)
    a, m = Admin(), Member("go.ld")
    assert a.configure("go.ld", {LEASE: "40000"}) == 0 and a.reset("go.ld", "go.ld", {0: 1}) == [0]
    assert m.fetch(max_records=1) == [(0, 1, "x", 1)] and m.ack((1, 1, ACCEPT), epoch=-1) == 0


def golden():
    a, m = Admin(), Member("go.ld")
    assert a.configs("go.ld") == {LEASE: "40000"} and a.configure("go.ld", {LEASE: None}) == 0
    response = m.request("share_fetch", wait=20000, max_records=599)
    assert (response.lease, len(acquired(response))) == (30000, 599)
    assert m.fetch({0: [(2, 600, REJECT)]}) == [(0, 601, "x", 1)]


def store_group(topic):
    a = Admin()
    assert a.configure("stored", {START: "latest", TRIES: "2"}) == 0
    response = a.ask("commit", group="stored", generation=-1, member="", topics=[
        dict(name=topic, partitions=[dict(index=0, offset=-2, epoch=7, metadata="note")])])
    assert response.topics[0].partitions[0].error == 0


def check_stored_group(topic):
    a = Admin()
    assert a.configs("stored") == {START: "latest", TRIES: "2"}
    p = a.ask("offsets", groups=[dict(group="stored", epoch=-1)]).groups[0].topics[0].partitions[0]
    assert (p.offset, p.epoch, p.metadata) == (-2, 7, "note"), p
