# SPDX-License-Identifier: Apache-2.0
"""A child of drmq-tasks. It loads the app, and runs the lists of jobs that its parent sends, one job at a time.

The child writes the serial number of each job to its slot of the board before it starts the job, and the negative
number after it. It sends a message for a job only if there is more to report than a plain acknowledgement.
The times are shared too: job N of a list runs from times[N] to times[N + 1].

With --concurrency, each job has a slot of its own, which also has its times.
"""

import asyncio
import contextlib
import contextvars
import ctypes
import faulthandler
import importlib
import math
import mmap
import os
import queue
import resource
import select
import signal
import sys
import threading
import time
import traceback
from collections import deque
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from types import ModuleType
from typing import Any, cast

from ._app import App
from ._base.log import log, log_to_stderr
from ._base.reason import clear_variables
from ._base.signals import STOP_SIGNALS, Programs, handle
from ._jobs import event_loop
from ._jobs.job import ACK, CHECK_SECONDS, Outcome, Process, TaskJob, current
from ._worker.family import kill_family
from ._worker.keeper import BEAT, BEGAN, ENDED, LOST, RUNNING, STOP, Board, now_ms
from ._worker.supervisor import LIST_SECONDS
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
        try:
            stream.flush()
        except Exception:
            pass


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
    """Returns the module's apps. Its lazy imports are resolved only if no app is found without them."""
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
    outcome = job._outcome(error)
    if error is not None:
        clear_variables(error)
        del error  # its traceback also has this frame, which is still running
    return outcome


def run_jobs(app: App, parent: Parent, deadline: float, jobs: list[Any], max_memory: int) -> bool:
    """Returns whether the process has become too large."""
    slot = parent.slots[0]
    times = parent.times
    previous = 0
    times[0] = time.monotonic()
    for n, (serial, topic, message) in enumerate(jobs, 1):
        # The parent takes back the later jobs once the deadline has passed. Writing first and reading the clock
        # second guarantees that it sees every job that starts.
        slot[RUNNING] = serial
        if previous and time.monotonic() > deadline:
            slot[RUNNING] = -previous
            break
        Process.job = job = ChildJob(topic, message, serial)
        outcome = perform(app, job, slot)
        times[n] = time.monotonic()
        if outcome is not ACK:
            parent.send("outcome", serial, outcome, job._result, job._follow_up)
        slot[RUNNING] = -serial
        previous = serial
        if max_memory and resident_bytes() > max_memory:
            return True
    return False


class Threads:
    """Each job has a thread for its hooks and its database connections. All coroutines run on one event loop."""

    def __init__(self, app: App, parent: Parent, concurrency: int, max_memory: int) -> None:
        self._app, self._parent, self._concurrency, self._max_memory = app, parent, concurrency, max_memory
        self._loop = event_loop.own_loop().loop
        self._orders: queue.SimpleQueue[Any] = queue.SimpleQueue()
        self._unreported: deque[tuple[int, bool]] = deque()  # slots, each with whether its job ran or was dropped
        self._next_report = 0.0
        self._is_large = False

    def serve(self) -> None:
        async def beat() -> None:
            (reader := threading.Thread(target=self._read, daemon=True)).start()
            while reader.is_alive():
                self._parent.slots[0][BEAT] = now_ms()
                Programs.sample()
                await asyncio.sleep(CHECK_SECONDS)

        event_loop.share_while(beat())

    def _read(self) -> None:
        pool, threads = ThreadPoolExecutor(self._concurrency, "drmq-job"), 0
        try:
            while True:
                load, orders = self._parent.connection.recv()
                discard_unread_output()
                for order in orders:
                    self._orders.put(order)
                while threads < min(load, self._concurrency):
                    pool.submit(self._work)
                    threads += 1
        except EOFError, OSError:
            pass
        finally:
            for _ in range(threads):
                self._orders.put(None)

    def _work(self) -> None:
        try:
            while order := self._orders.get():
                if "django.db" in sys.modules:
                    # Each job gets its own context, so that its context variables end with it, like those of a request.
                    event_loop.lend_to_asgiref(self._loop)
                    contextvars.copy_context().run(self._run, *order)
                else:
                    self._run(*order)
                if self._unreported and (self._orders.empty() or time.monotonic() > self._next_report):
                    self._report()
        except BaseException:
            log.exception("Cannot report the outcome of a job")
            kill_family(self._parent.pid)

    def _run(self, index: int, start_by: float, serial: int, topic: str, message: dict[str, Any]) -> None:
        slot = self._parent.slots[index]
        slot[BEGAN] = time.monotonic_ns()
        # As in run_jobs, the slot is written before the clock is read, so that the parent sees every job that starts.
        slot[RUNNING] = serial
        if time.monotonic() > start_by or (self._is_large and start_by < math.inf):
            slot[RUNNING] = 0
            return self._unreported.append((index, False))
        current.set(job := ChildJob(topic, message, serial))
        outcome = perform(self._app, job, slot)
        flush_output()
        slot[ENDED] = time.monotonic_ns()
        if self._max_memory and resident_bytes() > self._max_memory:
            self._is_large = True
        if outcome is ACK and not self._is_large:
            slot[RUNNING] = -serial
            self._unreported.append((index, True))
        else:
            self._parent.send("outcome", index, outcome, job._result, job._follow_up, self._is_large)

    def _report(self) -> None:
        """Tells the parent which jobs have succeeded or were dropped, so that it need not wait for its next check."""
        self._next_report = time.monotonic() + LIST_SECONDS / 2
        succeeded, dropped = list[int](), list[int]()
        with contextlib.suppress(IndexError):
            while True:
                index, has_run = self._unreported.popleft()
                (succeeded if has_run else dropped).append(index)
        self._parent.send("done", succeeded, dropped)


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
            return Threads(app, parent, concurrency, max_memory).serve()
        while True:
            deadline, jobs = parent.connection.recv()
            discard_unread_output()
            begin = time.monotonic()
            is_large = run_jobs(app, parent, deadline, jobs, max_memory)
            flush_output()
            parent.send("end", is_large, time.monotonic() - begin)
