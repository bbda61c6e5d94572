# SPDX-License-Identifier: Apache-2.0
"""The jobs that a Capture has yet to run, and the results of those that it has run."""

import json
from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from ._values import BATCH_HEADER, KEEP_HEADER, SUMMARY_HEADER, encode

if TYPE_CHECKING:
    from ._capture import CapturedJob


@dataclass(eq=False)
class Entry:
    job: "CapturedJob"
    offset: int
    attempt: int = 1
    snoozes: int = 0
    headers: dict[str, str] = field(default_factory=dict)  # those that the cluster would add
    batch: "OpenBatch | None" = None
    result: dict[str, Any] | None = None  # as the gateway reports it, once the job has ended

    def message(self) -> dict[str, Any]:
        options = self.job.options
        return {
            "partition": 0, "offset": self.offset, "delivery": self.attempt + self.snoozes, "attempt": self.attempt,
            "snoozes": self.snoozes, "id": options.get("dedup_id"), "key": options.get("key"),
            "value": encode(self.job.data), "headers": options.get("headers", {}) | self.headers,
        }


@dataclass
class OpenBatch:
    id: str
    queue: str
    entries: list[Entry]
    callbacks: list[Entry]
    pending: int


class Backlog:
    def __init__(self) -> None:
        self.waiting: deque[Entry] = deque()
        self._by_id: dict[tuple[str, str], Entry] = {}
        self._by_route: dict[str, Entry] = {}
        self._batches: dict[str, dict[str, Any]] = {}  # the responses for those that have ended, by route

    def add(self, entry: Entry) -> None:
        """Applies the options id, until_finished and replace."""
        options, route = entry.job.options, f"partitions/0/results/{entry.offset}"
        key = entry.job.queue, options.get("dedup_id", "")
        old = self._by_id.get(key) if key[1] else None
        if old and options.get("replace") and old in self.waiting:
            old.job, entry = entry.job, old
        elif old and not options.get("replace") and not (old.result and options.get("dedup_until")):
            entry = old
        else:
            self.waiting.append(entry)
        self._by_id[key] = self._by_route[route] = entry

    def add_batch(self, id: str, queue: str, entries: list[Entry], callbacks: list[Entry]) -> None:
        batch = OpenBatch(id, queue, entries, callbacks, len(entries))
        for entry in entries:
            entry.batch, entry.headers = batch, {BATCH_HEADER: id, KEEP_HEADER: "1"}
        self.waiting += entries
        if not entries:
            self._end_batch(batch)

    def succeed(self, entry: Entry, result: str) -> None:
        unkept = {"state": "gone", "error": "it was sent without keep_result"}
        self._end(entry, {"state": "done", "value": json.loads(result)["value"]} if result else unkept)

    def fail(self, entry: Entry, reason: str) -> None:
        self._end(entry, {"state": "dead", "error": reason})

    def response(self, route: str) -> dict[str, Any] | None:
        """Returns what the gateway would report about a job or a batch that has ended."""
        return self._by_route[route].result if route in self._by_route else self._batches.get(route)

    def _end(self, entry: Entry, result: dict[str, Any]) -> None:
        entry.result = result | {"job": f"0:{entry.offset}"}
        if batch := entry.batch:
            batch.pending -= 1
            if not batch.pending:
                self._end_batch(batch)

    def _end_batch(self, batch: OpenBatch) -> None:
        results = [entry.result for entry in batch.entries if entry.result]
        failed = sum(result["state"] == "dead" for result in results)
        self._batches[f"batches/{batch.id}/results"] = {"results": results, "next": None}
        self._batches[f"batches/{batch.id}"] = summary = {
            "batch": batch.id, "queue": batch.queue, "state": "failed" if failed else "succeeded",
            "total": len(results), "pending": 0, "succeeded": len(results) - failed, "failed": failed,
        }
        for callback in batch.callbacks:
            if callback.job.how == ("on_failure" if failed else "then"):
                callback.headers = {SUMMARY_HEADER: encode(summary)}
                self.waiting.append(callback)
