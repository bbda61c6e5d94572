# SPDX-License-Identifier: Apache-2.0
"""Reads a queue's counts and its dead letters, for an application's own status pages."""

import contextlib
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote

from ._base.errors import Error, GatewayError
from ._base.log import log
from ._base.values import id_as_sent
lazy from ._queue import Queue

PAGE_MAX = 1000


@dataclass(frozen=True)
class QueueCounts:
    """The number of jobs in each state. Until a queue has had a worker, its delayed jobs can count as ready.

    Attributes:
        ready: Jobs that are due and wait for a worker.
        delayed: Jobs that are not due yet, apart from those in `retrying`.
        running: Jobs that a worker holds.
        retrying: Jobs that have failed and wait for their next attempt.
        dead: Dead letters that have been neither retried nor deleted.
    """

    ready: int = 0
    delayed: int = 0
    running: int = 0
    retrying: int = 0
    dead: int = 0


@dataclass(frozen=True)
class FailedJob:
    """A dead letter, as `Queue.failed` returns it.

    Attributes:
        id: The job's position, as PARTITION:OFFSET.
        own_id: The id that the job was sent with, if it has one.
        task: The name of the job's task. A job of a plain queue has none.
        data: The job's value, or None if it is not JSON.
        error: The error of the last attempt that failed.
        attempts: The number of attempts that the job has used.
        failed_at: When the job became a dead letter.
    """

    id: str
    own_id: str | None
    task: str | None
    data: Any
    error: str | None
    attempts: int | None
    failed_at: datetime | None


def get(queue: Queue, path: str) -> dict[str, Any]:
    """The result is empty if the queue or its group does not exist yet."""
    if queue._gateway.url == "capture":
        raise Error("A Capture has no counts or dead letters. Use its attributes jobs and errors, or a TemporaryNode")
    try:
        return queue._request("GET", path)
    except GatewayError as error:
        if error.status != 404 or not error.problem:
            raise
        return {}


def letters(queue: Queue, query: str) -> dict[str, Any]:
    return get(queue, f"/consumer-groups/{quote(queue.group, safe='')}{queue._path}/dead-letters?{query}")


def counts(queue: Queue) -> QueueCounts:
    dead = letters(queue, "limit=1").get("total", 0)  # this fails if the user may not see the group
    reply = queue._request("GET", "/consumer-groups")
    own = queue.group, queue.name, "queue"
    row = next((row for row in reply["groups"] if (row["group"], row["topic"], row["kind"]) == own), None)
    if not row and not reply["unavailable_shards"]:
        return QueueCounts(get(queue, f"{queue._path}/usage").get("live_messages", 0), dead=dead)
    if not row or any(row.get(name) is None for name in ("due", "delayed", "leased", "retrying")):
        raise GatewayError(f"Cannot count the jobs of queue {queue.name}, because a shard is unavailable", 503)
    if "warning" in row:
        log.warning("The counts of queue %s are incomplete: %s", queue.name, row["warning"])
    return QueueCounts(row["due"], row["delayed"] - row["retrying"], row["leased"], row["retrying"], dead)


def failed_job(queue: Queue, letter: dict[str, Any]) -> FailedJob:
    data = None
    with contextlib.suppress(ValueError, RecursionError):
        data = json.loads(letter.get("value") or "")
    return FailedJob(
        "{partition}:{offset}".format_map(letter["origin"]),
        id_as_sent(letter.get("id"), letter.get("task"), queue._ids_per_task),
        letter.get("task"),
        data,
        letter.get("error") or letter.get("stderr") or letter["reason"],
        letter["attempts"],
        letter["dead_at"] and datetime.fromtimestamp(letter["dead_at"] / 1000, UTC),
    )


def failed(queue: Queue, limit: int) -> list[FailedJob]:
    if not isinstance(limit, int) or limit < 1:
        raise ValueError(f"limit must be a whole number from 1, not {limit!r}")
    jobs, cursor = list[FailedJob](), ""
    while len(jobs) < limit:
        page = letters(queue, f"limit={min(PAGE_MAX, limit - len(jobs))}{cursor}")
        jobs += (failed_job(queue, letter) for letter in page.get("dead_letters", []))
        if not page.get("next_cursor"):
            break
        cursor = f"&cursor={quote(page['next_cursor'], safe='')}"
    return jobs
