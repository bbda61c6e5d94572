# SPDX-License-Identifier: Apache-2.0
"""The sender's side of the outbox, which holds the jobs of a transaction until a worker forwards them.

docs/outbox.md describes the table.
"""

import contextlib
import functools
import inspect
import itertools
import json
import re
import time
import uuid
from collections.abc import Callable, Iterator, Sequence
from typing import Any, NamedTuple

from .._base import threads, tracing
from .._base.log import log
from .._base.values import encode
from .._jobs.messages import Capturing, NewJob, message_of
from . import alchemy
from .destination import Destination
from .table import VERSION, Connector, Database, vendor_of

INSERT_ROWS = 1000
ID_BYTES_MAX = 255
JOB_BYTES_MAX = 8 << 20  # of a row's data and options
WAKE_SECONDS = 0.01  # the least time between two notifications of a process
NAME_RULE = "A queue's name must have 1 to 249 letters, digits and characters of ._-"
COLUMNS = "id", "queue", "data", "options"


class Statement(NamedTuple):
    """One INSERT. A row has the COLUMNS, and then its version."""

    rows: Sequence[tuple[str, str, str, str, int]]
    has_version: bool  # a role may have INSERT on only the other columns

    def for_driver(self) -> tuple[str, list[str]]:
        columns = ", ".join(("version",) * self.has_version + COLUMNS)
        values = ",".join(f"({row[4]},%s,%s,%s,%s)" if self.has_version else "(%s,%s,%s,%s)" for row in self.rows)
        return f"INSERT INTO drmq_outbox ({columns}) VALUES {values}", [value for row in self.rows for value in row[:4]]


def is_queue_name(name: str) -> bool:
    return re.fullmatch("[A-Za-z0-9._-]{1,249}", name) is not None and name not in (".", "..")


def check_size(data: str, options: str) -> None:
    size = len(data.encode()) + len(options.encode())
    if size > JOB_BYTES_MAX:
        raise ValueError(f"The job has {size} bytes, and the limit is {JOB_BYTES_MAX}")


def check(job: NewJob) -> None:
    """The gateway would reject these options only after the transaction has committed."""
    if job.id is not None and not (0 < len(str(job.id).encode()) <= ID_BYTES_MAX and "\0" not in str(job.id)):
        raise ValueError(f"An id must have 1 to {ID_BYTES_MAX} bytes, without NUL")
    if str(job.priority or 0) not in ("0", "1", "2", "3"):
        raise ValueError(f"priority must be 0, 1, 2 or 3, not {job.priority!r}")
    if job.until_finished and job.expires is not None:
        raise ValueError("until_finished cannot be combined with expires")


def prepare(
    queue: Destination, name: str, jobs: list[NewJob], id: str | None = None
) -> tuple[list[str], list[Statement]]:
    """Returns the ids of the jobs' rows, and the statements that insert them. `id` names the row of a single job."""
    if not is_queue_name(queue.name):
        raise ValueError(f"{NAME_RULE}, unlike {queue.name!r}")
    rows = []
    with tracing.sending(name, queue.name) as trace:
        for job in jobs:
            check(job)
            options = message_of(job, job.id is not None, queue._result_group, trace)
            if job.until_finished:
                options["dedup_until"] = "finished"
            version = VERSION if job.replace else 1
            rows.append((id or str(uuid.uuid4()), queue.name, options.pop("value"), encode(options), version))
            check_size(*rows[-1][2:4])
    ids = [row[0] for row in rows]

    if Capturing.gateway:
        Capturing.gateway.record("outbox", queue.name, (json.loads(row[3]) | {"value": row[2]} for row in rows), ids)
        return ids, []

    def statements() -> Iterator[Statement]:
        for first in range(0, len(rows), INSERT_ROWS):
            some = slice(first, first + INSERT_ROWS)
            yield Statement(rows[some], any(job.replace for job in jobs[some]))

    return ids, list(statements())


def is_async(connection: Any) -> bool:
    """Whether it is a connection of asyncpg, or an async one of psycopg or SQLAlchemy."""
    is_psycopg = hasattr(connection, "pgconn") and inspect.iscoroutinefunction(getattr(connection, "execute", None))
    return is_psycopg or hasattr(connection, "is_in_transaction") or alchemy.is_async(connection)


class Waker:
    """Notifies the forwarder after a commit. In the transaction, NOTIFY would make all commits take turns."""

    next_time = 0.0

    @classmethod
    def statement(cls, queue: str) -> str | None:
        if (now := time.monotonic()) < cls.next_time:
            return None
        cls.next_time = now + WAKE_SECONDS
        return f"NOTIFY drmq_outbox, '{queue}'"

    @classmethod
    def wake(cls, driver: Any, queue: str) -> None:
        if statement := cls.statement(queue):
            with contextlib.suppress(Exception), driver.cursor() as cursor:  # the forwarder also polls
                cursor.execute(statement)


def has_committed(driver: Any) -> bool:
    """Whether a connection of psycopg or asyncpg commits each statement."""
    if hasattr(driver, "is_in_transaction"):
        return not driver.is_in_transaction()
    status = getattr(getattr(driver, "info", None), "transaction_status", None)
    return bool(status == 0 and getattr(driver, "autocommit", False))


@functools.cache
def warn_once_of_autocommit() -> None:
    log.warning(
        "A job was put into the outbox outside a transaction, so no rollback can undo it. Begin a transaction first. "
        "With SQLAlchemy, pass the session itself, and do not use AUTOCOMMIT"
    )


class Commit:
    """Follows the transaction of a connection of Django. After the commit, it calls `send` or wakes the forwarder."""

    def __init__(self, connection: Any, queue: str, send: Callable[[], None] | None = None) -> None:
        self._connection, self._queue, self._send, self.is_seen = connection, queue, send, False
        connection.on_commit(self._on_commit)

    def _on_commit(self) -> None:
        self.is_seen = True
        if self._send:
            self._send()
        elif vendor_of(self._connection) == "postgresql":
            Waker.wake(self._connection.connection, self._queue)

    def is_pending(self) -> bool:
        return any(hook[1] == self._on_commit for hook in self._connection.run_on_commit)


def insert(connection: Any, queue: str, statements: list[Statement]) -> Commit | None:
    if Capturing.gateway:
        return None
    if call := threads.this_thread.call:
        threads.pause(0)
        if is_async(connection):
            call.await_in_caller(insert_async(connection, queue, statements))
            return None
    if alchemy.is_sync(connection):
        for rows, has_version in statements:
            if has_committed(alchemy.insert(connection, COLUMNS + ("version",) * has_version, rows)):
                warn_once_of_autocommit()
        return None
    if is_async(connection) or not hasattr(connection, "cursor") or inspect.iscoroutinefunction(connection.cursor):
        raise TypeError(
            "connection must be a session or a connection of SQLAlchemy, psycopg, asyncpg or Django, and not a pool or "
            "an engine. If it is asynchronous, use send_async"
        )
    cursor = connection.cursor()
    try:
        for statement in statements:
            cursor.execute(*statement.for_driver())
    finally:
        cursor.close()
    if hasattr(connection, "on_commit"):
        return Commit(connection, queue) if connection.in_atomic_block or connection.get_autocommit() else None
    if has_committed(connection):
        warn_once_of_autocommit()
        Waker.wake(connection, queue)
    return None


def numbered(text: str) -> str:
    """Returns the statement with the placeholders of asyncpg. Its codecs for JSON would encode the options twice."""
    numbers = itertools.count(1)
    return re.sub("%s", lambda _: f"${next(numbers)}::text", text).replace("::text)", "::text::json)")


async def insert_async(connection: Any, queue: str, statements: list[Statement]) -> None:
    if alchemy.is_async(connection):
        await alchemy.unscoped(connection).run_sync(insert, queue, statements)
        return
    is_psycopg = hasattr(connection, "pgconn")
    for text, values in map(Statement.for_driver, statements):
        await (connection.execute(text, values) if is_psycopg else connection.execute(numbered(text), *values))
    if statements and has_committed(connection):
        warn_once_of_autocommit()
        if statement := Waker.statement(queue):
            with contextlib.suppress(Exception):
                await connection.execute(statement)


def has_row(connect: Connector, id: str) -> bool | None:
    """Whether the row has committed and still waits, or None if the sender has no right to read the table."""
    try:
        with contextlib.closing(Database(connect)) as database:
            return bool(database.query(f"SELECT 1 FROM drmq_outbox WHERE id = {database.literal(id)}"))
    except Exception as error:  # each driver has its own classes
        log.warning("Cannot read the outbox: %r", error)
        return None
