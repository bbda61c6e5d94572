# SPDX-License-Identifier: Apache-2.0
"""Runs the library's blocking calls for coroutines. asyncio's own pool must stay free, because it resolves names."""

import asyncio
import contextlib
import contextvars
import functools
import inspect
import os
import threading
import time
from collections.abc import Awaitable, Callable
from concurrent.futures import FIRST_COMPLETED, Future, ThreadPoolExecutor, wait
from typing import Any, ParamSpec, TypeVar

THREADS = 32  # of each pool
DATABASE = "database"  # the pool for the outbox, which must work while the gateways do not

P = ParamSpec("P")
T = TypeVar("T")

pools: dict[str, ThreadPoolExecutor] = {}
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=pools.clear)


class Call:
    """Connects a thread of a pool with the coroutine that waits for it."""

    def __init__(self) -> None:
        self._loop, self._begin = asyncio.get_running_loop(), time.monotonic()
        self.queued_seconds = 0.0
        self.abandoned: Future[Any] = Future()
        self.requests: asyncio.Queue[tuple[Awaitable[Any], Future[Any]] | None] = asyncio.Queue()

    def run(self, function: Callable[[], T]) -> T:
        this_thread.call, self.queued_seconds = self, time.monotonic() - self._begin
        try:
            return function()
        finally:
            this_thread.call = None

    def post(self, request: tuple[Awaitable[Any], Future[Any]] | None) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self.requests.put_nowait, request)

    def await_in_caller(self, value: Awaitable[T]) -> T:
        reply: Future[T] = Future()
        self.post((value, reply))
        wait([reply, self.abandoned], return_when=FIRST_COMPLETED)
        if reply.done():
            return reply.result()
        if inspect.iscoroutine(value):
            value.close()
        raise asyncio.CancelledError


class ThisThread(threading.local):
    call: Call | None = None


this_thread = ThisThread()


def pause(seconds: float) -> None:
    """Like time.sleep, but raises CancelledError as soon as the coroutine that waits for this thread is cancelled."""
    if not (call := this_thread.call):
        time.sleep(seconds)
    elif wait([call.abandoned], seconds).done:
        raise asyncio.CancelledError


async def in_thread(function: Callable[[], T], pool: str) -> T:
    """Pools are separate, so that calls which wait for one server do not delay those for another."""
    executor, call = pools.get(pool) or pools.setdefault(pool, ThreadPoolExecutor(THREADS, "drmq-call")), Call()
    future = executor.submit(contextvars.copy_context().run, lambda: call.run(function))
    future.add_done_callback(lambda _: call.post(None))
    try:
        while request := await call.requests.get():
            try:
                request[1].set_result(await request[0])
            except Exception as error:
                request[1].set_exception(error)
    except BaseException as error:
        call.abandoned.set_result(None)
        if not future.cancel() and pool == DATABASE and isinstance(error, asyncio.CancelledError):
            while not future.done():  # an insert must not follow the caller's rollback
                await call.requests.get()
        raise
    return future.result()


async def call_async(function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Awaits a blocking call of this library, as in `await call_async(job.status)`. Cancelling it ends its retries."""
    name = getattr(function, "__qualname__", "")  # long waits for batches must not delay other methods
    return await in_thread(functools.partial(function, *args, **kwargs), name)
