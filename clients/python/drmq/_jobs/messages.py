# SPDX-License-Identifier: Apache-2.0
"""A job that is to be sent, and its message for the gateway. Queues and the outbox both use these."""

import re
import uuid
from collections.abc import Iterator, Mapping
from dataclasses import KW_ONLY, dataclass
from datetime import datetime
from typing import Any, NamedTuple

from .._base.log import log
from .._base.values import (
    DELAY_MS_MAX,
    GROUP_HEADER,
    KEEP_HEADER,
    KEEP_MS_MAX,
    Duration,
    Id,
    as_text,
    encode,
    epoch_ms,
    milliseconds,
)

BATCH_JOBS = 1000
BATCH_BYTES = 1 << 20
# Matches a JSON key that may have been a number, a bool or None. Data without a match needs no check_keys.
CONVERTED_KEY = re.compile(r'"(?:[-+.e0-9]+|true|false|null)":')


@dataclass(frozen=True)
class NewJob:
    """A job with the options of `Queue.send`, for `Queue.send_many`.

    Attributes:
        data: The job's value, which is sent as JSON.
        id: If a job with this id was sent before, that job is returned and no other is stored.
        until_finished: The id counts only while its job is unfinished.
        key: The job's key, such as a customer. A queue can order or limit its jobs by key.
        delay: How long the job waits before it is due.
        priority: From 0 to 3. Jobs with a higher priority run first.
        keep_result: How long the handler's return value is stored, up to 30 days. By default it is not stored.
        headers: Text for the handler and the hooks. Names must not start with "drmq-".
        start_at: When the job is due, in place of a delay.
        expires: No attempt starts after this time. A duration counts from when the job is due.
        replace: This job takes the place of a waiting job with its id, or runs after a running one.
        max_wait: With `replace`, the job is due at most this long after the first send that it has replaced.
    """

    __module__ = "drmq._queue"  # its name in pickles

    data: Any
    _: KW_ONLY
    id: Id | None = None
    until_finished: bool = False
    key: str | None = None
    delay: Duration | None = None
    priority: int = 0
    keep_result: Duration | None = None
    headers: Mapping[str, str] | None = None
    start_at: datetime | None = None
    expires: Duration | datetime | None = None
    replace: bool = False
    max_wait: Duration | None = None


class Kind(NamedTuple):
    """The jobs of a request must agree in these options."""

    has_ids: bool
    until_finished: bool
    replace: bool
    # The following fields only keep such jobs apart when single sends are combined. One of them could otherwise cause
    # the whole request to be rejected, if limits.delayed is reached or the queue is compacted.
    is_delayed: bool = False
    expires: bool = False


class TaskData(dict[str, Any]):
    """The data of a task's job, which the codec has checked."""


class Encoded(NamedTuple):
    """TaskData that is already encoded as JSON.

    Jobs wait to be sent in this form, because the garbage collector would otherwise visit all their lists and dicts.
    """

    text: str


def check_keys(value: object) -> None:
    """Rejects a dict with a key that is not a string, because JSON would silently turn the key into one."""
    if isinstance(value, dict | frozendict):
        for key in value:
            if not isinstance(key, str):
                raise TypeError(f"The key {key!r} of a dict would arrive as a string. Convert it, or send a task")
        value = list(value.values())
    if isinstance(value, list | tuple):
        for item in value:
            check_keys(item)


def message_of(
    job: NewJob, needs_id: bool = False, group: str | None = None, trace: Mapping[str, str] | None = None
) -> dict[str, Any]:
    message: dict[str, Any] = {"value": job.data.text if type(job.data) is Encoded else encode(job.data)}
    if type(job.data) not in (TaskData, Encoded) and CONVERTED_KEY.search(message["value"]):
        check_keys(job.data)
    if job.until_finished and (job.id is None or not needs_id):
        raise ValueError("until_finished needs an id, and cannot be used in chains and batches")
    if needs_id or job.id is not None:  # the brokers keep ids with this prefix apart, so that they evict no others
        message["dedup_id"] = f"drmq-auto-{uuid.uuid4().hex}" if job.id is None else as_text(job.id)
    if job.replace:
        if job.id is None or job.until_finished:
            raise ValueError("replace needs an id, and cannot be used with until_finished or in batches")
        message["replace"] = True
    if job.max_wait is not None:
        if not job.replace:
            raise ValueError("max_wait needs replace=True")
        message["max_wait_ms"] = milliseconds("max_wait", job.max_wait, 1, DELAY_MS_MAX)
    if job.key is not None:
        message["key"] = as_text(job.key)
    if job.priority:
        message["priority"] = job.priority
    if job.delay is not None and (delay_ms := milliseconds("delay", job.delay)):
        message["delay_ms"] = delay_ms
    if job.start_at is not None:
        if job.delay is not None:
            raise ValueError("Pass either delay or start_at")
        message["deliver_at_ms"] = epoch_ms("start_at", job.start_at)
    if isinstance(job.expires, datetime):
        message["expires_at_ms"] = epoch_ms("expires", job.expires)
        if message["expires_at_ms"] <= message.get("deliver_at_ms", 0):
            raise ValueError("expires must be later than start_at")
    elif job.expires is not None:
        message["ttl_ms"] = milliseconds("expires", job.expires, 1)
    headers = dict(trace or {})
    for name, value in (job.headers or {}).items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise TypeError(f"The header {name!r} and its value must be strings")
        if name.lower().startswith("drmq-"):
            raise ValueError(f"The header {name!r} is reserved, like all names that start with drmq-")
        headers[name] = value
    if job.keep_result is not None:
        headers[KEEP_HEADER] = str(milliseconds("keep_result", job.keep_result, 1, KEEP_MS_MAX))
        if group is not None:
            headers[GROUP_HEADER] = group
    if headers:
        message["headers"] = headers
    return message


def batches(messages: list[str]) -> Iterator[list[str]]:
    first = size = 0
    for i, length in enumerate(len(message.encode()) for message in messages):
        if i > first and (i - first == BATCH_JOBS or size + length > BATCH_BYTES):
            yield messages[first:i]
            first, size = i, 0
        size += length
    if messages:
        yield messages[first:]


class Capturing:
    gateway: Any = None  # the Capture of a unit test, which takes the place of every gateway


def warn_of_replaced_task(queue: str, id: object) -> None:
    text = "The job with the id %r has replaced another task's job in queue %s. To keep them apart, remove %s"
    log.warning(text, id, queue, "ids_per_task=False from the App")
