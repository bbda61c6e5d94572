# SPDX-License-Identifier: Apache-2.0
"""Raises SoftTimeout in a handler, at most once, and never after the handler has returned.

If an async handler abandons a call of sync_to_async because of that, the call gets a SoftTimeout of its own.
"""

import asyncio
import contextlib
import ctypes
import gc
import inspect
import math
import os
import queue
import signal
import sys
import threading
import time
import types
from collections import deque
from collections.abc import Awaitable, Callable, Generator, Iterator
from typing import Any, ClassVar

from .._base.errors import SoftTimeout
from .._base.log import log
from .job import running_job

GRACE_SECONDS = 0.2  # for an exception or a cancellation to take effect by itself
LINKS = ("cr_frame", "cr_await"), ("ag_frame", "ag_await"), ("gi_frame", "gi_yieldfrom")


class SoftCancellation(SoftTimeout, asyncio.CancelledError):
    """Asynchronous libraries clean up an interrupted operation only if they see a cancellation."""

    __module__ = "drmq._soft_timeout"


class SoftInterrupt(SoftTimeout, KeyboardInterrupt):
    """A SoftTimeout for a thread that waits in psycopg, which cancels its query only for a KeyboardInterrupt.

    It is not used elsewhere, because click and asyncio would take it for Ctrl-C.
    """

    __module__ = "drmq._soft_timeout"


def is_in(frame: types.FrameType | None, module: str, function: str) -> bool:
    return frame is not None and frame.f_code.co_name == function and frame.f_globals.get("__name__") == module


class Timers:
    """One thread waits for all deadlines of the process.

    A job's thread takes no lock here that a later job needs, because a SoftTimeout can be raised at any point in that
    thread, and could leave the lock held.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        self._deadlines: dict[Callable[[], None], float] = {}
        self._earlier: queue.SimpleQueue[float] = queue.SimpleQueue()
        self._next_check = math.inf  # only the timers' thread changes it
        self._unstarted = threading.Lock()  # the first job takes it, and starts the thread

    def add(self, seconds: float, action: Callable[[], None]) -> None:
        if self._unstarted.acquire(blocking=False):
            self._start()
        self._deadlines[action] = deadline = time.monotonic() + seconds
        if deadline < self._next_check:
            self._earlier.put(deadline)

    def cancel(self, action: Callable[[], None]) -> bool:
        return self._deadlines.pop(action, None) is not None

    def _start(self) -> None:
        try:
            threading.Thread(target=self._run, name="drmq-soft-timeouts", daemon=True).start()
        except RuntimeError:
            self._unstarted.release()
            raise

    def _run(self) -> None:
        while True:
            seconds = min(max(0, self._next_check - time.monotonic()), threading.TIMEOUT_MAX)
            with contextlib.suppress(queue.Empty):
                self._next_check = min(self._next_check, self._earlier.get(timeout=seconds))
            if (now := time.monotonic()) < self._next_check:
                continue
            # While this is infinite, `add` puts each new deadline in `_earlier`, so the scan below cannot miss one.
            self._next_check = math.inf
            for action, deadline in self._deadlines.copy().items():
                if deadline > now:
                    self._next_check = min(self._next_check, deadline)
                elif self.cancel(action):
                    try:
                        # The action gets its own thread, because it can block, which would delay other deadlines.
                        threading.Thread(target=action, daemon=True).start()
                    except RuntimeError:  # no further thread can be started
                        action()


timers = Timers()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=timers.reset)


class Signal:
    """The signal that interrupts the main thread. It is not SIGALRM, because a job's handler may use that one."""

    number = 0  # the signal's number, or 0 until its handler is installed
    # One item for each signal that was sent but not handled yet. The signal raises only if its condition still holds.
    conditions: ClassVar[deque[tuple[JobThread, Callable[[], bool]]]] = deque()

    @classmethod
    def handled(cls) -> int:
        if not cls.number:
            signal.signal(signal.SIGRTMAX - 1, cls._on_signal)
            cls.number = signal.SIGRTMAX - 1
        return cls.number

    @classmethod
    def _on_signal(cls, *_: object) -> None:
        while cls.conditions:
            thread, condition = cls.conditions.popleft()
            if condition():
                raise SoftInterrupt if thread.query() else SoftTimeout


class JobThread:
    """The thread that has created this object.

    The main thread is interrupted with a signal, because that also interrupts a system call. Any other thread gets an
    asynchronous exception, because Python handles signals only in the main thread.
    """

    def __init__(self) -> None:
        self.lock, self._id = threading.Lock(), threading.get_ident()
        self._signal = Signal.handled() if sys.platform == "linux" and self._id == threading.main_thread().ident else 0
        self._job = running_job()

    def note_timeout(self) -> None:
        if self._job:
            self._job._is_timed_out = True

    def frames(self) -> Iterator[types.FrameType]:
        frame = sys._current_frames().get(self._id)
        while frame:
            yield frame
            frame = frame.f_back

    def query(self) -> types.FrameType | None:
        return next((frame for frame in self.frames() if is_in(frame, "psycopg.connection", "wait")), None)

    def interrupt_after(self, seconds: float, condition: Callable[[], bool]) -> Callable[[], None]:
        """Interrupts the thread after `seconds` if `condition` then holds. Returns the argument for `timers.cancel`."""
        timers.add(seconds, action := lambda: self._interrupt(condition))
        return action

    def _interrupt(self, condition: Callable[[], bool]) -> None:
        with self.lock:
            query = self.query()
            if not condition():
                return
            self.note_timeout()
            if self._signal:
                Signal.conditions.append((self, condition))
                return signal.pthread_kill(self._id, self._signal)
            error = SoftInterrupt if query else SoftTimeout
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self._id), ctypes.py_object(error))
        time.sleep(GRACE_SECONDS)
        if query and query is self.query():
            # psycopg's C code delays the exception until the query has ended, so the query is cancelled on the server.
            connection = query.f_locals["self"]
            try:
                getattr(connection, "cancel_safe", connection.cancel)()
            except Exception as failure:
                log.warning("Cannot cancel the query of a job that has exceeded its soft time limit: %r", failure)


def limited(function: Callable[..., Any], ms: int | None) -> Callable[..., Any]:
    """Returns a function with the time limit, which also covers the awaitable that it may return.

    It must be called in the job's thread, because that is the thread that will be interrupted.
    """
    if ms is None:
        return function
    thread = JobThread()

    def run(*args: Any, **kwargs: Any) -> Any:
        deadline = time.monotonic() + ms / 1000
        value = call(lambda: function(*args, **kwargs), ms / 1000, thread)
        return wait(value, deadline, thread) if inspect.isawaitable(value) else value

    async def run_async(*args: Any, **kwargs: Any) -> Any:
        return await wait(function(*args, **kwargs), time.monotonic() + ms / 1000, thread)

    return run_async if inspect.iscoroutinefunction(function) else run


def call(function: Callable[[], Any], seconds: float, thread: JobThread) -> Any:
    is_running = True
    timer = thread.interrupt_after(seconds, lambda: is_running)
    try:
        return function()
    except SoftInterrupt as error:
        raise SoftTimeout().with_traceback(error.__traceback__) from None
    finally:
        with thread.lock:
            is_running = False
        timers.cancel(timer)  # an exception that is already on its way is raised here at the latest


def awaited_call(value: object) -> dict[str, Any]:
    """Returns the local variables of the call of sync_to_async for which a coroutine is waiting, if there is one."""
    while value is not None:
        if link := next((link for link in LINKS if hasattr(value, link[0])), None):
            if is_in(frame := getattr(value, link[0]), "asgiref.sync", "__call__"):
                return dict(frame.f_locals)
            value = getattr(value, link[1])
        else:  # a wrapper without attributes, as in `async for`
            value = next((one for one in gc.get_referents(value) if any(hasattr(one, name) for name, _ in LINKS)), None)
    return {}


def interrupt_abandoned_call(thread: JobThread) -> None:
    """Interrupts the job's thread if it is still in a call of sync_to_async that no coroutine awaits any more.

    With Django, sync_to_async runs in the job's thread, so the queries of the handler's clean-up would otherwise have
    to wait for the abandoned call.
    """
    frames = (frame for frame in thread.frames() if is_in(frame.f_back, "asgiref.current_thread_executor", "run"))
    if not (frame := next((frame for frame in frames if is_in(frame, "asgiref.sync", "thread_handler")), None)):
        return
    # The thread and the awaiting coroutine share this list, so its identity shows which coroutine awaits the call.
    mark = frame.f_locals.get("task_context")

    def check() -> None:
        if not any(awaited_call(task.get_coro()).get("task_context") is mark for task in asyncio.all_tasks()):
            # No task awaits the call. One still would if the call were protected by asyncio.shield.
            thread.interrupt_after(0, lambda: frame in thread.frames())

    asyncio.get_running_loop().call_later(GRACE_SECONDS, check)


async def wait(value: Awaitable[Any], deadline: float, thread: JobThread) -> Any:
    """Cancels the current task at the deadline, and passes that on to the handler as a SoftCancellation."""
    task: Any = asyncio.current_task()
    is_due = False

    def interrupt() -> None:
        nonlocal is_due
        thread.note_timeout()
        is_due = task.cancel()
        interrupt_abandoned_call(thread)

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
                with contextlib.suppress(KeyError):  # sync_to_async passes the error on only if its future is done
                    awaited_call(steps)["exec_coro"].cancel()
                task.uncancel()

    timer = asyncio.get_running_loop().call_later(deadline - time.monotonic(), interrupt)
    try:
        return await relay()
    except SoftCancellation as error:
        raise SoftTimeout().with_traceback(error.__traceback__) from None
    finally:
        timer.cancel()
        task = None  # it will hold the handler's error, whose traceback leads back here through `relay`
