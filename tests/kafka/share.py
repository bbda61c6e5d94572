# SPDX-License-Identifier: Apache-2.0
"""The cases of share.bats."""
import concurrent.futures
import json
import os
import signal
import subprocess
import time
import uuid

from kafka.record import MemoryRecords

import group_wire
from batches import batch, produce_request
from group_wire import Connection, until

GAP, ACCEPT, RELEASE, REJECT, RENEW = range(5)
TOPICS = ("topics", ["id:U", ("partitions", ["index:i", ("acks", ["first:q", "last:q", "types:[b"])])])
LEADER = ("=leader", ["id:i", "epoch:i"])
group_wire.APIS.update({
    "share_beat": (76, 1, ["group:S", "member:S", "epoch:i", "rack:S", "topics:[S"], group_wire.APIS["beat"][3]),
    "share_describe": (77, 1, ["groups:[S", "operations:b"], ["throttle:i", ("groups", [
        "error:h", "message:S", "group:S", "state:S", "epoch:i", "target:i", "assignor:S",
        ("members", ["id:S", "rack:S", "epoch:i", "client:S", "host:S", "topics:[S", ("=owned", group_wire.SHOWN)]),
        "operations:i"])]),
    "share_fetch": (78, 2, ["group:S", "member:S", "epoch:i", "wait:i", "min_bytes:i", "max_bytes:i", "max_records:i",
                            "batch:i", "mode:b", "renewal:b", TOPICS, ("forgotten", group_wire.OWNED)],
                    ["throttle:i", "error:h", "message:S", "lease:i", ("topics", ["id:U", ("partitions", [
                        "index:i", "error:h", "message:S", "ack_error:h", "ack_message:S", LEADER, "records:Y",
                        ("acquired", ["first:q", "last:q", "delivery:h"])])]), "nodes:[b"]),
    "share_ack": (79, 2, ["group:S", "member:S", "epoch:i", "renewal:b", TOPICS],
                  ["throttle:i", "error:h", "message:S", "lease:i",
                   ("topics", ["id:U", ("partitions", ["index:i", "error:h", "message:S", LEADER])]), "nodes:[b"]),
})


def run(command):
    return subprocess.run(command, shell=True, check=True, stdout=subprocess.PIPE, text=True, timeout=60).stdout.split()


def make_queue(name, values="", partitions=1, settings=""):
    """The topic and the group have the same name."""
    run(f"drmqctl topics create {name} --partitions {partitions}")
    if settings:
        run(f"drmq-recv {name} -g {name} -e {settings}")
    if values:
        Connection().call(produce_request(name, {i: batch(values.encode().split()) for i in range(partitions)}))


def unfinished(name):
    return run(f"drmq-recv {name} -g {name} --peek -e")


def dead_letters(name):
    return run(f"drmq-recv dlq.{name}.{name} -e || true")  # the topic is created with the first one


def acquired(response):
    """Returns (partition, offset, value, delivery count) of each acquired record."""
    assert response.error == 0, response
    result = []
    for p in (p for topic in response.topics for p in topic.partitions):
        batches, records = MemoryRecords(p.records), []
        while batches.has_next():
            records += [(r.offset, r.value.decode()) for r in batches.next_batch()]
        assert records == sorted(set(records)), records
        result += [(p.index, o, dict(records)[o], a.delivery) for a in p.acquired for o in range(a.first, a.last + 1)]
    return result


class Member:
    def __init__(self, name, address=None, member=None):
        self.c, self.name, self.id, self.epoch = Connection(address), name, member or uuid.uuid4().hex, 0
        self.topic = self.c.ask("metadata", topics=[dict(name=name)]).topics[0]

    def request(self, api, acks=None, **values):
        """acks: lists of (first, last, type...) by partition."""
        partitions = {p.index: [] for p in self.topic.partitions if self.epoch == 0} | (acks or {})
        topics = [dict(id=self.topic.id, partitions=[
            dict(index=index, acks=[dict(first=a[0], last=a[1], types=a[2:]) for a in batches])
            for index, batches in partitions.items()])]
        values = dict(group=self.name, member=self.id, epoch=self.epoch, topics=topics, forgotten=[],
                      max_bytes=1 << 20, max_records=100) | values
        response = self.c.ask(api, **values)
        self.epoch += response.error == 0
        return response

    def fetch(self, acks=None, wait=20000, **values):
        return acquired(self.request("share_fetch", acks, wait=wait, **values))

    def ack(self, *batches, partition=0, **values):
        response = self.request("share_ack", {partition: batches}, **values)
        return response.error or response.topics[0].partitions[0].error


def priorities():
    make_queue("urgent", "a b c", settings="--tries 5")
    run("drmq-send urgent --priority 1 high; drmq-send urgent --priority 3 highest")
    m = Member("urgent")
    assert m.fetch(max_records=1) == [(0, 4, "highest", 1)]
    assert m.ack((4, 4, ACCEPT)) == 0
    assert m.fetch(max_records=3) == [(0, 0, "a", 1), (0, 1, "b", 1), (0, 3, "high", 1)]
    assert m.ack((0, 1, ACCEPT), (3, 3, ACCEPT)) == 0
    assert unfinished("urgent") == ["c"]


def per_key():
    make_queue("keyed", settings="--per-key 1 --backoff 10ms:10ms")
    records = batch([b"x" * 100] * 4, codec="gzip", keys=[b"a", b"a", b"b", b"a"])
    Connection().call(produce_request("keyed", {0: records}))
    m = Member("keyed")

    def offsets(acks=None, **values):
        return [r[1] for r in m.fetch(acks, **values)]

    assert offsets() == [0, 2]
    assert offsets({0: [(2, 2, ACCEPT)]}, wait=100) == []
    assert offsets({0: [(0, 0, RELEASE)]}) == [0]
    assert offsets({0: [(0, 0, REJECT)]}) == [1]
    assert offsets({0: [(1, 1, ACCEPT)]}) == [3]


def heartbeats():
    c = Connection()

    def beat(epoch, topics=None, group="g"):
        response = c.ask("share_beat", group=group, member="m", epoch=epoch, topics=topics)
        assert response.error or (response.epoch > 0 and response.interval > 0 and response.member == "m")
        return response.error or [t.partitions for t in response.assignment.topics]

    make_queue("beat-a", partitions=2)
    assert beat(0, ["beat-b", "beat-a", "beat-a"]) == [[0, 1]]
    make_queue("beat-b")
    run("drmqctl topics alter beat-a --partitions 3")
    assert beat(1) == [[0, 1, 2], [0]]
    assert beat(1, ["beat-b"]) == [[0]]
    assert (beat(0), beat(0, [], group="a b"), beat(1, group="other")) == (42, 24, 25)
    assert c.ask("share_beat", group="g", member="m", epoch=-1).epoch == -1


def sessions():
    make_queue("sessions", "a", partitions=2)
    m = Member("sessions")
    assert (m.request("share_fetch", epoch=1).error, m.request("share_ack").error) == (122, 123)
    assert m.fetch() == [(0, 0, "a", 1), (1, 0, "a", 1)]
    assert (m.request("share_fetch", epoch=7).error, m.request("share_fetch", member="other").error) == (123, 122)
    assert m.fetch({0: [(0, 0, ACCEPT)]}, wait=0, forgotten=[dict(id=m.topic.id, partitions=[1])]) == []
    assert Member("sessions").fetch() == [(1, 0, "a", 2)]
    assert m.request("share_fetch", {9: []}).topics[0].partitions[0].error == 3
    run("drmqctl topics delete sessions --yes")
    assert {p.error for p in m.request("share_fetch").topics[0].partitions} == {100}


def second_connection() -> None:
    make_queue("second", "a b", settings="--tries 5 --lease 10min")
    m = Member("second")
    assert len(m.fetch()) == 2
    first, m.c = m.c, Connection()
    assert m.ack((0, 0, ACCEPT), (1, 1, RENEW)) == 0
    assert m.fetch(wait=100) == []
    with concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(m.request, "share_fetch", {0: [(1, 1, ACCEPT)]}, wait=600000)
        until(lambda: unfinished("second") == [])
        first.close()
        assert acquired(waiting.result()) == []
    assert m.request("share_ack").error == 122


def outcomes():
    make_queue("outcomes", "a b c d e", settings="--tries 3 --backoff 300ms")
    m = Member("outcomes")
    assert [r[2] for r in m.fetch()] == list("abcde")
    start = time.monotonic()
    # Both leases are in one batch, which the response must not repeat.
    assert m.ack((0, 3, RELEASE, ACCEPT, REJECT, RELEASE), (4, 4, GAP)) == 0
    again = m.fetch()
    assert time.monotonic() - start > 0.2
    assert sorted(again + (m.fetch() if len(again) < 2 else [])) == [(0, 0, "a", 2), (0, 3, "d", 2)]
    assert m.fetch({0: [(0, 0, RELEASE), (3, 3, ACCEPT)]}) == [(0, 0, "a", 3)]
    assert m.ack((0, 0, RELEASE)) == 0
    until(lambda: not unfinished("outcomes"))
    until(lambda: dead_letters("outcomes") == ["c", "a"])


def foreign_acks():
    make_queue("foreign", "a b c d e")
    m, other = Member("foreign"), Member("foreign")
    assert [r[1] for r in m.fetch(max_records=2)] == [0, 1]
    assert [r[1] for r in other.fetch(max_records=2)] == [2, 3]
    assert (m.ack((2, 3, ACCEPT)), m.ack((4, 1 << 50, ACCEPT))) == (121, 121)
    for bad in [(1, 0, GAP)], [(0, 1, 9)], [(0, 2, GAP, GAP)], [(0, 1, GAP), (1, 1, GAP)], [(-1, 0, GAP)]:
        assert m.ack(*bad) == 42, bad
    assert unfinished("foreign") == list("abcde")
    # This leases the last message to the member, which has not been sent it.
    assert (m.ack((0, 1, ACCEPT)), m.ack((4, 4, ACCEPT))) == (0, 121)
    assert unfinished("foreign") == list("cde")


def leases():
    make_queue("leases", "a", partitions=2, settings="--lease 2s --backoff 1ms")
    m, other = Member("leases"), Member("leases")
    response = m.request("share_fetch", wait=20000)
    assert (response.lease, len(acquired(response))) == (2000, 2)

    def renew_and_fetch():
        assert m.ack((0, 0, RENEW), renewal=True) == 0
        return other.fetch(wait=50)

    assert until(renew_and_fetch) == [(1, 0, "a", 2)]
    assert (m.ack((0, 0, ACCEPT)), m.ack((0, 0, ACCEPT), partition=1)) == (0, 121)


def limits():
    make_queue("limits", "a b c d", partitions=3)
    m, received, acks = Member("limits"), [], {}
    while len(received) < 12:
        records = m.fetch(acks, max_records=1)
        assert len(records) == 1 and records[0][3] == 1, records
        acks = {records[0][0]: [(records[0][1], records[0][1], ACCEPT)]}
        received += records
    assert {r[0] for r in received[:3]} == {0, 1, 2} and len(set(received)) == 12
    assert m.fetch(acks, wait=0) == [] and unfinished("limits") == []


def idle_member():
    make_queue("idle", settings="--lease 10min")
    m = Member("idle")
    assert m.fetch(wait=0) == []
    Connection().call(produce_request("idle", batch([b"a\n", b"b\n"])))
    assert run("drmq-recv idle -g idle -n 2 -f '%d\\n'") == ["1", "1"]
    run("drmq-send idle c; drmq-recv idle -g idle -n 1 --exec cat")
    run("drmq-send idle d")
    assert m.fetch() == [(0, 3, "d", 1)]


def departures():
    make_queue("departures", "a b c", settings="--tries 1 --lease 10min")
    first, second, third = (Member("departures") for _ in range(3))
    assert len(first.fetch()) == 3
    assert first.ack((0, 0, ACCEPT), epoch=-1) == 0 and first.ack((1, 1, ACCEPT)) == 122
    assert second.fetch() == [(0, 1, "b", 2), (0, 2, "c", 2)]
    # A member that vanishes has failed at its first message.
    second.c.close()
    assert third.fetch() == [(0, 2, "c", 3)]
    until(lambda: unfinished("departures") == ["c"])
    until(lambda: dead_letters("departures") == ["b"])


def other_mode():
    make_queue("other", "a")
    run("drmq-recv other --single -g other -e")
    run("drmq-send other-2 a")

    def beat(group, topic):
        response = Connection().ask("share_beat", group=group, member="m", topics=[topic])
        return response.error, response.message

    assert beat("other", "other-2") == (0, None)
    for group, error, word in ("other", 69, "offsets"), ("g" * 245, 24, "dead-letter"):
        found, message = beat(group, "other")
        assert found == error and word in message, (found, message)
        # The Java client throws IllegalStateException for 23, 24 and 81 on a partition.
        p = Member("other").request("share_fetch", group=group).topics[0].partitions[0]
        assert p.error == -1 and p.message and not p.acquired, p


def breaker():
    """Only a group that a native member has created is paused."""
    for name, settings in ("unbroken", ""), ("broken", "--tries 5"):
        make_queue(name, "x " * 601, settings=settings)
        m = Member(name)
        assert len(m.fetch(max_records=600)) == 600 and m.ack((0, 599, REJECT)) == 0
        assert ("breaker" in " ".join(run(f"drmqctl groups describe {name} --json"))) == bool(settings)
        assert len(m.fetch(wait=0 if settings else 20000)) == (not settings)


def busy_partitions():
    make_queue("busy", partitions=100)
    Connection().call(produce_request("busy", {7: batch([b"x"] * 1200)}))
    m = Member("busy")
    assert [r[1] for r in m.fetch(max_records=500)] == list(range(500))
    Connection().call(produce_request("busy", {8: batch([b"x"] * 20), 9: batch([b"x"])}))
    # The busy partition leaves room for the other 21 messages. The last fetch's window may have leased 6 of them,
    # which do not count while the closing window recalls them. The other 15 may then follow in the next response.
    partitions = [r[0] for r in m.fetch({7: [(0, 499, ACCEPT)]}, max_records=500)]
    n = partitions.count(7)
    assert 479 <= n <= 485 <= len(partitions) <= 500, (n, len(partitions))
    # The member has leased no more of that partition than it was sent.
    rest = [r[1] for r in Member("busy").fetch(max_records=500) if r[0] == 7]
    assert rest == list(range(500 + n, 1200)), (n, len(rest))


def max_bytes():
    make_queue("bytes", partitions=3)
    for _ in range(2):
        Connection().call(produce_request("bytes", {i: batch([b"x" * 1000]) for i in range(3)}))
    m, received, acks = Member("bytes"), [], {}
    for limit, n in (1, 1), (1500, 1), (2500, 2), (1 << 20, 2):
        response = m.request("share_fetch", acks, wait=20000, max_bytes=limit)
        records, acks = acquired(response), {}
        assert len(records) == n and sum(len(p.records) for p in response.topics[0].partitions) < 1100 * n, limit
        for index, offset, _, _ in records:
            acks.setdefault(index, []).append((offset, offset, ACCEPT))
        received += records
    assert len(set(received)) == 6 and {r[3] for r in received} == {1}


def dotted_name():
    run("drmqctl topics create dot.ted --retention 1h; drmq-send dot.ted a b")
    m = Member("dot.ted")
    assert len(m.fetch()) == 2 and m.ack((0, 1, REJECT, ACCEPT), epoch=-1) == 0
    until(lambda: run("drmq-recv dlq..1.dot.ted.dot.ted -e || true") == ["a"])
    assert '"retention_forever":true' in "".join(run("drmqctl topics describe dlq..1.dot.ted.dot.ted --json"))
    listed = json.loads("".join(run("drmqctl dlq list dot.ted --json")))
    assert (listed["group"], listed["topic"]) == ("dot.ted", "dot.ted"), listed
    run("drmqctl dlq redrive dot.ted dot.ted; drmqctl groups describe dot.ted")
    assert run("drmq-recv dot.ted -g dot.ted -e") == ["a"]
    run("drmqctl groups delete dot.ted --yes")


def failover(directory):
    addresses = os.environ["KAFKA"].split(",")
    make_queue("failover", partitions=2, settings="--lease 5min")
    run("drmq-send failover --partition 0 a b c; drmq-send failover --partition 1 a b c")

    def partitions(address):
        return Connection(address).ask("metadata", topics=[dict(name="failover")]).topics[0].partitions

    replicated = next(p for p in partitions(addresses[0]) if len(p.a) == 3)
    index, leader = replicated.index, addresses[replicated.leader - 1]
    m = Member("failover", leader)
    assert [r[2] for r in m.fetch() if r[0] == index] == list("abc")
    assert m.ack((0, 0, ACCEPT), partition=index) == 0
    for address in addresses:
        group, absent = Connection(address).ask("share_describe", groups=["failover", "absent"]).groups
        assert (group.error, group.state, absent.error) == (0, "Stable", 69), (group, absent)
        assert [(x.id, x.client, x.topics) for x in group.members] == [(m.id, "test", ["failover"])]
        if address != leader:
            response = Member("failover", address).request("share_fetch", max_records=0)
            assert response.topics[0].partitions[index].error == 6

    with open(f"{directory}/{replicated.leader}/pid") as f:
        os.kill(int(f.read()), signal.SIGKILL)
    addresses_left = [a for a in addresses if a != leader]
    successor = until(lambda: {partitions(addresses_left[0])[index].leader} - {-1, replicated.leader}).pop()
    other = Member("failover", addresses[successor - 1])
    for _ in range(4):  # longer than a new leader waits for a member without leases
        assert [r for r in other.fetch(wait=1000) if r[0] == index] == []
    m, received = Member("failover", addresses[successor - 1], m.id), set()

    def has_the_rest():
        received.update(r[2] for r in m.fetch(wait=100) if r[0] == index)
        return received >= {"b", "c"}

    until(has_the_rest)
    assert received == {"b", "c"} and m.ack((1, 2, ACCEPT), partition=index) == 0
    repeats = 'select(.name == "drmq_group_redelivered_total" and .labels.group == "failover").value'
    assert run(f"drmqctl metrics --json -b {addresses[successor - 1]} | jq '{repeats}'") == ["2"]


def leader_of(name):
    addresses = os.environ["KAFKA"].split(",")
    leader = Connection(addresses[0]).ask("metadata", topics=[dict(name=name)]).topics[0].partitions[0].leader
    return leader, addresses[leader - 1]


def busy_member(name, options=""):
    """Returns the leader, and a member that holds the first of many jobs of partition 0."""
    run(f"drmqctl topics create {name} --partitions 1 {options}; drmq-recv {name} -g {name} -e --lease 5min")
    run(f"seq 0 99999 | drmq-send {name}")
    leader, address = leader_of(name)
    m = Member(name, address)
    assert m.fetch(max_records=1) == [(0, 0, "0", 1)]
    return leader, m


def work_until_paused(m):
    """Finishes the member's jobs one by one, until the leader delivers no more."""
    def is_paused():
        jobs = m.fetch(max_records=1, wait=5000)
        assert all(m.ack((offset, offset, ACCEPT)) == 0 for _, offset, _, _ in jobs)
        return not jobs

    until(is_paused)


def assert_no_job_repeats(name):
    m = Member(name, leader_of(name)[1])
    jobs = until(lambda: m.fetch(max_records=5000, wait=100))
    assert jobs[0][1] > 0 and {delivery for _, _, _, delivery in jobs} == {1}, jobs[:3]
    why = json.loads(" ".join(run(f"drmqctl groups why {name} {name} 0 --json")))
    assert why["state"] == "acknowledged", why


def in_background(command):
    return concurrent.futures.ThreadPoolExecutor().submit(run, command)


def short_job_delays_transfer():
    leader, m = busy_member("short")
    other = Member("short", leader_of("short")[1])
    transfer = in_background(f"drmqctl transfer-leader 1 --to {leader % 3 + 1}")
    work_until_paused(other)
    assert leader_of("short")[0] == leader
    assert m.fetch({0: [(0, 0, ACCEPT)]}, wait=0) == []
    transfer.result()
    assert leader_of("short")[0] != leader
    assert_no_job_repeats("short")


def long_job_outlives_transfer():
    leader, m = busy_member("long")
    _, returning = busy_member("returning")
    run(f"drmqctl transfer-leader 1 --to {leader % 3 + 1}")
    assert leader_of("long")[0] != leader
    held_usec, = run("drmqctl groups describe long --json | jq '.. | .oldest_usec? // empty'")
    assert int(held_usec) > 4e6  # it includes the time for which the transfer waited
    assert m.request("share_fetch", wait=0).topics == []  # an error would make the client discard the job
    assert (m.ack((0, 0, RENEW), renewal=True), m.ack((0, 0, ACCEPT))) == (0, 0)
    assert m.request("share_fetch", wait=0).topics[0].partitions[0].error == 6
    assert_no_job_repeats("long")

    # If the new leader has led before, librdkafka first forgets the partition there. That counts as no delivery.
    m = Member("returning", leader_of("returning")[1], returning.id)
    assert m.fetch(max_records=0) == m.fetch(max_records=0, forgotten=[dict(id=m.topic.id, partitions=[0])]) == []
    assert m.fetch({0: []}, max_records=1) == [(0, 0, "0", 1)]


def long_job_delays_preferred_leader():
    preferred, _ = leader_of("long")
    run("drmqctl transfer-leader 1")
    leader, m = busy_member("preferred")
    assert leader != preferred
    other = Member("preferred", leader_of("preferred")[1])
    work_until_paused(other)
    (_, offset, _, _), = until(lambda: other.fetch(max_records=1))  # the pause ends although the job is still running
    assert leader_of("preferred")[0] == leader
    assert (other.ack((offset, offset, ACCEPT)), m.ack((0, 0, ACCEPT))) == (0, 0)
    until(lambda: leader_of("preferred")[0] == preferred)
    assert_no_job_repeats("preferred")


def jobs_outlive_split():
    _, m = busy_member("split")
    split = in_background("drmqctl shards split 1 split:0")
    offset = 0

    def has_moved():
        nonlocal offset
        moved = run("drmqctl topics describe split --json | jq '.partitions[0].shard'") != ["1"]
        assert m.fetch(max_records=1, wait=0) == []  # it has the job already
        assert m.ack((offset, offset, ACCEPT)) == 0
        offset += 1
        assert until(lambda: m.fetch(max_records=1)) == [(0, offset, str(offset), 1)]
        return moved

    until(has_moved)
    split.result()


def job_delays_move_of_only_replica():
    leader, m = busy_member("only", "--replicas 1")
    other = Member("only", leader_of("only")[1])
    drain = in_background(f"drmqctl node drain {leader}")
    work_until_paused(other)
    assert leader_of("only")[0] == leader
    assert m.ack((0, 0, ACCEPT)) == 0
    until(lambda: leader_of("only")[0] not in (leader, -1))
    drain.result()
    assert_no_job_repeats("only")
    run(f"drmqctl node undrain {leader}")


def short_job_delays_stop(directory):
    leader, m = busy_member("stop")
    other = Member("stop", leader_of("stop")[1])
    with open(f"{directory}/{leader}/pid") as f:
        pid = int(f.read())
    assert other.fetch(max_records=0) == []  # it connects now, because a stopping node accepts no connections
    os.kill(pid, signal.SIGTERM)
    work_until_paused(other)
    assert m.ack((0, 0, ACCEPT)) == 0
    until(lambda: run(f"ps -o stat= -p {pid} | grep -v Z || true") == [])


def single_jobs():
    make_queue("single", "dead cancelled", settings="--tries 1")
    run("drmqctl jobs cancel single 1")
    run("drmq-send single --delay 1h early")
    m = Member("single")
    assert m.fetch() == [(0, 0, "dead", 1)] and m.ack((0, 0, REJECT)) == 0
    until(lambda: dead_letters("single"))
    run("drmqctl jobs run single single 2")
    assert m.fetch() == [(0, 2, "early", 1)]
    run("drmqctl dlq retry single single")
    assert m.fetch() == [(0, 3, "dead", 1)] and m.ack((2, 3, ACCEPT)) == 0
    assert unfinished("single") == []
    for isolation in ("read_committed", "read_uncommitted"):
        seen = run(f"kcat -b $KAFKA -C -t single -e -X isolation.level={isolation}")
        assert seen == ["dead", "cancelled", "early"], seen


def cold():
    make_queue("old", "a b", settings="--tries 1")
    run("drmqctl topics alter old --local-retention 1d && drmqctl cold flush --wait")
    member = Member("old")
    assert until(member.fetch) == [(0, 0, "a", 1), (0, 1, "b", 1)]
