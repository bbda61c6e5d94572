# SPDX-License-Identifier: Apache-2.0
"""A child of drmq-tasks. It loads the app, and runs the lists of jobs that its parent sends, one job at a time.

The child writes the serial number of each job to its slot of the board before it starts the job, and the negative
number after it. It sends a message for a job only if there is more to report than a plain acknowledgement.
The times are shared too: job N of a list runs from times[N] to times[N + 1].

With --concurrency, it gets single jobs instead, each with a slot of its own, and sends a message for every one.
"""

import asyncio
import contextlib
import ctypes
import faulthandler
import importlib
import mmap
import os
import resource
import select
import signal
import sys
import threading
import time
import traceback
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from types import ModuleType
from typing import Any, cast

from ._app import App
from ._base.log import log, log_to_stderr
from ._base.signals import STOP_SIGNALS, Programs, handle
from ._jobs import event_loop
from ._jobs.job import ACK, CHECK_SECONDS, Outcome, Process, TaskJob, current
from ._worker.family import kill_family
from ._worker.keeper import BEAT, LOST, RUNNING, STOP, Board, now_ms
from ._worker.worker import exit_if_forked

PR_SET_PDEATHSIG = 1


class Parent:
    def __init__(self, fd: int, slots: list[memoryview], times_fd: int) -> None:
        self.times = memoryview(mmap.mmap(times_fd, 0)).cast("d")
        os.set_inheritable(fd, False)
        self.connection = Connection(fd)
        self.slots = slots
        self.pid = os.getpid()
        self._lock = threading.Lock()

    def send(self, *message: object) -> None:
        if os.getpid() == self.pid:
            with self._lock:
                self.connection.send(message)


class ChildJob(TaskJob):
    _parent: Parent
    _slot: memoryview

    @property
    def lost(self) -> bool:
        return self._slot[LOST] == self._serial

    @property
    def cancelled(self) -> bool:
        return self._slot[STOP] == self._serial

    def progress(self, done: float | None = None, total: float | None = None, message: str | None = None) -> None:
        super().progress(done, total, message)
        if self._progress != self._sent_progress and not self._is_finished:
            self._sent_progress = self._progress
            self._parent.send("progress", self._serial, self._progress)


def detach(parent: Parent) -> None:
    """Leaves stopping to the parent. Processes that a handler starts get the usual signal handlers back."""

    def on_orphaned(*_: object) -> None:
        """The keeper kills this process, but finds its descendants only while it lives. It may have died too."""
        time.sleep(1)
        kill_family(parent.pid)

    for number in STOP_SIGNALS:
        handle(number, Programs.on_signal)
    os.register_at_fork(after_in_child=parent.connection.close)
    faulthandler.enable()
    faulthandler.register(signal.SIGQUIT)  # the parent sends it to log where a job hangs
    if sys.platform == "linux":
        signal.signal(signal.SIGRTMAX, on_orphaned)
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, int(signal.SIGRTMAX))


def discard_unread_output() -> None:
    """If the reader of the output has gone, every job that prints would fail."""
    poll = select.poll()
    for fd in (1, 2):
        poll.register(fd, 0)
    for fd, events in poll.poll(0):
        if events & (select.POLLERR | select.POLLHUP):
            with open(os.devnull, "wb") as null:
                os.dup2(null.fileno(), fd)


def flush_output() -> None:
    for stream in (sys.stdout, sys.stderr):
        with contextlib.suppress(Exception):
            stream.flush()


@contextlib.contextmanager
def eager_imports() -> Iterator[None]:
    """A module is often imported only for the tasks that it registers, which PYTHON_LAZY_IMPORTS=all would skip."""
    mode = sys.get_lazy_imports()
    sys.set_lazy_imports("normal")
    try:
        yield
    finally:
        sys.set_lazy_imports(mode)


def apps_among(values: Iterable[Any]) -> set[App]:
    return {value for value in values if issubclass(type(value), App)}  # isinstance would evaluate lazy objects


def apps_in(module: ModuleType) -> set[App]:
    """The module's lazy imports are carried out only if it has no app without them."""
    if apps := apps_among(vars(module).values()):
        return apps
    values = []
    errors = []
    for name in list(vars(module)):
        try:
            values.append(getattr(module, name))
        except ImportError as error:  # it may be an optional package
            errors.append(error)
    if not (apps := apps_among(values)) and errors:
        raise errors[0]
    return apps


def load(target: str) -> App:
    module_name, _, attribute = target.partition(":")
    with eager_imports():
        module = importlib.import_module(module_name)
        if module_name == "drmq.django":
            return cast(App, module.load(attribute or "default"))
        apps = apps_among([getattr(module, attribute)]) if attribute else apps_in(module)
    if len(apps) != 1:
        raise ValueError(f"{target} has {len(apps)} objects of type drmq.App. Name one as MODULE:NAME")
    return apps.pop()


def resident_bytes() -> int:
    with contextlib.suppress(OSError), open("/proc/self/statm", "rb") as file:
        return int(file.read().split()[1]) * mmap.PAGESIZE
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)


def perform(app: App, job: ChildJob, slot: memoryview) -> Outcome:
    job._slot = slot
    error = None
    try:
        app._run(job)
    except BaseException as raised:
        error = raised
    exit_if_forked(job._parent.pid, error)
    job._is_finished = True
    return job._outcome(error)


def run_jobs(app: App, parent: Parent, deadline: float, jobs: list[Any], max_memory: int) -> bool:
    """Returns whether the process has become too large."""
    slot = parent.slots[0]
    times = parent.times
    previous = 0
    times[0] = time.monotonic()
    for n, (serial, queue, message) in enumerate(jobs, 1):
        # The parent takes back the later jobs once the deadline has passed. Writing first and reading the clock
        # second guarantees that it sees every job that starts.
        slot[RUNNING] = serial
        if previous and time.monotonic() > deadline:
            slot[RUNNING] = -previous
            break
        Process.job = job = ChildJob(queue, message, serial)
        outcome = perform(app, job, slot)
        times[n] = time.monotonic()
        if outcome is not ACK:
            parent.send("outcome", serial, outcome, job._result, job._follow_up)
        slot[RUNNING] = -serial
        previous = serial
        if max_memory and resident_bytes() > max_memory:
            return True
    return False


def run_concurrently(app: App, parent: Parent, concurrency: int, max_memory: int) -> None:
    """Each job has a thread for its hooks and its database connections. All coroutines run on one event loop."""

    def run(index: int, serial: int, queue: str, message: dict[str, Any]) -> None:
        try:
            parent.slots[index][RUNNING] = serial
            begin = time.monotonic()
            current.set(job := ChildJob(queue, message, serial))
            discard_unread_output()
            outcome = perform(app, job, parent.slots[index])
            flush_output()
            is_large = max_memory > 0 and resident_bytes() > max_memory
            parent.send("outcome", serial, outcome, job._result, job._follow_up, is_large, begin, time.monotonic())
        except BaseException:
            log.exception("Cannot report the outcome of a job")
            kill_family(parent.pid)

    def read() -> None:
        with contextlib.suppress(EOFError, OSError):
            while order := parent.connection.recv():
                if "django.db" in sys.modules:  # this makes async_to_sync use the shared loop
                    wrap = importlib.import_module("asgiref.sync").sync_to_async
                    asyncio.run_coroutine_threadsafe(wrap(run, thread_sensitive=False, executor=pool)(*order), loop)
                else:
                    pool.submit(run, *order)

    async def beat() -> None:
        reader.start()
        while reader.is_alive():
            parent.slots[0][BEAT] = now_ms()
            Programs.sample()
            await asyncio.sleep(CHECK_SECONDS)

    loop = event_loop.own_loop().loop
    pool = ThreadPoolExecutor(concurrency, "drmq-job")
    reader = threading.Thread(target=read, daemon=True)
    event_loop.share_while(beat())


def main(fd: int, board_fd: int, index: int, times_fd: int) -> None:
    ChildJob._parent = parent = Parent(fd, Board(board_fd).slots[index:], times_fd)
    os.close(times_fd)
    os.close(board_fd)
    detach(parent)
    # These errors mean that the parent has no more jobs for this child.
    with contextlib.ExitStack() as at_end, contextlib.suppress(EOFError, ConnectionError):
        target, queues, max_memory, concurrency = parent.connection.recv()
        try:
            app = load(target)
            if app._dsn:
                app._dsn.check()
            gateway, *source = served = app._source(queues)
            ChildJob._serves = served.serves
            app._process_hooks.start()
        except BaseException as error:
            parent.send("error", "".join(traceback.format_exception(error)).rstrip())
            return
        log_to_stderr()
        at_end.callback(app._process_hooks.stop)
        # The parent cannot load the app's exception classes, and does not need them.
        policies = {name: task._policy._replace(delays_ms={}) for name, task in app.tasks.items()}
        default = app._policy._replace(delays_ms={})
        address = gateway.url, gateway.token, gateway.ca
        parent.send("ready", app._schedules, address, *source, policies, default, bool(app._outbox))
        if concurrency > 1:
            return run_concurrently(app, parent, concurrency, max_memory)
        while True:
            deadline, jobs = parent.connection.recv()
            discard_unread_output()
            begin = time.monotonic()
            is_large = run_jobs(app, parent, deadline, jobs, max_memory)
            flush_output()
            parent.send("end", is_large, time.monotonic() - begin)
