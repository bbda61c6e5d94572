# SPDX-License-Identifier: Apache-2.0
"""The parent of drmq-tasks with --concurrency, where several jobs share a child. pool.ts has the same rules for Node.

A job that is cancelled or exceeds its time limit is asked to stop, and its child is killed if it does not. If a child
ends with several jobs, and none is known to be the cause, all keep their attempt and run again, one to a child.

A job that passes its limit while the event loop is blocked may only have waited for another job. Once the loop runs
again, it gets one short extension.
"""

import enum
import math
import queue
import signal
import time
from collections import deque
from typing import Any

from .._base.log import log
from .._jobs.job import RELEASE, Job, Outcome
from .family import has_programs, kill_family
from .keeper import BEAT, LOST, RUNNING, STOP, now_ms
from .supervisor import GRACE_SECONDS, IDLE_SECONDS, Child, Supervisor, WorkerDied

BLOCKED_SECONDS = 1.0  # a child whose event loop has not run for this long gets no jobs
HELD_UP_SECONDS = 0.5  # after this time, the loop counts as blocked for the time limits


class State(enum.Enum):
    SERVING = enum.auto()
    RETIRING = enum.auto()  # it gets no more jobs, and is replaced when those that it has are finished
    KILLED = enum.auto()  # it was told to log its stacks, and is killed at the next check


class SharedChild:
    def __init__(self, child: Child, slots: list[memoryview]) -> None:
        self.child = child
        self.slots = slots
        self.free = list(range(len(slots)))
        self.jobs: dict[int, tuple[Job, int]] = {}  # by serial number, with the index of the slot
        self.unsent: queue.SimpleQueue[Job | None] = queue.SimpleQueue()
        self.state = State.SERVING
        self.has_leftovers = False  # programs that a stopped job has left running
        self.extended: dict[Job, float] = {}  # the end of each extension, which is infinite until it begins
        self.stopping: set[Job] = set()  # the jobs that are cancelled, or past their limit
        self.overdue: list[Job] = []  # those of them that it had when it was killed
        self.was_responsive = False  # at that time
        child.slot[BEAT] = now_ms()

    def blocked_seconds(self) -> float:
        return (now_ms() - self.child.slot[BEAT]) / 1000

    def is_open(self) -> bool:
        is_reserved = len(self.jobs) == 1 and next(iter(self.jobs.values()))[0]._is_isolated
        return self.state is State.SERVING and not is_reserved and self.blocked_seconds() < BLOCKED_SECONDS

    def retire(self) -> None:
        if self.state is State.SERVING:
            self.state = State.RETIRING

    def started(self) -> list[Job]:
        return [job for serial, (job, index) in self.jobs.items() if self.slots[index][RUNNING] == serial]

    def add(self, job: Job) -> None:
        self.jobs[job._serial] = (job, self.free.pop())
        job._since = math.inf
        self.unsent.put(job)

    def remove(self, job: Job) -> None:
        self.free.append(index := self.jobs.pop(job._serial)[1])
        self.extended.pop(job, None)
        self.stopping.discard(job)
        slot = self.slots[index]
        slot[RUNNING] = slot[LOST] = slot[STOP] = 0


class SharingSupervisor(Supervisor):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._children: list[SharedChild] = []
        self._isolated: deque[Job] = deque()  # these count as running

    def _dispatch(self) -> None:
        while self._isolated and self._stopping.is_set():
            self._running -= 1
            self._settle(self._isolated.popleft(), RELEASE)
        while self._waiting or self._isolated:
            ready = (shared for shared in self._children if shared.free and shared.is_open())
            if not (shared := min(ready, key=lambda shared: len(shared.jobs), default=None)):
                break
            if self._isolated and not shared.jobs:
                job = self._isolated.popleft()
            elif self._waiting:
                job = self._waiting.popleft()
                self._running = self._running + 1
            else:
                break
            shared.add(job)
            shared.child.jobs_done += 1
            if shared.child.jobs_done >= self._max_jobs:
                shared.retire()

    def _watch(self, now: float) -> None:
        for shared in self._children:
            started = shared.started()
            is_held_up = shared.blocked_seconds() > HELD_UP_SECONDS
            for job in started:
                slot = shared.slots[shared.jobs[job._serial][1]]
                job._since = min(job._since, now)
                if self._is_overdue(job, now):
                    self._expire(shared, job, now, is_held_up, len(started) > 1)
                must_stop = job.cancelled or (job._stop_time <= now and shared.extended.get(job) != math.inf)
                slot[LOST] = job._serial if job.lost else 0
                slot[STOP] = job._serial if must_stop else 0
            shared.stopping = {job for job in started if job._stop_time <= now}
            is_ignored = any(now > job._stop_time + GRACE_SECONDS for job in shared.stopping)
            is_stuck = not started and shared.blocked_seconds() > IDLE_SECONDS
            if shared.state is State.KILLED:
                kill_family(shared.child.process.pid)
            elif is_ignored or is_stuck or now > self._stop_deadline:
                shared.state = State.KILLED
                shared.overdue = list(shared.stopping)
                shared.was_responsive = shared.blocked_seconds() < BLOCKED_SECONDS
                shared.child.process.send_signal(signal.SIGQUIT)  # it has until the next call to log its stacks
        self._count_slots()

    def _expire(self, shared: SharedChild, job: Job, now: float, is_held_up: bool, is_shared: bool) -> None:
        """Deals with a job that is past its limit. A loop that stays blocked still has its child killed."""
        if is_held_up and is_shared and job._stop_time == math.inf:
            shared.extended.setdefault(job, math.inf)
        end = shared.extended.get(job, 0)
        if end == math.inf and not is_held_up and not job.cancelled:
            shared.extended[job] = now + min((job._policy.timeout_ms or 0) / 1000, GRACE_SECONDS)
            job._stop_time = math.inf
        elif end == math.inf or now > end:
            job._stop_time = min(job._stop_time, now)

    def _count_running(self) -> int:
        return sum(len(shared.jobs) for shared in self._children)

    def _count_slots(self) -> None:
        """The worker fetches no jobs for a child that would not take them."""
        before = self._concurrency
        self._concurrency = sum(len(shared.slots if shared.is_open() else shared.jobs) for shared in self._children)
        if self._concurrency > before:
            self._has_room.notify_all()

    def _work(self, child: Child) -> None:
        shared = SharedChild(child, self._board.slots[child.index :][: self._slots_per_child])
        self._spawn(self._send_jobs, shared)
        with self._lock:
            self._children.append(shared)
            self._count_slots()
            self._dispatch()
        try:
            while child.is_alive():
                self._handle(shared, child.receive(0.1))
                with self._lock:
                    if not shared.jobs and (shared.state is not State.SERVING or self._stopping.is_set()):
                        break
        finally:
            with self._lock:
                self._children.remove(shared)
            shared.unsent.put(None)
            if shared.jobs or shared.state is State.KILLED or shared.has_leftovers or not child.is_alive():
                self._bury(shared, child.kill(0 if child.is_alive() else 1))

    def _send_jobs(self, shared: SharedChild) -> None:
        """It has its own thread, because it waits for the broker, and for a child that is blocked."""
        while job := shared.unsent.get():
            may_run = not job.lost and not job.cancelled and self._confirm_start(job)
            with self._lock:
                if not (entry := shared.jobs.get(job._serial)):
                    continue
                if not may_run:
                    self._finish(shared, job, RELEASE)
                    continue
            shared.child.send((entry[1], job._serial, job.queue, job._message))

    def _handle(self, shared: SharedChild, message: Any) -> None:
        if not message or not (entry := shared.jobs.get(message[1])):
            return
        job = entry[0]
        pid = shared.child.process.pid
        if message[0] == "progress":
            job._progress = message[2]
            return
        outcome, job._result, job._follow_up, is_large, job._began, job._ended = message[2:]
        if outcome == RELEASE:  # it has stopped on request, but the programs that it started may not have
            outcome = RELEASE if job.cancelled else self._timed_out(job)
            shared.has_leftovers = shared.has_leftovers or has_programs(pid)
        if is_large and shared.state is State.SERVING:
            log.info("Process %d uses more than --max-memory, and is replaced", pid)
        with self._lock:
            if is_large or shared.has_leftovers:
                shared.retire()
            self._ran(1, job._ended - job._began)
            self._finish(shared, job, outcome)

    def _finish(self, shared: SharedChild, job: Job, outcome: Outcome) -> None:
        shared.remove(job)
        self._running -= 1
        self._settle(job, outcome)
        self._dispatch()
        if self._room() > 0:
            self._has_room.notify_all()

    def _bury(self, shared: SharedChild, how: str) -> None:
        """Deals with the jobs of a child that has ended."""
        while message := shared.child.receive(0):
            self._handle(shared, message)
        with self._lock:
            started = shared.started()
            now = time.monotonic()
            if not started and not shared.has_leftovers and not self._stopping.is_set():
                log.warning("An idle process %s, and is replaced", how)
            for job, _ in list(shared.jobs.values()):
                self._policy_of(job)
                job._began = job._since if job._since < now else 0
                job._ended = now
                if job.cancelled:
                    self._finish(shared, job, RELEASE)
                elif job in started and now > self._stop_deadline:
                    self._finish(shared, job, self._interrupt(job))
                elif job in shared.overdue and (shared.was_responsive or started == [job]):
                    self._finish(shared, job, self._timed_out(job))
                elif started == [job] and shared.state is not State.KILLED:
                    self._finish(shared, job, job._outcome(WorkerDied(how, shared.child)))
                else:
                    shared.remove(job)
                    self._put_back(job, how if job in started else None, shared.was_responsive)
            self._advance()

    def _put_back(self, job: Job, how: str | None, is_cause_known: bool) -> None:
        if how:
            log.warning("Job %s keeps its attempt and runs again, because the process that it shared %s", job, how)
            job._is_isolated = job._is_excused or not is_cause_known
            job._is_excused = True
        job._since = time.monotonic()
        job._stop_time = math.inf
        if job._is_isolated:
            self._isolated.append(job)
        else:
            self._running -= 1
            self._waiting.appendleft(job)
