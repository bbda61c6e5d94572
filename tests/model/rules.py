# SPDX-License-Identifier: Apache-2.0
"""What happens to a job, according to the manual. This file knows no interface and no clock.

    delayed -> ready -> running -> done
                 ^         |-----> dead -> (dlq retry, dlq redrive) -> ready
                 |         v
                 +---- retrying              Any unfinished job can also become cancelled, expired or purged.

A method either changes the state and returns the response that the cluster must give, or it checks a choice that the
manual leaves to the cluster, such as a job's partition.
"""
import re
from collections.abc import Iterator
from dataclasses import dataclass, field

WAITING = "delayed", "ready", "retrying"
UNFINISHED = *WAITING, "running"
MURMUR2 = {"a": 584102524, "d": 284602193, "f": 55990575}  # Kafka's hashes of the keys in use
Position = tuple[int, int]


class Violation(AssertionError):
    """The cluster has broken a rule."""


def require(condition: object, rule: str) -> None:
    if not condition:
        raise Violation(rule)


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

    state: str = "ready"
    position: Position | None = None
    earlier_positions: list[Position] = field(default_factory=list)  # one for each retry of its dead letter
    failures: int = 0
    error: str | None = None
    result: str | None = None
    is_in_line: bool = True  # it was never delayed or delivered, so it has its place by offset
    is_cancelled: bool = False  # a running job continues, but is not retried
    is_overdue: bool = False  # likewise, after its expiry
    has_letter: bool = False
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

    def precedes(self, other: "Job") -> bool:
        """The highest priority goes first, and within it the oldest job."""
        return (-self.priority, self.position) < (-other.priority, other.position)

    def wait(self, state: str) -> None:
        """The job goes back into its queue, unless it must not run again."""
        self.state = "cancelled" if self.is_cancelled else "expired" if self.is_overdue else state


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
    is_paused: bool = False
    jobs: list[Job] = field(default_factory=list)
    ids: dict[tuple[str, str], Job] = field(default_factory=dict)  # by sender and id, the newest last
    earlier_sizes: list[int] = field(default_factory=list)  # its numbers of partitions
    batches: list[Batch] = field(default_factory=list)
    deaths: list[Job] = field(default_factory=list)
    last_follow_ups: dict[tuple["Queue", int, str | None], Job] = field(default_factory=dict)

    def __repr__(self) -> str:
        return self.name

    def having(self, *states: str) -> list[Job]:
        return [job for job in self.jobs if job.state in states]

    # Sending

    def original(self, job: Job) -> Job | None:
        """Returns the job that makes this one a duplicate. Each sender has its own ids."""
        earlier = self.ids.get((job.user, job.id)) if job.id else None
        if earlier and earlier.state not in UNFINISHED and job.until_finished:
            return None
        return earlier

    def send(self, job: Job) -> Job:
        """Returns the job that the response names."""
        if original := self.original(job):
            return original
        if job.delay:
            job.state, job.is_in_line = "delayed", False
        self.jobs.append(job)
        self.take_id(job)
        return job

    def take_id(self, job: Job) -> None:
        if job.id:
            self.ids.pop((job.user, job.id), None)
            self.ids[job.user, job.id] = job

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
        return next((job for job in self.jobs if position in (job.position, *job.earlier_positions)), None)

    def with_id(self, user: str, id: str) -> Job | None:
        """An id names the caller's newest job with it, or else the newest of any user."""
        newest = next((job for job in reversed(self.ids.values()) if job.id == id), None)
        return self.ids.get((user, id), newest)

    def find(self, user: str, text: str) -> Job | None:
        """Text that looks like a position is one, even if it is also an id. The prefix id: marks an id."""
        if match := re.fullmatch(r"(?:(\d+):)?(\d+)", text):
            return self.at((int(match[1] or 0), int(match[2])))
        return self.with_id(user, text.removeprefix("id:"))

    # Working

    def rivals(self, job: Job) -> Iterator[Job]:
        return (other for other in self.jobs if other is not job and other.state in UNFINISHED
                and other.partition == job.partition)

    def is_blocked(self, job: Job) -> bool:
        """With a limit per key, a job waits while one with its key runs, or is due or retrying and comes first."""
        return self.per_key and job.key is not None and any(
            other.key == job.key and (other.state == "running" or other.state != "delayed" and other.precedes(job))
            for other in self.rivals(job))

    def may_await_key(self, job: Job) -> bool:
        """A job that expires during a back-off gives up its key in the background."""
        return self.per_key and job.key is not None and any(
            other.failures and (other.key, other.partition) == (job.key, job.partition)
            for other in self.having("expired"))

    def available(self) -> list[Job]:
        return [] if self.is_paused else [job for job in self.having("ready") if not self.is_blocked(job)]

    def take(self, job: Job, has_prefetched: bool = False) -> int:
        """Checks that a worker may get this job, and returns its attempt."""
        require(not self.is_paused, f"{job} was delivered while its group is paused")
        require(job.state == "ready", f"{job} was delivered, but is {job.state}")
        require(not self.is_blocked(job), f"{job} was delivered while another job holds its key")
        for other in self.rivals(job):
            # A worker may have fetched this job before the other's key was free.
            if other in self.available() and not (has_prefetched and self.per_key) and other.precedes(job):
                is_ordered = other.priority > job.priority or other.is_in_line and job.is_in_line
                require(not is_ordered or self.may_await_key(other), f"{job} was delivered before {other}")
        job.state, job.is_in_line = "running", False
        return job.attempts

    def acknowledge(self, job: Job, result: str | None, follow_ups: list[tuple["Queue", Job]]) -> None:
        """The result and the follow-ups are stored with the acknowledgement, and in no other way."""
        job.state, job.result = "done", result if job.keep_result else None
        for target, follow_up in follow_ups:
            if target.send(follow_up) is follow_up and follow_up.key:
                line = target, job.partition, follow_up.key
                follow_up.follows, self.last_follow_ups[line] = self.last_follow_ups.get(line), follow_up

    def return_other_than_json(self, job: Job, follow_ups: list[tuple["Queue", Job]]) -> None:
        """A library's handler fails only if the sender has asked for its result. A batch does not ask."""
        if job.keep_result and not job.batch:
            self.fail(job, "not JSON", True, is_rejected=True)
        else:
            self.acknowledge(job, None, follow_ups)

    def fail(self, job: Job, error: str | None, has_backoff: bool, is_rejected: bool = False) -> None:
        """A nack uses an attempt. So does the end of a lease. The last one makes a dead letter, even if cancelled."""
        job.failures, job.error = job.failures + 1, error
        if self.tries and (is_rejected or job.failures >= self.tries):
            job.state, job.has_letter = "dead", True
            self.deaths.append(job)
        else:
            job.wait("retrying" if has_backoff else "ready")

    def release(self, job: Job) -> None:
        job.wait("ready")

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

    def id_is_in_use(self, job: Job) -> bool:
        """An id names at most one unfinished job."""
        return job.id is not None and self.ids.get((job.user, job.id), job).state in UNFINISHED

    def retry(self, job: Job) -> str:
        """It is the same job, at a new position, for this group only. Its attempts and its expiry start again."""
        if not job.has_letter:
            return "not-dead"
        if self.id_is_in_use(job):
            return "id-in-use"
        assert job.position
        job.earlier_positions.append(job.position)
        job.state, job.position, job.failures, job.error = "ready", None, 0, None
        job.has_letter, job.is_in_line, job.is_overdue, job.is_cancelled = False, True, False, False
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

    def delete_letter(self, job: Job) -> str:
        had_letter, job.has_letter = job.has_letter, False
        return "deleted" if had_letter else "not-dead"

    def purge(self) -> None:
        """The queue keeps its ids, results and dead letters."""
        for job in self.having(*UNFINISHED):
            job.state = "purged"
        for job in self.jobs:
            job.copies = range(1)

    def add_partition(self) -> None:
        """Keys move once their sender has noticed. A pause holds for the new partition too."""
        self.earlier_sizes.append(self.partitions)
        self.partitions += 1

    def recreate(self) -> "Queue":
        """Deleting a queue fails its running batches. A new queue with its name inherits nothing."""
        self.purge()
        for batch in self.batches:
            batch.advance()
        return Queue(self.name, self.group, self.partitions, self.tries, self.per_key)

    # What a user sees

    def listing(self) -> dict[str, tuple[str, int]]:
        """`jobs list`, for all states."""
        return {job.name: (job.state, job.attempts) for job in self.jobs if job.state in UNFINISHED or job.has_letter}

    def counts(self) -> tuple[int, int, int]:
        """The lag, and the numbers of leased and delayed jobs, in `groups list`."""
        return len(self.having(*UNFINISHED)), len(self.having("running")), len(self.having("delayed", "retrying"))

    def explanations(self, job: Job) -> set[str]:
        """`groups why`. A group stores only totals, so it may not know how a job has ended."""
        unfinished = {"ready": {"new", "waiting"}, "delayed": {"delayed"}, "retrying": {"backing-off"},
                      "running": {"leased"}}
        ends = self.possible_ends(job) | {"done", *["acknowledged"] * (job.state == "done")}
        return {"dead"} if job.has_letter else unfinished.get(job.state, ends)

    def shown_states(self, job: Job) -> set[str]:
        """`jobs show`. A job is gone if its end is unknown."""
        if job.state in UNFINISHED or job.has_letter or job.result is not None:
            return {job.state}
        return self.possible_ends(job)

    def possible_ends(self, job: Job) -> set[str]:
        """A cancellation or an expiry that came too late can hide its end."""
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
