# SPDX-License-Identifier: Apache-2.0
"""Combines the single sends of one iteration of an event loop into one request. joining.ts does the same for Node.

A request is retried unchanged, with the same idempotency key, until all of its callers are cancelled. If a request is
rejected and is known to have stored nothing, each half of it is sent again, so that one invalid job does not fail the
others. A job that may exceed the queue's size limit is sent alone, because the brokers could reject its request after
storing some of the other jobs.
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
LOOKUP_SECONDS = 3.0  # the timeout of the request for the queue's size limit
RECORD_BYTES = 200  # the maximum number of bytes by which a stored job exceeds its message
REJECTIONS = (400, 413)  # the statuses with which one invalid job can fail a whole request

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
    # A 413 without an error object comes from a proxy, so the request has not reached the gateway.
    is_too_large = error.status == 413 and (not error.problem or "--max-body" in str(error))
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
    """One request for several sends. It accepts further jobs until the current iteration of the loop has ended."""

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
    # The lock is reentrant, because the garbage collector can close a coroutine while this thread holds the lock, and
    # the coroutine then calls Request.leave.
    lock = threading.RLock()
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
    # Jobs with and without a key get separate requests, because a compacted queue rejects the latter. So do sends from
    # the loop and from a pool's thread, because such threads could fill the pool while they wait for a request that has
    # yet to get a thread.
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
    """Returns the result, or raises it. A GatewayError is copied, because raising it changes its traceback."""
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
            # This is inside the try, so that a failure closes the request before another send joins it.
            request.call.submit(request.run, pool)
        result = await future
    except BaseException:
        request.leave()
        raise
    return unwrap(result)


def send_in_thread(queue: Destination, kind: Kind, message: str, job_key: object, call: threads.Call) -> dict[str, Any]:
    """Like `send_on_loop`, for a send that runs in a pool's thread because its hooks or Django's ORM can block."""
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
