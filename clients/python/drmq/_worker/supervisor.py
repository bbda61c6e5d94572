# SPDX-License-Identifier: Apache-2.0
"""The parent process of drmq-tasks. It holds the leases, and never loads the app. One thread serves each child."""

import contextlib
import enum
import functools
import math
import mmap
import os
import select
import signal
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from collections.abc import Callable
from multiprocessing.connection import Connection
from typing import Any, NamedTuple

from .._base.errors import Error
from .._base.gateway import Gateway
from .._base.log import log
from .._base.values import Duration
from .._jobs.job import ACK, RELEASE, Job, Outcome, Policy
from .family import has_programs, kill_family, reap_orphans, spawn
from .health import LOADING, STOPPING, Health
from .isolation import SPARE_ATTEMPTS
from .keeper import LOST, PID, RUNNING, STOP, Board, shared_file
from .leases import AHEAD_SECONDS, LeaseHolder
from .source import Source

LIST_SECONDS = 0.01  # a child gets the jobs for this much time at once, and starts none of them after AHEAD_SECONDS
LIST_MAX = 4000
LOAD_SECONDS = 300.0
LOAD_TRIES = 3  # for a child that replaces another
IDLE_SECONDS = 60.0  # how long a process may be unresponsive outside of a job
EXIT_SECONDS = 5.0  # for a child's exit handlers
GRACE_SECONDS = 5.0  # for a job that is asked to stop


class WorkerDied(Error):
    """The process that ran a job has ended."""

    __module__ = "drmq._supervisor"

    def __init__(self, how: str, child: Child) -> None:
        super().__init__(f"The job's process {how}")
        self.returncode = child.process.returncode  # for is_from_stop


class Child:
    """A new interpreter rather than a fork, so that it shares no connections, locks or threads with another process."""

    def __init__(self, board: Board, index: int) -> None:
        self.index = index
        self.slot = board.slots[index]
        self.jobs_done = 0
        self.slot[RUNNING] = 0
        (ours, theirs) = socket.socketpair()
        times_fd = shared_file(LIST_MAX + 1)
        self.times = memoryview(mmap.mmap(times_fd, 0)).cast("d")
        program = f"import sys; sys.path[:] = {[os.getcwd(), *sys.path]!r}\n"
        program += f"from drmq._child import main; main({theirs.fileno()}, {board.fd}, {index}, {times_fd})"
        with ours, theirs, open(times_fd, "rb"):
            self.process = spawn(
                [sys.executable, "-c", program],
                stdin=subprocess.DEVNULL,
                pass_fds=[theirs.fileno(), board.fd, times_fd],
            )
            self.connection = Connection(ours.detach())
        self.slot[PID] = self.process.pid
        self._poll = select.poll()
        self._poll.register(self.connection, select.POLLIN)
        self._is_open = True
        self._send_lock = threading.Lock()

    def send(self, message: object) -> None:
        with self._send_lock, contextlib.suppress(OSError):
            self.connection.send(message)

    def receive(self, seconds: float) -> Any:
        try:
            if self._is_open and self._poll.poll(seconds * 1000):
                return self.connection.recv()
        except EOFError, OSError:
            self._is_open = False
        return None

    def is_alive(self) -> bool:
        return self._is_open and self.process.poll() is None

    def kill(self, grace_seconds: float = 0) -> str:
        """Also kills the processes that it has left behind. Returns how it ended."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(grace_seconds)
        if self.slot[PID]:
            kill_family(self.process.pid)
        self.slot[PID] = 0
        status = self.process.wait()
        return f"exited with status {status}" if status >= 0 else f"got signal {-status} ({signal.strsignal(-status)})"

    def close(self, grace_seconds: float) -> None:
        with self._send_lock:
            self.connection.close()
        self.kill(grace_seconds)


class Ending(enum.Enum):
    """How a child's work on a list has ended."""

    REPORTED = enum.auto()
    OVERDUE = enum.auto()  # a time limit has passed, so the child is killed
    DIED = enum.auto()


class ListReport(NamedTuple):
    is_large: bool  # the child uses more than --max-memory
    seconds: float


class JobList:
    """The jobs that a child gets at once, and what it has reported about them."""

    def __init__(self, child: Child, jobs: deque[Job]) -> None:
        self.child = child
        self.unsettled = jobs
        self.by_serial = {job._serial: job for job in jobs}
        self.outcomes: dict[Job, Outcome] = {}  # those that are more than a plain acknowledgement
        self.report: ListReport | None = None  # the child's last message
        self.begin = time.monotonic()
        self.deadline = self.begin + AHEAD_SECONDS  # for the start of any job but the first
        self.done = 0

    def send(self) -> None:
        self.child.slot[RUNNING] = 0
        self.child.send((self.deadline, [(job._serial, job.queue, job._message) for job in self.unsettled]))

    def read(self, seconds: float) -> Any:
        """Records the child's next message and returns it, if one arrives in time."""
        message = self.child.receive(seconds)
        match message:
            case ("end", is_large, own_seconds):
                self.report = ListReport(is_large, own_seconds)
            case ("progress", serial, progress) if job := self.by_serial.get(serial):
                job._progress = progress
            case ("outcome", serial, outcome, result, follow_up) if job := self.by_serial.get(serial):
                self.outcomes[job] = outcome
                job._result = result
                job._follow_up = follow_up
        return message

    def read_outcomes(self, is_over: bool) -> None:
        """Reads at least the messages about the jobs that have finished."""
        while not self.report and (message := self.read(0)):
            if not is_over and message[:2] == ("progress", self.child.slot[RUNNING]):
                break  # the outcomes of the earlier jobs came before it

    def take_finished(self) -> Job:
        job = self.unsettled.popleft()
        job._began = self.child.times[self.done]
        job._ended = self.child.times[self.done + 1]
        self.done += 1
        self.child.jobs_done += 1
        return job


class Supervisor(LeaseHolder):
    _spare_slots = 0  # of each child, for jobs that wait in it

    def __init__(
        self,
        target: str,
        queues: list[str],
        processes: int,
        max_jobs: int,
        max_memory: int,
        lease: Duration,
        prefetch: int,
        stop_timeout: Duration,
        concurrency: int,
    ) -> None:
        super().__init__(processes * concurrency, lease, prefetch, stop_timeout)
        self._settings = (target, queues, max_memory, concurrency)
        self._max_jobs = max_jobs or sys.maxsize
        self._processes = processes
        self._slots_per_child = concurrency + self._spare_slots
        self._board = Board.create(processes * self._slots_per_child)
        self._has_jobs = threading.Condition(self._lock)
        self._policies: dict[str, Policy] = {}
        self._is_loaded = False
        self._has_outbox = False
        self._outbox_problem = LOADING

    def run(self, health: Health, logs_jobs: bool, supervise_forwarder: Callable[..., None]) -> int:
        """Returns the exit status. `supervise_forwarder` runs in a thread if the app has an outbox."""
        self._health = health
        self._is_watched = health.is_watched
        self._logs_jobs = logs_jobs

        def hurry(*_: object) -> None:
            self._stop_seconds = 0
            self._stop_deadline = min(self._stop_deadline, time.monotonic())

        if os.getpid() == 1:
            self._spawn(reap_orphans)
        hangup = [] if signal.getsignal(signal.SIGHUP) == signal.SIG_IGN else [signal.SIGHUP]  # nohup ignores it
        with self._signals(hurry, *hangup):
            threads = [self._spawn(self._serve, n * self._slots_per_child) for n in range(self._processes)]
            while not self._is_loaded and not self._stopping.wait(0.01):
                self._beat()
            if self._is_loaded:
                log.info("Serving the queues %s; processes: %d", ", ".join(self._source.attempts), self._processes)
                if self._has_outbox:
                    report = functools.partial(setattr, self, "_outbox_problem")
                    threads.append(self._spawn(supervise_forwarder, self._settings[0], self._stopping, report))
                self._hold_leases(IDLE_SECONDS)
            self._ended.set()
            for thread in threads:
                self._beat()
                thread.join()
        if self._error:
            return 1
        return 3 if self._interrupted else 0

    def _count_running(self) -> int:
        return sum(slot[RUNNING] > 0 for slot in self._board.slots if slot[PID])

    def _beat(self) -> None:
        problem = self._outage if self._is_loaded else LOADING
        if self._stopping.is_set():
            problem = STOPPING
        if not problem and self._has_outbox and self._outbox_problem:
            problem = f"The outbox is not forwarded: {self._outbox_problem}"
        counts = f"{self._count_running()} running, {self._ends['succeeded']} succeeded, {self._ends['failed']} failed"
        self._health.beat(problem, counts)

    def _dispatch(self) -> None:
        if self._waiting or self._stopping.is_set():
            self._has_jobs.notify_all()

    def _policy_of(self, job: Job) -> Policy:
        if job._policy.attempts is None:
            job._policy = self._policies.get(job.task or "", self._default_policy)
        return job._policy

    def _must_run_alone(self, job: Job) -> bool:
        """A job rarely ends more than its own child, so it is isolated only before its attempts run out."""
        attempts = self._policy_of(job).attempts or 0
        return min(attempts, SPARE_ATTEMPTS + 1) <= job.attempt <= attempts

    def _serve(self, index: int) -> None:
        failures = 0
        most = 1
        while not self._stopping.is_set():
            child = Child(self._board, index)
            grace_seconds = 0.0
            try:
                problem = self._load(child)
                # The short wait keeps a child that a stop signal has ended from counting as a failure to load.
                if problem and not self._stopping.wait(0.1):
                    failures += 1
                    if failures == most:
                        raise Error(f"Cannot load {self._settings[0]}: {problem}")
                    log.error("Cannot load %s, and will try again: %s", self._settings[0], problem)
                    self._stopping.wait(failures)
                elif not self._stopping.is_set():
                    failures = 0
                    most = LOAD_TRIES
                    grace_seconds = EXIT_SECONDS
                    self._work(child)
            finally:
                child.close(max(0, min(grace_seconds, self._stop_deadline - time.monotonic())))

    def _work(self, child: Child) -> None:
        while (jobs := self._take(child)) and self._run(child, jobs):
            pass

    def _load(self, child: Child) -> str | None:
        """Waits until the child has loaded the app. Returns the problem, if there is one."""
        child.send(self._settings)
        deadline = time.monotonic() + LOAD_SECONDS
        while not (message := child.receive(0.1)):
            if self._stopping.is_set():
                return None
            if not child.is_alive() and not (message := child.receive(0)):
                return f"the process {child.kill(1)}"
            if message:
                break
            if time.monotonic() > deadline:
                return f"the import took longer than {LOAD_SECONDS:g} s"
        if message[0] == "error":
            return str(message[1])
        self._schedules = message[1]
        gateway, *source, task_attempts, callbacks, policies, self._default_policy, self._has_outbox = message[2:]
        with self._lock:
            self._policies = self._policies | policies
            if not self._is_loaded:
                self._source = Source._make([Gateway(*gateway), *source, task_attempts, callbacks])
                self._is_loaded = True
        return None

    def _take(self, child: Child) -> deque[Job]:
        """Returns no jobs if the child must end."""
        jobs: deque[Job] = deque()
        with self._lock:
            while not jobs and not self._stopping.is_set() and child.jobs_done < self._max_jobs:
                if not child.is_alive():
                    log.warning("An idle process %s, and is replaced", child.kill())
                    break
                if not self._waiting:
                    self._has_jobs.wait(1)
                    continue
                fitting = int(LIST_SECONDS / self._job_seconds) if self._job_seconds else 1
                share = math.ceil(len(self._waiting) / self._concurrency)
                for _ in range(max(1, min(fitting, share, LIST_MAX, self._max_jobs - child.jobs_done))):
                    if jobs and self._waiting[0]._message.get("confirm"):  # only the first of a list starts at once
                        break
                    job = self._waiting.popleft()
                    if job.lost or job._is_cancelled:
                        self._settle(job, RELEASE)
                    else:
                        jobs.append(job)
                        if job._message.get("confirm"):
                            break
            self._running += len(jobs)
        return jobs

    def _run(self, child: Child, jobs: deque[Job]) -> bool:
        """Has the child run the jobs. Returns whether it can run more."""
        if not self._confirm_start(jobs[0]):
            with self._lock:
                self._running -= 1
                self._settle(jobs[0], RELEASE)
            return True
        job_list = JobList(child, jobs)
        job_list.send()
        ending = self._follow(job_list)
        how = ""
        if ending is not Ending.REPORTED:
            how = child.kill(1 if ending is Ending.DIED else 0)
        elif any(map(Outcome.may_leave_programs, job_list.outcomes.values())) and has_programs(child.process.pid):
            child.kill()  # no job is running in it

        if job := self._collect(job_list, is_over=True):
            outcome = self._unfinished(job_list, job, ending, how)
        elif how and not self._stopping.is_set():
            log.warning("A process %s between two jobs, and is replaced", how)
        report = job_list.report
        with self._lock:
            if job:
                self._running -= 1
                self._settle(job, outcome)
            # The child's own time leaves out the switch of processes, which would keep lists short on a busy machine.
            seconds = report.seconds if report else time.monotonic() - job_list.begin
            self._ran(max(1, job_list.done), seconds)
            self._has_room.notify_all()
        if report and report.is_large:
            log.info("Process %d uses more than --max-memory, and is replaced", child.process.pid)
            return False
        return bool(report and child.slot[PID])

    def _follow(self, job_list: JobList) -> Ending:
        """Waits for the end of a list. Meanwhile it settles the finished jobs, and enforces the time limits."""
        child = job_list.child
        running: Job | None = None
        next_look = job_list.deadline
        idle_since = job_list.begin
        while not job_list.report and child.is_alive():
            job_list.read(max(0, next_look - time.monotonic()))
            now = time.monotonic()
            if job_list.report or now <= next_look:
                continue
            next_look = now + 0.1
            job = self._collect(job_list, is_over=False)
            if job and job is not running:
                job._since = now
            running = job
            if job:
                idle_since = now
                child.slot[LOST] = job._serial if job.lost else 0
                child.slot[STOP] = job._serial if job.cancelled else 0
                is_overdue = self._is_overdue(job, now) or now > job._stop_time + GRACE_SECONDS
            else:
                is_overdue = now > idle_since + IDLE_SECONDS
            if not job_list.report and (is_overdue or now > self._stop_deadline):
                child.process.send_signal(signal.SIGQUIT)
                time.sleep(0.05)  # for the child to log its stacks
                return Ending.OVERDUE
        return Ending.REPORTED if job_list.report else Ending.DIED

    def _collect(self, job_list: JobList, is_over: bool) -> Job | None:
        """Settles the finished jobs, takes back those that will not start, and returns the one that runs."""
        jobs = job_list.unsettled
        position = job_list.child.slot[RUNNING]
        last = job_list.by_serial.get(abs(position))  # the last job that has started
        job_list.read_outcomes(is_over)
        has_last_finished = position < 0 or last in job_list.outcomes
        with self._lock:
            count = len(jobs)
            while last in jobs and (jobs[0] is not last or has_last_finished):
                job = job_list.take_finished()
                self._settle(job, job_list.outcomes.get(job, ACK))
                if job is last:
                    break
            is_running = bool(jobs) and jobs[0] is last
            will_start = not position and not is_over  # the child starts the first job even after the deadline
            kept = 1 if is_running or will_start else 0
            while len(jobs) > kept:
                self._waiting.appendleft(jobs.pop())
            self._running -= count - len(jobs)
            self._advance()
            if self._room() > 0:
                self._has_room.notify_all()
        return last if is_running else None

    def _unfinished(self, job_list: JobList, job: Job, ending: Ending, how: str) -> Outcome:
        """Returns the outcome of the job that a child was running when it ended."""
        self._policy_of(job)
        job._began = job_list.child.times[job_list.done]
        job._ended = time.monotonic()
        if job.cancelled:
            return RELEASE
        if time.monotonic() > self._stop_deadline:
            return self._interrupt(job)
        if ending is Ending.OVERDUE:
            return self._timed_out(job)
        return job._outcome(WorkerDied(how, job_list.child))
