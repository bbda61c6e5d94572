# SPDX-License-Identifier: Apache-2.0
"""What happens to a job, according to the manual. This file knows no interface and no clock.

       +---- snooze -------+
       v                   |
    delayed -> ready -> running -> done
                 ^         |-----> dead -> (dlq retry, dlq redrive) -> ready
                 |         v
                 +---- retrying              Any unfinished job can also be cancelled, expired, purged or replaced.

A method either changes the state and returns the response that the cluster must give, or it checks a choice that the
manual leaves to the cluster, such as a job's partition.
"""
import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

WAITING = "delayed", "ready", "retrying"
UNFINISHED = *WAITING, "running"
MURMUR2 = {"a": 584102524, "d": 284602193, "f": 55990575}  # Kafka's hashes of the keys in use
Position = tuple[int, int]


class Violation(AssertionError):
    """The cluster has broken a rule."""


def require(condition: object, rule: str) -> None:
    if not condition:
        raise Violation(rule)


class Run(NamedTuple):
    """A record of the history."""

    job: str
    id: str | None
    attempt: int
    outcome: str
    task: str | None


@dataclass(eq=False)
class Job:
    name: str  # unique, and part of the job's value
    user: str
    id: str | None = None
    until_finished: bool = False
    key: str | None = None
    priority: int = 0
    delay: bool = False
    expires: bool = False
    keep_result: bool = False
    replace: bool = False
    max_wait: bool = False  # so short that it ends the delay at once
    has_token: bool = True  # its sender can tell a new send from a repetition

    state: str = "ready"
    position: Position | None = None
    earlier_positions: list[Position] = field(default_factory=list)  # one for each retry of its dead letter
    failures: int = 0
    snoozes: int = 0
    n_sent_before_run: int = 0  # the jobs that its queue had received when its last attempt began
    successor: "Job | None" = None  # it was sent with replace while this job was unfinished
    predecessors: list["Job"] = field(default_factory=list)
    error: str | None = None
    result: str | None = None
    is_in_line: bool = True  # it was never delayed or delivered, so it has its place by offset
    is_cancelled: bool = False  # a running job continues, but is not retried
    is_overdue: bool = False  # likewise, after its expiry
    has_letter: bool = False
    shows_id: bool = True  # until a purge
    is_recorded: bool = True  # its lease is that of a worker, not that of a plain drmq-recv
    task: str | None = None  # as its worker reports it
    batch: "Batch | None" = None
    follows: "Job | None" = None  # the previous follow-up with its key from the same partition
    copies: range = range(1, 2)  # how often another group, which has not begun, will receive it

    def __repr__(self) -> str:
        return self.name

    @property
    def partition(self) -> int:
        assert self.position
        return self.position[0]

    @property
    def address(self) -> str:
        assert self.position
        return "%d:%d" % self.position

    @property
    def attempts(self) -> int:
        return self.failures + (self.state in ("running", "done"))

    @property
    def shown_id(self) -> str | None:
        return self.id if self.shows_id else None

    def is_abandoned(self) -> bool:
        """It was cancelled or has expired before its first attempt. A release or a snooze uses no attempt."""
        return self.state in ("cancelled", "expired") and not self.failures and not self.earlier_positions

    def precedes(self, other: "Job") -> bool:
        """The highest priority goes first, and within it the oldest job."""
        return (-self.priority, self.position) < (-other.priority, other.position)

    def wait(self, state: str) -> None:
        """The job goes back into its queue, unless it must not run again."""
        state = "replaced" if self.successor else "expired" if self.is_overdue else state
        self.state = "cancelled" if self.is_cancelled else state

    def newest(self) -> "Job":
        """The position of a replaced job leads to the job that has replaced it."""
        return self.successor.newest() if self.successor and self.state == "replaced" else self

    def follows_a_run(self) -> bool:
        """A job does not start while one that it follows is running."""
        return any(before.successor and before.state == "running" for before in self.predecessors)

    def may_look_delayed(self) -> bool:
        """It does so from when a worker has passed it over."""
        return self.state == "ready" and self.follows_a_run()

    def holds_key(self) -> bool:
        """A job gets its place among those of its key when it is first due."""
        return (self.state != "delayed" or self.snoozes > 0) and not self.follows_a_run()


@dataclass(eq=False)
class Batch:
    jobs: list[Job]
    target: "Queue"
    then: Job
    on_failure: Job
    state: str = "running"
    succeeded: int = 0

    def advance(self) -> None:
        """When all jobs have ended, one callback is sent, once. Only a job that is done has succeeded."""
        if self.state != "running":
            return
        self.succeeded = sum(job.state == "done" for job in self.jobs)
        if not any(job.state in UNFINISHED for job in self.jobs):
            self.state = "succeeded" if self.succeeded == len(self.jobs) else "failed"
            self.target.send(self.then if self.state == "succeeded" else self.on_failure)


@dataclass(eq=False)
class Queue:
    """A topic, as the group that decides its results sees it."""

    name: str
    group: str
    partitions: int
    tries: int | None  # None in a queue that SQS has created, which has no dead letters
    per_key: bool
    is_fair: bool = False
    operators_concurrency: float | None = None  # it overrides that of the code, also if it is infinite
    codes_concurrency: int = 0
    is_paused: bool = False
    shares_ids: bool = False  # dedup-scope=topic
    jobs: list[Job] = field(default_factory=list)
    ids: dict[tuple[str, str], Job] = field(default_factory=dict)  # by sender and id, the newest last
    earlier_sizes: list[int] = field(default_factory=list)  # its numbers of partitions
    batches: list[Batch] = field(default_factory=list)
    runs: list[Run] = field(default_factory=list)
    deaths: list[Job] = field(default_factory=list)
    n_reported: int | None = None  # the deaths that on_dead has passed; None until a worker has that option
    last_follow_ups: dict[tuple["Queue", int, str | None], Job] = field(default_factory=dict)
    is_declared: bool = False  # its group has every partition without a worker

    def __repr__(self) -> str:
        return self.name

    def having(self, *states: str) -> list[Job]:
        return [job for job in self.jobs if job.state in states]

    def placed(self) -> list[Job]:
        """A follow-up can be replaced before its position is known."""
        return [job for job in self.jobs if job.position]

    # Sending

    def sender(self, user: str) -> str:
        """If the topic shares its ids, all users count as one sender."""
        return "" if self.shares_ids else user

    def have_one_sender(self, a: Job, b: Job) -> bool:
        return self.sender(a.user) == self.sender(b.user)

    def original(self, job: Job) -> Job | None:
        """Returns the job that makes this one a duplicate. Each sender has its own ids.

        If all jobs with the id have finished, it is the one that was sent last, even if another was retried since.
        A send with a token takes the id from an abandoned job, unless an earlier job with it has finished.
        """
        sent = [other for other in reversed(self.jobs) if other.id == job.id and self.have_one_sender(other, job)]
        earlier = self.unfinished_with_id(job) or next(iter(sent), None) if job.id else None
        is_unused = all(other.is_abandoned() or other.state == "replaced" for other in sent)
        if earlier and earlier.is_abandoned() and is_unused and job.has_token:
            return None
        if job.replace or earlier and earlier.state not in UNFINISHED and job.until_finished:
            return None
        return earlier

    def send(self, job: Job) -> Job:
        """Returns the job that the response names."""
        if original := self.original(job):
            return original
        if job.delay or job.max_wait:
            job.state, job.is_in_line = "ready" if job.max_wait else "delayed", False
        if job.replace:
            self.replace_with(job)
        self.jobs.append(job)
        self.take_id(job)
        return job

    def replace_with(self, job: Job) -> None:
        """It holds for every group. Any user can replace a job that was itself sent with replace."""
        for earlier in self.jobs:
            if earlier.id == job.id and (earlier.replace or self.have_one_sender(earlier, job)):
                earlier.copies = range(earlier.copies.stop)
                if earlier.state in UNFINISHED:
                    earlier.successor, job.is_in_line = earlier.successor or job, False
                    job.predecessors.append(earlier)
                if earlier.state in WAITING:
                    earlier.state = "replaced"

    def unfinished_with_id(self, job: Job) -> Job | None:
        """An id names at most one waiting job and one running job. Returns the former if there is one."""
        same = [other for other in self.having(*UNFINISHED)
                if job.id and other.id == job.id and self.have_one_sender(other, job)]
        return min(same, key=lambda other: other.state == "running", default=None)

    def take_id(self, job: Job) -> None:
        if job.id:
            self.ids.pop((self.sender(job.user), job.id), None)
            self.ids[self.sender(job.user), job.id] = job

    def send_batch(self, batch: Batch) -> None:
        self.batches.append(batch)
        for job in batch.jobs:
            job.batch, job.keep_result = batch, True
            self.send(job)

    def place(self, job: Job, position: Position) -> None:
        """Checks a position that the cluster reports for a job."""
        if job.position:
            return require(position == job.position, f"{job} is at {job.position}, not at {position}")
        partition = position[0]
        require(partition < self.partitions, f"{job} is in a partition that does not exist")
        require(not self.at(position), f"{job} has the position of {self.at(position)}")
        if job.batch and not job.earlier_positions:
            require(partition == 0, f"{job} belongs to a batch, whose jobs go to partition 0")
        elif job.predecessors and not job.earlier_positions:
            require(any(not before.position or before.partition == partition for before in job.predecessors),
                    f"{job} is not in the partition of {job.predecessors}")
        elif job.key and not job.earlier_positions:
            allowed = {MURMUR2[job.key] % n for n in (self.partitions, *self.earlier_sizes)}
            require(partition in allowed, f"{job} is in partition {partition}, but its key belongs in {allowed}")
        if job.follows and not job.earlier_positions:
            before = (*job.follows.earlier_positions, job.follows.position)[0]
            require(not before or before[0] != partition or before < position, f"{job} has overtaken {job.follows}")
        job.position = position

    # Naming a job

    def at(self, position: Position) -> Job | None:
        """The old position of a retried job leads to the retry."""
        return next((job.newest() for job in self.jobs if position in (job.position, *job.earlier_positions)), None)

    def with_id(self, user: str, id: str) -> Job | None:
        """An id names the caller's newest job with it, or else the newest of any user."""
        newest = next((job for job in reversed(self.ids.values()) if job.id == id), None)
        return newest and self.ids.get((self.sender(user), id), newest).newest()

    def find(self, user: str, text: str) -> Job | None:
        """Text that looks like a position is one, unless it is ambiguous. The prefix id: marks an id."""
        if match := re.fullmatch(r"(?:(\d+):)?(\d+)", text):
            return self.at((int(match[1] or 0), int(match[2])))
        return self.with_id(user, text.removeprefix("id:"))

    def is_ambiguous(self, user: str, text: str) -> bool:
        """An offset alone is rejected if it is also the id of another job."""
        return text.isdigit() and self.with_id(user, text) not in (None, self.find(user, text))

    # Working

    def rivals(self, job: Job) -> Iterator[Job]:
        return (other for other in self.jobs if other is not job and other.state in UNFINISHED
                and other.partition == job.partition)

    def is_blocked(self, job: Job) -> bool:
        """With a limit per key, a job waits while one with its key runs, or has its place and comes first."""
        return self.per_key and job.key is not None and any(
            other.key == job.key and (other.state == "running" or other.holds_key() and other.precedes(job))
            for other in self.rivals(job))

    def may_await_key(self, job: Job) -> bool:
        """A job that expires during a back-off gives up its key in the background."""
        return self.per_key and job.key is not None and any(
            other.failures + other.snoozes and (other.key, other.partition) == (job.key, job.partition)
            for other in self.having("expired"))

    def is_at_limit(self) -> bool:
        """The limit holds for all partitions together. Lowering it ends no lease."""
        return 0 < (self.operators_concurrency or self.codes_concurrency) <= len(self.having("running"))

    def startable(self) -> list[Job]:
        return [job for job in self.having("ready") if not (self.is_blocked(job) or job.follows_a_run())]

    def available(self) -> list[Job]:
        return [] if self.is_paused or self.is_at_limit() else self.startable()

    def check_turns(self, jobs: list[Job]) -> None:
        """These jobs were ready together, and ran one at a time in this order.

        The keys with the fewest running jobs go first. Among those, no key gets two turns while one waits.
        """
        running = [job.key for job in self.having("running")]
        turns = [(running.count(job.key), sum(other.key == job.key for other in jobs[:i]))
                 for i, job in enumerate(jobs)]
        require(turns == sorted(turns), f"The keys did not take turns: {[job.key for job in jobs]}")

    def take(self, job: Job, has_prefetched: bool = False) -> int:
        """Checks that a worker may get this job, and returns its attempt."""
        require(not self.is_paused, f"{job} was delivered while its group is paused")
        require(job.state == "ready", f"{job} was delivered, but is {job.state}")
        require(not self.is_blocked(job), f"{job} was delivered while another job holds its key")
        require(not job.follows_a_run(), f"{job} was delivered while another job with its id is running")
        require(not self.is_at_limit(), f"{job} was delivered beyond the concurrency of {self}")
        for other in self.rivals(job):
            # A worker may have fetched this job before the other's key was free.
            if other in self.available() and not (has_prefetched and self.per_key) and other.precedes(job):
                is_same_line = other.is_in_line and job.is_in_line and (other.key == job.key or not self.is_fair)
                # A fair group reads the keys of new jobs in the background, in the order of their offsets.
                is_read = not self.is_fair or other.is_in_line and (other.position or ()) < (job.position or ())
                is_ordered = other.priority > job.priority and is_read or is_same_line
                require(not is_ordered or self.may_await_key(other), f"{job} was delivered before {other}")
        job.state, job.is_in_line, job.n_sent_before_run = "running", False, len(self.jobs)
        return job.attempts

    def record(self, job: Job, outcome: str) -> None:
        """Each run leaves one record, which outlasts its job, a purge, restarts and splits. A release leaves none."""
        if job.is_recorded:
            self.runs.append(Run(job.address, job.shown_id, job.failures + 1, outcome, job.task))

    def gives_way(self, next_run: Job, job: Job) -> bool:
        """A job's own next run gives way to one that was sent during this run, if it could replace that one."""
        return bool(job.successor) or any(
            other.id == job.id and (other.replace or self.have_one_sender(other, next_run))
            and other.position and other.partition == job.partition for other in self.jobs[job.n_sent_before_run:])

    def acknowledge(self, job: Job, result: str | None, follow_ups: list[tuple["Queue", Job]]) -> None:
        """The result and the follow-ups are stored with the acknowledgement, and in no other way."""
        self.record(job, "done")
        job.state, job.result = "done", result if job.keep_result else None
        for target, follow_up in follow_ups:
            if target is self and follow_up.replace and follow_up.id == job.id and self.gives_way(follow_up, job):
                continue
            if target.send(follow_up) is follow_up and follow_up.key:
                line = target, job.partition, follow_up.key
                follow_up.follows, self.last_follow_ups[line] = self.last_follow_ups.get(line), follow_up

    def return_other_than_json(self, job: Job, follow_ups: list[tuple["Queue", Job]]) -> None:
        """A result that cannot be stored fails no job, so the follow-ups are sent."""
        self.acknowledge(job, None, follow_ups)

    def fail(self, job: Job, error: str | None, has_backoff: bool, is_rejected: bool = False) -> None:
        """A nack uses an attempt. So does the end of a lease. The last one makes a dead letter, unless cancelled."""
        is_last = self.tries and not job.is_cancelled and (is_rejected or job.failures + 1 >= self.tries)
        self.record(job, "dead" if is_last else "failed")
        job.failures, job.error = job.failures + 1, error
        if is_last:
            job.state, job.has_letter = "dead", True
            self.deaths.append(job)
        else:
            job.wait("retrying" if has_backoff else "ready")

    def release(self, job: Job) -> None:
        job.wait("ready")

    def snooze(self, job: Job) -> None:
        """It uses no attempt, not even the last one. The job keeps its error and its place among those of its key."""
        self.record(job, "snoozed")
        job.snoozes += 1
        job.wait("delayed")

    def expire(self, job: Job) -> None:
        """No attempt is delivered after the expiry, but a running one may finish."""
        job.is_overdue, job.copies = True, range(1)
        if job.state in WAITING:
            job.state = "expired"

    # An operator's commands. Those for single jobs return a result of drmq_jobs(3).

    def cancel(self, job: Job) -> str:
        """It holds for all groups, also if it is too late for this one. Of a retried job, it names the retry."""
        job.copies = range(job.copies.stop if job.earlier_positions else 1)
        job.is_cancelled = True
        if job.state == "running":
            return "running"
        if job.state in WAITING:
            job.state = "cancelled"
        return "cancelled" if job.state == "cancelled" else "finished"

    def run(self, job: Job) -> str:
        if job.state in WAITING:
            job.state = "ready"
            return "due"
        return "running" if job.state == "running" else "finished"

    def retry(self, job: Job) -> str:
        """It is the same job, at a new position, for this group only. Its attempts and its expiry start again."""
        if not job.has_letter:
            return "not-dead"
        is_superseded = any(other.replace and other.id == job.id for other in self.having(*UNFINISHED))
        if is_superseded or self.unfinished_with_id(job):
            return "id-in-use"
        assert job.position
        job.earlier_positions.append(job.position)
        job.state, job.position, job.failures, job.error = "ready", None, 0, None
        job.has_letter, job.is_in_line, job.is_overdue, job.is_cancelled = False, True, False, False
        job.snoozes, job.successor, job.predecessors = 0, None, []
        self.take_id(job)
        return "retried"

    def redrive(self, job: Job) -> str:
        """Like a retry, but every group receives the job."""
        if (result := self.retry(job)) == "retried":
            job.copies = range(job.copies.start + 1, job.copies.stop + 1)
        return result

    def letters(self) -> list[Job]:
        """In the order in which a command for all dead letters treats them."""
        newest_first = dict.fromkeys(job for job in reversed(self.deaths) if job.has_letter)
        return sorted(reversed(newest_first), key=lambda job: job.partition)

    def report_deaths(self) -> list[Job]:
        """on_dead runs for each new letter that is left. Those from before its first worker get no callback."""
        new = [] if self.n_reported is None else self.deaths[self.n_reported:]
        self.n_reported = len(self.deaths)
        return [job for job in self.letters() if job in new]

    def delete_letter(self, job: Job) -> str:
        had_letter, job.has_letter = job.has_letter, False
        return "deleted" if had_letter else "not-dead"

    def purge(self) -> None:
        """The queue keeps its ids, results and dead letters, but no longer shows the text of an id."""
        self.runs = [run._replace(id=None) for run in self.runs]
        for job in self.having(*UNFINISHED):
            job.state = "replaced" if job.successor else "purged"  # a purge ends its run, and forgets a cancellation
        for job in self.jobs:
            job.copies, job.shows_id = range(1), False

    def add_partition(self) -> None:
        """Keys move once their sender has noticed. A pause holds for the new partition too."""
        self.earlier_sizes.append(self.partitions)
        self.partitions += 1

    def recreate(self) -> "Queue":
        """Deleting a queue fails its running batches. A new queue with its name keeps only an operator's settings."""
        self.purge()
        for batch in self.batches:
            batch.advance()
        return Queue(self.name, self.group, self.partitions, self.tries, self.per_key, self.is_fair,
                     self.operators_concurrency, shares_ids=self.shares_ids)

    # What a user sees

    def listing(self) -> dict[str, tuple[str, int]]:
        """`jobs list`, for all states."""
        return {job.name: (job.state, job.attempts) for job in self.jobs if job.state in UNFINISHED or job.has_letter}

    def counts(self) -> list[tuple[int, int, int]]:
        """The lag, and the numbers of leased and delayed jobs, in `groups list`."""
        lag, leased = len(self.having(*UNFINISHED)), len(self.having("running"))
        return [(lag, leased, len(self.having("delayed", "retrying")) + n)
                for n in range(1 + sum(job.may_look_delayed() for job in self.jobs))]

    def explanations(self, job: Job) -> set[str]:
        """`groups why`. A group stores only totals, so it may not know how a job has ended."""
        unfinished = {"ready": {"new", "waiting", *["delayed"] * job.may_look_delayed()}, "delayed": {"delayed"},
                      "retrying": {"backing-off"}, "running": {"leased"}}
        ends = self.possible_ends(job) | {"done", *["acknowledged"] * (job.state == "done")}
        return {"dead"} if job.has_letter else unfinished.get(job.state, ends)

    def shown_states(self, job: Job) -> set[str]:
        """`jobs show`. A job is gone if its end is unknown."""
        if job.state in UNFINISHED or job.has_letter or job.result is not None:
            return {job.state, *["delayed"] * job.may_look_delayed()}
        return self.possible_ends(job)

    def wait_summary(self) -> tuple[int, int, int]:
        """`jobs wait` for the whole queue: its exit status, and the numbers of unfinished and dead jobs."""
        unfinished, dead = len(self.having(*UNFINISHED)), len(self.letters())
        return 4 if unfinished else 1 if dead else 0, unfinished, dead

    def awaited_states(self, job: Job) -> set[str]:
        """`jobs wait` for one job. It knows of a success from the job's id or from the history."""
        return {"done"} if job.state == "done" and (job.id or job.is_recorded) else self.shown_states(job)

    def possible_ends(self, job: Job) -> set[str]:
        """A cancellation or an expiry that came too late can hide its end."""
        if job.state == "replaced":
            return {"cancelled", "gone"}
        return {job.state, "gone", *["cancelled"] * job.is_cancelled, *["expired"] * job.is_overdue} - {"purged"}

    def outcomes(self, job: Job) -> set[tuple[str, str | None]]:
        """The wait for a result, with the result or the error."""
        if job.state in UNFINISHED:
            return {("pending", None)}
        if job.result is not None:
            return {("done", job.result)}
        if job.has_letter:
            return {("dead", job.error)}
        if job.state == "dead":  # the error lasts as long as the deleted letter's bytes
            return {("dead", job.error), ("none", None)}
        return {("none", None)}


@dataclass
class Groups:
    """The lease groups of a partition. One decides when a job is finished, for results, ids and schedules."""

    by_age: list[str] = field(default_factory=list)
    joined: set[str] = field(default_factory=set)
    of_senders: set[str] = field(default_factory=set)  # only a program that sends has declared them
    declared: str | None = None
    replaced: str | None = None  # the declared group takes over wherever this one decides
    successor: str | None = None
    guess: str | None = None  # a sender of tasks has named no group; this one holds the jobs, but decides nothing
    has_commit: bool = False  # an ordered group has finished the job of a schedule

    def decider(self) -> str | None:
        """`workers` is first, unless the decision has moved. A sender's declaration yields to a joined group."""
        yielding = self.of_senders - self.joined if self.joined else set()
        default = "workers" if "workers" in self.by_age else None
        return self.successor or default or next((name for name in self.by_age if name not in yielding), None)

    def counts_commit(self) -> bool:
        """A schedule counts an ordered group's commit only if there is no lease group, declared or joined."""
        return self.has_commit and not self.by_age

    def add(self, name: str) -> None:
        self.by_age += [name] * (name not in self.by_age)

    def awaited(self) -> str | None:
        """The queue keeps every job for this group, whatever other groups have read."""
        return None if self.guess in self.by_age else self.guess

    def join(self, name: str, runs_tasks: bool = False) -> None:
        """A worker of tasks corrects a guess, unless the guessed group has joined. A mere reader never does."""
        if runs_tasks and self.awaited():
            self.guess = name
        self.add(name)
        self.joined.add(name)
        self.hand_over()

    def declare(self, name: str, may_write: bool = True, is_sender: bool = False) -> str | None:
        """Returns the group that a warning must name, because it decides instead."""
        if name != self.declared:
            self.replaced = self.declared if may_write and self.declared != "workers" else None
        if name != self.declared or may_write:
            self.of_senders = self.of_senders | {name} if is_sender else self.of_senders - {name}
        self.declared, self.guess = name, None
        self.hand_over()
        self.add(name)
        self.hand_over()
        return None if self.decider() == name else self.decider()

    def hand_over(self) -> None:
        if self.replaced and self.decider() == self.replaced:
            self.successor = self.declared

    def delete(self, name: str) -> None:
        self.by_age.remove(name)
        self.joined.discard(name)
        self.of_senders.discard(name)
        self.successor = None if self.successor == name else self.successor
        self.guess = None if self.guess == name else self.guess
        if self.declared == name:
            self.declared = self.replaced = None
        self.hand_over()
