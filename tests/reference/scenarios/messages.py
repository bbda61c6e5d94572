# SPDX-License-Identifier: Apache-2.0
"""Producing, fetching, searching and deleting messages."""
from common import TIME, batch, delete_records, fetch, list_offsets, produce

TEXT = b"compressible " * 20


def compare_produce(s):
    topic = s.topic("t")
    for version in s.versions["Produce"]:
        if version >= 3:
            produce(s, "valid", topic, batch([b"a", None, b""], [None, b"k", b""], headers=[("h", None)]),
                    version=version)
    for codec in range(1, 5):
        produce(s, f"codec {codec}", topic, batch([TEXT] * 2, codec=codec), since=7)
    produce(s, "acks=1", topic, batch([b"a"]), Acks=1)
    fetch(s, "all", topic, 0, since=10)

    good = batch([b"a", b"b"])
    produce(s, "missing topic", s.name("missing"), good, before=13)
    produce(s, "missing topic id", s.name("missing"), good, since=13)
    for partition in -1, 1:
        produce(s, f"partition {partition}", topic, good, partition)
    produce(s, "acks=2", topic, good, Acks=2)
    s.call("Produce", "no topics", since=3, Acks=-1)
    for case, data in {
        "empty": b"",
        "truncated": good[:-3],
        "short": good[:20],
        "bad checksum": good[:-1] + b"x",
        "two batches": good + good,
        "format 1": batch([b"a"], magic=1),
        "format 3": batch([b"a"], magic=3),
        "unknown codec": batch([b"a"], attributes=7),
        "control batch": batch([b"a"], attributes=32),
        "count too high": batch([b"a"], count=2, last_delta=1),
        "count too low": batch([b"a", b"b"], count=1, last_delta=0),
        "count 0": batch([b"a"], count=0),
        "wrong last offset": batch([b"a"], last_delta=5),
        "first offset not 0": b"\0\0\0\0\0\0\0\5" + good[8:],
        "compressed count too high": batch([TEXT], codec=1, count=2, last_delta=1),
        "not gzip": batch([TEXT], attributes=1),
        "2 MB": batch([bytes(2_000_000)]),
    }.items():
        produce(s, case, s.topic(case.replace(" ", "-")), data, since=8, before=13)
    produce(s, "zstd in an old version", s.topic("zstd"), batch([TEXT], codec=4), before=7)
    produce(s, "no key in a compacted topic", s.topic("compact", cleanup_policy="compact"),
            batch([b"a", b"b", b"c"], [b"k", None, b"k"]), since=8)


def compare_idempotence(s):
    topic = s.topic("t")
    for version in s.versions["InitProducerId"]:
        producer = s.call("InitProducerId", "new", version=version, TransactionalId=None)["ProducerId"]
    s.call("InitProducerId", "again", since=3, TransactionalId=None, ProducerId=producer, ProducerEpoch=0)
    s.call("InitProducerId", "id without epoch", since=3, TransactionalId=None, ProducerId=producer)
    s.call("InitProducerId", "empty transactional id", TransactionalId="", TransactionTimeoutMs=1000)
    for case, epoch, sequence in [
        ("first", 0, 0), ("duplicate", 0, 0), ("gap", 0, 5), *(("next", 0, n) for n in range(1, 8)),
        ("recent duplicate", 0, 4), ("old duplicate", 0, 0), ("new epoch, not from 0", 1, 3), ("new epoch", 1, 0),
        ("old epoch", 0, 8), ("negative sequence", 1, -5),
    ]:
        produce(s, case, topic, batch([b"a"], producer=producer, epoch=epoch, sequence=sequence))
    produce(s, "unknown producer, not from 0", s.topic("other"), batch([b"a"], producer=producer, epoch=0, sequence=7))
    fetch(s, "all", topic, 0)


def compare_fetch(s):
    topic = s.topic("t", 2)
    for i in range(3):
        produce(s, None, topic, batch([b"%d" % i * 100] * 2))
    for version in s.versions["Fetch"]:
        fetch(s, "valid", topic, 2, version=version)
    for offset in -2, -1, 1, 5, 6, 7:
        fetch(s, f"offset {offset}", topic, offset)
    for limit in 0, 1, 300, 600:
        fetch(s, f"partition limit {limit}", topic, 0, limit=limit)
        fetch(s, f"limit {limit}", topic, 0, MaxBytes=limit)
    for partition in -1, 1, 2:
        fetch(s, f"partition {partition}", topic, 0, partition)
    fetch(s, "missing topic", s.name("missing"), 0, before=13)
    fetch(s, "missing topic id", s.name("missing"), 0, since=13)
    fetch(s, "read_committed", topic, 0, IsolationLevel=1)
    fetch(s, "wait in vain", topic, 6, MaxWaitMs=50, MinBytes=1)
    fetch(s, "new session", topic, 6, since=7, SessionEpoch=0)
    fetch(s, "unknown session", topic, 6, since=7, SessionId=77, SessionEpoch=1)
    s.call("Fetch", "no topics")
    waiting = s.send("Fetch", "woken", via="poll", MaxWaitMs=30000, MinBytes=1, Topics=[
        dict(Topic=topic, TopicId=s.id(topic), Partitions=[dict(FetchOffset=6, PartitionMaxBytes=1000)])])
    produce(s, None, topic, batch([b"late"]))
    waiting()


def compare_offsets(s):
    topic = s.topic("t", 2)
    for times in [10, 30, 20], [50, 40], [50, 5]:
        produce(s, None, topic, batch([b"a"] * len(times), times=[TIME + t for t in times]))
    for version in s.versions["ListOffsets"]:
        list_offsets(s, "end", topic, -1, version=version)
    for partition in 0, 1:
        for time in -2, 0, TIME + 15, TIME + 30, TIME + 45, TIME + 51:
            list_offsets(s, f"time {time}", topic, time, partition)
        for time, since in (-3, 7), (-4, 8), (-5, 9), (-9, 1):
            list_offsets(s, f"time {time}", topic, time, partition, since=since)
    list_offsets(s, "highest time in an old version", topic, -3, before=7)
    list_offsets(s, "missing partition", topic, -1, 2)
    list_offsets(s, "missing topic", s.name("missing"), -1)
    s.call("ListOffsets", "twice", ReplicaId=-1, Topics=[dict(Name=topic, Partitions=[dict(Timestamp=-1)] * 2)])

    for offset in -2, 0, 1, 8, 0, 4:
        delete_records(s, f"offset {offset}", topic, offset)
        list_offsets(s, "first", topic, -2)
    fetch(s, "deleted", topic, 3)
    fetch(s, "in a partly deleted batch", topic, 4)
    list_offsets(s, "deleted time", topic, TIME)
    delete_records(s, "all", topic, -1)
    fetch(s, "all deleted", topic, 7)
    delete_records(s, "missing partition", topic, 0, 2)
    delete_records(s, "missing topic", s.name("missing"), 0)
    delete_records(s, "compacted", s.topic("compact", cleanup_policy="compact"), 0)


def compare_random_messages(s):
    topic, r = s.topic("t", 2), s.random
    for _ in range(150):
        partition, offset, n = r.choice([0, 0, 0, 1, 2]), r.randrange(-1, 40), r.randrange(1, 4)
        data = batch([r.choice([None, b"", TEXT]) for _ in range(n)], [r.randbytes(2) for _ in range(n)],
                     [TIME + r.randrange(100) for _ in range(n)], r.randrange(4))
        time = r.choice([-1, -2, TIME + r.randrange(110)])
        r.choices([
            lambda: produce(s, "random", topic, data, partition),
            lambda: fetch(s, "random", topic, offset, partition),
            lambda: list_offsets(s, "random", topic, time, partition),
            lambda: delete_records(s, "random", topic, offset, partition),
        ], [5, 4, 3, 1])[0]()
