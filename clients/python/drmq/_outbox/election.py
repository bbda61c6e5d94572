# SPDX-License-Identifier: Apache-2.0
"""Decides which forwarder polls for which queue. clients/node/src/outbox/election.ts follows the same rules.

The table drmq_outbox_leases only saves work: the claims on the rows keep two forwarders apart. Its rows are named:

leader        Its holder forwards every queue that has no lease.
queue:NAME    A forwarder has failed on this queue with `status`, and offers it to all. A follower that succeeds keeps
              it if the failure was a denial, and otherwise for a while. The leader deletes the lease when it succeeds.
forwarder:ID  The more forwarders there are, the less often each of them looks at the leases or tries a failed queue.
sender:NAME   The user of a forwarder. The brokers also look among its ids, so that all forwarders share them.
secret        Its `holder` lets forwarders with different logins replace each other's report to the cluster.
"""

import random
import time
import uuid
from collections.abc import Callable, Collection

from .table import UNSYNCED, Database

LEASE_MS = 5000
RENEW_SECONDS = 2.0
FOLLOW_SECONDS, FOLLOW_SECONDS_MAX = 0.25, 10.0  # the first is for each forwarder
REGISTER_SECONDS = 60.0
KEEP_SECONDS = 60.0
SENDER_MS = 30 * 86_400_000
SENDERS_MAX = 15  # besides the forwarder's own
LEADER, QUEUE = b"leader", b"queue:"


def upsert(database: Database, name: str | bytes, ms: int, status: int | None = None) -> str:
    return (
        "INSERT INTO drmq_outbox_leases (name, until_ms, status) "
        f"VALUES ({database.literal(name)}, {database.now} + {ms}, {database.literal(status)}) "
        "ON CONFLICT (name) DO UPDATE SET holder = NULL, until_ms = excluded.until_ms, status = excluded.status"
    )


def add_sender(database: Database, sender: str) -> None:
    database.query(upsert(database, f"sender:{sender}", SENDER_MS))


def other_senders(database: Database, own: str) -> list[str]:
    rows = database.query(
        f"SELECT {database.bytes_of('substr(name, 8)')} FROM drmq_outbox_leases WHERE name LIKE 'sender:%' AND "
        f"name <> {database.literal(f'sender:{own}')} AND until_ms > {database.now} "
        f"ORDER BY until_ms DESC LIMIT {SENDERS_MAX}"
    )
    return sorted(name.decode() for [name] in rows)


def secret(database: Database) -> str:
    query = f"SELECT {database.bytes_of('holder')} FROM drmq_outbox_leases WHERE name = 'secret'"
    while not (rows := database.query(query)):
        values = f"('secret', '{uuid.uuid4().hex}')"
        database.query(f"INSERT INTO drmq_outbox_leases (name, holder) VALUES {values} ON CONFLICT DO NOTHING")
    return str(rows[0][0].decode())


class Election:
    """With SQLite, whose writes would block the application's, and with the earlier schema, everyone leads."""

    def __init__(self) -> None:
        self._id = uuid.uuid4().hex
        self._held: dict[bytes, float] = {}  # since when
        self._leases: set[bytes] = set()
        self._next_registration = self.next_time = 0.0
        self.is_used, self.forwarders = False, 1

    @property
    def is_active(self) -> bool:
        return not self.is_used or bool(self._held)

    def serves(self, queue: bytes) -> bool:
        return not self.is_used or (QUEUE + queue if QUEUE + queue in self._leases else LEADER) in self._held

    def update(self, database: Database, waiting: Collection[bytes], is_ready: Callable[[bytes], bool]) -> None:
        """`waiting` has the queues that had rows at the last poll. `is_ready` says whether to try an offered one."""
        now, time_now = database.now, time.monotonic()
        if time_now >= self._next_registration:
            self._next_registration = time_now + REGISTER_SECONDS
            database.query(
                "INSERT INTO drmq_outbox_leases (name) VALUES ('leader') ON CONFLICT DO NOTHING; "
                f"DELETE FROM drmq_outbox_leases WHERE name ~ '^(forwarder|sender):' AND until_ms < {now}; "
                + upsert(database, f"forwarder:{self._id}", int(3000 * REGISTER_SECONDS)),
                UNSYNCED,
            )
        rows = database.query(
            f"SELECT {database.bytes_of('name')}, holder = '{self._id}', until_ms <= {now}, status, "
            f"(SELECT count(*) FROM drmq_outbox_leases WHERE name LIKE 'forwarder:%' AND until_ms > {now}) "
            "FROM drmq_outbox_leases WHERE name = 'leader' OR name LIKE 'queue:%'"
        )
        self._leases, wanted, ended = {row[0] for row in rows}, list[bytes](), list[bytes]()
        if LEADER not in self._leases:
            self._next_registration = 0
        for name, is_own, is_free, status, self.forwarders in rows:
            if name == LEADER:
                wanted += [name] * (is_own or is_free)
            elif is_own:
                is_over = status not in (401, 403) and time_now > self._held.get(name, time_now) + KEEP_SECONDS
                (ended if is_over or LEADER in self._held else wanted).append(name)
            elif is_free and LEADER in self._held and name.removeprefix(QUEUE) not in waiting:
                ended.append(name)
            elif is_free and time.monotonic() < time_now + RENEW_SECONDS and is_ready(name.removeprefix(QUEUE)):
                wanted.append(name)

        def available(names: list[bytes]) -> str:  # waiting for locks could end in a deadlock
            return (
                f"name IN (SELECT name FROM drmq_outbox_leases WHERE name {database.among(names)} "
                f"AND (holder = '{self._id}' OR until_ms <= {now}) FOR UPDATE SKIP LOCKED)"
            )

        if ended:
            database.query(f"DELETE FROM drmq_outbox_leases WHERE {available(ended)}", UNSYNCED)
            self._leases.difference_update(ended)
        taken = (
            database.query(
                f"UPDATE drmq_outbox_leases SET holder = '{self._id}', until_ms = {now} + {LEASE_MS} "
                f"WHERE {available(wanted)} RETURNING {database.bytes_of('name')}",
                UNSYNCED,
            )
            if wanted
            else []
        )
        self._held = {name: self._held.get(name, time_now) for [name] in taken}
        seconds = RENEW_SECONDS if self._held else min(FOLLOW_SECONDS * self.forwarders, FOLLOW_SECONDS_MAX)
        self.next_time = time.monotonic() + seconds * random.uniform(0.8, 1)

    def offer(self, database: Database, queue: bytes, status: int) -> None:
        if self.is_used:
            database.query(upsert(database, QUEUE + queue, 0, status), UNSYNCED)
            self._leases.add(QUEUE + queue)
            self._held.pop(QUEUE + queue, None)

    def resign(self, database: Database) -> None:
        """Also after an error, since this forwarder's role may lack a right. The others get the time to take over."""
        if self.is_used:
            database.query(
                f"DELETE FROM drmq_outbox_leases WHERE name = 'forwarder:{self._id}'; "
                f"UPDATE drmq_outbox_leases SET holder = NULL, until_ms = 0 WHERE holder = '{self._id}'",
                UNSYNCED,
            )
            self._held, self._next_registration = {}, 0
            self.next_time = time.monotonic() + 2 * min(FOLLOW_SECONDS * self.forwarders, FOLLOW_SECONDS_MAX)
