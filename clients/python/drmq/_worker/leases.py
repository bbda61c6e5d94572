# SPDX-License-Identifier: Apache-2.0
"""The part of a worker that talks to the gateway. Its subclasses run the jobs, in threads or in processes.

Threads receive jobs, report their outcomes and extend their leases, each with one request for many jobs.
A job is in `_held` from its receipt until its outcome is reported, and its lease is extended for that time.
"""

import contextlib
import enum
import functools
import itertools
import math
import os
import signal
import socket
import threading
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import Any, ClassVar
from urllib.parse import quote

from .._base.errors import GatewayError
from .._base.gateway import POLL_SECONDS, RESPONSE_SECONDS, Gateway, backoff
from .._base.log import log
from .._base.signals import BLAME_SECONDS, handle
from .._base.values import Duration, encode, milliseconds
from .._jobs.job import CANCELLED, PLAIN_TASK, RELEASE, Job, Outcome, Policy, TaskJob
from .health import CONNECTING
from .isolation import ALONE_JOBS, ALONE_SECONDS, SPARE_ATTEMPTS, Isolation, Stage
from .keeper import EXTENDED_UNTIL, HEARTBEAT, LEASES_MAX, Board, Keeper, now_ms, tick_seconds
from .letters import LetterReader
from .pace import Pace
from .runs import runs_field
from .settings import differences
from .source import ScheduleOwner, Source

REPORT_SIZE_MAX = 400_000  # characters of results, follow-ups and reasons in a request for several jobs
# A worker fetches the jobs for this much time ahead, or for two round trips. It returns those that wait much longer.
AHEAD_SECONDS = 0.05
WAITING_SECONDS = 1.0
REQUESTS_MAX = 8  # receives or reports in flight, if one cannot carry the jobs of a round trip
SLOW_SECONDS = 300.0  # a job that runs for this long is logged
PROGRESS_SECONDS = 0.5
EXTEND_SECONDS = 2.0  # the longest time between two extensions, whose responses report cancelled jobs
# A signal to all processes of a service can reach a job's programs first, so such a failure waits for the worker's
# own signal. To keep frequent failures fast, the next wait begins only after a pause.
SIGNAL_SECONDS, SIGNAL_PAUSE_SECONDS = 0.5, 5.0
LAST_REPORT_SECONDS = 3.0  # after the limit for stopping, if the gateway is away
SETTINGS_SECONDS = 60.0  # between two checks of the group's stored settings


class Signals(enum.Enum):
    """Whether a worker of this process handles the stop signals, and whether it has received one."""

    UNHANDLED = enum.auto()
    AWAITED = enum.auto()
    RECEIVED = enum.auto()


class Workers:
    """Those of this process. Only the one in the main thread can handle signals, and it does so for all.

    A helper is a worker that its caller stops, such as one in a `with` block. Running jobs may wait for its results, so
    it stops only after the other workers, and after the helpers that began later.
    """

    running: ClassVar[set[LeaseHolder]] = set()
    signals = Signals.UNHANDLED
    signal_time = -math.inf
    helper_numbers = itertools.count(1)

    @classmethod
    def forget(cls) -> None:
        cls.running = set()
        cls.signals = Signals.UNHANDLED


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=Workers.forget)


class SignalWait:
    """Failures that a stop signal may have caused. They wait for a moment, in case the worker gets that signal too."""

    def __init__(self) -> None:
        self.failures: deque[tuple[Job, Outcome]] = deque()
        self.end = -math.inf

    def hold(self, job: Job, outcome: Outcome) -> bool:
        """Delays the report of a failure. Returns False if the failure must be reported at once instead."""
        now = time.monotonic()
        if now > self.end + SIGNAL_PAUSE_SECONDS and Workers.signals is not Signals.UNHANDLED:
            self.end = now + SIGNAL_SECONDS
        if now >= self.end:
            return False
        self.failures.append((job, outcome))
        return True


class LeaseHolder:
    """:meta private:"""

    _source: Source
    _board: Board
    _schedules: ScheduleOwner | None = None  # of an app

    def __init__(self, concurrency: int, lease: Duration, prefetch: int, stop_timeout: Duration | None) -> None:
        if concurrency < 1 or prefetch < 0:
            raise ValueError("concurrency must be at least 1, and prefetch at least 0")
        self._concurrency = concurrency
        self._prefetch = prefetch
        self._lease_ms = milliseconds("lease", lease, 1000, 12 * 3_600_000)
        self._stop_seconds = math.inf if stop_timeout is None else milliseconds("stop_timeout", stop_timeout) / 1000
        self._lock = threading.RLock()
        self._has_room = threading.Condition(self._lock)
        self._has_outcomes = threading.Condition(self._lock)

        # Receiving
        self._ahead = 0  # the number of jobs to fetch ahead
        self._ahead_seconds = AHEAD_SECONDS
        self._job_seconds = 0.0  # a moving average
        self._pace = Pace()
        self._requested = 0  # the number of jobs requested by the additional receives that are in flight
        # The queue that receives next, because one of its jobs was released after waiting too long behind other jobs.
        self._preferred_queue: str | None = None
        self._limited: set[str] = set()  # the queues that have a concurrency
        self._stall_end = 0.0  # when a handler last released the GIL after holding it for long

        # Running
        self._held: set[Job] = set()
        self._waiting: deque[Job] = deque()
        self._running = 0
        self._isolation = Isolation()

        # Reporting
        self._outcomes: dict[tuple[str, Outcome], deque[Job]] = {}
        self._signal_wait = SignalWait()
        self._report_failures = 0  # in a row
        self._give_up = 0.0  # when a stopping worker abandons a report that fails; 0 if none has failed
        self._has_lost_runs = False

        # Logs and probes
        self._logs_jobs = False
        self._is_watched = False
        self._ends: Counter[str] = Counter()
        self._outage: str | None = CONNECTING  # according to the last request
        self._had_outage = threading.Event()  # since the last check of the schedules
        self._next_warning = 0.0

        # Stopping
        self._stopping = threading.Event()
        self._ended = threading.Event()
        self._stop_deadline = math.inf
        self._is_signalled = False
        self._helper_number = 0  # 0 if it is no helper
        self._interrupted = 0  # the jobs that were still running at the deadline
        self._error: BaseException | None = None

    def _dispatch(self) -> None:
        """Starts waiting jobs. The caller has the lock."""
        raise NotImplementedError

    def _watch(self, now: float) -> None:
        """Enforces the time limits. The caller has the lock."""

    def _beat(self) -> None:
        """Reports that the worker is alive."""

    def _policy_of(self, job: Job) -> Policy:
        return job._policy

    def _must_run_alone(self, job: Job) -> bool:
        """Decides about a job whose last worker died."""
        if self._isolation.count < max(ALONE_JOBS, 2 * self._concurrency):
            return True
        return job.attempt >= min(self._source.attempts[job.queue] or 3, SPARE_ATTEMPTS + 1)

    def stop(self) -> None:
        """Starts no more jobs. It does not wait, so a handler may call it."""
        with self._lock:
            if not self._stopping.is_set():
                log.info("Stopping after the running jobs")
            self._stop_deadline = min(self._stop_deadline, time.monotonic() + self._stop_seconds)
            self._stopping.set()
            self._has_room.notify_all()
            self._advance()

    @contextlib.contextmanager
    def _signals(self, second: Callable[..., None] | None = None, *others: signal.Signals) -> Iterator[None]:
        """In the main thread, a signal stops all workers of the process, and the block ends when they have ended."""

        def restore(replacement: Callable[..., None] | None = None) -> None:
            for number, handler in previous.items():
                signal.signal(number, replacement or handler or signal.SIG_DFL)

        count = itertools.count()

        def on_signal(number: int, _: object) -> None:
            if next(count):  # a second signal has interrupted the handler of the first
                restore(second)
                return signal.raise_signal(number)
            Workers.signal_time = time.monotonic()
            Workers.signals = Signals.RECEIVED
            restore(second)
            for worker in {self, *Workers.running.copy()}:
                worker._is_signalled = True
                if not worker._helper_number:
                    worker._spawn(worker.stop)  # this thread may be inside the lock

        if threading.current_thread() is not threading.main_thread():
            yield
            return
        previous = {number: signal.getsignal(number) for number in (signal.SIGTERM, signal.SIGINT, *others)}
        if Workers.signals is Signals.UNHANDLED:
            Workers.signals = Signals.AWAITED
        for number in previous:
            handle(number, on_signal)
        try:
            yield
            while Workers.signals is Signals.RECEIVED and (running := Workers.running.copy()):
                if all(worker._helper_number for worker in running):
                    max(running, key=lambda worker: worker._helper_number).stop()
                time.sleep(0.01)
        finally:
            restore()
            Workers.signals = Signals.UNHANDLED

    @contextlib.contextmanager
    def _registered(self) -> Iterator[None]:
        Workers.running.add(self)
        try:
            if Workers.signals is Signals.RECEIVED and not self._helper_number:
                self.stop()
            yield
        finally:
            Workers.running.discard(self)

    def _fail(self, error: BaseException) -> None:
        if not self._error:
            self._error = error
            log.error("The worker stops: %s", error)
        self.stop()

    def _spawn(self, function: Callable[..., None], *arguments: object) -> threading.Thread:
        def guarded() -> None:
            try:
                function(*arguments)
            except BaseException as error:
                self._fail(error)

        thread = threading.Thread(target=guarded, name=f"drmq-{function.__name__}", daemon=True)
        thread.start()
        return thread

    def _hold_leases(self, stall_seconds: float) -> None:
        """Returns when the worker has stopped, and all outcomes are reported."""
        gateway = self._source.gateway
        headers = {"Drmq-Report-Pause": "1", "Drmq-Confirm-From": str(self._source.task_attempts or 2**32 - 1)}
        headers["Drmq-Reader"] = "worker"
        if self._source.task_attempts:
            headers["Drmq-Tasks"] = "1"
        polls = Gateway(gateway.url, gateway.token, gateway.ca, headers | {"Drmq-Job-Details": "1"})
        self._keeper = Keeper(gateway, self._board, self._lease_ms, stall_seconds)
        self._is_receiving = True
        if self._schedules:
            self._spawn(self._schedules.maintain, self._source, self._stopping, self._had_outage)
        self._board.cells[HEARTBEAT] = now_ms()
        receive = self._receive_with_letters if self._source.callbacks else self._receive
        receivers = [self._spawn(receive, polls, queue) for queue in self._source.attempts]
        reporter = self._spawn(self._report)
        self._spawn(self._keep_leases)
        self._spawn(self._check_settings)
        while reporter.is_alive():
            if not self._stopping.is_set():
                self._stopping.wait(0.1)
                if self._helper_number and self._is_signalled:  # later failures are its handler's own
                    self._is_signalled = time.monotonic() < Workers.signal_time + BLAME_SECONDS
            elif receiver := next((thread for thread in receivers if thread.is_alive()), None):
                polls.end_polls()
                receiver.join(0.05)
            else:
                with self._lock:
                    self._is_receiving = False
                    self._has_outcomes.notify()
                reporter.join(0.1)
            if self._is_stalled():
                self._stall_end = time.monotonic()
            self._board.cells[HEARTBEAT] = now_ms()
            with self._lock:
                self._watch(time.monotonic())
                wait = self._signal_wait
                while wait.failures and (self._is_signalled or time.monotonic() > wait.end):
                    self._settle(*wait.failures.popleft())
                self._advance()
                self._beat()
        self._keeper.close()

    def _check_settings(self) -> None:
        """Warns once of each stored setting that differs from the code. The worker may lack the right to see them."""
        path = f"/consumer-groups/{quote(self._source.group, safe='')}/settings"
        known = list[str]()
        while True:
            try:
                settings = self._source.gateway.once("GET", path)
                before = known
                known = list(differences(self._source, settings))
                for text in known:
                    if text not in before:
                        log.warning("%s", text)
            except GatewayError as error:
                if error.status == 403:
                    return
            if self._stopping.wait(SETTINGS_SECONDS):
                return

    def _is_stalled(self) -> bool:
        return now_ms() - self._board.cells[HEARTBEAT] > self._lease_ms / 3

    def _path(self, queue: str) -> str:
        return f"/consumer-groups/{quote(self._source.group, safe='')}/topics/{quote(queue, safe='')}"

    def _warn(self, action: str, error: GatewayError) -> None:
        if error.retriable and error.status != 429:
            self._outage = f"The gateway returns status {error.status}" if error.status else "No gateway responds"
            self._had_outage.set()
        if time.monotonic() >= self._next_warning:
            self._next_warning = time.monotonic() + 10
            log.warning("Cannot %s jobs, and will try again: %s", action, error)

    # Receiving

    def _room(self) -> int:
        """The number of jobs to request. It is 0 until that is worth a request, and while reports lag."""
        room = self._concurrency + self._ahead - self._running - len(self._waiting) - self._requested
        unreported = len(self._held) - self._running - len(self._waiting)
        is_lagging = unreported > self._concurrency + self._ahead
        is_worthwhile = room > min(self._ahead // 2, LEASES_MAX - 1)
        if is_lagging or not is_worthwhile or self._isolation.job:
            return 0
        return min(room, LEASES_MAX)

    def _room_in(self, queue: str) -> int:
        """Keeps fetching ahead from undoing a limit.

        Jobs that collect behind a slow one would start together, whatever their rate. A waiting job also takes up its
        queue's concurrency, which an idle worker could use.
        """
        if self._waiting and time.monotonic() > self._waiting[0]._since + 2 * self._ahead_seconds:
            return 0
        if (room := self._room()) and queue in self._limited:
            return max(0, min(room, self._concurrency - sum(job.queue == queue for job in self._held)))
        return room

    def _is_distant(self) -> bool:
        """Whether the jobs of a round trip need several requests. These can overtake each other."""
        return self._ahead > LEASES_MAX and self._ahead_seconds > AHEAD_SECONDS

    def _spawn_beside(self, others: deque[threading.Thread], function: Callable[..., None], *arguments: object) -> None:
        if len(others) == REQUESTS_MAX:
            others.popleft().join()
        others.append(self._spawn(function, *arguments))

    def _await_room(self, queue: str) -> int:
        with self._lock:
            while True:
                room = self._has_room.wait_for(lambda: self._stopping.is_set() or self._room_in(queue))
                if self._stopping.is_set():
                    return 0
                if self._preferred_queue in (None, queue):
                    return room
                if not self._has_room.wait_for(lambda: self._room() == 0, 0.25):
                    self._preferred_queue = None

    def _receive_with_letters(self, polls: Gateway, queue: str) -> None:
        source = self._source
        assert source.callbacks
        reader = LetterReader(source.gateway, source.group, queue, source.callbacks, self._stopping, self._warn)
        reader.begin(lambda: setattr(self, "_outage", None))
        thread = self._spawn(reader.run, polls, self._identity())
        self._receive(polls, queue)
        thread.join()

    def _identity(self) -> dict[str, Any]:
        return {"lease_ms": self._lease_ms, "consumer_id": f"{socket.gethostname()[:64]}:{os.getpid()}"}

    def _receive(self, polls: Gateway, queue: str) -> None:
        failures = 0
        most = LEASES_MAX
        has_backlog = False
        path = f"{self._path(queue)}/receive"
        notices: dict[str, str | None] = {}
        further: deque[threading.Thread] = deque()
        limits = self._source.limits.get(queue, {})
        kind = TaskJob if self._source.task_attempts else Job
        request = self._identity() | {"max_attempts": self._source.attempts[queue], "wait_for_topic": True, **limits}
        # The empty field is a version check: a gateway that is too old to report attempts rejects it, and does so
        # before it leases any job.
        request["runs"] = []

        def receive_once(count: int, wait_ms: float) -> None:
            nonlocal failures, most, has_backlog
            begin = time.monotonic()
            body = encode(request | {"max_messages": count, "wait_ms": wait_ms})
            try:
                reply = polls.once("POST", path, body, timeout=POLL_SECONDS + RESPONSE_SECONDS)
            except GatewayError as error:
                has_backlog = False
                if self._stopping.is_set():
                    return
                if not error.retriable:
                    raise
                self._warn("receive", error)
                self._stopping.wait(backoff(failures))
                failures += 1
                return
            failures = 0
            messages = reply["messages"]
            self._outage = None
            if messages and reply.get("limited"):
                self._limited.add(queue)
            elif messages:
                self._limited.discard(queue)
            has_backlog = len(messages) == count > 1
            if has_backlog:  # a full response did not wait for jobs, so it measures a round trip
                self._ahead_seconds = min(max(AHEAD_SECONDS, 2 * (time.monotonic() - begin)), WAITING_SECONDS / 2)
            self._log_notices(queue, notices, reply.get("paused"), reply.get("warning"))
            if messages:
                has_crashed = self._accept([kind(queue, message) for message in messages], begin)
                # After a job of a crashed worker, the next ones probably come from that worker too. They are received
                # one at a time, because each may have to run alone.
                most = 1 if has_crashed else LEASES_MAX
            elif reply.get("paused"):
                self._stopping.wait(0.25)

        def receive_further(count: int) -> None:
            try:
                receive_once(count, 0)
            finally:
                with self._lock:
                    self._requested -= count
                    self._has_room.notify_all()

        try:
            while room := self._await_room(queue):
                if has_backlog and most > 1 and self._is_distant():
                    with self._lock:
                        self._requested += room
                    self._spawn_beside(further, receive_further, room)
                else:  # a long poll would not show that the worker is ready
                    receive_once(min(room, most), 0 if self._outage and self._is_watched else POLL_SECONDS * 1000)
        finally:
            for thread in further:
                thread.join()

    def _log_notices(self, queue: str, last: dict[str, str | None], paused: str | None, warning: str | None) -> None:
        if paused != last.get("paused"):
            log.warning("Queue %s is %s", queue, f"paused: {paused}" if paused else "no longer paused")
        if warning and warning != last.get("warning"):
            log.warning("Queue %s: %s", queue, warning)
        last.update(paused=paused, warning=warning)

    def _accept(self, jobs: list[Job], begin: float) -> bool:
        """Returns whether one of the jobs must run alone."""
        now = time.monotonic()
        lease = self._lease_ms / 1000
        queue = jobs[0].queue
        path = self._path(queue)
        extended_until = functools.partial(self._extended_until, now)
        self._confirm_spare(queue, jobs)
        self._keeper.send({job._serial: (path, job._message["lease"], "confirm" in job._message) for job in jobs})
        for job in jobs:
            job._since = now
            job._deadline = now + lease
            job._extended_until = extended_until
        # If a handler held the GIL, the response may have waited for longer than the lease.
        if (self._is_stalled() or self._stall_end > begin) and not self._extend(queue, jobs):
            for job in jobs:
                job._deadline = 0
        suspects = [job for job in jobs if job._message.get("crashed")]
        with self._lock:
            if suspects:
                self._isolation.note_crash(now)
            crashed = next(filter(self._must_run_alone, suspects), None)
            self._held.update(jobs)
            if self._preferred_queue == queue:
                self._preferred_queue = None
            if crashed and not self._isolation.job:
                self._isolation.begin(crashed)
                jobs.remove(crashed)
            self._waiting.extend(jobs)
            self._advance()
        return bool(crashed)

    def _has_spare_attempt(self, job: Job) -> bool:
        match = PLAIN_TASK.match(job._message.get("value") or "")
        attempts = self._source.attempts_by_task
        return job.attempt < attempts.get(match[1] if match else job.task, attempts.get(None, 0))

    def _confirm_spare(self, queue: str, jobs: list[Job]) -> None:
        """Confirms in one request the start of those jobs that have attempts left after this one.

        The broker asks for a confirmation from a single attempt number on, the lowest limit of any task. It therefore
        also asks for jobs of tasks with more attempts. Those can be confirmed early, so that they need no request of
        their own when they start. If this request fails, each job is confirmed at its start. So is each job from a
        gateway of DRMQ 0.10.0, which does not say whether an attempt is the group's last.
        """
        spare = [job for job in jobs if job._message.get("last_attempt") is False and self._has_spare_attempt(job)]
        if not spare or self._stopping.is_set():
            return
        with contextlib.suppress(GatewayError):
            stale = self._post(queue, Outcome("start"), spare, self._brief_seconds())
            for job in set(spare).difference(stale):
                del job._message["confirm"]

    def _brief_seconds(self) -> float:
        """The time limit of a request that must leave time to extend the leases."""
        return min(RESPONSE_SECONDS, max(1, self._lease_ms / 3000))

    def _extended_until(self, received: float) -> float:
        """The end of a lease that the keeper has extended."""
        until = self._board.cells[EXTENDED_UNTIL] / 1000
        return until if until - self._lease_ms / 1000 > received else 0

    # Running

    def _advance(self) -> None:
        alone = self._isolation.job
        is_stopping = self._stopping.is_set()
        if alone or is_stopping:
            for job in [job for job in self._waiting if is_stopping or job is not alone]:
                self._settle(job, RELEASE)
            self._waiting = deque(job for job in self._waiting if not is_stopping and job is alone)
        if alone and self._isolation.stage is Stage.DRAINING:
            if is_stopping:
                self._isolation.stage = Stage.DISPATCHED
                self._settle(alone, RELEASE)
            elif len(self._held) == 1 or time.monotonic() > alone._since + ALONE_SECONDS:
                log.warning("Job %s runs alone, because its last worker died or lost its lease", alone)
                self._isolation.stage = Stage.DISPATCHED
                alone._since = time.monotonic()
                self._isolation.count += 1
                self._waiting.append(alone)
        self._dispatch()

    def _confirm_start(self, job: Job) -> bool:
        """Returns whether the job may run. It blocks if the broker must know of the start, as in a last attempt."""
        failures = 0
        while job._message.get("confirm"):
            self._ahead = 0  # fetching ahead gains nothing while each job waits for a commit
            try:
                return not self._post(job.queue, Outcome("start"), [job]) and not job._is_finished
            except GatewayError as error:
                self._warn("start", error)
                is_stopping = self._stopping.wait(backoff(failures) if error.retriable else 1)
                if is_stopping or job.lost or not error.retriable:
                    return False
                failures += 1
        return True

    def _ran(self, count: int, seconds: float) -> None:
        """Records that `count` jobs ran, one after the other. The caller has the lock."""
        weight = min(1, count / 16) if self._job_seconds else 1
        self._job_seconds += (max(seconds / count, 1e-9) - self._job_seconds) * weight
        fitting = int(self._concurrency * self._ahead_seconds / self._job_seconds)
        # The doubled window leaves room for a pace that still rises.
        finishing = int(self._pace.record(count, seconds, time.monotonic(), 2 * self._ahead_seconds))
        self._ahead = min(self._prefetch, self._ahead + 3 * count, fitting, finishing)

    def _is_overdue(self, job: Job, now: float) -> bool:
        seconds = now - job._since
        limit_ms = self._policy_of(job).timeout_ms
        if seconds > SLOW_SECONDS and not job._is_logged:
            job._is_logged = True
            log.warning("Job %s has been running for %d s", job, seconds)
        return limit_ms is not None and seconds * 1000 > limit_ms

    def _timed_out(self, job: Job) -> Outcome:
        return job._failure(TimeoutError(f"The job ran for longer than {(job._policy.timeout_ms or 0) / 1000:g} s"))

    def _interrupt(self, job: Job) -> Outcome:
        log.error("Job %s was interrupted because the worker must stop. It will run again", job)
        self._interrupted += 1
        return RELEASE

    # Reporting

    def _settle(self, job: Job, outcome: Outcome) -> None:
        if job._is_cancelled and outcome.route != "ack":
            # The broker ends a cancelled job after either report, but records a nack as an attempt. Only a job that has
            # really run is therefore reported with a nack.
            outcome = CANCELLED if job._began and not outcome.is_declined else RELEASE
        elif outcome.is_excusable and self._is_signalled:
            log.warning("Job %s keeps its attempt and will run again, because a signal has stopped its programs", job)
            outcome = RELEASE
        elif outcome.is_excusable:
            if self._signal_wait.hold(job, outcome):
                return
            outcome = outcome._replace(is_excusable=False)
        if outcome.reason:
            job._reason = outcome.reason
            outcome = outcome._replace(reason="", has_reasons=True)
        if (key := (job.queue, outcome)) not in self._outcomes:
            self._outcomes[key] = deque()
            self._has_outcomes.notify()
        self._outcomes[key].append(job)

    def _post(self, queue: str, outcome: Outcome, jobs: list[Job], timeout: float = RESPONSE_SECONDS) -> list[Job]:
        """Returns the jobs whose leases had ended, and marks those that are cancelled."""
        body = f'{{"leases":{encode([job._message["lease"] for job in jobs])}{outcome.fields}'
        if outcome.has_results or (outcome.has_follow_ups and any(job._result for job in jobs)):
            body += f',"results":[{",".join(job._result or "null" for job in jobs)}]'
        if outcome.has_follow_ups:
            body += f',"follow_ups":[{",".join(job._follow_up for job in jobs)}]'
        if outcome.has_reasons:
            reasons = [job._reason for job in jobs]
            body += f',"reasons":[{",".join(reasons)}]' if len(set(reasons)) > 1 else f',"reason":{reasons[0]}'
        path = f"{self._path(queue)}/{outcome.route}"
        headers = {"Drmq-Decline": "1"} if outcome.is_declined else {}
        if outcome.is_exhausted:
            headers["Drmq-Last-Attempt"] = "1"
        if outcome.route == "nack" and self._source.task_attempts:  # one task's failures must not pause the others
            headers["Drmq-No-Breaker"] = "1"
        runs = runs_field(jobs, jobs[0]._is_task) if outcome.end() else ""
        reply = self._post_body(path, body, runs, timeout, headers)
        self._outage = None
        if outcome.route == "nack" and "warning" in reply:
            log.warning("%s", reply["warning"])
        stale = set(reply.get("stale", ()))
        cancelled = set(reply.get("cancelled", ()))
        for job in jobs if cancelled else ():
            if job._message["lease"] in cancelled and not job._is_cancelled:
                log.info("Job %s was cancelled", job)
                job._is_cancelled = True
                job._stop_time = min(job._stop_time, time.monotonic())
        return [job for job in jobs if job._message["lease"] in stale] if stale else []

    def _post_body(self, path: str, body: str, runs: str, timeout: float, headers: dict[str, str]) -> dict[str, Any]:
        try:
            return self._source.gateway.once("POST", path, body + runs + "}", timeout=timeout, headers=headers)
        except GatewayError as error:
            if "stale" in error.problem:
                return error.problem
            if not runs or error.status != 413:
                raise
            reply = self._post_body(path, body, "", timeout, headers)
            if not self._has_lost_runs:
                self._has_lost_runs = True
                log.warning("The history lacks the tasks and times of some jobs: %s", error)
            return reply

    def _count(self, end: str, jobs: list[Job]) -> None:
        with self._lock:
            self._ends[end] += len(jobs)
        for job in jobs if self._logs_jobs else ():
            log.info("Job %s %s%s", job, end, f" after {job._ended - job._began:.3f} s" if job._began else "")

    def _next_report(self) -> tuple[str, Outcome, list[Job]] | None:
        with self._lock:
            self._has_outcomes.wait_for(lambda: self._outcomes or not (self._is_receiving or self._held))
            if not self._outcomes:
                return None
            queue, outcome = key = next(iter(self._outcomes))
            rest = self._outcomes.pop(key)
            size = 0
            jobs: list[Job] = []
            while rest and len(jobs) < (1 if outcome.is_single else LEASES_MAX):
                size += len(rest[0]._result) + len(rest[0]._follow_up) + len(rest[0]._reason)
                if jobs and size > REPORT_SIZE_MAX:
                    break
                jobs.append(rest.popleft())
            if rest:
                self._outcomes[key] = rest
            return queue, outcome, jobs

    def _report(self) -> None:
        further: deque[threading.Thread] = deque()
        while report := self._next_report():
            _, outcome, jobs = report
            may_overlap = len(jobs) == LEASES_MAX and not outcome.has_follow_ups  # follow-up jobs must stay in order
            if may_overlap and self._is_distant() and not self._report_failures:
                self._spawn_beside(further, self._deliver, *report)
            else:
                self._deliver(*report)

    def _deliver(self, queue: str, outcome: Outcome, jobs: list[Job]) -> None:
        again = None
        try:
            stale = self._post(queue, outcome, jobs)
            if stale and outcome != RELEASE:
                log.warning("The leases of these jobs ended too early: %s", ", ".join(map(str, stale)))
            if end := outcome.end():
                self._count(end, [job for job in jobs if job not in stale] if stale else jobs)
            self._report_failures = 0
            self._give_up = 0.0
        except GatewayError as error:
            if self._stopping.is_set():
                self._give_up = self._give_up or time.monotonic() + min(30, self._lease_ms / 1000)
                self._give_up = min(self._give_up, self._stop_deadline + LAST_REPORT_SECONDS)
            if error.retriable and not 0 < self._give_up < time.monotonic():
                self._warn(outcome.route, error)
                time.sleep(backoff(self._report_failures))
                again = outcome
                self._report_failures = self._report_failures + 1
            elif (outcome.has_results or outcome.has_follow_ups) and not error.retriable:
                again = outcome._replace(is_single=True) if len(jobs) > 1 else self._unstored(jobs[0], error)
            elif outcome.has_reasons and not error.retriable:
                return self._split_by_reason(outcome, jobs)
            else:
                log.error("Cannot %s %d jobs, so they will run again: %s", outcome.route, len(jobs), error)
                self._fail(error)
        if not again:
            self._keeper.send([job._serial for job in jobs])
        with self._lock:
            if again:
                for job in jobs:
                    self._settle(job, again)
                if again.has_follow_ups:  # these go before the jobs that have ended meanwhile
                    self._outcomes[queue, again].rotate(len(jobs))
                return
            self._held.difference_update(jobs)
            if self._isolation.job not in self._held:
                self._isolation.end()
            self._advance()
            self._has_room.notify_all()
            self._has_outcomes.notify()

    def _split_by_reason(self, outcome: Outcome, jobs: list[Job]) -> None:
        """Queues the jobs of a rejected report again, with one request for each distinct reason.

        A gateway of DRMQ 0.10.0 accepts only one reason in a request, and any gateway may reject a large request.
        """
        with self._lock:
            for job in jobs:
                fields, job._reason = f'{outcome.fields},"reason":{job._reason}', ""
                self._settle(job, outcome._replace(fields=fields, has_reasons=False))

    def _unstored(self, job: Job, error: GatewayError) -> Outcome:
        job._policy = self._policy_of(job)
        what = "the jobs that it enqueued" if job._follow_up else "its result"
        return job._failure(GatewayError(f"Cannot store {what}: {error}", error.status, error.problem))

    def _extend(self, queue: str, jobs: list[Job]) -> bool:
        now = time.monotonic()
        lease = self._lease_ms / 1000
        fields = f',"lease_ms":{self._lease_ms}'
        progress = [job._progress for job in jobs]
        if any(progress):
            fields += f',"progress":[{",".join(text or "null" for text in progress)}]'
        try:
            stale = set(self._post(queue, Outcome("extend", fields), jobs, self._brief_seconds()))
        except GatewayError as error:
            self._warn("extend", error)
            return False
        for job, text in zip(jobs, progress, strict=True):
            job._deadline = 0 if job in stale else now + lease
            job._sent_progress = text
        return True

    def _keep_leases(self) -> None:
        lease = self._lease_ms / 1000
        next_progress = 0.0
        while not self._ended.wait(tick_seconds(self._lease_ms)):
            now = time.monotonic()
            if with_progress := now >= next_progress:
                next_progress = now + PROGRESS_SECONDS
            due: dict[str, list[Job]] = {}
            with self._lock:
                while self._waiting and now > self._waiting[0]._since + WAITING_SECONDS:
                    self._ahead = 0
                    self._preferred_queue = self._waiting[0].queue
                    self._settle(self._waiting.popleft(), RELEASE)
                for job in self._held:
                    is_news = with_progress and job._progress != job._sent_progress
                    if job._deadline and (is_news or job._deadline < now + lease - min(lease / 3, EXTEND_SECONDS)):
                        due.setdefault(job.queue, []).append(job)
            for queue, jobs in due.items():
                for i in range(0, len(jobs), LEASES_MAX):
                    if not self._extend(queue, jobs[i:][:LEASES_MAX]):
                        break
