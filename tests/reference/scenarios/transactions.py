# SPDX-License-Identifier: Apache-2.0
"""Transactions of both protocol versions, their offsets, and the requests that describe them."""
import time

import common
from common import committed, fetch, list_offsets, produce
from scenarios.administration import GROUP, READ, TOPIC, TRANSACTION, WRITE, allow, credential, log_in
from scenarios.groups import Classic, Consumer

TRANSACTIONAL = 16


def batch(values, **header):
    """Markers have the current time. After an old batch, Kafka would start a segment, and end a fetch there."""
    return common.batch(values, times=[int(time.time() * 1000)], **header)


class Producer:
    """With kip890, batches and offsets add themselves, and each transaction has its own epoch."""

    def __init__(self, s, name="x", kip890=False, via="main"):
        self.s, self.kip890, self.sequences = s, kip890, {}
        self.values = dict(TransactionalId=s.name(name), ProducerId=-1, ProducerEpoch=-1, via=via)

    def versions(self, first):
        return dict(since=first) if self.kip890 else dict(before=first)

    def call(self, api, case, **values):
        response = self.s.call(api, case, **self.values | values)
        if response.get("ProducerId", -1) >= 0 and response["ErrorCode"] == 0:
            self.values |= {k: response[k] for k in ("ProducerId", "ProducerEpoch")}
            self.sequences = {}
        return response

    def init(self, case, **values):
        self.s.call("FindCoordinator", None, version=4, KeyType=1, CoordinatorKeys=[self.values["TransactionalId"]])
        self.call("InitProducerId", case, **dict(TransactionTimeoutMs=60000) | values)
        return self

    def add(self, case, topic, *partitions, **values):
        values = self.values | values | dict(Topics=[dict(Name=topic, Partitions=partitions)])
        self.s.call("AddPartitionsToTxn", case, **{"V3AndBelow" * k[0].isupper() + k: v for k, v in values.items()})

    def send(self, case, topic, partition=0, **values):
        v = self.values | values
        data = batch([b"a"], attributes=TRANSACTIONAL, producer=v.pop("ProducerId"), epoch=v.pop("ProducerEpoch"),
                     sequence=self.sequences.get(partition, 0))
        response = produce(self.s, case, topic, data, partition, **self.versions(12) | v)
        if response["Responses"][0]["PartitionResponses"][0]["ErrorCode"] == 0:
            self.sequences[partition] = self.sequences.get(partition, 0) + 1

    def write(self, case, topic, partition=0):
        if not self.kip890:
            self.add(case, topic, partition)
        self.send(case, topic, partition)

    def add_offsets(self, case, **values):
        self.call("AddOffsetsToTxn", case, GroupId=self.s.name("g"), **values)

    def commit_offset(self, case, topic, offset, partition=0, **values):
        self.call("TxnOffsetCommit", case, GroupId=self.s.name("g"), **self.versions(5) | values, Topics=[dict(
            Name=topic, TopicId=self.s.id(topic), Partitions=[dict(
                PartitionIndex=partition, CommittedOffset=offset, CommittedMetadata="m", CommittedLeaderEpoch=-1)])])

    def end(self, case, commit=True, **values):
        self.call("EndTxn", case, Committed=commit, **self.versions(5) | values)
        self.wait()

    def describe(self, case, **values):
        return self.s.call("DescribeTransactions", case, TransactionalIds=[self.values["TransactionalId"]],
                           **values)["TransactionStates"][0]

    def wait(self):
        """Kafka responds before it has written the markers."""
        self.s.until(lambda: not self.describe(None)["TransactionState"].startswith("Prepare"))


def show(s, case, topic, offset=0):
    for level in 0, 1:
        list_offsets(s, f"{case}, level {level}", topic, -1, since=2, IsolationLevel=level)
        fetch(s, f"{case}, level {level}", topic, offset, since=11, IsolationLevel=level)


def list_transactions(s, case, **values):
    s.call("ListTransactions", case, **dict(since=2, TransactionalIdPattern=s.prefix + ".*") | values)


def describe_producers(s, case, topic, *partitions, **values):
    s.call("DescribeProducers", case, **values, Topics=[dict(Name=topic, PartitionIndexes=partitions)])


def compare_transactions(s):
    for kip890 in False, True:
        topic, p = s.topic(f"t{kip890}", 2), Producer(s, f"x{kip890}", kip890)
        p.init("new")
        p.describe("new")
        p.end(None)  # DRMQ lets a client retry this once: see docs/kafka.md
        p.end("nothing open")
        produce(s, None, topic, batch([b"before"]))
        p.write("first", topic)
        p.write("other partition", topic, 1)
        produce(s, None, topic, batch([b"after"]))
        show(s, "open", topic)
        show(s, "past the stable offset", topic, 2)
        p.describe("open")
        describe_producers(s, "open", topic, 0, 1)
        previous = dict(p.values)
        p.end("commit")
        p.end("commit again", **previous)
        p.end("abort after the commit", False, **previous)
        p.send("after the commit", topic, **previous)
        p.describe("committed")
        show(s, "committed", topic)
        fetch(s, "marker in an old version", topic, 0, before=11)

        p.write("second", topic)
        previous = dict(p.values)
        p.end("abort", False)
        p.end("abort again", False, **previous)
        p.end("commit after the abort", **previous)
        p.describe("aborted")
        show(s, "aborted", topic)
        describe_producers(s, "ended", topic, 0)
    p.end("abort of nothing", False)
    p.describe("abort of nothing")


def compare_transaction_errors(s):
    topic, p = s.topic("t", 2), Producer(s)
    for version in s.versions["FindCoordinator"][1:]:
        s.call("FindCoordinator", "transaction", version=version, KeyType=1, Key="a", CoordinatorKeys=["a", "b"])
    for timeout in -1, 0, 900001:
        p.init(f"timeout {timeout}", TransactionTimeoutMs=timeout)
    unknown = dict(ProducerId=1 << 40, ProducerEpoch=0)
    p.describe("unknown id")
    p.end("unknown id", **unknown)
    p.init("new")
    p.add("other producer", topic, 0, **unknown)
    p.add_offsets("other producer", **unknown)
    p.end("other producer", **unknown)
    p.send("other producer", topic, **unknown)
    p.add("missing partition", topic, 0, 2)
    p.add("missing topic", s.name("missing"), 0)
    p.add("valid", topic, 0)
    for version in 10, 11:
        p.send("not added", topic, 1, version=version)
    p.send("no transactional id", topic, TransactionalId=None)
    produce(s, "ordinary batch with an id", topic, batch([b"a"]), 1, TransactionalId=s.name("x"))
    p.end("nothing written")

    previous = dict(p.values)
    p.init("renewal", since=3)
    p.init("renewal again", since=3, **previous)
    p.write("zombie", topic)
    s.until(lambda: s.call("InitProducerId", None, TransactionalId=s.name("x"), TransactionTimeoutMs=60000)
            ["ErrorCode"] == 0)
    p.describe("fenced")
    for old in True, False:
        p.init("fenced", version=3 if old else 4)
        p.add("fenced", topic, 0, version=1 if old else 2)
        p.add_offsets("fenced", version=1 if old else 2)
        p.end("fenced", version=1 if old else 2)
    member = join(s, topic, "m")
    for p.kip890 in False, True:
        p.send("fenced", topic)
        p.commit_offset("fenced", topic, 1)
        p.commit_offset("fenced member", topic, 1, **member, version=4 + p.kip890)
    p.end("fenced")


def join(s, topic, name):
    m = Consumer(s, "g", name)
    m.join(None, [topic])
    return dict(MemberId=name, GenerationIdOrMemberEpoch=m.values["MemberEpoch"])


def compare_transactional_offsets(s):
    topic, group = s.topic("t", 2), s.name("g")
    for kip890 in False, True:
        p = Producer(s, f"x{kip890}", kip890).init(None)
        for version in () if kip890 else (3, 4):
            p.commit_offset("not added", topic, 1, version=version)
        for offset, commit in (5 + kip890, True), (9, False):
            if not kip890:
                p.add_offsets("valid")
            p.commit_offset("valid", topic, offset)
            p.commit_offset("missing partition", topic, offset, 2)
            p.commit_offset("missing topic", s.name("missing"), offset)
            committed(s, "pending", group, topic)
            committed(s, "pending, stable", group, topic, [0, 1], since=7, RequireStable=True)
            committed(s, "pending, all", group, since=7, RequireStable=True)
            p.end("offsets", commit)
            committed(s, "ended", group, topic, since=7, RequireStable=True)


def commit_as_member(s, topic, member, generation, **values):
    p = Producer(s).init(None)
    p.add_offsets(None)
    for version in s.versions["TxnOffsetCommit"][3:]:
        for case, (id, number) in {
            "member": (member, generation), "future generation": (member, generation + 1000),
            "unknown member": ("nobody", generation), "no member": ("", -1),
        }.items():
            p.commit_offset(case, topic, 1, version=version, MemberId=id, GenerationIdOrMemberEpoch=number, **values)
    p.end(None)


def compare_transactional_classic_member(s):
    topic = s.topic("t")
    m = Classic(s, topic, "a")
    for _ in range(2):
        m.join(None)
    m.sync(None, m)
    commit_as_member(s, topic, m.values["MemberId"], m.generation)
    m.join(None)
    commit_as_member(s, topic, m.values["MemberId"], m.generation)


def compare_transactional_consumer(s):
    topic = s.topic("t")
    commit_as_member(s, topic, *join(s, topic, "m").values())


def compare_transaction_reports(s):
    topic = s.topic("t")
    producers = [Producer(s, name, kip890=True).init(None) for name in ("empty", "open", "ü")]
    for p in producers[1:]:
        p.write(None, topic)
    p.end(None)
    for case, values in {
        "all": {}, "states": dict(StateFilters=["Ongoing", "Empty", "Dead", "ongoing"]),
        "unknown state": dict(StateFilters=["x"]), "pattern": dict(TransactionalIdPattern=s.prefix + "."),
        "bad pattern": dict(TransactionalIdPattern="("), "duration": dict(DurationFilter=1 << 30),
        "producer": dict(since=0, ProducerIdFilters=[p.values["ProducerId"]]),
    }.items():
        list_transactions(s, case, **values)
    s.call("DescribeTransactions", "several", TransactionalIds=[s.name("open"), s.name("missing"), ""])
    describe_producers(s, "missing partition", topic, 1)
    describe_producers(s, "missing topic", s.name("missing"), 0)

    def write_marker(case, commit=False, partition=0):
        s.call("WriteTxnMarkers", case, Markers=[dict(
            ProducerId=producers[1].values["ProducerId"], ProducerEpoch=producers[1].values["ProducerEpoch"],
            TransactionResult=commit, Topics=[dict(Name=topic, PartitionIndexes=[partition])])])

    write_marker("missing partition", partition=1)
    write_marker("abort")
    list_offsets(s, "aborted", topic, -1, since=2, IsolationLevel=1)
    producers[1].describe("after a marker")
    write_marker("commit", commit=True)


def compare_transaction_permissions(s):
    topic, user = s.topic("t"), dict(via="sasl")
    s.call("AlterUserScramCredentials", None, Upsertions=[credential(s, "u")])
    log_in(s, None, "sasl", "u")
    p = Producer(s).init(None)
    p.values |= user
    p.write(None, topic)
    for kind, name, operations in (TRANSACTION, s.name("x"), [WRITE]), (TOPIC, topic, [READ, WRITE]), \
            (GROUP, s.name("g"), [READ]), (None, None, []):
        case = f"before right {kind}"
        s.call("FindCoordinator", case, since=1, KeyType=1, Key=s.name("x"), CoordinatorKeys=[s.name("x")], **user)
        p.init(case, since=3)
        p.add_offsets(case)
        p.write(case, topic)
        p.commit_offset(case, topic, 1)
        list_transactions(s, case, **user)
        describe_producers(s, case, topic, 0, **user)
        p.end(case)
        p.describe(case, **user)
        allow(s, None, "u", kind, name, *operations)
    s.call("WriteTxnMarkers", "as a user", **user, Markers=[dict(Topics=[dict(Name=topic, PartitionIndexes=[0])])])
