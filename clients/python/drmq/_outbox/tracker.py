# SPDX-License-Identifier: Apache-2.0
"""Remembers where the rows of an outbox in PostgreSQL can be. clients/node/src/outbox/tracker.ts has the same rules.

An ordinary poll starts at the beginning of an index. That is slow while an open snapshot keeps the deleted rows, and
if a table of the earlier schema has blocked rows. The forwarder then polls through a tracker instead.

1. A poll reads only the *unseen* numbers: those after the last row, and the gaps, in which a row may still commit.
2. Each queue has a *span* of numbers, which includes all its rows that have been seen and still wait.
3. A claim takes no unseen row, because earlier rows of the same transaction could be outside the span.
4. An insert locks the table before it takes a number. When all transactions that had such a lock have ended, the gaps
   of that time are read once more, and forgotten.
5. Each report also sweeps the whole table, for rows that an operator has retried or numbered.
"""

import collections
import re
import time

from .table import BY_INDEX, VERSION, Database

FIRST, END = -(2**63) + 1, 2**63 - 1
EVERYTHING = f"{{[{FIRST},{END})}}"
CHECK_SECONDS = 2.0
DEAD_ROWS_MIN, SLOW_POLL_SECONDS = 2000, 0.001  # both together start the tracker
GAPS_MAX = 500
POLL_SHARE, REST_SECONDS_MAX = 0.015, 2.0  # a longer rest would lose the leader's lease
TABLE = "'drmq_outbox'::regclass"
WAITS = f"version BETWEEN 1 AND {VERSION} AND due_ms IS NOT NULL"


class Tracker:
    def __init__(self, database: Database) -> None:
        self._database = database
        self._durations = collections.deque([0.0] * 3, 3)  # of the last polls; a single slow one means nothing
        self._next_check = 0.0
        self._file: int | None = None
        self._issued = self._top = FIRST  # the sequence's last number, and the highest that is known to be taken
        self._reset(False)

    def _reset(self, is_used: bool) -> None:
        self.is_used, self._unseen, self._settled = is_used, EVERYTHING, FIRST
        self._spans: dict[bytes, tuple[int, int]] = {}
        self._mark, self._writers = FIRST, set[bytes]()  # rule 4

    def note_poll(self, seconds: float) -> None:
        self._durations.append(seconds)

    def note_row(self, seq: int) -> None:
        self._top = max(self._top, seq)

    @property
    def rest_seconds(self) -> float:
        """Limits the load if the gaps themselves have many deleted rows."""
        return min(REST_SECONDS_MAX, min(self._durations) / POLL_SHARE) if self.is_used else 0

    def check(self, has_pauses: bool) -> None:
        """Decides whether the tracker is used."""
        database = self._database
        is_needed = has_pauses and not database.is_current
        if database.is_sqlite or (time.monotonic() < self._next_check and (self.is_used or not is_needed)):
            return
        self._next_check = time.monotonic() + CHECK_SECONDS
        [[file, dead, issued]] = database.query(
            f"SELECT pg_relation_filenode({TABLE}), pg_stat_get_dead_tuples({TABLE}), coalesce(CASE WHEN "
            f"has_sequence_privilege(s, 'SELECT, USAGE') THEN pg_sequence_last_value(s::regclass) END, {FIRST}) "
            "FROM pg_get_serial_sequence('drmq_outbox', 'seq') s"
        )
        is_needed |= dead >= DEAD_ROWS_MIN and (self.is_used or min(self._durations) >= SLOW_POLL_SECONDS)
        has_restarted = file != self._file or issued < self._issued
        if has_restarted or is_needed != self.is_used:
            self._reset(is_needed)
        self._file, self._issued = file, issued
        self._top = issued if has_restarted or issued != FIRST else self._top
        if self.is_used:
            self._settle()

    def _settle(self) -> None:
        """Rule 4."""
        rows = self._database.query(
            f"SELECT virtualtransaction::bytea FROM pg_locks WHERE relation = {TABLE} AND mode = 'RowExclusiveLock' "
            "AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
        )
        writers = {name for [name] in rows}
        if not writers & self._writers:
            self._settled = self._mark if writers else self._top
            self._mark, self._writers = self._top, writers

    def _widen(self, queue: bytes, low: int, high: int) -> None:
        span = self._spans.get(queue, (low, high))
        self._spans[queue] = min(low, span[0]), max(high, span[1])
        self.note_row(high)

    def sweep(self) -> None:
        """Rule 5."""
        if self.is_used:
            name = self._database.bytes_of("queue")
            query = f"SELECT {name}, min(seq), max(seq) FROM drmq_outbox WHERE {WAITS} GROUP BY queue"
            for row in self._database.query(query, "SET LOCAL enable_indexscan = off; "):
                self._widen(*row)

    def _read_unseen(self) -> None:
        gaps = re.findall(r"\[(-?\d+),(-?\d+)\)", self._unseen)
        if len(gaps) > GAPS_MAX:  # reading a row again does no harm
            gaps[:-GAPS_MAX] = [(gaps[0][0], gaps[-GAPS_MAX - 1][1])]
        unseen = f"'{{{','.join(f'[{low},{end})' for low, end in gaps)}}}'::int8multirange"
        left = f"{unseen} - coalesce(range_agg(int8range(seq, seq + 1)), '{{}}') - '{{(,{self._settled}]}}'"
        for queue, low, high, text, seconds in self._database.query(
            f"SELECT {self._database.bytes_of('queue')}, min(seq), max(seq), CASE WHEN queue IS NULL THEN "
            f"({left})::text::bytea END, date_part('epoch', clock_timestamp() - statement_timestamp()) "
            f"FROM unnest({unseen}) gap, LATERAL (SELECT seq, queue FROM drmq_outbox "
            "WHERE seq >= lower(gap) AND seq < upper(gap) OFFSET 0) r GROUP BY ROLLUP (queue)",
            BY_INDEX,
        ):
            if queue is None:
                self._unseen = text.decode()
                self.note_poll(seconds)
            else:
                self._widen(queue, low, high)

    def poll(self) -> list[bytes]:
        """Returns the queues that have waiting rows, and moves the start of each span to the first of them."""
        self._read_unseen()
        if self._spans:
            database = self._database
            spans = (f"({database.literal(name)}, {low}, {high})" for name, (low, high) in self._spans.items())
            rows = database.query(
                f"SELECT {database.bytes_of('name')}, seq, high FROM (VALUES {','.join(spans)}) s (name, low, high), "
                f"LATERAL (SELECT seq FROM drmq_outbox WHERE {WAITS} AND seq BETWEEN low AND high AND "
                f"{self._ordered('name')} LIMIT 1) r",
                BY_INDEX,
            )
            self._spans = {name: (low, high) for name, low, high in rows}
        return list(self._spans)

    def _ordered(self, queue: str) -> str:
        """With an equality, PostgreSQL could get the order from the primary key, and read the other queues' rows."""
        has_choice = self._database.is_current and not self._database.is_sqlite
        return f"queue {f'BETWEEN {queue} AND' if has_choice else '='} {queue} ORDER BY queue, seq"

    def in_order(self, queue: bytes) -> str:
        """Returns the end of a query for the rows of a queue."""
        span = "seq BETWEEN {} AND {} AND ".format(*self._spans[queue]) if self.is_used else ""
        return span + self._ordered(self._database.literal(queue))

    def only_seen(self) -> str:
        """Returns the clause for rule 3."""
        return f"WHERE NOT seq <@ '{self._unseen}'::int8multirange" if self.is_used else ""
