# SPDX-License-Identifier: Apache-2.0
"""Runs a handler for each job, in threads or on an event loop."""

import asyncio
import inspect
import math
import os
import queue
import threading
import time
from collections.abc import Callable
from typing import Any

from .._base import threads
from .._base.errors import Error
from .._base.log import log
from .._base.reason import clear_variables
from .._base.signals import join
from .._base.values import Duration
from .._jobs import event_loop, gathered, orm
from .._jobs.generators import check_handler, checked
from .._jobs.job import RELEASE, Job, Outcome, Policy, current
from .keeper import RUNNING, Board
from .leases import LeaseHolder, Workers
from .source import Source

STALL_SECONDS = 1800.0  # how long a handler without a time limit may hold the GIL

type Handler = Callable[[Job], object]
"""A plain or an async function that runs a job. If it raises an exception, the attempt fails.

It cannot be a generator function, because its body would not run.
"""


class Worker(LeaseHolder):
    """Get one from `Queue.worker`. It runs once: by `run`, by `run_async`, or in the background of a `with` block."""

    def __init__(
        self,
        source: Callable[[], Source],
        handler: Handler,
        policy: Policy,
        concurrency: int,
        lease: Duration,
        prefetch: int,
        stop_timeout: Duration | None,
    ) -> None:
        """:meta private:"""
        if not callable(handler):
            raise TypeError("The handler must be a function")
        check_handler(handler)
        super().__init__(concurrency, lease, prefetch, stop_timeout)
        self._find_source = source
        self._handler = handler
        self._policy = policy
        self._is_async = any(map(inspect.iscoroutinefunction, (handler, type(handler).__call__)))
        self._started: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._tasks: dict[Job, asyncio.Task[None]] = {}
        self._slots: dict[Job, memoryview] = {}  # of the running jobs
        self._free_slots: list[memoryview] = []
        self._supervisor = threading.Thread(target=self._supervise, daemon=True)

    def run(self) -> None:
        """Returns after `stop`, or in the main thread after SIGTERM or SIGINT, once the running jobs are finished."""
        with self._signals():
            if self._is_async:
                asyncio.run(self._run_on_loop())
            else:
                self._supervisor.start()
                join(self._supervisor)
        self._raise()

    async def run_async(self) -> None:
        """Like `run` on the current event loop, but leaves signals alone. Cancelling it is the same as `stop`."""
        self._helper_number = next(Workers.helper_numbers)
        await self._run_on_loop()

    async def _run_on_loop(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._supervisor.start()
        try:
            while not self._stopping.is_set():
                await asyncio.sleep(0.1)
        finally:
            self.stop()
            while not self._ended.is_set():
                await asyncio.sleep(0.01)
        self._raise()

    def __enter__(self) -> Worker:
        self._helper_number = next(Workers.helper_numbers)
        self._background = self._spawn(self.run)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        join(self._background)
        self._raise()

    def _raise(self) -> None:
        if self._error:
            raise self._error
        if self._interrupted:
            raise Error(f"{self._interrupted} jobs were still running after stop_timeout, and will run again")

    def _supervise(self) -> None:
        try:
            self._source = self._find_source()
            self._board = Board.create(self._concurrency)
            self._pid = os.getpid()
            if self._pid == 1:
                # drmq-tasks reaps orphans, but this worker cannot tell them from the application's own children.
                log.warning("As process 1, this worker keeps a zombie for each program that a job leaves. Use --init")
            self._free_slots = self._board.slots.copy()
            for _ in range(0 if self._is_async else self._concurrency):
                self._spawn(self._run_jobs)
            with self._registered():
                self._hold_leases(self._policy.timeout_ms / 1000 if self._policy.timeout_ms else STALL_SECONDS)
            os.close(self._board.fd)
        except BaseException as error:
            self._fail(error)
        for _ in range(self._concurrency):
            self._started.put(None)
        self._ended.set()

    def _dispatch(self) -> None:
        while self._waiting and self._free_slots:
            job = self._waiting.popleft()
            if job.lost or job.cancelled:
                self._settle(job, RELEASE)
                continue
            self._running += 1
            self._slots[job] = slot = self._free_slots.pop()
            slot[RUNNING] = job._serial
            job._policy = self._policy
            job._since = math.inf
            job._url_of, job._serves = self._url_of, self._source.serves
            if self._loop and self._is_async:
                self._loop.call_soon_threadsafe(self._start_task, job)
            else:
                self._started.put(job)

    def _url_of(self, queue: str) -> str:
        return self._source.gateway.url

    def _watch(self, now: float) -> None:
        for job in list(self._slots):
            is_late = now > self._stop_deadline
            if not is_late and not self._is_overdue(job, now):
                continue
            self._finish(job, self._interrupt(job) if is_late else self._timed_out(job))
            job._deadline = 0
            if self._loop and (task := self._tasks.get(job)):
                self._loop.call_soon_threadsafe(task.cancel)
            elif not is_late and not self._is_async:
                self._spawn(self._run_jobs)  # a thread cannot be killed, so another takes its place

    def _call(self, job: Job) -> None:
        with job._span(job.queue):
            orm.close_broken()
            value = event_loop.finish_handler(self._handler(job._begin()), job)  # a lambda may call an async function
            job._keep(checked(value))

    def _run_jobs(self) -> None:
        event_loop.this_thread.borrowed = self._loop
        while job := self._started.get():
            if not self._confirm_start(job):
                self._finish(job, RELEASE)
                continue
            current.set(job)
            job._since = time.monotonic()
            try:
                self._call(job)
                error = None
            except BaseException as raised:
                error = raised
            if not self._end(job, error):
                return

    def _start_task(self, job: Job) -> None:
        async def run() -> None:
            if job._message.get("confirm") and not await threads.call_async(self._confirm_start, job):
                self._finish(job, RELEASE)
                return
            current.set(job)
            job._since = time.monotonic()
            with job._span(job.queue):
                value: Any = self._handler(job._begin())
                job._keep(checked(await job._await(gathered.cancel_rest(value, job))))

        def on_done(task: asyncio.Task[None]) -> None:
            del self._tasks[job]
            self._end(job, asyncio.CancelledError() if task.cancelled() else task.exception())

        self._tasks[job] = asyncio.create_task(run())
        self._tasks[job].add_done_callback(on_done)

    def _end(self, job: Job, error: BaseException | None) -> bool:
        """Returns False if a time limit has already ended the job."""
        exit_if_forked(self._pid, error)
        outcome = None if job._is_finished else job._outcome(error)
        if error is not None:
            clear_variables(error)
        return outcome is not None and self._finish(job, outcome)

    def _finish(self, job: Job, outcome: Outcome) -> bool:
        with self._lock:
            if job._is_finished:
                return False
            job._is_finished = True
            slot = self._slots.pop(job)
            slot[RUNNING] = 0
            self._free_slots.append(slot)
            self._running -= 1
            job._began = job._since if job._since < math.inf else 0
            job._ended = time.monotonic()
            self._ran(1, job._ended - job._since)
            self._settle(job, outcome)
            self._dispatch()
            if self._room() > 0:
                self._has_room.notify_all()
        return True


def exit_if_forked(pid: int, error: BaseException | None) -> None:
    """Ends a process that a handler has forked, when it leaves the handler."""
    if os.getpid() != pid:
        code = error.code if isinstance(error, SystemExit) else int(error is not None)
        os._exit(code if isinstance(code, int) else int(code is not None))
