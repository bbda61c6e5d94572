# SPDX-License-Identifier: Apache-2.0
"""Seeded random sequences over several connections.

If a broker may choose, for example which member gets a partition, only what an application relies on is compared."""
import os
import struct
from collections.abc import Callable

from common import commit, committed, delete_records, fetch, list_offsets, produce
from scenarios import configs, groups, share_groups, topics, transactions
from scenarios.administration import GROUP, READ, TOPIC, allow, credential, log_in
from session import Session, records

STEPS = int(os.environ.get("STEPS", 40))
CONTROL = 32


def run(s: Session, weights: dict[Callable[[], object], int], steps: int = STEPS) -> None:
    for step in s.random.choices(list(weights), list(weights.values()), k=steps):
        step()


def any_connection(s: Session, names: tuple[str, ...] = ("one", "two", "three")) -> str:
    """One of the connections, which is sometimes opened again."""
    via = s.random.choice(names)
    if s.random.random() < 0.1 and via in s.connections:
        s.connections.pop(via).close()
    return via


def observe(s: Session, case: str, **values: object) -> None:
    s.counts[case] += 1
    s.transcript[f"Sequence v0 ({case} #{s.counts[case]})"] = values


def consume(s: Session, topic: str, partition: int, offset: int, level: int) -> None:
    """Reads to the end as a consumer does, without markers and aborted messages."""
    via, version, seen, epochs = any_connection(s), s.random.randint(11, 17), [], []
    while True:
        p = fetch(s, None, topic, offset, partition, version=version, IsolationLevel=level,
                  via=via)["Responses"][0]["Partitions"][0]
        data, aborted = p["Records"], {(a["ProducerId"], a["FirstOffset"]) for a in p["AbortedTransactions"] or []}
        if not data:
            break
        while data:
            base, size, epoch, attributes, last, producer = struct.unpack_from(">qii5xhi16xq", data)
            begun = {a for a in aborted if a[0] == producer and a[1] <= base}
            if attributes & CONTROL:
                aborted -= begun
            elif not begun:
                seen += [r["Offset"] for r in records(data[:12 + size])]
            epochs.append(epoch)
            offset, data = base + last + 1, data[12 + size:]
    assert epochs == sorted(epochs), f"leader epochs go back: {epochs}"
    observe(s, f"consume, level {level}", ErrorCode=p["ErrorCode"], Seen=seen, Position=offset,
            **{k: p[k] for k in ("HighWatermark", "LastStableOffset", "LogStartOffset")})


def compare_sequence_of_transactions(s: Session) -> None:
    topic, group, r = s.topic("t", 2), s.name("g"), s.random
    producers = [transactions.Producer(s, f"x{i}", kip890=i > 0, via="own").init(None) for i in range(3)]
    open_producers, with_offsets, overridden = set(), set(), set()

    def producer() -> transactions.Producer:
        p = r.choice(producers)
        p.values["via"] = any_connection(s) if p.kip890 else any_connection(s, ("own",))
        return p

    def write() -> None:
        open_producers.add(p := producer())
        p.write("sequence", topic, r.randrange(2))

    def send_offset() -> None:
        open_producers.add(p := producer())
        if not p.kip890:
            p.add_offsets("sequence")
        p.commit_offset("sequence", topic, r.randrange(99), r.randrange(2))
        with_offsets.add(p)

    def commit_directly() -> None:
        commit(s, "sequence", group, topic, r.randrange(99), r.randrange(2), via=any_connection(s))
        overridden.update(with_offsets)

    def forget(p: transactions.Producer) -> None:
        if p in with_offsets:
            overridden.update(with_offsets)
        for some in open_producers, with_offsets, overridden:
            some.discard(p)

    def read_offsets(is_stable: bool) -> None:
        committed(s, "overridden" if overridden else "sequence", group, topic, [0, 1], since=7, RequireStable=is_stable)

    def end() -> None:
        if (p := producer()) in open_producers:
            p.call("EndTxn", None, Committed=r.random() < 0.5, **p.versions(5))
            p.wait()
            observe(s, "end", State=p.describe(None)["TransactionState"])
            forget(p)

    def restart() -> None:
        forget(p := producer())
        zombie = dict(p.values)
        s.until(lambda: p.call("InitProducerId", None, version=4, ProducerId=-1, ProducerEpoch=-1,
                               TransactionTimeoutMs=60000)["ErrorCode"] == 0)
        p.call("EndTxn", "zombie", Committed=True, since=2, before=5, **zombie)

    def some_offset(partition: int, level: int) -> int:
        first, last = (list_offsets(s, "sequence", topic, time, partition, since=2, IsolationLevel=level)
                       ["Topics"][0]["Partitions"][0]["Offset"] for time in (-2, -1))
        return first + int(r.random() * (last - first + 1))

    run(s, {
        write: 8, send_offset: 3, end: 6, restart: 1,
        lambda: produce(s, "sequence", topic, transactions.batch([b"a"]), r.randrange(2), via=any_connection(s)): 3,
        lambda: consume(s, topic, p := r.randrange(2), some_offset(p, 0), r.randrange(2)): 6,
        lambda: delete_records(s, "sequence", topic, some_offset(p := r.randrange(2), 1), p): 1,
        commit_directly: 2, lambda: read_offsets(r.random() < 0.5): 4,
    }, 3 * STEPS)
    for via in "newer", "own":
        producers[0].add(f"{via} connection", topic, 0, via=via)


def compare_sequence_of_classic_members(s: Session) -> None:
    topic, group, r = s.topic("t"), s.name("g"), s.random
    everyone = [groups.Classic(s, topic, "a"), groups.Classic(s, topic, "b", "i"), groups.Classic(s, " bad", "c")]
    members, known = [], []
    commit(s, None, group, s.topic("other"), 0)

    def rebalance(*waiting: Callable[[], None]) -> None:
        for finish in [m.start_join(None) for m in members[:len(members) - len(waiting)]] + list(waiting):
            finish()
        for m in sorted(members, key=lambda m: not m.is_leader):
            m.sync("sequence", *members * m.is_leader, via=any_connection(s))

    def join_or_leave() -> None:
        if (m := r.choice(everyone)) in members:
            m.leave("sequence", since=3, via=any_connection(s))
            members.remove(m)
            return rebalance()
        m.values["MemberId"] = ""
        if not m.values["GroupInstanceId"]:
            m.join(None)
        joined = m.start_join(None)
        s.until(lambda: not members or members[0].call("Heartbeat", None)["ErrorCode"])
        members.append(m)
        known.append(m)
        rebalance(joined)
        s.normalize("MemberId", m.values["MemberId"])

    def beat() -> None:
        m = r.choice(known)
        m.call("Heartbeat", "sequence", GenerationId=m.generation - r.choice([0, 0, 1]), via=any_connection(s))

    join_or_leave()
    run(s, {
        join_or_leave: 4, beat: 3,
        lambda: r.choice(known).commit("sequence", topic, via=any_connection(s)): 3,
        lambda: commit(s, "sequence, no member", group, topic, r.randrange(99)): 1,
        lambda: committed(s, "sequence", group, via=any_connection(s)): 2,
        lambda: groups.delete_offset(s, "sequence", group, topic): 1,
        lambda: groups.show(s, "sequence", group): 1,
    }, 2 * STEPS)


def compare_sequence_of_consumers(s: Session) -> None:
    r, group, sizes = s.random, s.name("g"), {s.topic("a", 2): 2, s.topic("b"): 1}
    names, members, subscriptions = [*sizes, " b", s.name("missing")], [groups.Consumer(s, "g", m) for m in "abc"], {}

    def owned(m: groups.Consumer) -> list[tuple[str, int]]:
        return [(n, p) for n in sizes for t in m.owned if t["TopicId"] == s.id(n) for p in sorted(t["Partitions"])]

    def is_settled() -> bool:
        for m in subscriptions:
            assert m.beat(None, TopicPartitions=m.owned)["ErrorCode"] == 0
            held = [p for other in subscriptions for p in owned(other)]
            assert len(held) == len(set(held)), f"a partition has two owners: {held}"
        return sorted(p for m in subscriptions for p in owned(m) if p[0] in subscriptions[m]) == \
            [(n, p) for n in sizes if any(n in wanted for wanted in subscriptions.values()) for p in range(sizes[n])]

    def subscribe() -> None:
        m, wanted = r.choice(members), r.sample(names, r.randint(1, 3))
        m.values["via"] = any_connection(s)
        joining = {} if m in subscriptions else dict(MemberEpoch=0, RebalanceTimeoutMs=60000, TopicPartitions=[])
        observe(s, "subscribe", ErrorCode=m.beat(None, SubscribedTopicNames=wanted, **joining)["ErrorCode"])
        subscriptions[m] = wanted

    def leave() -> None:
        if subscriptions.pop(m := r.choice(members), None):
            m.beat("sequence, leave", MemberEpoch=-1, via=any_connection(s))
            m.owned = []

    def grow() -> None:
        sizes[name := r.choice(list(sizes))] += 1
        topics.grow(s, "sequence", (name, sizes[name]))

    def commit_all() -> None:
        s.until(lambda: all(is_settled() for _ in range(3)), 20)
        offset = r.randrange(99)
        for m in subscriptions:
            for name, partition in owned(m):
                commit(s, None, group, name, offset, partition, since=9, MemberId=m.values["MemberId"],
                       GenerationIdOrMemberEpoch=m.values["MemberEpoch"])
        committed(s, "sequence", group, via=any_connection(s))

    run(s, {subscribe: 6, leave: 2, grow: 1, commit_all: 4,
            lambda: commit(s, "sequence, no member", group, names[0], r.randrange(99)): 1})
    groups.Consumer(s, "invalid", "d").join(None, [" b"])
    described = s.call("ConsumerGroupDescribe", None, GroupIds=[s.name("invalid")])["Groups"][0]
    observe(s, "invalid name", Subscribed=described["Members"][0]["SubscribedTopicNames"])


def compare_sequence_of_share_consumers(s: Session) -> None:
    topic, group, r = s.topic("t"), s.name("g"), s.random
    configs.change(s, None, configs.GROUP, group, ("share.auto.offset.reset", configs.SET, "earliest"),
                   ("share.delivery.count.limit", configs.SET, "2"))
    members, ready, held = [share_groups.Member(s, topic, id) for id in "ab"], set(), {}

    def send() -> None:
        response = produce(s, "sequence", topic, transactions.batch([b"job"]), via=any_connection(s))
        ready.add(response["Responses"][0]["PartitionResponses"][0]["BaseOffset"])

    def receive(m: share_groups.Member) -> None:
        via, got = any_connection(s), {}

        def attempt() -> bool:
            response = m.call("ShareFetch", None, MaxWaitMs=200 * bool(ready), MinBytes=1,
                              via=via if m.session else m.values["via"])
            assert response["ErrorCode"] == 0, response
            got.update({offset: a["DeliveryCount"] for t in response["Responses"] for p in t["Partitions"]
                        for a in p["AcquiredRecords"] for offset in range(a["FirstOffset"], a["LastOffset"] + 1)})
            return ready <= got.keys()

        s.until(attempt, 20)
        observe(s, "receive", Deliveries=sorted(got.items()))
        held.update({offset: (m, count) for offset, count in got.items()})
        ready.clear()

    def acknowledge() -> None:
        if held:
            offset, m = r.choice(sorted(held)), r.choice(members)
            kind = r.choice([share_groups.ACCEPT, share_groups.RELEASE, share_groups.REJECT])
            m.call("ShareAcknowledge", "sequence", (offset, offset, kind), via=any_connection(s))
            if held[offset][0] is m and (held.pop(offset)[1], kind) == (1, share_groups.RELEASE):
                ready.add(offset)

    def reopen() -> None:
        m = r.choice(members)
        m.session = 0
        receive(m)

    for m in members:
        m.join()
        send()
        receive(m)
    run(s, {send: 4, lambda: receive(r.choice(members)): 3, acknowledge: 8, reopen: 1,
            lambda: r.choice(members).call("ShareAcknowledge", "sequence, wrong epoch", ShareSessionEpoch=9999,
                                           via=any_connection(s)): 1})

    s.call("AlterUserScramCredentials", None, Upsertions=[credential(s, "u")])
    allow(s, None, "u", TOPIC, topic, READ)
    allow(s, None, "u", GROUP, group, READ)
    log_in(s, None, "sasl", "u")
    members[0].call("ShareAcknowledge", "another user", via="sasl")
    members[0].call("ShareFetch", "another user", ShareSessionEpoch=0, via="sasl")


def compare_sequence_of_configs(s: Session) -> None:
    topic, r = s.topic("t"), s.random
    values = {"cleanup.policy": ["compact", "delete", "compact,delete"], "retention.bytes": ["-1", "1000000", "x"],
              "min.compaction.lag.ms": ["0", "5000"], "max.compaction.lag.ms": ["1000", "86400000"],
              "delete.retention.ms": ["0", "1000"], "message.timestamp.type": ["CreateTime", "LogAppendTime"]}

    def some() -> dict[str, str]:
        return {key: r.choice(values[key]) for key in r.sample(list(values), r.randint(1, 2))}

    def change() -> None:
        configs.change(s, "sequence", configs.TOPIC, topic, *(
            (key, r.choice([configs.SET, configs.SET, configs.DELETE]), value) for key, value in some().items()),
            ValidateOnly=r.random() < 0.1, via=any_connection(s))

    run(s, {change: 3, lambda: configs.replace(s, "sequence", topic, some(), via=any_connection(s)): 1,
            lambda: configs.describe(s, "sequence", configs.TOPIC, topic, list(values), via=any_connection(s)): 4,
            lambda: produce(s, "sequence", topic, transactions.batch([b"a"], keys=[b"k"]), via=any_connection(s)): 2})
