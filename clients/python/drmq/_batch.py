# SPDX-License-Identifier: Apache-2.0
"""Batches: many jobs, and one callback when all have ended. The cluster does the counting."""

import contextlib
import copy
import itertools
import json
import time
import uuid
from collections.abc import Callable, Container, Iterable, Iterator
from typing import Any
from urllib.parse import quote

from ._base.errors import Error, GatewayError, JobFailed, NoResult, PermanentFailure, ResultTimeout
from ._base.gateway import POLL_SECONDS
from ._base.threads import pause
from ._base.values import Duration, encode
from ._jobs.messages import BATCH_JOBS, batches
from ._queue import Queue, SentJob, deadline_of, value_of

STARTER = "drmq.batch"  # the task that every worker has, with which a batch passes through the outbox
STARTER_KEY = "drmq-outbox:"  # all users share the idempotency keys with this prefix


def post(queue: Queue, route: str, body: str, key: str | None = None) -> dict[str, Any]:
    return queue._request("POST", f"/consumer-groups/{quote(queue.group, safe='')}{queue._path}/{route}", body, key)


def upload(queue: Queue, messages: Iterable[str], fields: dict[str, Any]) -> str:
    """Returns the JSON that starts a batch. The jobs of a large one are stored first, in parts that do not run yet."""
    queue._create(again=queue._declared_group is not None)  # the gateway would create it without a group
    rest = iter(messages)
    chunks = (chunk for some in iter(lambda: list(itertools.islice(rest, BATCH_JOBS)), []) for chunk in batches(some))
    first = list(itertools.islice(chunks, 2))
    if len(first) == 1:
        return f'{{"jobs":[{",".join(first[0])}]{"," if fields else ""}{encode(fields)[1:]}'
    bodies = (f'{{"jobs":[{",".join(chunk)}]}}' for chunk in itertools.chain(first, chunks))
    parts = [post(queue, "batches/parts", body)["part"] for body in bodies]
    return encode(fields | {"parts": parts} if parts else fields)


def start(queue: Queue, body: str, id: str | None) -> dict[str, Any]:
    reply = post(queue, "batches", body, uuid.uuid4().hex if id is None else quote(id))
    return {"state": "sending", "pending": reply["total"]} | reply


def run_starter(queue: Queue, served: Container[str], key: str, text: str) -> str:
    """Returns the batch's id. The worker lends its rights, so the callbacks must be in queues of its own app."""
    fields, queue = json.loads(text), copy.copy(queue)
    jobs, queue.group = fields.pop("jobs"), fields.pop("group")
    for topic in (fields[role]["topic"] for role in ("then", "on_failure") if role in fields):
        if topic not in served:
            raise PermanentFailure(f"The batch has a callback in queue {topic!r}, in which this app has no task")
    try:
        return str(post(queue, "batches", upload(queue, map(encode, jobs), fields), STARTER_KEY + quote(key))["batch"])
    except GatewayError as error:
        if error.status in (400, 413):
            raise PermanentFailure(f"The batch is not valid: {error}") from None
        raise


class Batch[R]:
    """The jobs that `Task.batch` has sent together. `refresh` and `wait` update the state and the counts.

    Attributes:
        id: The id of the batch.
        queue: The `Queue` of its jobs.
        state: One of sending, running, succeeded and failed.
        total: The number of jobs in the batch.
        pending: The number of jobs that have not ended.
        succeeded: The number of jobs that have succeeded.
        failed: The number of jobs that have ended without success, including cancelled ones.
    """

    total = pending = succeeded = failed = 0

    def __init__(self, queue: Queue, summary: dict[str, Any], unpack: Callable[[Any], Any]) -> None:
        """:meta private:"""
        self.queue, self._unpack = queue, unpack
        self.id: str = summary["batch"]
        self._path = f"{queue._path}/batches/{quote(self.id, safe=':')}"
        self._update(summary)

    def __repr__(self) -> str:
        return f"<Batch {self.id} of queue {self.queue.name}: {self.state}, {self.pending} of {self.total} pending>"

    def _update(self, summary: dict[str, Any]) -> None:
        self.state: str = summary["state"]
        for name in summary.keys() & {"total", "pending", "succeeded", "failed"}:
            setattr(self, name, summary[name])

    def refresh(self) -> Batch[R]:
        """Reads the current state and counts, and returns this batch."""
        self._update(self.queue._request("GET", self._path))
        return self

    def wait(self, timeout: Duration | None = None) -> Batch[R]:
        """Returns when all jobs have ended, also if some have failed. Raises ResultTimeout or GatewayError.

        In a job whose worker serves this queue, it raises PermanentFailure instead of waiting.
        """
        deadline = deadline_of(timeout)
        while self.state not in ("succeeded", "failed"):
            wait = max(0, min(POLL_SECONDS, deadline - time.monotonic()))
            try:
                path = f"{self._path}?wait_ms={self.queue._wait_ms(wait)}"
                self._update(self.queue._gateway.retry("GET", path, seconds=wait, wait=wait))
                if self.state not in ("succeeded", "failed") and time.monotonic() < deadline:
                    self.queue._check_wait(f"batch {self.id}")
            except GatewayError as error:
                if not error.retriable or time.monotonic() >= deadline:
                    raise
            if self.state not in ("succeeded", "failed") and time.monotonic() >= deadline:
                hint = ". Its jobs have not all been sent; see drmqctl batches list" if self.state == "sending" else ""
                raise ResultTimeout(f"Batch {self.id} of queue {self.queue.name} has not ended in time{hint}")
        return self

    def cancel(self) -> int:
        """Cancels the unfinished jobs, which then count as failed. Returns their number."""
        deadline, count = time.monotonic() + self.queue._seconds, 0
        while self.refresh().state == "sending":
            if time.monotonic() > deadline:
                raise Error(f"Cannot cancel batch {self.id} of queue {self.queue.name}: its jobs are still being sent")
            pause(0.1)
        running: list[str] = []  # these come last, or their workers would take further jobs of the batch
        for page in self._pages():
            pending = [reply for reply in page if reply["state"] == "pending"]
            running += [reply["job"] for reply in pending if reply.get("status") == "running"]
            count += self.queue._cancel([reply["job"] for reply in pending if reply.get("status") != "running"])
        return count + self.queue._cancel(running)

    def _pages(self) -> Iterator[list[dict[str, Any]]]:
        position = 0
        while position is not None:
            page = self.queue._request("GET", f"{self._path}/results?from={position}&limit=1000")
            yield page["results"]
            position = page["next"]

    def results(self) -> Iterator[R]:
        """Waits for the end, and yields the results in the order of the items. Raises the error of a failed job."""
        for outcome in self.outcomes():
            if isinstance(outcome, Error):
                raise outcome
            yield outcome

    def outcomes(self) -> Iterator[R | JobFailed | NoResult]:
        """Like `results`, but yields the error of a failed job, and continues."""
        for page in self.wait()._pages():
            for reply in page:
                try:
                    outcome = self._unpack(value_of(reply, f"Job {reply['job']} of queue {self.queue.name}"))
                except (JobFailed, NoResult) as error:
                    outcome = error
                yield outcome


class OutboxBatch[R](Batch[R]):
    """Its `id` is empty until a worker has started it."""

    def __init__(self, starter: SentJob, total: int, unpack: Callable[[Any], Any]) -> None:
        super().__init__(starter.queue, {"batch": "", "state": "sending", "total": total, "pending": total}, unpack)
        self._starter = starter

    def _find(self, timeout: Duration | None) -> None:
        if not self.id:
            super().__init__(self.queue, {"batch": self._starter.result(timeout), "state": "sending"}, self._unpack)

    def refresh(self) -> Batch[R]:
        with contextlib.suppress(ResultTimeout):
            self._find(0)
        return super().refresh() if self.id else self

    def wait(self, timeout: Duration | None = None) -> Batch[R]:
        deadline = deadline_of(timeout)
        self._find(timeout)
        return super().wait(None if timeout is None else max(0, deadline - time.monotonic()))
