# SPDX-License-Identifier: Apache-2.0
"""Joins the single sends of one turn of an event loop in one request. joining.ts has the same rules for Node.

A request is repeated unchanged under its key, until all of its callers are cancelled. One job must not fail the others,
so a rejected request is halved, but only if it is known to have stored nothing. The brokers can reject a request after
storing a part of it, so a job that may exceed the queue's size limit is sent alone.
"""

import asyncio
import contextlib
import copy
import os
import threading
from concurrent.futures import FIRST_COMPLETED, Future, wait
from typing import Any, NamedTuple, Protocol

from .._base import threads
from .._base.errors import GatewayError
from .messages import BATCH_BYTES, BATCH_JOBS, Kind

TURN_SECONDS = 0.5  # how long a request waits for a loop that is blocked or has stopped
LOOKUP_SECONDS = 3.0  # for the queue's size limit
RECORD_BYTES = 200  # the most that a stored job has beyond its message
REJECTIONS = (400, 413)  # the statuses that one job can cause

type Result = dict[str, Any] | BaseException


class Destination(Protocol):
    """What this module needs of a `Queue`."""

    _size_limit: float | None

    def _create(self) -> None: ...

    def _largest_job(self) -> float: ...

    def _post_jobs(self, batch: list[str], kind: Kind) -> dict[str, Any]: ...


class Send(NamedTuple):
    message: str
    key: object
    size: int


def is_atomic(sends: list[Send], kind: Kind) -> bool:
    """Whether the brokers store all of the jobs or none, because they go to one partition under one key."""
    return not kind.has_ids and all(send.key == sends[0].key for send in sends)


def has_stored_nothing(error: GatewayError, sends: list[Send], kind: Kind) -> bool:
    is_too_large = error.status == 413 and (not error.problem or "--max-body" in str(error))  # a proxy sends no problem
    is_unsent = is_too_large or str(error).endswith("Nothing was sent.")
    return not error._was_repeated and (is_unsent or is_atomic(sends, kind))


def deliver(queue: Destination, sends: list[Send], kind: Kind) -> list[Result]:
    try:
        results: list[Result] = queue._post_jobs([send.message for send in sends], kind)["results"]
        return results
    except GatewayError as error:
        if len(sends) == 1 or error.status not in REJECTIONS:
            return [error] * len(sends)
        if not has_stored_nothing(error, sends, kind):
            queue._size_limit = None
            text = f"{str(error).rstrip('.')}. This job shared its request with others, and may have been stored"
            return [GatewayError(text, error.status, error.problem | {"detail": text})] * len(sends)
    half = len(sends) // 2
    return deliver(queue, sends[:half], kind) + deliver(queue, sends[half:], kind)


class Request:
    """It takes further jobs until the loop's turn has ended."""

    def __init__(self, key: tuple[Any, ...], queue: Destination, kind: Kind, call: threads.Call) -> None:
        self._key, self._queue, self._kind, self.call = key, queue, kind, call
        self._sends: list[Send] = []
        self._size = self._callers = 0
        self._closed = threading.Event()
        self.futures: list[asyncio.Future[Result]] = []  # of the callers on the loop
        self.results: Future[list[Result]] = Future()

    def add(self, send: Send) -> int | None:
        """Returns the job's index, or None if the request is full. The caller has the lock."""
        if self._sends and (len(self._sends) == BATCH_JOBS or self._size + send.size > BATCH_BYTES):
            self._closed.set()
            return None
        self._sends.append(send)
        self._size += send.size
        self._callers += 1
        return len(self._sends) - 1

    def close(self) -> None:
        with Open.lock:
            if Open.requests.get(self._key) is self:
                del Open.requests[self._key]
        self._closed.set()

    def leave(self, *_: object) -> None:
        """Notes that a caller was cancelled."""
        self.close()
        with Open.lock:
            self._callers -= 1
            if self._callers:
                return
        self.call.abandon()

    def run(self) -> None:
        self._closed.wait(TURN_SECONDS)
        self.close()
        try:
            results = self._deliver()
        except BaseException as error:
            results = [error] * len(self._sends)
        self.results.set_result(results)
        with contextlib.suppress(RuntimeError):  # the loop is closed
            if self.futures:
                self.call.loop.call_soon_threadsafe(self._wake)

    def _deliver(self) -> list[Result]:
        queue, sends, kind = self._queue, self._sends, self._kind
        queue._create()
        if len(sends) == 1 or is_atomic(sends, kind):
            return deliver(queue, sends, kind)
        limit = queue._largest_job() - RECORD_BYTES
        small = [send for send in sends if send.size <= limit]
        joined = iter(deliver(queue, small, kind) if small else [])
        return [next(joined) if send.size <= limit else deliver(queue, [send], kind)[0] for send in sends]

    def _wake(self) -> None:
        for future, result in zip(self.futures, self.results.result(), strict=True):
            if not future.done():
                future.set_result(result)


class Open:
    lock = threading.RLock()  # the garbage collector can close a coroutine at any time
    requests: dict[tuple[Any, ...], Request] = {}  # noqa: RUF012

    @classmethod
    def forget(cls) -> None:
        cls.lock, cls.requests = threading.RLock(), {}


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=Open.forget)


def join(
    queue: Destination, kind: Kind, message: str, job_key: object, loop: asyncio.AbstractEventLoop
) -> tuple[Request, int]:
    """Returns the job's request and its index there. The caller of the first job must run the request."""
    send = Send(message, job_key, len(message if message.isascii() else message.encode()))
    # A compacted queue rejects jobs without a key. A thread must not wait for a request that still needs a thread.
    key = queue, kind, job_key is None, loop, threads.this_thread.call is None
    with Open.lock:
        if (request := Open.requests.get(key)) and (index := request.add(send)) is not None:
            return request, index
        request = Open.requests[key] = Request(key, queue, kind, threads.Call(outlives_caller=True, loop=loop))
        request.add(send)
    try:
        loop.call_soon_threadsafe(request.close)
    except RuntimeError:  # the loop is closed
        request.close()
    return request, 0


def unwrap(result: Result) -> dict[str, Any]:
    """Each caller gets an error of its own, because raising one changes its traceback."""
    if isinstance(result, GatewayError):
        raise copy.copy(result) from result.__cause__
    if isinstance(result, BaseException):
        raise result
    return result


async def send_on_loop(queue: Destination, kind: Kind, message: str, job_key: object, pool: str) -> dict[str, Any]:
    loop = asyncio.get_running_loop()
    request, index = join(queue, kind, message, job_key, loop)
    request.futures.append(future := loop.create_future())
    try:
        if index == 0:
            request.call.submit(request.run, pool)  # if this fails, no other send may join the request
        result = await future
    except BaseException:
        request.leave()
        raise
    return unwrap(result)


def send_in_thread(queue: Destination, kind: Kind, message: str, job_key: object, call: threads.Call) -> dict[str, Any]:
    """For a send that needs a thread of its own, because its hooks or Django's ORM can block."""
    request, index = join(queue, kind, message, job_key, call.loop)
    call.abandoned.add_done_callback(request.leave)
    if index == 0:
        request.call.queued_seconds, threads.this_thread.call = call.queued_seconds, request.call
        try:
            request.run()
        finally:
            threads.this_thread.call = call
    wait([request.results, call.abandoned], return_when=FIRST_COMPLETED)
    if not request.results.done():
        raise asyncio.CancelledError
    return unwrap(request.results.result()[index])
