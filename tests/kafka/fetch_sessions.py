# SPDX-License-Identifier: Apache-2.0
"""Fetch sessions (KIP-227), with single requests."""
import os
import random
import signal
import struct
import subprocess
from collections.abc import Sequence

from kafka.protocol.admin import SaslAuthenticateRequest, SaslHandShakeRequest
from kafka.protocol.fetch import FetchResponse
from kafka.record import MemoryRecords
from kafka.scram import ScramClient

from group_wire import until
from wire import Connection

NOT_AUTHORIZED, NOT_FOUND, WRONG_EPOCH = 29, 70, 71
ALL = dict.fromkeys(range(20), 0)


def send(partition: int, value: str = "x") -> None:
    subprocess.run(["drmq-send", "t", "--partition", str(partition), value], check=True)


def topic_of(rows: list[bytes]) -> bytes:
    return struct.pack(">ih1si", 1, 1, b"t", len(rows)) + b"".join(rows) if rows else bytes(4)


class Reader(Connection):
    def __init__(self, user: str = "") -> None:
        super().__init__()
        self.id = self.epoch = self.error = 0
        self.errors: set[int] = set()
        if user:
            scram = ScramClient(user, "long-password", "SCRAM-SHA-256")
            self.call(SaslHandShakeRequest[1]("SCRAM-SHA-256"))
            first = self.call(SaslAuthenticateRequest[0](scram.first_message().encode()))
            scram.process_server_first_message(first.sasl_auth_bytes.decode())
            assert self.call(SaslAuthenticateRequest[0](scram.final_message().encode())).error_code == 0

    def begin(self, offsets: dict[int, int], forget: Sequence[int] = (), wait_ms: int = 0, min_bytes: int = 1,
              max_bytes: int = 1 << 20) -> None:
        head = struct.pack(">iiiibii", -1, wait_ms, min_bytes, max_bytes, 0, self.id, self.epoch)
        wanted = topic_of([struct.pack(">iqqi", p, offset, -1, 1 << 20) for p, offset in offsets.items()])
        self.socket.sendall(self.frame(1, 7, head + wanted + topic_of([struct.pack(">i", p) for p in forget])))

    def end(self) -> dict[int, list[int]]:
        """Returns the offsets of the messages of each partition that the response lists."""
        response = self.receive(FetchResponse[7], self.correlation)
        self.error = response.error_code
        if self.error == 0:
            self.id, self.epoch = response.session_id, self.epoch + 1
        rows = [row for _, partitions in response.topics for row in partitions]
        self.errors = {row[1] for row in rows}
        return {row[0]: [m.offset for batch in iter(MemoryRecords(row[-1]).next_batch, None) for m in batch]
                for row in rows}

    def fetch(self, offsets: dict[int, int], forget: Sequence[int] = (), **limits: int) -> dict[int, list[int]]:
        self.begin(offsets, forget, **limits)
        return self.end()


def gaps() -> None:
    """The record that stands for a gap is before the offset that the client asked for, so that the client skips it."""
    send(3)
    for _ in range(2):
        subprocess.run(["drmq-send", "t", "--partition", "3", "--ttl", "1ms", "x"], check=True)
    send(3)
    until(lambda: Reader().fetch(ALL)[3] == [0, 3])
    r = Reader()
    assert r.fetch(ALL | {3: 1}, max_bytes=1)[3] in ([0], [3]) and r.id != 0
    subprocess.run(["drmq-send", "t", "--partition", "3", "--ttl", "1ms", "x"], check=True)
    until(lambda: r.fetch({3: 4}) == {3: [3]})
    assert r.fetch({3: 5}).get(3, []) == []


def changes() -> None:
    r = Reader()
    assert len(r.fetch(ALL)) == 20 and r.id != 0
    assert r.fetch({}) == {} and r.error == 0
    r.begin({}, wait_ms=60000)
    send(7)
    assert r.end() == {7: [0]}
    assert r.fetch({}) == {7: [0]}
    r.begin({7: 1}, wait_ms=60000, min_bytes=1000)
    send(1)
    send(1)
    send(2, "x" * 1000)
    assert r.end() == {1: [0, 1], 2: [0]}
    assert r.fetch({1: 2}, forget=[2]) == {}
    assert r.fetch({2: 1}) == {2: []}
    r.epoch += 1
    assert r.fetch({}) == {} and r.error == WRONG_EPOCH
    r.epoch -= 1
    assert r.fetch({3: 99}) == {3: []} and r.errors == {1}
    subprocess.run(["drmqctl", "topics", "delete", "t", "--yes"], check=True)
    assert r.fetch({}) == {} and r.error == NOT_FOUND


def large_batches() -> None:
    """Only the first batch of a response may exceed the limit, so a partition that was left out must come next."""
    for partition in ALL:
        send(partition, "x" * (100_000 if partition == 1 else 20_000))
    r = Reader()
    first = r.fetch(ALL, max_bytes=110_000)
    assert [p for p in first if first[p]] == [0] and r.id != 0, first
    assert r.fetch({0: 1}, max_bytes=110_000).get(1) == [0]


def splits() -> None:
    """A response without an error has the real end, also of the partitions that did not fit into it."""
    for partition in ALL:
        send(partition)
    r = Reader()
    for partition in range(1, 9):
        with subprocess.Popen(["drmqctl", "shards", "split", "1", f"t:{partition}"]) as split:
            while split.poll() is None:
                r.epoch = -1
                r.begin(ALL, max_bytes=1)
                rows = r.receive(FetchResponse[7], r.correlation).topics[0][1]
                assert all(row[2] == (-1 if row[1] else 1) for row in rows), rows
        assert split.returncode == 0


def random_steps() -> None:
    """With room for one batch in a response, a message arrives exactly if a partition of the session has one."""
    rng, r = random.Random(1), Reader()
    ends, offsets, changed, members = dict(ALL), dict(ALL), set(), set(ALL)
    r.fetch(ALL)
    for _ in range(100):
        for p in rng.choices(range(20), k=rng.choice([0, 0, 0, 3])):
            send(p)
            ends[p] += 1
        toggled = {rng.randrange(20)}
        members ^= toggled
        got = r.fetch({p: offsets[p] for p in (changed | toggled) & members}, list(toggled - members), max_bytes=1)
        changed = {p for p in got if got[p]}
        assert r.error == 0 and set(got) <= members
        assert bool(changed) == any(offsets[p] < ends[p] for p in members)
        for p in changed:
            assert got[p] == [offsets[p]]
            offsets[p] += 1


def rights() -> None:
    anna, ben = Reader("anna"), Reader("ben")
    anna.fetch(ALL)
    ben.id, ben.epoch = anna.id, anna.epoch
    assert ben.fetch({}) == {} and ben.error == NOT_FOUND
    assert anna.fetch({}) == {} and anna.error == 0
    anna.begin({}, wait_ms=60000)
    subprocess.run(["drmqctl", "acl", "add", "anna", "deny", "read", "--topic", "t"], check=True)
    send(0)
    assert anna.end() == {} and anna.error == NOT_FOUND
    anna.epoch = 0
    assert not any(anna.fetch(ALL).values()) and anna.errors == {NOT_AUTHORIZED}


def revoked_while_opening(follower_pid: str) -> None:
    """An offset beyond the end makes the fetch wait until the only follower confirms the leader."""
    anna = Reader("anna")
    anna.fetch(ALL)
    anna.epoch = 0
    os.kill(int(follower_pid), signal.SIGSTOP)
    anna.begin({**ALL, 0: 99})
    subprocess.run(["drmqctl", "acl", "add", "anna", "deny", "read", "--topic", "t"], check=True)
    os.kill(int(follower_pid), signal.SIGCONT)
    anna.end()
    assert anna.fetch({}) == {} and anna.error == NOT_FOUND


def limit() -> None:
    anna, ben = Reader("anna"), Reader("ben")
    for _ in range(2000):
        last, anna.id, anna.epoch = anna.id, 0, 0
        assert len(anna.fetch(ALL)) == 20
        if anna.id == 0:
            break
    assert anna.id == 0
    assert ben.fetch(ALL) and ben.id != 0
    anna.id, anna.epoch = last, 0
    assert anna.fetch(ALL) and anna.id != 0
