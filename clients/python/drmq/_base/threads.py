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
from typing import Any, cast

THREADS = 32  # of each pool
DATABASE = "database"  # the pool for the outbox, which must work while the gateways do not


class Pool:
    def __init__(self) -> None:
        self.executor, self.unfinished = ThreadPoolExecutor(THREADS, "drmq-call"), set[Future[Any]]()


pools: dict[str, Pool] = {}
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=pools.clear)


class Call:
    """Connects a thread of a pool with the coroutine that waits for it."""

    def __init__(self, outlives_caller: bool, loop: asyncio.AbstractEventLoop) -> None:
        self.loop, self._begin = loop, time.monotonic()
        # The call's future, if `abandon` may cancel it before it starts. None if the call must start in any case.
        self._droppable: Future[Any] | None = None
        self.outlives_caller, self.queued_seconds = outlives_caller, 0.0
        self.abandoned: Future[Any] = Future()
        self.requests: asyncio.Queue[tuple[Awaitable[Any], Future[Any]] | None] = asyncio.Queue()

    def submit[T](self, function: Callable[[], T], name: str) -> Future[T]:
        pool = pools.get(name) or pools.setdefault(name, Pool())
        must_start = self.outlives_caller and len(pool.unfinished) < THREADS
        future = pool.executor.submit(contextvars.copy_context().run, self._run, function)
        pool.unfinished.add(future)
        future.add_done_callback(pool.unfinished.discard)
        self._droppable = None if must_start else future
        return future

    def abandon(self) -> None:
        self.abandoned.set_result(None)
        if self._droppable:
            self._droppable.cancel()

    def _run[T](self, function: Callable[[], T]) -> T:
        this_thread.call, self.queued_seconds = self, time.monotonic() - self._begin
        try:
            return function()
        finally:
            this_thread.call = None

    def post(self, request: tuple[Awaitable[Any], Future[Any]] | None) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed
            self.loop.call_soon_threadsafe(self.requests.put_nowait, request)

    def await_in_caller[T](self, value: Awaitable[T], may_move: bool = False) -> T:
        """Awaits the value on the caller's event loop, and returns its result.

        With `may_move`, if the caller is cancelled before it has started the coroutine, this thread runs it instead.
        """
        reply: Future[T] = Future()
        self.post((value, reply))
        wait([reply, self.abandoned], return_when=FIRST_COMPLETED)
        if reply.done():
            return reply.result()
        if inspect.iscoroutine(value):
            if may_move and self.outlives_caller and inspect.getcoroutinestate(value) == inspect.CORO_CREATED:
                this_thread.call = None
                try:
                    return cast(T, asyncio.run(value))
                finally:
                    this_thread.call = self
            value.close()
        raise asyncio.CancelledError


class ThisThread(threading.local):
    call: Call | None = None
    is_cancelled = False  # True while `without_retries` runs, so that `pause` raises instead of waiting for a retry


this_thread = ThisThread()


def pause(seconds: float) -> None:
    """Like time.sleep, but raises CancelledError as soon as the coroutine that waits for this thread is cancelled."""
    if this_thread.is_cancelled:
        raise asyncio.CancelledError
    if not (call := this_thread.call):
        time.sleep(seconds)
    elif wait([call.abandoned], seconds).done:
        raise asyncio.CancelledError


def without_retries[T](function: Callable[..., T], *args: Any) -> T:
    """Makes the first attempt of a cancelled call, in a thread that belongs to no pool."""
    this_thread.is_cancelled = True
    try:
        return function(*args)
    finally:
        this_thread.is_cancelled = False


async def in_thread[T](function: Callable[[], T], name: str) -> T:
    """Runs the function in a thread of the pool `name`, and returns its result.

    Each server has its own pool, so that calls which wait for one server do not delay those for another. A cancelled
    call still makes its first attempt, unless it is waiting for a free thread or uses the outbox.
    """
    call = Call(outlives_caller=name != DATABASE, loop=asyncio.get_running_loop())
    future = call.submit(function, name)
    future.add_done_callback(lambda _: call.post(None))
    try:
        while request := await call.requests.get():
            try:
                request[1].set_result(await request[0])
            except Exception as error:
                request[1].set_exception(error)
    except BaseException as error:
        call.abandon()
        if name == DATABASE and isinstance(error, asyncio.CancelledError):
            while not future.done():  # an insert must not follow the caller's rollback
                await call.requests.get()
        raise
    return future.result()


async def call_async[**P, T](function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
    """Awaits a blocking call of this library, as in `await call_async(job.status)`. Cancelling it ends its retries."""
    name = getattr(function, "__qualname__", "")  # long waits for batches must not delay other methods
    return await in_thread(functools.partial(function, *args, **kwargs), name)
