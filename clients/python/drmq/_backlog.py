# SPDX-License-Identifier: Apache-2.0
"""The jobs that a Capture has yet to run, and what the gateway would report about each job."""

import json
import time
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from ._base.values import BATCH_HEADER, KEEP_HEADER, SUMMARY_HEADER, encode
from ._jobs.job import Job
lazy from ._capture import CapturedJob


@dataclass(eq=False)
class Entry:
    job: CapturedJob
    offset: int
    attempt: int = 1
    snoozes: int = 0
    headers: dict[str, str] = field(default_factory=dict)  # those that the cluster would add
    batch: OpenBatch | None = None
    result: dict[str, Any] | None = None  # as the gateway reports it, once the job has ended
    error: str | None = None  # of the last attempt that failed
    running: Job | None = None
    holds_id: bool = True  # whether the job still reserves its id; a cancellation before any attempt frees it
    follows_a_run: bool = False  # whether an earlier job still reserved the id, so a cancellation cannot free it

    @property
    def position(self) -> str:
        return f"0:{self.offset}"

    def state(self) -> str:
        if self.result or self.running:
            return str(self.result["state"]) if self.result else "running"
        if self.attempt > 1:
            return "retrying"
        is_later = self.job.options.get("delay_ms") or self.job.options.get("deliver_at_ms", 0) > time.time() * 1000
        return "delayed" if is_later or self.snoozes else "ready"

    def report(self) -> dict[str, Any]:
        progress = json.loads(self.running._progress or "null") if self.running else None
        pending = {"state": "pending", "status": self.state(), "attempt": self.attempt, "progress": progress}
        return {"job": self.position, "snoozes": self.snoozes, "error": self.error} | (self.result or pending)

    def info(self) -> dict[str, Any]:
        task = encode(self.job.task)[1:-1] if isinstance(self.job.task, str) else None
        return dict.fromkeys(("worker", "sent_at", "due_at", "started_at", "ended_at")) | {
            "job": self.position,
            "first_job": self.position,
            "state": self.state(),
            "task": task,
            "error": self.error,
            "attempts": self.attempt - (self.state() not in ("running", "done", "dead", "gone")),
            "retries": 0,
            "snoozes": self.snoozes,
            "attempts_known": True,
        }

    def message(self) -> dict[str, Any]:
        options = self.job.options
        return {
            "partition": 0,
            "offset": self.offset,
            "delivery": self.attempt + self.snoozes,
            "attempt": self.attempt,
            "snoozes": self.snoozes,
            "id": options.get("dedup_id"),
            "key": options.get("key"),
            "value": encode(self.job.data),
            "headers": options.get("headers", {}) | self.headers,
        }


@dataclass
class OpenBatch:
    id: str
    queue: str
    entries: list[Entry]
    callbacks: list[Entry]
    pending: int

    def summary(self) -> dict[str, Any]:
        total, failed = len(self.entries), sum(entry.state() in ("dead", "cancelled") for entry in self.entries)
        return {
            "batch": self.id,
            "queue": self.queue,
            "total": total,
            "pending": self.pending,
            "failed": failed,
            "state": "running" if self.pending else "failed" if failed else "succeeded",
            "succeeded": total - self.pending - failed,
        }


class Backlog:
    def __init__(self) -> None:
        self.waiting: deque[Entry] = deque()
        self._by_name: dict[tuple[str, str], Entry] = {}  # by queue, and position or id:ID
        self._batches: dict[str, OpenBatch] = {}

    def add(self, entry: Entry, row: str | None = None) -> None:
        """Adds a job, and applies its options id, until_finished and replace.

        `row` is the id of the job's row in the outbox. It serves as the job's id if the job has none.
        """
        options, position = entry.job.options, (entry.job.queue, entry.position)
        key = (entry.job.queue, f"id:{id}") if (id := options.get("dedup_id", row)) else position
        old = self._by_name.get(key)
        if old and options.get("replace") and old in self.waiting:
            old.job, entry = entry.job, old
        elif old and not options.get("replace") and not (old.result and options.get("dedup_until")) and old.holds_id:
            entry = old
        else:
            entry.follows_a_run = bool(old and old.holds_id)
            if isinstance(entry.job.task, str):
                self.waiting.append(entry)
        self._by_name[key] = self._by_name[position] = entry

    def add_batch(self, id: str, queue: str, entries: list[Entry], callbacks: list[Entry]) -> None:
        self._batches[id] = batch = OpenBatch(id, queue, entries, callbacks, len(entries))
        for entry in entries:
            entry.batch, entry.headers = batch, {BATCH_HEADER: id, KEEP_HEADER: "1"}
            self.add(entry)
        if not entries:
            self._end_batch(batch)

    def succeed(self, entry: Entry, result: str) -> None:
        unkept = {"state": "gone", "error": "it was sent without keep_result"}
        self._end(entry, {"state": "done", "value": json.loads(result)["value"]} if result else unkept)

    def fail(self, entry: Entry, reason: str) -> None:
        entry.error = reason
        self._end(entry, {"state": "dead", "error": reason})

    def response(self, queue: str, route: str, query: dict[str, str], request: Any) -> dict[str, Any] | None:
        """Returns the gateway's response to a request about a job or a batch, or None if that is unknown."""
        if route == "jobs/cancel":
            return {"results": [{"job": job, "result": self._cancel(queue, job)} for job in request["jobs"]]}
        if route == "jobs/find":
            return entry.info() if (entry := self._by_name.get((queue, query["job"]))) else None
        if entry := self._by_name.get((queue, route.replace("partitions/0/results/", "0:"))):
            return entry.report()
        if not (batch := self._batches.get(route.removeprefix("batches/").removesuffix("/results"))):
            return None
        if route.endswith("/results"):
            return {"results": [entry.report() for entry in batch.entries], "next": None}
        return batch.summary()

    def _cancel(self, queue: str, position: str) -> str:
        if not (entry := self._by_name.get((queue, position))) or entry.result:
            return "unchanged"
        entry.holds_id = bool(entry.running) or entry.attempt > 1 or entry.follows_a_run
        if entry.running:
            entry.running._is_cancelled = True
        elif entry in self.waiting:
            self.waiting.remove(entry)
        self._end(entry, {"state": "cancelled", "error": "it was cancelled"})
        return "cancelled"

    def _end(self, entry: Entry, result: dict[str, Any]) -> None:
        entry.result = result
        if batch := entry.batch:
            batch.pending -= 1
            if not batch.pending:
                self._end_batch(batch)

    def _end_batch(self, batch: OpenBatch) -> None:
        summary = batch.summary()
        for callback in batch.callbacks:
            if callback.job.how == ("on_failure" if summary["failed"] else "then"):
                callback.headers = {SUMMARY_HEADER: encode(summary)}
                self.waiting.append(callback)
