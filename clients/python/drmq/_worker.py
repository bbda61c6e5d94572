# SPDX-License-Identifier: Apache-2.0
"""Runs a handler for each job.

Three threads receive jobs, report their outcomes and extend their leases, each with one request for many jobs.
A job is in `_held` from its receipt until its outcome is reported, and its lease is extended for that time.
"""

import asyncio
import contextlib
import inspect
import json
import logging
import os
import queue
import re
import signal
import socket
import threading
import time
import traceback
from collections import deque
from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

from ._errors import GatewayError, PermanentFailure
from ._gateway import POLL_SECONDS, RESPONSE_SECONDS, Gateway, backoff
from ._values import KEEP_HEADER, KEEP_MS_MAX, encode

LEASES_MAX = 1000  # in one request
RESULT_BYTES_MAX = 200_000  # of one result, and of those in one request
# A worker fetches the jobs for this much time ahead, and returns those that have waited for much longer.
AHEAD_SECONDS = 0.05
WAITING_SECONDS = 1.0

log = logging.getLogger("drmq")


class Job:
    """The argument of a handler. `id` is PARTITION:OFFSET, and `delivery` counts from 1."""

    data: Any

    def __init__(self, message: dict[str, Any], now: float, lease_seconds: float) -> None:
        self.id = f"{message['partition']}:{message['offset']}"
        self.key: str | None = message.get("key")
        self.delivery: int = message["delivery"]
        self._message = message
        self._since = now  # when it was received, and later when it was started
        self._deadline = now + lease_seconds  # 0 once the lease is known to have ended
        self._result, self._result_bytes = "", 0

    @property
    def lost(self) -> bool:
        """Whether the lease has ended, or could not be extended in time. Another worker may then run the job."""
        return time.monotonic() >= self._deadline

    def _begin(self) -> "Job":
        self._since = time.monotonic()
        try:
            self.data = json.loads(self._message.get("value") or "")
        except ValueError as error:
            raise PermanentFailure(f"The job is not JSON: {error}") from None
        return self

    def _keep(self, value: object) -> None:
        headers = self._message["headers"]
        keep = headers.get(KEEP_HEADER) if isinstance(headers, dict) else None
        keep = keep[-1] if isinstance(keep, list) else keep
        if not isinstance(keep, str) or not re.fullmatch("[1-9][0-9]{0,18}", keep):
            return
        try:
            result = encode({"value": encode(value), "keep_ms": min(int(keep), KEEP_MS_MAX)})
        except (TypeError, ValueError) as error:
            raise PermanentFailure(f"The result is not JSON: {error}") from None
        if (size := len(result.encode())) > RESULT_BYTES_MAX:
            raise PermanentFailure(f"The result has {size} bytes, and the limit is {RESULT_BYTES_MAX}")
        self._result, self._result_bytes = result, size


Handler = Callable[[Job], object]


class Outcome(NamedTuple):
    """Jobs with equal outcomes share a request."""

    route: str
    fields: str = ""
    has_results: bool = False


ACK, COMPLETE, RELEASE = Outcome("ack"), Outcome("ack", has_results=True), Outcome("release")


def failure(job: Job, error: BaseException) -> Outcome:
    log.error("Job %s failed in delivery %d", job.id, job.delivery, exc_info=error)
    # The innermost frames come first, because only the start of a reason is kept.
    frames = reversed(traceback.extract_tb(error.__traceback__)[1:])
    reason = "".join(traceback.format_exception_only(error)).strip()
    reason += "".join(f"\n  at {frame.name} ({frame.filename}:{frame.lineno})" for frame in frames)
    reason = reason.replace("\0", " ").encode(errors="replace")[:1024].decode(errors="ignore")
    return Outcome("nack", f',"reason":{encode(reason)},"reject":{encode(isinstance(error, PermanentFailure))}')


class Worker:
    """Get one from `Queue.worker`. It runs once: by `run`, by `run_async`, or in the background of a `with` block."""

    def __init__(
        self, gateway: Gateway, path: str, handler: Handler, concurrency: int, lease_ms: int, attempts: int | None,
        prefetch: int,
    ) -> None:
        if not callable(handler):
            raise TypeError("The handler must be a function")
        if concurrency < 1 or prefetch < 0:
            raise ValueError("concurrency must be at least 1, and prefetch at least 0")
        self._gateway, self._polls = gateway, Gateway(gateway.url, gateway.token, gateway.ca)
        self._path, self._handler = path, handler
        self._concurrency, self._lease_ms, self._attempts, self._prefetch = concurrency, lease_ms, attempts, prefetch
        self._lock = threading.RLock()
        self._has_room, self._has_outcomes = threading.Condition(self._lock), threading.Condition(self._lock)
        self._stopping, self._ended = threading.Event(), threading.Event()
        self._held: set[Job] = set()
        self._waiting: deque[Job] = deque()
        self._outcomes: dict[Outcome, deque[Job]] = {}
        self._started: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self._loop: asyncio.AbstractEventLoop | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._running = self._ahead = 0
        self._job_seconds = self._next_warning = 0.0
        self._error: BaseException | None = None
        self._supervisor = threading.Thread(target=self._supervise, daemon=True)

    def run(self) -> None:
        """Returns after `stop`, or in the main thread after SIGTERM or SIGINT, once the running jobs are finished."""
        with self._signals():
            if self._is_async():
                asyncio.run(self.run_async())
            else:
                self._supervisor.start()
                self._supervisor.join()
        self._raise()

    async def run_async(self) -> None:
        """Like `run` on the current event loop, but leaves signals alone. Cancelling it is the same as `stop`."""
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

    def stop(self) -> None:
        """Starts no more jobs. It does not wait, so a handler may call it."""
        with self._lock:
            self._stopping.set()
            self._has_room.notify()
            self._dispatch()

    def __enter__(self) -> "Worker":
        self._background = self._spawn(self.run)
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()
        self._background.join()
        self._raise()

    def _raise(self) -> None:
        if self._error:
            raise self._error

    def _is_async(self) -> bool:
        return any(map(inspect.iscoroutinefunction, (self._handler, type(self._handler).__call__)))

    @contextlib.contextmanager
    def _signals(self) -> Iterator[None]:
        def restore() -> None:
            for number, handler in previous.items():
                signal.signal(number, handler or signal.SIG_DFL)

        def on_signal(*_: object) -> None:
            restore()  # a second signal has its usual effect
            self._spawn(self.stop)  # this thread may be inside the lock

        is_main = threading.current_thread() is threading.main_thread()
        previous = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT) if is_main}
        for number in previous:
            signal.signal(number, on_signal)
        try:
            yield
        finally:
            restore()

    def _spawn(self, function: Callable[[], None]) -> threading.Thread:
        def guarded() -> None:
            try:
                function()
            except BaseException as error:
                log.error("The worker stops: %s", error)
                self._error = self._error or error
                self.stop()

        thread = threading.Thread(target=guarded, name=f"drmq-{function.__name__}", daemon=True)
        thread.start()
        return thread

    def _supervise(self) -> None:
        runners = [] if self._is_async() else [self._spawn(self._run_jobs) for _ in range(self._concurrency)]
        self._launch = self._started.put if runners else self._launch_task
        self._is_receiving = True
        receiver, reporter = self._spawn(self._receive), self._spawn(self._report)
        self._spawn(self._keep_leases)
        self._stopping.wait()
        while receiver.is_alive():
            self._polls.end_polls()
            receiver.join(0.05)
        with self._lock:
            self._is_receiving = False
            self._has_outcomes.notify()
        reporter.join()
        for _ in runners:
            self._started.put(None)
        self._ended.set()

    def _warn(self, action: str, error: GatewayError) -> None:
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + 10
            log.warning("Cannot %s jobs, and will try again: %s", action, error)

    # Receiving

    def _room(self) -> int:
        """The number of jobs to request. It is 0 until that is worth a request, and while reports lag."""
        room = self._concurrency + self._ahead - self._running - len(self._waiting)
        unreported = len(self._held) - self._running - len(self._waiting)
        return min(room, LEASES_MAX) if room > self._ahead // 2 and unreported <= self._concurrency + self._ahead else 0

    def _receive(self) -> None:
        failures = 0
        request = {
            "lease_ms": self._lease_ms, "max_attempts": self._attempts, "wait_ms": POLL_SECONDS * 1000,
            "wait_for_topic": True, "consumer_id": f"{socket.gethostname()[:64]}:{os.getpid()}",
        }
        while True:
            with self._lock:
                self._has_room.wait_for(lambda: self._stopping.is_set() or self._room() > 0)
                if self._stopping.is_set():
                    return
                body = encode(request | {"max_messages": self._room()})
            try:
                reply = self._polls.once("POST", f"{self._path}/receive", body, timeout=POLL_SECONDS + RESPONSE_SECONDS)
            except GatewayError as error:
                if self._stopping.is_set():
                    return
                if not error.retriable:
                    raise
                self._warn("receive", error)
                self._stopping.wait(backoff(failures))
                failures += 1
                continue
            failures, now = 0, time.monotonic()
            jobs = [Job(message, now, self._lease_ms / 1000) for message in reply["messages"]]
            with self._lock:
                self._held.update(jobs)
                self._waiting.extend(jobs)
                self._dispatch()

    # Running

    def _dispatch(self) -> None:
        while self._waiting and (self._running < self._concurrency or self._stopping.is_set()):
            job = self._waiting.popleft()
            if self._stopping.is_set() or job.lost:
                self._settle(job, RELEASE)
            else:
                self._running += 1
                self._launch(job)

    def _run_jobs(self) -> None:
        async def resolve(value: Any) -> object:
            return await value

        while job := self._started.get():
            try:
                value = self._handler(job._begin())
                if inspect.isawaitable(value):  # from a lambda that calls an async function
                    loop, rest = self._loop, resolve(value)
                    value = asyncio.run_coroutine_threadsafe(rest, loop).result() if loop else asyncio.run(rest)
                job._keep(value)
            except BaseException as error:
                self._finish(job, failure(job, error))
            else:
                self._finish(job, COMPLETE if job._result else ACK)

    def _launch_task(self, job: Job) -> None:
        async def run() -> None:
            value: Any = self._handler(job._begin())
            job._keep(await value)

        def on_done(task: asyncio.Task[None]) -> None:
            self._tasks.discard(task)
            error = asyncio.CancelledError() if task.cancelled() else task.exception()
            self._finish(job, COMPLETE if job._result else ACK if error is None else failure(job, error))

        def start() -> None:
            task = asyncio.create_task(run())
            self._tasks.add(task)
            task.add_done_callback(on_done)

        assert self._loop
        self._loop.call_soon_threadsafe(start)

    def _finish(self, job: Job, outcome: Outcome) -> None:
        seconds = time.monotonic() - job._since
        with self._lock:
            self._job_seconds += (seconds - self._job_seconds) / 16 if self._job_seconds else seconds
            fitting = int(self._concurrency * AHEAD_SECONDS / max(self._job_seconds, 1e-9))
            self._ahead = min(self._prefetch, self._ahead + 1, fitting)
            self._running -= 1
            self._settle(job, outcome)
            self._dispatch()
            if self._room() > 0:
                self._has_room.notify()

    # Reporting

    def _settle(self, job: Job, outcome: Outcome) -> None:
        if outcome not in self._outcomes:
            self._outcomes[outcome] = deque()
            self._has_outcomes.notify()
        self._outcomes[outcome].append(job)

    def _post(self, outcome: Outcome, jobs: list[Job], timeout: float = RESPONSE_SECONDS) -> list[Job]:
        """Returns the jobs whose leases had ended."""
        results = f',"results":[{",".join(job._result for job in jobs)}]' if outcome.has_results else ""
        body = f'{{"leases":{encode([job._message["lease"] for job in jobs])}{outcome.fields}{results}}}'
        try:
            self._gateway.once("POST", f"{self._path}/{outcome.route}", body, timeout=timeout)
        except GatewayError as error:
            if "stale" not in error.problem:
                raise
            stale = set(error.problem["stale"])
            return [job for job in jobs if job._message["lease"] in stale]
        return []

    def _next_report(self) -> tuple[Outcome, list[Job]] | None:
        with self._lock:
            self._has_outcomes.wait_for(lambda: self._outcomes or not (self._is_receiving or self._held))
            if not self._outcomes:
                return None
            outcome = next(iter(self._outcomes))
            rest, size = self._outcomes.pop(outcome), 0
            jobs: list[Job] = []
            while rest and len(jobs) < LEASES_MAX and (size := size + rest[0]._result_bytes) <= RESULT_BYTES_MAX:
                jobs.append(rest.popleft())
            if rest:
                self._outcomes[outcome] = rest
            return outcome, jobs

    def _report(self) -> None:
        failures, give_up = 0, 0.0
        while report := self._next_report():
            outcome, jobs = report
            again = None
            try:
                if (stale := self._post(outcome, jobs)) and outcome != RELEASE:
                    log.warning("The leases of these jobs ended too early: %s", " ".join(job.id for job in stale))
                failures, give_up = 0, 0.0
            except GatewayError as error:
                if self._stopping.is_set():
                    give_up = give_up or time.monotonic() + min(30, self._lease_ms / 1000)
                if error.retriable and not 0 < give_up < time.monotonic():
                    self._warn(outcome.route, error)
                    time.sleep(backoff(failures))
                    again, failures = outcome, failures + 1
                elif outcome.has_results and not error.retriable:
                    again = failure(jobs[0], error)
                else:
                    log.error("Cannot %s %d jobs, so they will run again: %s", outcome.route, len(jobs), error)
                    self._error = self._error or error
                    self.stop()
            with self._lock:
                if again:
                    for job in jobs:
                        self._settle(job, again)
                else:
                    self._held.difference_update(jobs)
                    self._has_room.notify()

    def _keep_leases(self) -> None:
        lease = self._lease_ms / 1000
        extend = Outcome("extend", f',"lease_ms":{self._lease_ms}')
        while not self._ended.wait(min(lease / 6, WAITING_SECONDS / 2)):
            now = time.monotonic()
            with self._lock:
                while self._waiting and now > self._waiting[0]._since + WAITING_SECONDS:
                    self._ahead = 0
                    self._settle(self._waiting.popleft(), RELEASE)
                due = [job for job in self._held if 0 < job._deadline < now + lease * 2 / 3]
            while due:
                jobs, due = due[:LEASES_MAX], due[LEASES_MAX:]
                try:
                    stale = set(self._post(extend, jobs, min(RESPONSE_SECONDS, max(1, lease / 3))))
                except GatewayError as error:
                    self._warn("extend", error)
                    break
                for job in jobs:
                    job._deadline = 0 if job in stale else now + lease
