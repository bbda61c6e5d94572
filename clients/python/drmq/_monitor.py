# SPDX-License-Identifier: Apache-2.0
"""Reads a queue's counts and its dead letters, for an application's own status pages."""

import contextlib
import json
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any
from urllib.parse import quote

from ._base.errors import Error, GatewayError
from ._base.values import id_as_sent
lazy from ._queue import Queue

PAGE_MAX = 1000


@dataclass(frozen=True)
class QueueCounts:
    """The number of jobs in each state. Delayed jobs can count as ready until a worker has joined their partition.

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


def unavailable(queue: Queue) -> GatewayError:
    return GatewayError(f"Cannot count the jobs of queue {queue.name}, because a shard is unavailable", 503)


def group_row(queue: Queue) -> dict[str, Any] | None:
    """Returns the group's totals for the queue. They have a "warning" if they omit partitions without a worker."""
    reply = queue._request("GET", "/consumer-groups")
    own = queue.group, queue.name, "queue"
    row = next((row for row in reply["groups"] if (row["group"], row["topic"], row["kind"]) == own), None)
    if not row and not reply["unavailable_shards"]:
        return None
    if not row or any(row.get(name) is None for name in ("due", "delayed", "leased", "retrying")):
        raise unavailable(queue)
    return dict(row)


def joined_partitions(queue: Queue) -> set[int]:
    partitions = get(queue, f"/consumer-groups/{quote(queue.group, safe='')}").get("partitions", [])
    return {one["partition"] for one in partitions if (one["topic"], one["kind"]) == (queue.name, "queue")}


def jobs_outside(queue: Queue, joined: set[int]) -> int:
    partitions = get(queue, f"{queue._path}/usage").get("partitions", [])
    numbers = [one["live_messages"] for one in partitions if one["partition"] not in joined]
    if None in numbers:
        raise unavailable(queue)
    return sum(numbers)


def counts(queue: Queue) -> QueueCounts:
    dead = letters(queue, "limit=1").get("total", 0)  # this fails if the user may not see the group
    joined, unjoined = None, 0
    while (row := group_row(queue)) and "warning" in row:
        before, joined = joined, joined_partitions(queue)
        if joined == before:  # no partition was joined meanwhile, so the row covers exactly these
            unjoined = jobs_outside(queue, joined)
            break
    if not row:
        return QueueCounts(jobs_outside(queue, set()), dead=dead)
    return QueueCounts(row["due"] + unjoined, row["delayed"] - row["retrying"], row["leased"], row["retrying"], dead)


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
