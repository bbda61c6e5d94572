# SPDX-License-Identifier: Apache-2.0
"""Moves the rows of the outbox to their queues. clients/node/src/outbox/forwarder.ts follows the same rules.

1. A forwarder commits a claim on some rows, sends them with their ids, and deletes them. It holds no lock meanwhile,
   and starts no send after the claim has ended. The order of commits does not matter.
2. `sent_ms` is set by the claim, and stays set while an attempt since that time may have stored the job.
3. Such a row is sent again only if the brokers prove that they did not store it. If they have forgotten too many ids
   for that, the row is held for an operator. Its `due_ms` is then NULL.
4. Rows are named by their random ids, because their numbers can repeat after a restore.
5. The rows of a queue that replace jobs are sent in order, so that the last one wins. Rule 3 does not apply to them:
   a job with the id may be that of another row, so each is sent with a key by which the brokers recognize it.
   They forget the oldest keys first. If a repeated row is stored, the later ones with its id must therefore be, too.
"""

import contextlib
import copy
import hashlib
import itertools
import json
import math
import random
import re
import threading
import time
import uuid
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any, NamedTuple
from urllib.parse import quote

from .._base.errors import GatewayError, JobNotFound
from .._base.gateway import backoff
from .._base.log import log
from .._base.values import encode
from .._jobs.messages import BATCH_BYTES, BATCH_JOBS, warn_of_replaced_task
from .destination import Destination
from .election import FOLLOW_SECONDS, REGISTER_SECONDS, Election, add_sender, other_senders, secret
from .sending import JOB_BYTES_MAX, NAME_RULE, WAKE_SECONDS, is_queue_name
from .table import BY_INDEX, VERSION, Connector, Database, lenient
from .tracker import Tracker

CLAIM_MS = 5000
CLAIM_QUEUES = 50
DEFER_MS = 250  # for rule 5
KEYED_ROWS = 200  # the most rows in a request with Drmq-Row-Keys, because proxies limit the size of a header
DENIED_SECONDS = 10.0
POLL_SECONDS, OLD_POLL_SECONDS = 0.08, 0.5  # the earlier schema has a trigger, and no index
REPORT_SECONDS, REPORT_SECONDS_MAX = 5.0, 60.0
SCAN_SHARE = 0.002  # of the time, for the scans that count the rows
LATE_MS = 60_000  # older rows are a backlog
ROW_ERRORS = (400, 413, 422)  # the other statuses concern the whole queue
UNKNOWN = "An interrupted attempt may have stored this job, and the cluster cannot tell any more"


def whole_if_possible(text: str) -> float:
    """SQL writes a computed duration as 60000.000000. A float would round a large id."""
    if re.fullmatch(r"-?\d+\.0+", text):
        return int(text.partition(".")[0])
    return int(number) if (number := float(text)).is_integer() else number


def one_line(text: object) -> str:
    """Names and errors quote the rows, and go to the log and to a database in any encoding."""
    return re.sub("[^ -~]", lambda match: ascii(match[0])[1:-1], str(text)[:1000])


class Row:
    def __init__(self, columns: Sequence[Any]) -> None:
        self.seq, self.id, self.queue, self.data, self._options, self._created_ms, sent_ms, self.claim = columns
        self.claimed_ms = self.claim - CLAIM_MS
        self.sent_ms: int | None = None if sent_ms == self.claimed_ms else sent_ms
        self.due_ms: int | None = 0
        self.error: str | None = None
        self.duplicate_of: str | None = None
        self.is_stored = False
        self.key: bytes = self.id

    def parse(self) -> bool:
        if self.data is None:
            self.hold(f"The row has more than {JOB_BYTES_MAX} bytes")
            return False
        try:
            options = json.loads(self._options.decode(), parse_float=whole_if_possible)
            self.until_finished = options.get("dedup_until") == "finished" and bool(options.pop("dedup_until"))
            self.replaces = options.get("replace") is True
            id = options.pop("dedup_id", None)
            self.has_chosen_id = id is not None and id != "" and id is not False
            self.job_id = str(id) if self.has_chosen_id else self.id.decode()
            # Durations count from the insertion. The gateway rejects those that are not numbers.
            if type(options.get("delay_ms")) is int and options["delay_ms"] >= 0:
                options.setdefault("deliver_at_ms", self._created_ms + options.pop("delay_ms"))
            start_ms = options.get("deliver_at_ms", 0)
            if type(options.get("ttl_ms")) is int and options["ttl_ms"] > 0 and type(start_ms) is int:
                options.setdefault("expires_at_ms", max(start_ms, self._created_ms) + options.pop("ttl_ms"))
            self.message = encode(options | {"value": self.data.decode(), "dedup_id": self.job_id})
            if isinstance(id, dict | list):
                self.hold("An id must be text or a number")
        except AttributeError, RecursionError, TypeError, ValueError:
            self.hold("The options must be a JSON object, and the data must be text in UTF-8")
        return not self.error

    def task(self) -> str | None:
        with contextlib.suppress(AttributeError, RecursionError, ValueError):
            if b'"task"' in self.data and isinstance(name := json.loads(self.data).get("task"), str):
                return name
        return None

    def hold(self, error: object) -> None:
        self.error, self.due_ms = one_line(error), None
        log.error("Row %d of the outbox is held: %s. See drmq-tasks --outbox list", self.seq, self.error)


class Summary(NamedTuple):
    waiting: int
    held: int
    waiting_age_ms: int
    held_age_ms: int
    failed: int

    @classmethod
    def read(cls, database: Database) -> Summary:
        ages = (f"{database.now} - min(created_ms) FILTER (WHERE due_ms IS {state})" for state in ("NOT NULL", "NULL"))
        query = f"SELECT count(due_ms), count(*) - count(due_ms), {', '.join(ages)}, count(error) FROM drmq_outbox"
        return cls(*(max(0, number or 0) for number in database.query(query)[0]))

    def describe(self) -> str | None:
        """Describes the failed rows and the backlog, if there are any."""
        if (age_ms := max(self.waiting_age_ms, self.held_age_ms)) < LATE_MS and not self.failed:
            return None
        rows = f"The outbox has {self.waiting + self.held} rows, of which {self.failed} have failed"
        return f"{rows}. The oldest has waited for {age_ms // 1000} s"


class Forwarder:
    _tracker: Tracker  # of the current connection

    def __init__(self, connect: Connector, queue_of: Callable[[str], Destination]) -> None:
        self._connect, self._queue_of = connect, queue_of
        self._queues: dict[bytes, Destination] = {}
        self._pauses: dict[bytes, tuple[float, int]] = {}  # by queue: the end, and the failures in a row
        self._restored = defaultdict[bytes, set[str]](set)  # by queue: the ids of repeated rows that were stored
        self._next_times: dict[object, float] = {}
        self._begin = 0.0  # a time before the current claim
        self._election = Election()
        self._waiting: list[bytes] = []  # the queues that had rows at the last poll
        self._sender: str | None = None
        self._others: list[str] = []
        self._failures = 0
        self._has_connected = False
        self._outage: str | None = None  # why the last report has failed

    def database_problem(self) -> str | None:
        if self._failures:
            return "Cannot use the database"
        return None if self._has_connected else "Connecting to the database"

    def health(self) -> tuple[str | None, str]:
        """Returns why it is not ready, and its role. A standby makes no requests to the gateway."""
        outage, role = (self._outage, "forwarding") if self._election.is_active else (None, "standing by")
        if problem := self.database_problem():
            return problem, "not forwarding"
        return outage, role

    def run(self, stop: threading.Event) -> None:
        while not stop.is_set():
            try:
                with contextlib.closing(Database(self._connect)) as database:
                    try:
                        self._serve(database, stop)
                    finally:
                        with contextlib.suppress(Exception):  # the leases also expire
                            self._election.resign(database)
            except Exception as error:  # each driver has its own classes
                if self._is_due("database", 10):
                    log.error("Cannot use the table drmq_outbox, and will try again: %r", error)
                stop.wait(backoff(self._failures))
                self._failures += 1

    def _serve(self, database: Database, stop: threading.Event) -> None:
        election, named, woken = self._election, list[bytes](), 0.0
        self._inspect(database)
        database.watch()
        tracker = self._tracker = Tracker(database)
        with contextlib.suppress(GatewayError):  # a late request of the leader must know who may have replaced it
            self._register(database)
        while not stop.is_set():
            election.is_used = database.is_current and not database.is_sqlite
            if election.is_used and time.monotonic() >= election.next_time:
                election.update(database, self._waiting, self._is_ready)
                self._expect_pauses()
            database.listen(election.is_active)
            self._has_connected = True
            if not election.is_active:
                self._failures = 0
                stop.wait(election.next_time - time.monotonic())
                continue
            if self._is_due("report", REPORT_SECONDS):
                self._report(database)
                tracker.sweep()
            tracker.check(bool(self._pauses))
            has_rows, self._failures = self._step(database, named), 0
            if has_rows or named:
                named = []
                database.take_notices()  # the next poll finds their rows
            elif database.is_current:  # a sender skips the notifications that closely follow its last one
                seconds = WAKE_SECONDS if time.monotonic() < woken + WAKE_SECONDS else POLL_SECONDS
                notices = set(database.wait(max(seconds, tracker.rest_seconds), stop))
                if named := [name for name in notices if is_queue_name(lenient(name)) and election.serves(name)]:
                    woken = time.monotonic()
                elif any(notices):  # the senders of a blocked queue must not cause more polls
                    stop.wait(POLL_SECONDS)
            elif database.is_sqlite:  # without the index, the poll has read all rows of the paused queues
                stop.wait(max(POLL_SECONDS, min(OLD_POLL_SECONDS, self._elapsed_ms() / 10)))
            else:  # the trigger also notifies of the paused queues' rows
                stop.wait(POLL_SECONDS if self._pauses else 0)
                database.wait(max(OLD_POLL_SECONDS, tracker.rest_seconds), stop)

    def _is_due(self, subject: object, seconds: float) -> bool:
        if is_due := time.monotonic() >= self._next_times.get(subject, 0):
            self._next_times[subject] = time.monotonic() + seconds
        return is_due

    def _elapsed_ms(self) -> float:
        return (time.monotonic() - self._begin) * 1000

    def _queue(self, name: bytes) -> Destination:
        if not is_queue_name(lenient(name)):
            raise GatewayError(NAME_RULE, 400)
        if name not in self._queues:
            self._queues[name] = copy.copy(self._queue_of(name.decode()))
            self._queues[name]._seconds = 0
        return self._queues[name]

    def _inspect(self, database: Database) -> None:
        if (text := database.inspect()) and self._is_due(text, 3600):
            log.warning("%s", text)

    def _post_report(self, **fields: object) -> dict[str, Any]:
        try:
            reply = self._queue(b"tasks")._gateway.once("POST", "/outbox/report", encode(fields), timeout=2)
        except GatewayError as error:
            text = f"The gateway returns status {error.status}" if error.status else "No gateway responds"
            self._outage = text if error.retriable or error.status == 401 else None
            raise
        self._outage = None
        return reply

    def _report(self, database: Database) -> None:
        self._inspect(database)
        begin, summary = time.monotonic(), Summary.read(database)
        seconds = max(REPORT_SECONDS * (1 if database.is_current else 6), (time.monotonic() - begin) / SCAN_SHARE)
        self._next_times["report"] = begin + (seconds := min(seconds, REPORT_SECONDS_MAX))
        if (text := summary.describe()) and self._is_due("backlog", LATE_MS / 1000):
            log.warning("%s. See drmq-tasks --outbox list", text)
        fields = summary._asdict() | ({"secret": secret(database)} if database.is_current else {})
        del fields["failed"]
        try:
            self._post_report(database=database.name, period_ms=int(1000 * max(seconds, DENIED_SECONDS)), **fields)
        except GatewayError as error:
            if not error.retriable and self._is_due("unreported", 3600):
                log.warning("Cannot report the outbox to the cluster, so its health omits it: %s", one_line(error))
        for name in [name for name, (end, _) in self._pauses.items() if end < begin - 3600]:
            del self._pauses[name]

    def _pause(self, name: bytes, error: GatewayError, begin: float) -> None:
        """The rows of other queues pass meanwhile."""
        now, failures = time.monotonic(), self._pauses.get(name, (0, 0))[1]
        seconds = max(backoff(failures), 2 * (now - begin)) if error.retriable else DENIED_SECONDS
        self._pauses[name] = now + seconds * max(1, self._election.forwarders / 5), failures + 1
        if self._is_due(name, LATE_MS / 1000):
            texts = one_line(lenient(name)), one_line(error)
            log.error("Cannot forward the outbox to queue %s, and will try again: %s", *texts)

    def _expect_pauses(self) -> None:
        """Looks at the leases again when the next pause ends."""
        now, election = time.monotonic(), self._election
        if ends := [end for end, _ in self._pauses.values() if end > now]:
            election.next_time = min(election.next_time, max(min(ends), now + FOLLOW_SECONDS * election.forwarders))

    def _is_ready(self, name: bytes) -> bool:
        """Whether to try a queue that has failed. While the cluster is away, this spares the database."""
        if (begin := time.monotonic()) < self._pauses.setdefault(name, (0, 0))[0]:
            return False
        try:
            (queue := self._queue(name))._created_on = None
            queue._create()
        except GatewayError as error:
            self._pause(name, error, begin)
            return False
        return True

    def _due_rows(self, database: Database, named: list[bytes]) -> str | None:
        """Returns the query for the rows to claim, or None if there are none."""
        paused = {name for name, (end, _) in self._pauses.items() if end > time.monotonic()}
        due = f"FROM drmq_outbox WHERE version BETWEEN 1 AND {VERSION} AND due_ms <= {database.now}"
        rows = f"SELECT seq, {database.size_of('data')} + {database.size_of('CAST(options AS text)')} AS size {due}"
        lock = "" if database.is_sqlite else "FOR UPDATE SKIP LOCKED"
        if self._tracker.is_used:
            named = self._waiting = self._tracker.poll()
        elif not database.is_current:
            rows += f" AND queue NOT {database.among(paused)}" if paused else ""
            if database.is_sqlite and not database.query(f"{rows} LIMIT 1"):
                return None  # an UPDATE would lock the database
            return f"{rows} ORDER BY seq LIMIT {BATCH_JOBS} {lock}"
        elif not named:  # this reads one entry of the index for each queue, however many rows wait
            queues = database.query(
                f"WITH RECURSIVE q (name) AS (SELECT (SELECT queue {due} ORDER BY queue LIMIT 1) UNION ALL "
                f"SELECT (SELECT queue {due} AND queue > name ORDER BY queue LIMIT 1) FROM q WHERE name IS NOT NULL) "
                f"SELECT {database.bytes_of('name')} FROM q WHERE name IS NOT NULL",
                BY_INDEX,
            )
            named = self._waiting = [name for [name] in queues]
            self._tracker.note_poll(self._elapsed_ms() / 1000)
        names = [name for name in named if name not in paused and self._election.serves(name)]
        names = random.sample(names, min(len(names), CLAIM_QUEUES))
        return (
            " UNION ALL ".join(
                f"SELECT * FROM ({rows} AND {self._tracker.in_order(name)} "
                f"LIMIT {1 if name in self._pauses else BATCH_JOBS // len(names)} {lock}) q"
                for name in names
            )
            or None
        )

    def _claim(self, database: Database, named: list[bytes]) -> list[Row]:
        self._begin, now = time.monotonic(), database.now
        if not (first := self._due_rows(database, named)):
            return []
        among = "IN ({})" if database.is_sqlite else "= ANY (ARRAY({}))"
        sums = f"SELECT seq, sum(size) OVER (ORDER BY seq) - size AS ahead FROM ({first}) a {self._tracker.only_seen()}"
        data, options = "data", "CAST(options AS text)"
        fits = f"CASE WHEN {database.size_of(data)} + {database.size_of(options)} <= {JOB_BYTES_MAX} THEN {{}} END"
        texts = map(database.bytes_of, ("id", "queue", fits.format(data), fits.format(options)))
        rows = database.query(
            f"UPDATE drmq_outbox SET due_ms = {now} + {CLAIM_MS}, sent_ms = coalesce(sent_ms, {now}) "
            f"WHERE seq {among.format(f'SELECT seq FROM ({sums}) b WHERE ahead < {BATCH_BYTES}')} "
            f"RETURNING seq, {', '.join(texts)}, created_ms, sent_ms, due_ms",
            BY_INDEX,
        )
        if not database.is_current and not self._tracker.is_used:  # the claim is also the poll
            self._tracker.note_poll(self._elapsed_ms() / 1000)
        if rows:
            self._tracker.note_row(max(rows)[0])
        return [Row(columns) for columns in sorted(rows)]

    def _step(self, database: Database, named: list[bytes]) -> bool:
        """Returns whether there were rows. `named` has the queues that senders have named."""
        rows, by_queue = self._claim(database, named), defaultdict[bytes, list[Row]](list)
        for row in filter(Row.parse, rows):
            by_queue[row.queue].append(row)
        for name in sorted(by_queue, key=lambda name: name in self._pauses):
            if self._elapsed_ms() < CLAIM_MS:
                self._forward(database, name, by_queue[name])
        if stored := [row.id for row in rows if row.is_stored]:
            database.query(f"DELETE FROM drmq_outbox WHERE id {database.among(stored)}", BY_INDEX)
        left = (row for row in rows if not row.is_stored)
        for state, same in itertools.groupby(left, lambda row: (row.error, row.sent_ms, row.due_ms, row.claim)):
            error, sent_ms, due_ms, claim = map(database.literal, state)
            database.query(  # a plain test of due_ms would let PostgreSQL scan all of drmq_outbox_due
                f"UPDATE drmq_outbox SET error = coalesce({error}, error), sent_ms = {sent_ms}, due_ms = {due_ms} "
                f"WHERE coalesce(due_ms, 0) = {claim} AND id {database.among(row.id for row in same)}",
                BY_INDEX,
            )
        with contextlib.suppress(GatewayError):  # the user may only send
            self._warn_of_other_tasks([row for row in rows if row.duplicate_of])
        return bool(rows)

    def _warn_of_other_tasks(self, rows: list[Row]) -> None:
        owners: dict[tuple[bytes, str], str | None] = {}
        for row in rows:
            if not (task := row.task()):
                continue
            with contextlib.suppress(JobNotFound):
                if (job := (row.queue, str(row.duplicate_of))) not in owners:
                    owners[job] = self._queue(row.queue).job(job[1]).info().task
                if owners[job] not in (None, task):
                    log.warning(
                        "Task %s was not sent, because task %s has used the id %r. To keep them apart, remove "
                        "ids_per_task=False from the App",
                        one_line(task),
                        one_line(owners[job]),
                        row.job_id,
                    )

    def _register(self, database: Database) -> None:
        if database.is_current and time.monotonic() >= self._next_times.get("sender", 0):
            try:
                self._sender = self._post_report()["sender"]
                add_sender(database, str(self._sender))
            except GatewayError as error:
                # Any other error means that this user may not send, which the send itself then reports.
                if (error.retriable or error.status == 501) and not self._sender:
                    raise
            self._next_times["sender"] = time.monotonic() + (REGISTER_SECONDS if self._sender else 1)

    def _share_ids(self, database: Database, rows: list[Row]) -> list[str]:
        """Records this forwarder's user before it sends. Returns it and the others.

        Even a new row with a random id may have been sent, if a backup has brought it back.
        """
        self._register(database)
        if not self._sender or not database.is_current:
            return []
        if self._is_due("others", 1) or any(row.has_chosen_id or row.sent_ms for row in rows):
            self._others = other_senders(database, self._sender)
        return [self._sender, *self._others]

    def _forward(self, database: Database, name: bytes, rows: list[Row]) -> None:
        begin, ready = time.monotonic(), list[Row]()
        try:
            queue = self._queue(name)
            # The row itself shows that the queue gets tasks. This app may not know that, if the task is another app's.
            if not queue._has_tasks() and rows[0].task():
                queue._has_tasks = lambda: True
            if any(row.sent_ms for row in rows):
                queue._created_on = None  # the topic may have been deleted
            else:
                self._restored.pop(name, None)
            queue._create()
            senders = self._share_ids(database, rows)
            headers = {"Drmq-Other-Senders": ",".join(senders[1:])} if senders[1:] else {}
            for row in self._without_overtaking(database, name, rows):
                if row.sent_ms and row is not rows[0] and self._elapsed_ms() > CLAIM_MS / 2:
                    break
                if not row.sent_ms or row.replaces or self._was_not_stored(queue, row, senders):
                    ready.append(row)
            # A request cannot be repeated in parts if its ids end with their jobs.
            for _, batch in itertools.groupby(ready, lambda row: row if row.until_finished else row.replaces):
                self._send(queue, list(batch), headers)
            if self._pauses.pop(name, (0, 0))[1]:
                log.info("The outbox reaches queue %s again", queue.name)
        except GatewayError as error:
            self._pause(name, error, begin)
            self._election.offer(database, name, error.status)
            self._expect_pauses()
            for row in rows:
                row.error = row.error or one_line(error)

    def _without_overtaking(self, database: Database, name: bytes, rows: list[Row]) -> list[Row]:
        """Rule 5. Defers the rows that come after one which another forwarder has claimed or deferred."""
        if not (replacing := [row for row in rows if row.replaces]):
            return rows
        for seq, due_ms in database.query(
            f"SELECT seq, due_ms FROM drmq_outbox WHERE version = {VERSION} AND due_ms IS NOT NULL AND seq < "
            f"{replacing[-1].seq} AND seq NOT {database.among(row.seq for row in rows)} AND "
            f"{self._tracker.in_order(name)} LIMIT 1",
            BY_INDEX,
        ):
            for row in (row for row in replacing if row.seq > seq):
                row.due_ms = max(1, min(due_ms, row.claimed_ms + DEFER_MS))
        return [row for row in rows if not row.due_ms]

    def _was_not_stored(self, queue: Destination, row: Row, senders: list[str]) -> bool:
        """Rule 3. Otherwise the row is stored or held. An unrelated user's job with the same id must not count."""
        headers = {"Drmq-Senders": ",".join(senders)} if senders and row.has_chosen_id else {}

        def find(id: str) -> dict[str, Any]:
            path = f"{queue._path}/jobs/find?job=id:{quote(id, safe='', errors='replace')}"
            try:
                return queue._gateway.once("GET", path, timeout=CLAIM_MS / 1000, headers=headers)
            except GatewayError as error:
                if error.status not in (400, 403, 404):
                    raise
                if error.status == 403 and id != row.job_id:
                    raise
                return error.problem

        assert row.sent_ms
        reply = find(row.job_id)
        # A user who may only write is denied the jobs that exist, but not the report that one is unknown.
        is_found = "job" in reply or (reply.get("status") == 403 and "complete_ms" in find(str(uuid.uuid4())))
        sent_at = reply.get("sent_at") or math.nan
        if is_found and (not row.has_chosen_id or sent_at >= row.sent_ms):
            row.is_stored = True
        # An earlier job with an id that the application has chosen is not this one.
        elif sent_at < row.sent_ms or reply.get("complete_ms", 0) > row.claimed_ms + self._elapsed_ms() - row.sent_ms:
            row.sent_ms = row.claimed_ms
            return True
        else:
            row.hold(UNKNOWN)
        return False

    def _send(self, queue: Destination, rows: list[Row], headers: dict[str, str]) -> None:
        # With a key, the brokers recognize a row that is sent again. The row then cannot replace a job, or take the id
        # of a cancelled job, a second time.
        needs_keys = not rows[0].until_finished and any(row.has_chosen_id for row in rows)
        if (needs_keys or rows[0].replaces) and len(rows) > KEYED_ROWS:
            self._send(queue, rows[:KEYED_ROWS], headers)
            return self._send(queue, rows[KEYED_ROWS:], headers)
        path = f"{queue._path}/produce{'?dedup_until=finished' if rows[0].until_finished else ''}"
        body, sent_ms = f"[{','.join(row.message for row in rows)}]", rows[0].claimed_ms
        if self._elapsed_ms() > CLAIM_MS:
            return
        if replaces := rows[0].replaces:  # the job of another sender must not make these duplicates
            headers = {"Idempotency-Key": uuid.uuid4().hex}
        if needs_keys or replaces:
            headers = headers | {"Drmq-Row-Keys": "".join(hashlib.sha256(row.key).hexdigest()[:16] for row in rows)}
        try:
            reply = queue._produce(
                lambda more: queue._gateway.once("POST", path, body, timeout=CLAIM_MS / 1000, headers=headers | more)
            )
        except GatewayError as error:
            if error.status not in (401, 403) and not isinstance(error.__cause__, ConnectionRefusedError):
                for row in rows:
                    row.sent_ms = sent_ms
            if error.status not in ROW_ERRORS:
                raise
            if len(rows) == 1:
                rows[0].sent_ms = None
                return rows[0].hold(error)
            half = len(rows) // 2
            self._send(queue, rows[:half], headers)
            return self._send(queue, rows[half:], headers)
        again, restored = dict[str, Row](), self._restored[rows[0].queue]
        for row, result in zip(rows, reply["results"], strict=True):
            if replaces and result.get("duplicate") and row.job_id in restored:  # rule 5
                again[row.job_id] = row
            elif replaces and not result.get("duplicate"):
                again.pop(row.job_id, None)
                if row.sent_ms:
                    restored.add(row.job_id)
            row.is_stored = True
            if result.get("replaced_other_task"):
                warn_of_replaced_task(queue.name, row.job_id)
            if row.has_chosen_id and result.get("duplicate"):
                row.duplicate_of = f"{result['partition']}:{result['offset']}"
        for row in again.values():
            row.is_stored, row.key, row.duplicate_of = False, uuid.uuid4().bytes, None
        if again:
            self._send(queue, list(again.values()), headers)
