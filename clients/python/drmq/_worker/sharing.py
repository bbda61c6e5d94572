# SPDX-License-Identifier: Apache-2.0
"""The parent of drmq-tasks with --concurrency, where several jobs share a child. pool.ts has the same rules for Node.

A job that is cancelled or exceeds its time limit is asked to stop, and its child is killed if it does not. If a child
ends with several jobs, and none is known to be the cause, all keep their attempt and run again, one to a child.

A job that passes its limit while the event loop is blocked may only have waited for another job. Once the loop runs
again, it gets one short extension.

While jobs are short, a child also gets spare jobs, which wait in it for a thread. It starts none after its deadline,
so the parent can take them back even from a child that is blocked. Their slots stay in use until it has dropped them.
"""

import enum
import math
import queue
import signal
import time
from collections import deque
from typing import Any, NamedTuple

from .._base.log import log
from .._jobs.job import ACK, RELEASE, Job, Outcome
from .family import has_programs, kill_family
from .keeper import BEAT, BEGAN, ENDED, LOST, RUNNING, STOP, now_ms
from .leases import AHEAD_SECONDS
from .supervisor import GRACE_SECONDS, IDLE_SECONDS, LIST_SECONDS, Child, Supervisor, WorkerDied

BLOCKED_SECONDS = 1.0  # a child whose event loop has not run for this long gets no jobs
HELD_UP_SECONDS = 0.5  # if the event loop has not run for this long, an overdue job may get an extension


class State(enum.Enum):
    SERVING = enum.auto()
    RETIRING = enum.auto()  # it gets no more jobs, and is replaced when those that it has are finished
    KILLED = enum.auto()  # it was told to log its stacks, and is killed at the next check


class Place(NamedTuple):
    job: Job
    slot: int
    start_by: float  # infinite, unless the job is a spare one


class SharedChild:
    def __init__(self, child: Child, slots: list[memoryview], threads: int) -> None:
        self.child = child
        self.slots = slots
        self.threads = threads
        self.free = list(range(len(slots)))
        self.places: dict[int, Place] = {}  # by slot
        self.abandoned: set[int] = set()  # the slots of the jobs that were taken back
        self.unsent: queue.SimpleQueue[list[Place] | None] = queue.SimpleQueue()
        self.state = State.SERVING
        self.has_leftovers = False  # programs that a stopped job has left running
        # When each job's extension of its time limit ends. It is infinite while the event loop is still blocked.
        self.extended: dict[Job, float] = {}
        self.stopping: set[Job] = set()  # the jobs that are cancelled or past their time limit
        self.overdue: list[Job] = []  # the jobs that were in `stopping` when the child was killed
        self.was_responsive = False  # at that time
        child.slot[BEAT] = now_ms()
        for slot in slots:  # the previous child may have left serial numbers in abandoned slots
            slot[RUNNING] = 0

    def blocked_seconds(self) -> float:
        return (now_ms() - self.child.slot[BEAT]) / 1000

    def is_open(self) -> bool:
        is_reserved = len(self.places) == 1 and next(iter(self.places.values())).job._is_isolated
        return self.state is State.SERVING and not is_reserved and self.blocked_seconds() < BLOCKED_SECONDS

    def retire(self) -> None:
        if self.state is State.SERVING:
            self.state = State.RETIRING

    def in_state(self, sign: int) -> list[Place]:
        """Returns the jobs that are running if `sign` is 1, have succeeded if it is -1, or have not started if 0."""
        return [place for place in self.places.values() if self.slots[place.slot][RUNNING] == sign * place.job._serial]

    def add(self, job: Job) -> Place:
        start_by = math.inf if len(self.places) < self.threads else time.monotonic() + AHEAD_SECONDS
        place = Place(job, self.free.pop(), start_by)
        self.places[place.slot] = place
        self.child.jobs_done += 1
        return place

    def remove(self, place: Place) -> None:
        del self.places[place.slot]
        self.extended.pop(place.job, None)
        self.stopping.discard(place.job)
        slot = self.slots[place.slot]
        slot[RUNNING] = slot[LOST] = slot[STOP] = 0
        if place.slot not in self.abandoned:
            self.free.append(place.slot)


class SharingSupervisor(Supervisor):
    _spare_slots = 500

    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._children: list[SharedChild] = []
        self._isolated: deque[Job] = deque()  # these count as running

    def _dispatch(self) -> None:
        while self._isolated and self._stopping.is_set():
            self._running -= 1
            self._settle(self._isolated.popleft(), RELEASE)
        if not self._waiting and not self._isolated:
            return
        lists = {shared: list[Place]() for shared in self._children if shared.is_open()}
        ready = list(lists)
        while ready and (self._waiting or self._isolated):
            shared = min(ready, key=lambda shared: len(shared.places))
            if job := self._next_job(shared):
                lists[shared].append(shared.add(job))
                if shared.child.jobs_done >= self._max_jobs:
                    shared.retire()
            if not job or job._is_isolated or shared.state is not State.SERVING:
                ready.remove(shared)
        for shared, places in lists.items():
            if places:
                shared.unsent.put(places)

    def _next_job(self, shared: SharedChild) -> Job | None:
        if self._isolated and not shared.places and shared.free:
            return self._isolated.popleft()
        if not self._waiting or not shared.free:
            return None
        if (spare := len(shared.places) + 1 - shared.threads) > 0:
            fits = spare <= self._ahead and spare * self._job_seconds < shared.threads * LIST_SECONDS
            # A job that needs a confirmation is never a spare one, because it must start as soon as it is confirmed.
            if not fits or shared.abandoned or self._waiting[0]._message.get("confirm"):
                return None
        self._running += 1
        return self._waiting.popleft()

    def _watch(self, now: float) -> None:
        for shared in self._children:
            self._acknowledge(shared, shared.in_state(-1))
            late = [place for place in shared.in_state(0) if now > place.start_by]
            shared.abandoned.update(place.slot for place in late)
            self._take_back(shared, late)
            started = shared.in_state(1)
            is_held_up = shared.blocked_seconds() > HELD_UP_SECONDS
            for job, index, _ in started:
                slot = shared.slots[index]
                job._since = slot[BEGAN] / 1e9
                if self._is_overdue(job, now):
                    self._expire(shared, job, now, is_held_up, len(started) > 1)
                must_stop = job.cancelled or (job._stop_time <= now and shared.extended.get(job) != math.inf)
                slot[LOST] = job._serial if job.lost else 0
                slot[STOP] = job._serial if must_stop else 0
            shared.stopping = {job for job, _, _ in started if job._stop_time <= now}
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
        self._continue()

    def _expire(self, shared: SharedChild, job: Job, now: float, is_held_up: bool, is_shared: bool) -> None:
        """Sets the time at which a job that is past its limit is asked to stop, or gives the job its extension.

        The stop time is also set while an extension is pending, so that the child is killed if its loop stays blocked.
        """
        if is_held_up and is_shared and job._stop_time == math.inf:
            shared.extended.setdefault(job, math.inf)
        end = shared.extended.get(job, 0)
        if end == math.inf and not is_held_up and not job.cancelled:
            shared.extended[job] = now + min((job._policy.timeout_ms or 0) / 1000, GRACE_SECONDS)
            job._stop_time = math.inf
        elif end == math.inf or now > end:
            job._stop_time = min(job._stop_time, now)

    def _count_running(self) -> int:
        return sum(min(len(shared.places), shared.threads) for shared in self._children)

    def _count_slots(self) -> None:
        """The worker fetches no jobs for a child that would not take them."""
        before = self._concurrency
        self._concurrency = sum(shared.threads if shared.is_open() else len(shared.places) for shared in self._children)
        if self._concurrency > before:
            self._has_room.notify_all()

    def _work(self, child: Child) -> None:
        slots = self._board.slots[child.index :][: self._slots_per_child]
        shared = SharedChild(child, slots, len(slots) - self._spare_slots)
        self._spawn(self._send_jobs, shared)
        with self._lock:
            self._children.append(shared)
            self._count_slots()
            self._dispatch()
        try:
            while child.is_alive():
                self._read(shared, 0.1)
                with self._lock:
                    self._continue()
                    if not shared.places and (shared.state is not State.SERVING or self._stopping.is_set()):
                        break
        finally:
            with self._lock:
                self._children.remove(shared)
            shared.unsent.put(None)
            if shared.places or shared.state is State.KILLED or shared.has_leftovers or not child.is_alive():
                self._bury(shared, child.kill(0 if child.is_alive() else 1))

    def _send_jobs(self, shared: SharedChild) -> None:
        """It has its own thread, because it waits for the broker, and for a child that is blocked."""
        while places := shared.unsent.get():
            orders = []
            for place in places:
                job, index, start_by = place
                if not job.lost and not job.cancelled and self._confirm_start(job):
                    orders.append((index, start_by, job._serial, job.queue, job._message))
                    if job._message.get("confirm"):
                        shared.child.send((len(shared.places), orders))
                        orders = []
                    continue
                with self._lock:
                    if shared.places.get(index) is place:
                        self._finish(shared, place, RELEASE)
                    else:
                        self._drop(shared, index)
                    self._continue()
            if orders:
                shared.child.send((len(shared.places), orders))

    def _read(self, shared: SharedChild, seconds: float) -> None:
        """Handles all messages that have arrived, so that one list of jobs can refill all the slots that they free."""
        for _ in shared.slots:
            if not (message := shared.child.receive(seconds)):
                return
            self._handle(shared, message)
            seconds = 0

    def _handle(self, shared: SharedChild, message: Any) -> None:
        """Handles one message from the child.

        For "done", each slot is checked again, because `_watch` may already have acknowledged the job that succeeded,
        and the slot may hold another job.
        """
        match message:
            case ("done", succeeded, dropped):
                with self._lock:
                    indexes = (index for index in set(succeeded) if shared.slots[index][RUNNING] < 0)
                    self._acknowledge(shared, [shared.places[index] for index in indexes])
                    self._take_back(shared, [shared.places[index] for index in dropped if index in shared.places])
                    for index in dropped:
                        self._drop(shared, index)
            case ("progress", serial, progress):
                with self._lock:
                    for job, _, _ in shared.places.values():
                        if job._serial == serial:
                            job._progress = progress
            case ("outcome", index, outcome, result, follow_up, is_large):
                job = shared.places[index].job
                job._result, job._follow_up = result, follow_up
                self._end(shared, shared.places[index], outcome, is_large)

    def _end(self, shared: SharedChild, place: Place, outcome: Outcome, is_large: bool) -> None:
        pid = shared.child.process.pid
        if outcome.may_leave_programs():
            shared.has_leftovers = shared.has_leftovers or has_programs(pid)
        if outcome == RELEASE and not place.job.cancelled:
            outcome = self._timed_out(place.job)
        if is_large and shared.state is State.SERVING:
            log.info("Process %d uses more than --max-memory, and is replaced", pid)
        with self._lock:
            if is_large or shared.has_leftovers:
                shared.retire()
            self._acknowledge(shared, [place], outcome)

    def _acknowledge(self, shared: SharedChild, places: list[Place], outcome: Outcome = ACK) -> None:
        """Settles jobs that have run to their end."""
        seconds = 0.0
        for place in places:
            job, slot = place.job, shared.slots[place.slot]
            job._began, job._ended = slot[BEGAN] / 1e9, slot[ENDED] / 1e9
            seconds += job._ended - job._began
            self._finish(shared, place, outcome)
        if places:
            self._ran(len(places), seconds)

    def _take_back(self, shared: SharedChild, places: list[Place]) -> None:
        for place in sorted(places, key=lambda place: place.job._serial, reverse=True):
            shared.remove(place)
            shared.child.jobs_done -= 1
            self._running -= 1
            self._waiting.appendleft(place.job)

    def _drop(self, shared: SharedChild, index: int) -> None:
        """Notes that the child will no longer write to the slot."""
        if index in shared.abandoned:
            shared.abandoned.remove(index)
            shared.free.append(index)

    def _finish(self, shared: SharedChild, place: Place, outcome: Outcome) -> None:
        shared.remove(place)
        self._running -= 1
        self._settle(place.job, outcome)

    def _continue(self) -> None:
        self._advance()
        if self._room() > 0:
            self._has_room.notify_all()

    def _bury(self, shared: SharedChild, how: str) -> None:
        """Deals with the jobs of a child that has ended."""
        while message := shared.child.receive(0):
            self._handle(shared, message)
        with self._lock:
            self._acknowledge(shared, shared.in_state(-1))
            self._take_back(shared, [place for place in shared.in_state(0) if not place.job._is_isolated])
            started = [place.job for place in shared.in_state(1)]
            now = time.monotonic()
            if not started and not shared.has_leftovers and not self._stopping.is_set():
                log.warning("An idle process %s, and is replaced", how)
            for place in list(shared.places.values()):
                self._policy_of(job := place.job)
                job._began = shared.slots[place.slot][BEGAN] / 1e9 if job in started else 0
                job._ended = now
                if job.cancelled:
                    self._finish(shared, place, RELEASE)
                elif job in started and now > self._stop_deadline:
                    self._finish(shared, place, self._interrupt(job))
                elif job in shared.overdue and (shared.was_responsive or started == [job]):
                    self._finish(shared, place, self._timed_out(job))
                elif started == [job] and shared.state is not State.KILLED:
                    self._finish(shared, place, job._outcome(WorkerDied(how, shared.child)))
                else:
                    shared.remove(place)
                    self._put_back(job, how if job in started else None, shared.was_responsive)
            self._continue()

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
