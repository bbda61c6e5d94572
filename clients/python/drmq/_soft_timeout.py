# SPDX-License-Identifier: Apache-2.0
"""Raises SoftTimeout in a handler, at most once, and never after the handler has returned."""

import asyncio
import ctypes
import inspect
import signal
import sys
import threading
import time
import types
from collections.abc import Awaitable, Callable, Generator
from typing import Any

from ._errors import SoftTimeout


class SoftCancellation(SoftTimeout, asyncio.CancelledError):
    """Asynchronous libraries clean up an interrupted operation only if they see a cancellation."""


def limited(function: Callable[..., Any], ms: int | None) -> Callable[..., Any]:
    """Returns a function with the time limit, which also covers the awaitable that it may return."""
    if ms is None:
        return function

    def run(*args: Any, **kwargs: Any) -> Any:
        deadline = time.monotonic() + ms / 1000
        value = call(lambda: function(*args, **kwargs), ms / 1000)
        return wait(value, deadline) if inspect.isawaitable(value) else value

    async def run_async(*args: Any, **kwargs: Any) -> Any:
        return await wait(function(*args, **kwargs), time.monotonic() + ms / 1000)

    return run_async if inspect.iscoroutinefunction(function) else run


def call(function: Callable[[], Any], seconds: float) -> Any:
    """A signal also interrupts a system call, but Python handles signals only in the main thread."""
    thread, lock, is_running, is_due = threading.get_ident(), threading.Lock(), True, False
    number = 0

    def on_signal(*_: object) -> None:
        if is_running and is_due:
            raise SoftTimeout

    def interrupt() -> None:
        nonlocal is_due
        with lock:
            is_due = True
            if is_running and number:
                signal.pthread_kill(thread, number)
            elif is_running:
                ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(thread), ctypes.py_object(SoftTimeout))

    if sys.platform == "linux" and threading.current_thread() is threading.main_thread():
        signal.signal(number := signal.SIGRTMAX - 1, on_signal)  # handlers may use SIGALRM themselves
    timer = threading.Timer(min(seconds, threading.TIMEOUT_MAX), interrupt)
    timer.daemon = True
    with lock:
        timer.start()
    try:
        return function()
    finally:
        with lock:
            is_running = False
        timer.cancel()  # an exception that is already on its way is raised here at the latest


async def wait(value: Awaitable[Any], deadline: float) -> Any:
    """Cancels the current task at the deadline, and passes that on to the handler as a SoftCancellation."""
    task: Any = asyncio.current_task()
    is_due = False

    def interrupt() -> None:
        nonlocal is_due
        is_due = task.cancel()

    @types.coroutine
    def relay() -> Generator[Any, None, Any]:
        nonlocal is_due
        steps = value.__await__()
        error: BaseException | None = None
        while True:
            try:
                future, error = steps.send(None) if error is None else steps.throw(error), None
            except StopIteration as end:
                return end.value
            try:
                yield future
            except BaseException as raised:
                error = raised
            if is_due and isinstance(error, asyncio.CancelledError):
                is_due, error = False, SoftCancellation()
                if hasattr(task, "uncancel"):  # from Python 3.11
                    task.uncancel()

    timer = asyncio.get_running_loop().call_later(deadline - time.monotonic(), interrupt)
    try:
        return await relay()
    except SoftCancellation as error:
        raise SoftTimeout().with_traceback(error.__traceback__) from None
    finally:
        timer.cancel()
