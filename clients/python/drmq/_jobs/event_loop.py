# SPDX-License-Identifier: Apache-2.0
"""Runs the coroutines of handlers and hooks. The event loop outlives the jobs, because connections belong to a loop."""

import asyncio
import contextlib
import importlib
import inspect
import os
import sys
import threading
import weakref
from collections.abc import Awaitable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextvars import Context, ContextVar, Token, copy_context
from typing import Any

from .._base import threads
from . import gathered
from .job import Job, Process

type Variables = Mapping[ContextVar[Any], Any]


class OwnLoop:
    """The loop of one thread. It runs in that thread, unless the thread must be free for the calls of Django's ORM."""

    def __init__(self) -> None:
        self.loop, self.pid, self.is_in_background = asyncio.new_event_loop(), os.getpid(), False

    def move_to_background(self) -> None:
        if not self.is_in_background:
            self.is_in_background, end = True, self.loop.create_future()
            threading.Thread(target=run_until, args=(end,), name="drmq-loop", daemon=True).start()
            weakref.finalize(self, self.loop.call_soon_threadsafe, end.set_result, None).atexit = False


class ThisThread(threading.local):
    own: OwnLoop | None = None
    borrowed: asyncio.AbstractEventLoop | None = None  # the application's, in a thread of `Worker.run_async`


this_thread = ThisThread()


def own_loop() -> OwnLoop:
    if not this_thread.own or this_thread.own.pid != os.getpid():
        this_thread.own = OwnLoop()
    return this_thread.own


def run_until(end: asyncio.Future[Any]) -> None:
    while not end.done():
        with contextlib.suppress(SystemExit, KeyboardInterrupt):  # from a coroutine, whose job fails with it
            end.get_loop().run_until_complete(end)


async def awaited(value: Awaitable[Any]) -> Any:
    return await value


async def outcome_of(value: Awaitable[Any]) -> tuple[Any, BaseException | None]:
    """If a task ended with SystemExit, it would stop its loop."""
    try:
        return await value, None
    except BaseException as error:
        return None, error


def share_while(value: Awaitable[None]) -> None:
    """Makes this thread's loop that of all threads, and runs it until `value` has ended."""
    own = own_loop()
    Process.loop = own.loop
    if own.is_in_background:
        asyncio.run_coroutine_threadsafe(awaited(value), own.loop).result()
    else:
        run_until(own.loop.create_task(awaited(value)))
    Process.loop = None


def lend_to_asgiref(loop: asyncio.AbstractEventLoop) -> None:
    """Makes async_to_sync run coroutines on `loop` when this thread calls it.

    This sets a thread-local variable of asgiref, because async_to_sync has no parameter for the loop.
    """
    caller = importlib.import_module("asgiref.sync").SyncToAsync.threadlocal
    caller.main_event_loop, caller.main_event_loop_pid = loop, os.getpid()


def run(value: Awaitable[Any]) -> Any:
    loop = this_thread.borrowed or Process.loop
    if "django.db" not in sys.modules:
        if loop:
            result, error = asyncio.run_coroutine_threadsafe(outcome_of(value), loop).result()
            if error is not None:
                raise error
            return result
        return own_loop().loop.run_until_complete(value)
    if not loop:
        own_loop().move_to_background()
    # async_to_sync is used because it runs the ORM's calls in this thread. The worker checks only the database
    # connections of the job's thread.
    asgiref = importlib.import_module("asgiref.sync")
    caller = vars(asgiref.SyncToAsync.threadlocal)
    before = caller.copy()  # a sender may be a view, whose thread has the loop of its server
    lend_to_asgiref(loop or own_loop().loop)
    try:
        return asgiref.async_to_sync(awaited)(value)
    finally:
        caller.clear()
        caller.update(before)


def changes(before: Variables, after: Variables) -> Variables:
    return {name: value for name, value in after.items() if name not in before or before[name] is not value}


class JobTask:
    """One asyncio task for the hooks and the handler of a job. Sessions, time limits and tokens belong to a task.

    Context variables are copied between this task and the job's thread, so that plain functions share them.
    """

    def __init__(self) -> None:
        self._steps: asyncio.Queue[tuple[Awaitable[Any], Context, asyncio.Future[Any]] | None] = asyncio.Queue()
        self._task: asyncio.Task[None] | None = None
        self._tokens: dict[ContextVar[Any], Token[Any]] = {}

    def run(self, value: Awaitable[Any]) -> Any:
        result, error, before, after = run(self._submit(value))
        for name, new in changes(before, after).items():
            if name.name != "asgiref.local":
                self._tokens.setdefault(name, name.set(new))
        for name in self._tokens.keys() - set(after):
            name.reset(self._tokens.pop(name))
        if error is not None:
            raise error
        return result

    def close(self) -> None:
        for name, token in self._tokens.items():
            name.reset(token)
        run(self._end())

    async def _end(self) -> None:
        self._steps.put_nowait(None)
        if self._task:
            self._task.cancel()  # a signal handler may have interrupted `run`
            await asyncio.wait([self._task])

    async def _submit(self, value: Awaitable[Any]) -> Any:
        self._task = self._task or asyncio.create_task(self._serve())
        self._steps.put_nowait((value, copy_context(), done := asyncio.get_running_loop().create_future()))
        *_, before, after = outcome = await done
        for name, new in changes(before, after).items():
            if name.name == "asgiref.local":  # only asgiref can move these to another thread
                name.set(new)
        return outcome

    async def _serve(self) -> None:
        while True:
            try:
                step = await self._steps.get()
            except asyncio.CancelledError:  # the remaining hooks must still run
                continue
            if not step:
                return
            value, before, done = step
            for name, new in changes(copy_context(), before).items():
                name.set(new)
            result, error = await outcome_of(value)
            if not done.cancelled():
                done.set_result((result, error, before, copy_context()))


def finish(value: object, job: Job | None = None) -> Any:
    """Returns the value of a hook, which is awaited if necessary. After a job's last hook, call `end`."""
    if value is None or not inspect.isawaitable(value):
        return value
    if not job:
        return run(value)
    job._async_task = job._async_task or JobTask()
    return job._async_task.run(value)


def finish_handler(value: object, job: Job) -> Any:
    """Like `finish`, but a cancellation of the job reaches the coroutine."""
    if value is None or not inspect.isawaitable(value):
        return value
    return finish(job._await(gathered.cancel_rest(value, job)), job if job._async_task else None)


def end(job: Job) -> None:
    if task := job._async_task:
        job._async_task = None
        task.close()


def finish_in_sender(value: object) -> None:
    """Awaits the value of a before_send hook, if possible on the sender's loop.

    If the value is an asyncio task, it runs without being awaited. It is therefore awaited only if it belongs to the
    loop that runs the hooks, and the sender is not blocking that loop.
    """
    if not inspect.isawaitable(value):
        return
    call, blocked = threads.this_thread.call, asyncio._get_running_loop()
    loop = call.loop if call else this_thread.borrowed or Process.loop
    if asyncio.isfuture(value) and (blocked or value.get_loop() is not loop):
        return
    if call:
        call.await_in_caller(value, may_move=True)
    elif blocked:
        # A synchronous call, such as `chain`, is blocking this thread's loop, so another thread awaits the value.
        with ThreadPoolExecutor(1) as pool:
            pool.submit(copy_context().run, lambda: asyncio.run(awaited(value))).result()
    else:
        run(value)
