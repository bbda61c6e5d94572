# SPDX-License-Identifier: Apache-2.0
"""Does random operations to the model and to a cluster, and compares each response and the state after each step.

No step depends on the machine's speed. Leases, back-offs and delays last for an hour, unless a step ends them. Whatever
the cluster does in the background is awaited. A step picks its job by an index, and has no precondition, so Hypothesis
draws the same steps whichever choices the cluster makes.
"""
import collections
import contextlib
import dataclasses
import functools
import itertools
import json
import math
import time
import types
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, TypeVar

import gaps
import waiting
from cluster import LIMIT, NODES, READER, USERS, Cluster, Proxy
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule
from interfaces import (HOUR_MS, LISTED, SIZE_LIMIT, TTL_MS, Delivery, Library, Plan, Rejected, is_fifo, name_in,
                        position_of)
from rules import UNFINISHED, WAITING, Batch, Job, Position, Queue, Run, Violation, require

T = TypeVar("T")
ADMIN = USERS[0]
SPLITS_MAX = 6  # for each cluster, because every shard stays

users = st.sampled_from(USERS)
queues = st.sampled_from([0, 0, 0, 1])
indexes = st.sampled_from(range(12))
seldom = st.sampled_from([False, False, False, True])
ids = st.sampled_from(["x", "x", "x", "1", "2", "0:1", "id:x"])
options = st.fixed_dictionaries(dict(
    user=st.sampled_from([ADMIN, *USERS]), id=st.none() | ids, until_finished=st.sampled_from([False, True, True]),
    key=st.sampled_from([None, "a", "a", "d", "f"]), priority=st.sampled_from([0, 0, 0, 1, 3]), delay=seldom,
    keep_result=st.booleans(), replace=seldom, max_wait=seldom, has_token=st.sampled_from([True, True, False])))
forms = st.sampled_from(["position", "id", "old position", "number"])


def via(operation: str) -> Any:
    return st.sampled_from(gaps.having(operation))


def pick(items: list[T], index: int) -> T | None:
    return items[index % len(items)] if items else None


def same(what: str, actual: object, *allowed: object) -> None:
    require(actual in allowed, f"{what} is {actual!r}, but must be {' or '.join(map(repr, allowed))}")


def step(weight: int = 1, declare: Any = rule, **strategies: Any) -> Callable[[Callable[..., None]], Any]:
    """Like Hypothesis's rule. The step is followed by a comparison, and is chosen `weight` times as often."""
    def decorate(function: Callable[..., None]) -> Any:
        @functools.wraps(function)
        def run(self: "Machine", **arguments: Any) -> None:
            if not self.is_abandoned:
                with self.judging():
                    function(self, **arguments)
                    self.compare()
        WEIGHTS[function.__name__] = weight
        return declare(**strategies)(run)
    return decorate


WEIGHTS: dict[str, int] = {}


class Machine(RuleBasedStateMachine):
    # These are set for each cluster.
    cluster: Cluster
    proxy: Proxy
    interfaces: dict[str, Any]
    findings: Path
    is_strict: bool  # not even a stall excuses a difference
    splits = 0
    # These last for the whole run.
    counts: collections.Counter[tuple[str, str]] = collections.Counter()
    failures: list[list[str]] = []
    serials = itertools.count()

    @classmethod
    def setup_state(cls) -> Any:
        state = super().setup_state()
        weighted = [one for one in state.rules for _ in range(WEIGHTS[one.function.__name__])]
        return dataclasses.replace(state, rules=weighted)

    def __init__(self, is_idle: bool) -> None:
        super().__init__()
        # Hypothesis would leave out a random part of the steps in each example, but most faults need many kinds.
        self._rules_strategy.enabled_rules_strategy = st.just(types.SimpleNamespace(is_enabled=lambda _: True))
        self.http, self.tools = self.interfaces["http"], self.interfaces["tools"]
        self.queues: list[Queue] = []
        self.leases: list[tuple[str, Queue, Job, str]] = []  # with the interface that has taken it
        self.old_leases: list[tuple[str, Queue, Job, str]] = []
        self.batches: list[tuple[str, Queue, Batch, str]] = []
        self.names = (f"j{n}" for n in itertools.count(1))
        self.history: list[str] = []
        self.compared: dict[Queue, object] = {}
        self.n_compared = 0  # lines of the history
        self.is_group_paused = False
        self.is_abandoned, self.cluster.has_stalled = is_idle, False

    # Comparing

    @contextlib.contextmanager
    def judging(self) -> Iterator[None]:
        try:
            yield
        except Exception as error:
            self.is_abandoned = True
            operations = [*self.history, *["(a request has stalled)"] * self.cluster.has_stalled, f"=> {error}"]
            if not self.failures:
                self.cluster.keep(self.findings, operations)
            self.cluster.check_processes()
            # A client may have given up on a request that still took effect.
            if self.cluster.has_stalled and not self.is_strict:
                self.counts["examples", "abandoned"] += 1
                print(f"# Abandoned an example after a stall: {self.history[-1:]}: {error}", flush=True)
                return
            self.failures.append(operations)
            raise Violation(error) from error

    def eventually(self, check: Callable[[], T]) -> T:
        """Waits for what the cluster does in the background. It is less patient while it shrinks a failure."""
        deadline, pause = time.monotonic() + (3 if len(self.failures) > 1 else 45), 0.002
        for is_last in iter(lambda: time.monotonic() > deadline, None):
            try:
                return check()
            except Violation:
                if is_last:
                    raise
            time.sleep(pause := min(2 * pause, 0.2))
        raise AssertionError

    def do(self, name: str, operation: str, *arguments: Any, also: tuple[str, ...] = ()) -> Any:
        shown = (describe(argument) for argument in arguments)
        self.history.append(f"{name}: {operation}({', '.join(shown)}){''.join(f' [{word}]' for word in also)}")
        self.counts.update((word, name) for word in (operation, *also))
        if (name, operation) == ("sqs", "send") and arguments[1].key:  # a message group makes a standard queue fair
            arguments[0].is_fair |= arguments[0].group == "sqs" and not is_fifo(arguments[0])
        reply = getattr(self.interfaces[name], operation)(*arguments)
        if reply is not None and operation not in ("work", "on_dead", "counts", "history"):
            self.history[-1] += f" -> {reply}"
        return reply

    def attempt(self, name: str, operation: str, *arguments: Any, also: tuple[str, ...] = ()) -> Any:
        """Returns the reason if the operation is rejected."""
        try:
            return self.do(name, operation, *arguments, also=also)
        except Rejected as error:
            self.history[-1] += f" -> {error}"
            return error.reason

    def compare(self) -> None:
        """Compares the queues that have changed in the model, or that an operation has named."""
        news, self.n_compared = self.history[self.n_compared:], len(self.history)
        for queue in self.queues:
            for job in queue.having("ready"):
                if job.expires and job.earlier_positions:
                    self.let_expire(queue, job)
                    shown = self.http.show(ADMIN, queue, "%d:%d" % job.earlier_positions[0])
                    queue.place(job, position_of(shown["job"]))
            for batch in queue.batches:
                batch.advance()
        for queue in self.queues:
            is_named = any(queue.name in line or line.startswith("(") for line in news)
            if is_named or queue.listing() != self.compared.get(queue):
                self.eventually(lambda: self.compare_listing(queue, self.http))
                self.compared[queue] = queue.listing()
        ended = [lease for lease in self.leases if lease[2].state != "running" or lease[1] not in self.queues]
        self.leases = [lease for lease in self.leases if lease not in ended]
        self.old_leases += ended
        self.counts["states", "compared"] += bool(news)

    def compare_listing(self, queue: Queue, interface: Any) -> None:
        rows = [row for state in LISTED for row in interface.listing(ADMIN, queue, state)]
        listed = {name_in(row["value"]): row for row in rows}
        for job in queue.jobs:
            if job.may_look_delayed() and listed.get(job.name, {}).get("state") == "delayed":
                listed[job.name]["state"] = "ready"
        actual = {(name, row["state"], row["attempts"]) for name, row in listed.items()}
        expected = {(name, *rest) for name, rest in queue.listing().items()}
        require(actual == expected, f"{queue} lists {sorted(actual - expected)}, not {sorted(expected - actual)}")
        require(len(rows) == len(listed), f"{queue} lists a job twice: {rows}")
        for job in queue.jobs:
            if row := listed.get(job.name):
                queue.place(job, position_of(row["job"]))
                same(f"The key and priority of {job}", (row["key"], row["priority"]), (job.key, job.priority))
                same(f"The id and task of {job}", (row["id"], row["task"]), (job.shown_id, "job"))
                if job.state in UNFINISHED:
                    same(f"The snoozes of {job}", row["snoozes"], job.snoozes)
                if job.error and job.state in ("retrying", "dead"):
                    require(job.error in str(row["error"]), f"The error of {job} is {row['error']!r}")

    # Beginning and end

    @step(declare=initialize, group=st.sampled_from(["workers", "workers", "workers", "sqs"]), per_key=st.booleans(),
          partitions=st.sampled_from([1, 1, 2, 3]), cleanup=st.sampled_from(["acked", "delete"]),
          creator=st.sampled_from(["http", "tools"]), audits=seldom, jobs=st.lists(options, min_size=3, max_size=6),
          fair=st.sampled_from([False, False, True]), shares_ids=seldom, declares=st.booleans())
    def begin(self, group: str, per_key: bool, partitions: int, cleanup: str, creator: str, audits: bool,
              jobs: list[Any], fair: bool, shares_ids: bool, declares: bool) -> None:
        """With `audits`, a second group reads the queues at the end."""
        self.audits = audits and group != "sqs"
        self.declares = declares and group != "sqs"
        self.cleanup, self.creator = cleanup, "sqs" if group == "sqs" else creator
        tries, per_key, partitions = (None, per_key, 1) if group == "sqs" else (2, per_key, partitions)
        fair &= group != "sqs"
        self.history.append(f"group {group}: {tries=}, {per_key=}, {fair=}, {partitions=}, {audits=}, {declares=}")
        self.http.call(ADMIN, "PATCH", f"/consumer-groups/{group}/settings", {"lease_ms": HOUR_MS} | ({
            "max_attempts": tries, "backoff_min_ms": HOUR_MS, "breaker": False, "per_key": 1 if per_key else None,
            "fair": fair or None,
        } if tries else {}))
        serial = f"{next(self.serials)}{'.fifo' * (group == 'sqs' and per_key)}"
        for name in f"main{serial}", f"next{serial}":
            self.queues.append(Queue(name, group, partitions, tries, per_key, fair, shares_ids=shares_ids))
            self.create(self.queues[-1])
        for one in jobs:
            self.send_job("http", self.queues[0], self.new_job("http", one))

    def create(self, queue: Queue) -> None:
        queue.is_declared = self.declares
        self.do(self.creator, "create", ADMIN, queue, self.cleanup)
        self.history += [f"({queue} shares its ids)"] * queue.shares_ids
        if queue.shares_ids != (self.cleanup == "acked") or self.creator == "sqs":  # a new queue shares them by default
            scope = "topic" if queue.shares_ids else "user"
            self.http.call(ADMIN, "PATCH", f"/topics/{queue}/settings", {"dedup_scope": scope})
            self.cluster.await_metadata()
        if queue.is_declared:
            waiting.until(lambda: self.join(queue), LIMIT)
        else:  # this creates the group
            require(not self.http.take(ADMIN, queue, False), f"The new queue {queue} has a job")
        if self.audits:
            self.audit(queue)

    def audit(self, queue: Queue) -> None:
        """Reads the whole queue in another group. A receive may return fewer jobs than there are."""
        received: collections.Counter[str] = collections.Counter()

        def receive() -> None:
            path, body = f"/consumer-groups/audit/topics/{queue}/receive", {"max_messages": 100, "lease_ms": HOUR_MS}
            while messages := self.http.call(ADMIN, "POST", path, body)["messages"]:
                received.update(name_in(message["value"]) for message in messages)
            for job in queue.jobs:
                if job.delay and received[job.name] < job.copies.start:  # a redriven copy has no delay
                    first = "%d:%d" % (*job.earlier_positions, job.position)[0]
                    self.http.call(ADMIN, "POST", path.replace("receive", "jobs/run"), {"jobs": [first]})
            for job in queue.jobs:
                same(f"How often the other group has received {job}", received[job.name], *job.copies)

        self.eventually(receive)

    def teardown(self) -> None:
        try:
            if self.queues and not self.is_abandoned:
                with self.judging():
                    self.finish()
        finally:
            if self.is_group_paused:
                self.cluster.tool(ADMIN, "drmqctl", "groups", "resume", self.queues[0].group)
            for queue in self.queues:
                for name in queue.name, f"dlq.{queue.group}.{queue}":
                    with contextlib.suppress(Rejected):
                        self.http.call(ADMIN, "DELETE", f"/topics/{name}?dead_letters=true")

    def finish(self) -> None:
        """Works off every job that is left, and then checks how each job has ended."""
        self.history.append("(the end of the example)")
        for queue in self.queues:
            if queue.is_paused:
                self.set_paused("http", queue, False)
        while any(queue.having(*UNFINISHED) for queue in self.queues):
            for queue in self.queues:
                for job in queue.having("delayed", "retrying"):
                    same("The result", self.do("http", "run", ADMIN, queue, job.address), queue.run(job))
                while self.take_job("http", queue):
                    pass
            while self.leases:
                self.end_lease(self.leases.pop(), "ack")
            self.compare()
        for queue in self.queues:
            if queue.n_reported is not None and queue.deaths[queue.n_reported:]:
                self.check_callbacks(gaps.having("on_dead")[len(queue.jobs) % 2], queue)
            self.check_history("http", queue)
            for job in queue.placed():
                self.check_job("http", "show", ADMIN, queue, job.address, job.newest())
                self.check_job("http", "result", ADMIN, queue, job.address, job.newest())
            for job in queue.placed()[::4]:
                self.check_wait(ADMIN, queue, job.address, job.newest())
            self.check_wait_for_all(queue)
        for name, queue, batch, id in self.batches:
            self.check_batch("http", queue, batch, id)
        for queue in self.queues * self.audits:
            self.audit(queue)
        self.counts["examples", "finished"] += 1

    # Sending

    def new_job(self, name: str, options: dict[str, Any], suffix: str = "") -> Job:
        job = Job(next(self.names) + suffix, **{k: v for k, v in options.items() if (k, name) not in gaps.GAPS})
        if is_fifo(self.queues[0]):  # a message needs a group, and has no delay or priority
            job.key, job.delay, job.priority = job.key or ("a" if name == "sqs" else None), False, 0
        job.replace &= bool(job.id) and not is_fifo(self.queues[0])
        job.replace &= name != "tools" or self.cleanup == "acked"  # drmq-send refuses other topics
        job.max_wait &= job.replace
        job.has_token |= name != "http"
        job.until_finished &= bool(job.id) and not job.replace
        if job.id and any(self.is_undefined(queue, job) for queue in self.queues):
            job.id = job.name
        return job

    def is_undefined(self, queue: Queue, job: Job) -> bool:
        """Whether the job's id would lead to one of the cases of replace that README.md leaves out."""
        others = [other for other in queue.jobs if other.id == job.id]
        if job.replace and any(other.expires or self.audits and other.state == "running" for other in others):
            return True
        if job.replace:
            newest = [other for other in others if other.state in UNFINISHED and not other.successor]
            return len(newest) > 1 or any(not (queue.have_one_sender(other, job) or other.replace) for other in newest)
        is_ordinary = not job.until_finished and not queue.unfinished_with_id(job)
        return is_ordinary and queue.partitions > 1 and any(other.replace for other in others)

    def send_job(self, name: str, queue: Queue, job: Job, is_lost: bool = False, then_run: bool = False) -> Job:
        stored = queue.send(job)
        then_run &= queue.partitions == 1 or not job.predecessors  # see README.md

        def meanwhile() -> None:
            self.history.append("(the response is lost)")
            self.compare()
            while then_run and stored is job and job.state == "ready" and self.take_job("http", queue):
                self.end_lease(self.leases.pop(), "ack")
                self.compare()

        used = [word for word in vars(job) if word in gaps.OPERATIONS and getattr(job, word)]
        with self.proxy.losing(meanwhile) if is_lost else contextlib.nullcontext():
            position, is_duplicate = self.do(name, "send", queue, job, also=(*used, *["lost_response"] * is_lost))
        if position:
            self.check_sent(queue, job, stored, position, None if is_lost else is_duplicate)
        return stored

    def check_sent(self, queue: Queue, job: Job, stored: Job, position: Position, is_duplicate: bool | None) -> None:
        same(f"The flag duplicate of {job}", is_duplicate, stored is not job, None)
        if stored.earlier_positions:
            same(f"The first position of {stored}", position, stored.earlier_positions[0])
        else:
            queue.place(stored, position)

    @step(2, name=via("send_many"), q=queues, many=st.lists(options, min_size=2, max_size=4), is_lost=seldom)
    def send_many(self, name: str, q: int, many: list[dict[str, Any]], is_lost: bool) -> None:
        """All jobs have an id, or none. A repeated id keeps its key, because partitions have no common order."""
        queue, first = self.queues[q], many[0]
        shared = {option: first[option] for option in ("user", "until_finished", "replace", "has_token")}
        jobs = [self.new_job(name, one | shared | {"id": first["id"] and (one["id"] or "x")}) for one in many]
        for job in jobs:
            job.key = next(other for other in jobs if other is job or job.id and other.id == job.id).key
        with self.losing(is_lost) as also:
            replies = self.do(name, "send_many", queue, jobs, also=also)
        for job, (position, is_duplicate) in zip(jobs, replies, strict=True):
            self.check_sent(queue, job, queue.send(job), position, None if is_lost else is_duplicate)

    @step(6, name=via("send"), q=queues, options=options)
    def send(self, name: str, q: int, options: dict[str, Any]) -> None:
        self.send_job(name, self.queues[q], self.new_job(name, options))

    @step(4, name=via("id"), q=queues, index=indexes, options=options,
          then=st.sampled_from(["", "retry_all", "redrive"]))
    def send_id_again(self, name: str, q: int, index: int, options: dict[str, Any], then: str) -> None:
        """Prefers the id of a dead letter, which is then retried, and otherwise that of a finished job."""
        queue = self.queues[q]
        jobs = [job for job in queue.jobs if job.id]
        finished = [job for job in jobs if job.state not in UNFINISHED]
        if earlier := pick([job for job in jobs if job.has_letter] or finished or jobs, index):
            self.send_job(name, queue, self.new_job(name, options | {"user": earlier.user, "id": earlier.id}))
            self.compare()
            if then and earlier.has_letter:
                self.change_letters("http" if index % 2 else "tools", then, ADMIN, queue)

    @step(2, name=via("id"), q=queues, index=indexes, options=options, is_lost=seldom)
    def cancel_and_send_again(self, name: str, q: int, index: int, options: dict[str, Any], is_lost: bool) -> None:
        queue = self.queues[q]
        if earlier := pick([job for job in queue.having(*WAITING) if job.id], index):
            same("The result", self.do("http", "cancel", ADMIN, queue, earlier.address), queue.cancel(earlier))
            again = {"user": earlier.user, "id": earlier.id, "until_finished": False, "replace": False}
            job = self.new_job(name, options | again)
            stored = self.send_job(name, queue, job, is_lost and name in gaps.having("lost_response"))
            self.counts["jobs", "stored after a cancellation" if stored is job else "dropped after a cancellation"] += 1

    @step(4, name=via("replace"), q=queues, index=indexes, options=options, is_taken=st.booleans(), is_lost=seldom)
    def replace(self, name: str, q: int, index: int, options: dict[str, Any], is_taken: bool, is_lost: bool) -> None:
        """Prefers the id of a running job."""
        if name == "tools" and self.cleanup != "acked":  # drmq-send refuses such a topic
            name = "http"
        queue = self.queues[q]
        if is_taken:
            self.take_job("http", queue)
        earlier = pick([job for job in queue.having("running") * 3 + queue.having(*WAITING) if job.id], index)
        id = {"user": earlier.user, "id": earlier.id} if earlier else {"id": "x"}
        self.counts["jobs", f"replaced while {earlier.state}" if earlier else "replacing none"] += 1
        job = self.new_job(name, options | id | {"replace": True})
        self.send_job(name, queue, job, is_lost and name in gaps.having("lost_response"), True)

    @step(2, name=via("lost_response"), q=queues, options=options, then_run=st.booleans())
    def send_and_lose_response(self, name: str, q: int, options: dict[str, Any], then_run: bool) -> None:
        job = self.new_job(name, options)
        if name != "sqs" or is_fifo(self.queues[q]):  # a standard queue stores a repetition again, as at Amazon
            self.send_job(name, self.queues[q], job, True, then_run)

    @step(name=via("denied"), q=queues, options=options)
    def send_without_right(self, name: str, q: int, options: dict[str, Any]) -> None:
        job = self.new_job(name, options | {"user": READER})
        same("The response", self.attempt(name, "send", self.queues[q], job, also=("denied",)), "denied")

    @contextlib.contextmanager
    def limited(self, topic: str, setting: str, size: int) -> Iterator[None]:
        self.history.append(f"(while {topic} has {setting}={size})")
        self.http.call(ADMIN, "PATCH", f"/topics/{topic}/settings", {setting: size})
        self.cluster.await_metadata()
        yield
        self.http.call(ADMIN, "PATCH", f"/topics/{topic}/settings", {setting: None})
        self.cluster.await_metadata()

    @step(name=via("large"), q=queues, options=options)
    def send_too_large(self, name: str, q: int, options: dict[str, Any]) -> None:
        """A rejected job does not use up its id."""
        queue, job = self.queues[q], self.new_job(name, options, "large")
        if not queue.original(job):
            with self.limited(queue.name, "max_message_bytes", SIZE_LIMIT):
                same("The response", self.attempt(name, "send", queue, job, also=("large",)), "large")
            self.reuse_id(name, queue, job)

    def reuse_id(self, name: str, queue: Queue, rejected: Job) -> None:
        """A rejected send does not decide where the next job with its id goes."""
        if rejected.id:
            key = "d" if rejected.key == "a" else "a"
            self.send_job(name, queue, self.new_job(name, {"user": rejected.user, "id": rejected.id, "key": key}))

    def fill(self, queue: Queue) -> None:
        """Gives each partition a job that stays, so that any size limit is reached."""
        for partition in range(queue.partitions):
            job = queue.send(Job(next(self.names), ADMIN, delay=True))
            self.http.call(ADMIN, "POST", f"/topics/{queue}/produce", self.http.message(job) | {"partition": partition})
        self.compare()

    @step(name=via("full"), q=queues, options=options)
    def send_to_full_queue(self, name: str, q: int, options: dict[str, Any]) -> None:
        queue, job = self.queues[q], self.new_job(name, options)
        if not queue.original(job):
            self.fill(queue)
            with self.limited(queue.name, "max_partition_bytes", 1):
                same("The response", self.attempt(name, "send", queue, job, 0.01, also=("full",)), "full")
            self.reuse_id(name, queue, job)

    @step(name=via("expires"), q=queues, options=options, is_taken=st.booleans())
    def send_and_expire(self, name: str, q: int, options: dict[str, Any], is_taken: bool) -> None:
        queue = self.queues[q]
        job = self.new_job(name, options | {"expires": True, "until_finished": False, "delay": False, "priority": 3})
        if self.send_job(name, queue, job) is not job:
            return
        delivery = self.do("http", "take", ADMIN, queue, False) if is_taken else None  # it may be too late
        if not delivery or delivery.name != job.name:
            queue.expire(job)
        if delivery:
            self.leases.append(("http", queue, self.deliver(queue, delivery), delivery.lease))
        self.let_expire(queue, job)

    def let_expire(self, queue: Queue, job: Job) -> None:
        waiting.let_time_pass(TTL_MS / 1000 + 0.05, "the job's time to live")
        queue.expire(job)

    @step(2, name=via("send_batch"), user=users, q=queues, size=st.integers(1, 3), is_lost=seldom)
    def send_batch(self, name: str, user: str, q: int, size: int, is_lost: bool) -> None:
        then, on_failure, *jobs = (Job(next(self.names), user) for _ in range(size + 2))
        queue, batch = self.queues[q], Batch(jobs, self.queues[1 - q], then, on_failure)
        queue.send_batch(batch)
        with self.losing(is_lost) as also:
            self.batches.append((name, queue, batch, self.do(name, "send_batch", user, queue, batch, also=also)))

    @contextlib.contextmanager
    def losing(self, is_lost: bool) -> Iterator[tuple[str, ...]]:
        with self.proxy.losing(lambda: None) if is_lost else contextlib.nullcontext():
            yield ("lost_response",) * is_lost

    def check_batch(self, name: str, queue: Queue, batch: Batch, id: str) -> None:
        self.eventually(lambda: same(f"Batch {id}", self.do(name, "batch_status", ADMIN, queue, id),
                                     (batch.state, batch.succeeded)))

    @step(2, index=indexes, cancels=seldom)
    def look_at_batch(self, index: int, cancels: bool) -> None:
        if sent := pick(self.batches, index):
            name, queue, batch, id = sent
            self.check_batch(*sent)
            if cancels and name in gaps.having("cancel_batch"):
                jobs = [job for job in batch.jobs if job.state in UNFINISHED]
                same("The number of unfinished jobs", self.do(name, "cancel_batch", ADMIN, queue, id), len(jobs))
                for job in jobs:
                    queue.cancel(job)

    # Working

    def deliver(self, queue: Queue, delivery: Delivery, has_prefetched: bool = False) -> Job:
        job = next((job for job in queue.jobs if job.name == delivery.name), None)
        if not job:
            raise Violation(f"{delivery.name} was delivered, but is not in {queue}")
        same(f"The attempt of {job}", delivery.attempt, queue.take(job, has_prefetched), None)
        job.is_recorded, job.task = True, None
        same(f"The key of {job}", delivery.key, job.key)
        same(f"The snoozes of {job}", delivery.snoozes, job.snoozes, None)
        return job

    def take_job(self, name: str, queue: Queue, *limits: dict[str, Any], is_throttled: bool = False) -> bool:
        available, also = [] if is_throttled else queue.available(), ("declare_limits",) * len(limits)
        takes = (self.do(name, "take", USERS[1], queue, bool(available), *limits, also=also)
                 for _ in range(2 if available else 1))
        if delivery := next(filter(None, takes), None):  # a worker can take 30 s to notice an added partition
            self.leases.append((name, queue, self.deliver(queue, delivery), delivery.lease))
            self.leases[-1][2].is_recorded = name != "tools"
        elif available:
            self.cluster.has_stalled = False  # the receive has waited on purpose
            raise Violation(f"No job was delivered, although {available} are ready")
        return bool(delivery)

    def interface_for(self, name: str, queue: Queue) -> str:
        """SQS has its own group, and affects only that."""
        return "http" if name == "sqs" and queue.group != "sqs" else name

    @step(5, name=via("take"), q=queues)
    def take(self, name: str, q: int) -> None:
        self.take_job("sqs" if self.queues[q].group == "sqs" and name == "tools" else
                      self.interface_for(name, self.queues[q]), self.queues[q])

    def end_lease(self, held: tuple[str, Queue, Job, str], how: str, chain: list[Job] = []) -> None:
        name, queue, job, lease = held
        error = f"error of {job}"
        if how == "ack":
            result = f"result of {job}" if job.keep_result and name == "http" else None
            follow_ups = [(self.other(queue), one) for one in chain if name in gaps.having("chain")]
            self.do(name, "ack", USERS[1], queue, lease, result, follow_ups, also=("chain",) * bool(follow_ups))
            queue.acknowledge(job, result, follow_ups)
        elif how == "reject" and name in gaps.having(how):
            self.do(name, how, USERS[1], queue, lease, error)
            queue.fail(job, error, True, True)
        elif how == "release" and name in gaps.having(how):
            self.do(name, how, USERS[1], queue, lease)
            queue.release(job)
        elif how == "snooze" and name == "http":
            self.do(name, how, USERS[1], queue, lease)
            queue.snooze(job)
        elif how == "lapse" and name == "http":
            self.do(name, "extend", USERS[1], queue, lease, 1000)
            queue.fail(job, None, False)
        else:
            has_backoff = how == "fail" and name != "sqs"
            self.do(name, "fail", USERS[1], queue, lease, error, has_backoff)
            queue.fail(job, None if name == "sqs" else error, has_backoff)

    def other(self, queue: Queue) -> Queue:
        return self.queues[1 - self.queues.index(queue)]

    def held(self, index: int, name: str) -> tuple[str, Queue, Job, str] | None:
        """Takes a job if none is running."""
        if not self.leases:
            self.take_job(self.interface_for(name, self.queues[0]), self.queues[0])
        return pick(self.leases, index)

    def follow_ups(self, chain: list[dict[str, Any]]) -> list[Job]:
        return [self.new_job("http", one | {"user": USERS[1], "until_finished": False}) for one in chain]

    @step(3, name=via("take"), index=indexes, chain=st.lists(options, max_size=2))
    def acknowledge(self, name: str, index: int, chain: list[dict[str, Any]]) -> None:
        if held := self.held(index, name):
            self.end_lease(held, "ack", self.follow_ups(chain))

    @step(6, name=via("take"), index=indexes,
          how=st.sampled_from(["fail", "fail at once", "reject", "release", "snooze"] * 2 + ["reject", "lapse"]))
    def give_back(self, name: str, index: int, how: str) -> None:
        if held := self.held(index, name):
            self.end_lease(held, how)

    @step(2, index=indexes, options=options, is_requested=st.booleans())
    def chain_next_run(self, index: int, options: dict[str, Any], is_requested: bool) -> None:
        """A job chains one that replaces its own id. With `is_requested`, the id is sent during the run too."""
        self.take_job("http", self.queues[0])
        if held := pick([one for one in self.leases if one[0] == "http" and one[2].id], index):
            _, queue, job, lease = held
            same_id = options | {"id": job.id, "user": job.user, "replace": True}
            if is_requested:
                self.send_job("http", queue, self.new_job("http", same_id))
            follow_ups = [(queue, one) for one in self.follow_ups([same_id])]
            self.counts["jobs", "next run after a request" if job.successor else "next run"] += 1
            self.do("http", "ack", USERS[1], queue, lease, None, follow_ups, also=("chain",))
            queue.acknowledge(job, None, follow_ups)

    @step(index=indexes)
    def cancel_and_reject(self, index: int) -> None:
        if held := self.held(index, "http"):
            _, queue, job, _ = held
            same("The result", self.do("http", "cancel", ADMIN, queue, job.address), queue.cancel(job))
            self.end_lease(held, "reject")

    @step(index=indexes, options=options)
    def chain_to_full_queue(self, index: int, options: dict[str, Any]) -> None:
        """A follow-up is never lost to a size limit."""
        if held := self.held(index, "http"):
            self.fill(self.other(held[1]))
            with self.limited(self.other(held[1]).name, "max_partition_bytes", 1):
                self.end_lease(held, "ack", self.follow_ups([options]))

    @step(name=via("extend"), index=indexes)
    def extend(self, name: str, index: int) -> None:
        if (held := self.held(index, name)) and held[0] in gaps.having("extend"):
            name, queue, job, lease = held
            same("The flag cancelled", self.do(name, "extend", USERS[1], queue, lease, HOUR_MS), job.is_cancelled, None)

    @step(2, index=indexes, acknowledges=st.booleans())
    def use_old_lease(self, index: int, acknowledges: bool) -> None:
        """A lease that has ended changes nothing, but an SQS receipt handle is valid until the next receive."""
        if old := pick(self.old_leases, index):
            name, queue, job, lease = old
            if name == "sqs" and job.state in WAITING and queue in self.queues:
                if [one for one in self.old_leases if one[2] is job][-1] is old and job.state == "ready":
                    job.is_recorded = False  # its run has ended already, and no other has begun
                    self.end_lease(old, "ack")
                return
            arguments = ("ack", USERS[1], queue, lease, None, []) if acknowledges else (
                "fail", USERS[1], queue, lease, "late", True)
            reply = self.attempt(name, *arguments)
            if job.state in UNFINISHED and queue in self.queues and name != "sqs" and not job.earlier_positions:
                same("The response", reply, "stale")

    def run_worker(self, queue: Queue, plan: Plan, deliveries: Callable[[], list[Delivery]],
                   keeps_results: bool = True) -> list[Job]:
        """Follows a worker until no job is available."""
        jobs: list[Job] = []
        while queue.available():
            self.eventually(lambda: require(deliveries()[len(jobs):], f"The worker did not get {queue.available()}"))
            jobs.append(job := self.deliver(queue, deliveries()[len(jobs)], True))
            self.history.append(f"(the worker runs {job})")
            job.task = "job" if plan.as_task else None
            chain = [(self.other(queue), Job(f"{job}+", USERS[1], key=job.key))] if plan.chain_to else []
            if plan.outcome == "opaque":
                queue.return_other_than_json(job, chain)
            elif plan.outcome == "snooze":
                queue.snooze(job)
            elif plan.outcome == "ack":
                queue.acknowledge(job, f"result of {job}" if keeps_results else None, chain)
            else:
                queue.fail(job, f"error of {job}", True, plan.outcome == "reject")
        self.compare()
        require(not deliveries()[len(jobs):], f"The worker also ran {deliveries()[len(jobs):]}")
        return jobs

    @step(4, name=via("work"), q=queues, outcome=st.sampled_from(["ack", "fail", "reject", "snooze", "opaque"]),
          as_task=st.booleans(), chains=st.booleans(), limit=st.sampled_from([None, None, None, 0, 2]))
    def work(self, name: str, q: int, outcome: str, as_task: bool, chains: bool, limit: int | None) -> None:
        queue = self.queues[q]
        used = dict(as_task=as_task, chain=chains, snooze=outcome == "snooze", declare_limits=limit is not None)
        also = tuple(word for word in used if used[word] and name in gaps.having(word))
        outcome = "ack" if outcome == "opaque" and name == "tools" else outcome  # any output is a result
        plan = Plan(outcome, "as_task" in also, self.other(queue).name if "chain" in also else None)
        if limit is not None and "declare_limits" in also:
            plan, queue.codes_concurrency = plan._replace(concurrency=limit), limit
        if queue.available() or name != "tools":  # drmq-recv would be stopped before it has joined
            with self.do(name, "work", USERS[1], queue, plan, also=also) as deliveries:
                self.run_worker(queue, plan, deliveries)
            self.history.append("(the worker has stopped)")

    @step(q=queues, is_full=seldom)
    def pipeline(self, q: int, is_full: bool) -> None:
        """drmq-recv --exec --to stores each output once, and waits while its target is full."""
        queue, target, plan = self.queues[q], f"output{next(self.serials)}", Plan("ack")
        if not queue.available():
            return
        self.tools.call(ADMIN, "drmqctl", "topics", "create", target, "--with", queue,
                        "--partitions", queue.partitions)
        for partition in range(queue.partitions):
            self.http.call(ADMIN, "POST", f"/topics/{target}/produce", {"value": "first", "partition": partition})
        with contextlib.ExitStack() as stack:
            with self.limited(target, "max_partition_bytes", 1) if is_full else contextlib.nullcontext():
                work = self.do("tools", "work", USERS[1], queue, plan, f"--to={target}", also=("pipeline",))
                deliveries = stack.enter_context(work)
                self.eventually(lambda: require(not is_full or "full" in self.tools.worker_log(), "No warning"))
            jobs = self.run_worker(queue, plan, deliveries, keeps_results=False)
        self.history.append("(the worker has stopped)")
        output = sorted(self.tools.call(ADMIN, "drmq-recv", target, "-e").splitlines())
        same("The output", output, sorted(["first"] * queue.partitions + [f'"result of {job}"' for job in jobs]))
        self.http.call(ADMIN, "DELETE", f"/topics/{target}")

    # Limits and turns

    def check_limit(self, name: str, queue: Queue, limit: str) -> None:
        """`groups why` names the limit, and the other queue of the group is not affected."""
        for job in [] if queue.is_paused else queue.startable()[:1]:
            self.eventually(lambda: require(
                f"queue's {limit}" in self.do(name, "why", ADMIN, queue, job.position, "limited_by"),
                f"The {limit} of {queue} is not named as the reason why {job} waits"))
        self.take_job("http", self.other(queue))

    @step(2, name=via("set_limits"), q=queues, is_code=st.booleans(), limit=st.sampled_from([0, 0, 1, 2, 3, "none"]))
    def limit_concurrency(self, name: str, q: int, is_code: bool, limit: Any) -> None:
        queue = self.queues[q]
        if is_code and limit != "none":
            queue.codes_concurrency = limit
            self.take_job("http", queue, {"concurrency": limit})
        else:
            self.do(name, "set_limits", ADMIN, queue, {"concurrency": limit or None})
            queue.operators_concurrency = math.inf if limit == "none" else limit or None
        self.take_job("http", queue)
        if queue.is_at_limit():
            self.check_limit(name, queue, "concurrency")

    @step(name=via("set_limits"), q=queues, is_code=st.booleans())
    def limit_rate(self, name: str, q: int, is_code: bool) -> None:
        """One job an hour admits at most one. The others are available as soon as the limit is removed."""
        queue = self.queues[q]

        def take(rate: str | None) -> bool:
            if not is_code:
                self.do(name, "set_limits", ADMIN, queue, {"rate": rate})
            return self.take_job("http", queue, *[{"rate": rate or "0"}] * is_code, is_throttled=bool(rate))

        same("The number of jobs within the hour", count := sum(take("1/h") for _ in range(3)), 0, 1)
        if count and not queue.is_at_limit():
            self.check_limit(name, queue, "rate")
        take(None)

    def work_off(self, queue: Queue) -> list[Job]:
        jobs = []
        while self.take_job("http", queue):
            jobs.append(self.leases[-1][2])
            self.end_lease(self.leases.pop(), "ack")
            if jobs[-1].batch:
                self.compare()
        return jobs

    @step(4, q=queues, keys=st.lists(st.sampled_from([None, "a", "d"]), min_size=1, max_size=3))
    def take_turns(self, q: int, keys: list[str | None]) -> None:
        """The last job is urgent. Once it is delivered, the cluster has read the keys of all the others."""
        queue = self.queues[q]
        if queue.is_fair and queue.partitions == 1 and queue.group != "sqs":
            self.work_off(queue)
            if len(keys) > 1:  # a slow job, which keeps running
                self.send_job("http", queue, Job(next(self.names), ADMIN, key="a"))
                self.take_job("http", queue)
            jobs = [Job(next(self.names), ADMIN, key=key) for key in ("a", "a", "a", *keys)]
            for job in *jobs, (last := Job(next(self.names), ADMIN, priority=3)):
                self.send_job("http", queue, job)
            self.compare()
            if last in (order := self.work_off(queue)):
                queue.check_turns(order[order.index(last) + 1:])
                self.counts["turns", "checked"] += 1

    # An operator's commands

    def target(self, name: str, user: str, queue: Queue, jobs: list[Job], index: int, form: str) -> tuple[Any, Any]:
        """Returns a way to name one of these jobs, or else any job, and the job that it really names."""
        job = pick(jobs * 3 + queue.placed(), index)
        is_library = isinstance(self.interfaces[name], Library)
        if not job or form == "id" and not job.id and index % 4 == 0:
            return "unknown", None
        if form == "number" and is_library and job.id in ("1", "2"):
            return int(job.id), queue.with_id(user, job.id)
        if form == "number" and not is_library and queue.partitions == 1:
            text = job.id if job.id in ("1", "2") else job.address.removeprefix("0:")
        elif form == "id" and job.id:
            text = job.id if job.id == "x" else f"id:{job.id}"
        else:
            text = "%d:%d" % job.earlier_positions[0] if form == "old position" and job.earlier_positions \
                else job.address
        if queue.is_ambiguous(user, text):
            same(f"The response to the ambiguous {text}", self.attempt(name, "cancel", user, queue, text), "ambiguous")
            text = f"0:{text}"
        return text, queue.find(user, text)

    def check_job(self, name: str, operation: str, user: str, queue: Queue, text: Any, job: Job | None) -> None:
        reply = self.attempt(name, operation, user, queue, text)
        if not job or isinstance(reply, str):
            return same("The response", reply, "a job" if job else "not-found")
        if operation == "result":
            state, value = reply
            if state == "done" and job.result is None and isinstance(value, dict):  # the libraries' mark for "not JSON"
                state, value = "none", None
            if state == "dead" and job.state == "dead" and (not job.error or job.error in str(value)):
                value = job.error
            return same(f"The outcome of {job}", (state, value), *queue.outcomes(job))
        same(f"The position of {job}", position_of(reply["job"]), job.position)
        same(f"The state of {job}", reply["state"], *queue.shown_states(job))
        same(f"The retries of {job}", reply["retries"], len(job.earlier_positions))
        if job.name in queue.listing():
            same(f"The attempts of {job}", reply["attempts"], job.attempts)
        if job.state in UNFINISHED:
            same(f"The snoozes of {job}", reply.get("snoozes", 0), job.snoozes)

    @step(2, name=via("show"), user=users, q=queues, index=indexes, form=forms)
    def show(self, name: str, user: str, q: int, index: int, form: str) -> None:
        queue = self.queues[q]
        self.check_job(name, "show", user, queue, *self.target(name, user, queue, [], index, form))

    @step(2, name=via("result"), user=users, q=queues, index=indexes, form=forms)
    def result(self, name: str, user: str, q: int, index: int, form: str) -> None:
        queue = self.queues[q]
        text, job = self.target(name, user, queue, queue.having("done", "dead"), index, form)
        self.check_job(name, "result", user, queue, text, job)
        self.look_by_waiting(user, queue, index, form)

    def check_wait(self, user: str, queue: Queue, text: str, job: Job | None, *flags: str) -> None:
        ends = not job or job.state not in UNFINISHED
        status, row = self.do("tools", "wait", user, queue, ends, text, *flags)
        same(f"The awaited state of {job}", row["state"], *queue.awaited_states(job) if job else ["unknown"])
        same("The exit status", status, int(row["state"] != "done") if ends else 4)
        if job:
            same(f"The position of {job}", row["job"], job.address)
            if job.result is not None:
                require(job.result in str(row["result"]), f"The result of {job} is {row['result']!r}")
            if job.has_letter and job.error:
                require(job.error in str(row["error"]), f"The error of {job} is {row['error']!r}")

    def check_wait_for_all(self, queue: Queue, *flags: str) -> None:
        status, row = self.do("tools", "wait", ADMIN, queue, not queue.having(*UNFINISHED), *flags)
        same("The status, unfinished and dead", (status, row["unfinished"], row["dead"]), queue.wait_summary())

    def look_by_waiting(self, user: str, queue: Queue, index: int, form: str) -> None:
        flags = [f"--group={queue.group}"] * (index % 2)
        self.check_wait(user, queue, *self.target("tools", user, queue, [], index, form), *flags)
        self.eventually(lambda: self.check_wait_for_all(queue, *flags))

    @step(name=via("listing"), q=queues)
    def listing(self, name: str, q: int) -> None:
        queue = self.queues[q]
        self.counts["listing", name] += 1
        self.compare_listing(queue, self.interfaces[name])

        def check() -> None:
            rows = [row for row in self.do(name, "counts", ADMIN, queue) if row["topic"] == queue.name]
            row = next(row for row in rows if row["group"] == queue.group)
            same("The flag paused", bool(row["paused"]), queue.is_paused)
            same("The lag, leased and delayed", (row["lag"], row["leased"], row["delayed"]), *queue.counts())
            pending = [sum(job.state in UNFINISHED for job in batch.jobs) for batch in queue.batches]
            listed = [row["pending"] for row in self.do(name, "list_batches", ADMIN, queue)]
            running = [n for n, batch in zip(pending, queue.batches) if batch.state == "running"]
            same("The pending jobs of each batch", sorted(listed), sorted(running))

        self.eventually(check)

    def check_history(self, name: str, queue: Queue) -> None:
        rows = self.do(name, "history", ADMIN, queue)
        runs = [Run._make(row[field] for field in Run._fields) for row in rows]
        # If the worker has reported no task, the cluster may still know it.
        actual, expected = (collections.Counter(run._replace(task=run.task or "job") for run in some)
                            for some in (runs, queue.runs))
        require(actual == expected, f"{queue} has the runs {list(actual - expected)}, not {list(expected - actual)}")
        require(all(run in runs for run in queue.runs if run.task), f"A reported task is missing in {runs}")
        tasks = self.http.call(ADMIN, "GET", f"/tasks?topic={queue}&group={queue.group}")["tasks"]
        same("The number of runs and failures", [sum(task[field] for task in tasks) for field in ("runs", "failures")],
             [len(queue.runs), sum(run.outcome in ("failed", "dead") for run in queue.runs)])
        self.counts["runs", "compared"] += len(rows)

    @step(2, name=via("history"), q=queues)
    def look_at_history(self, name: str, q: int) -> None:
        self.check_history(name, self.queues[q])

    @step(name=via("why"), q=queues, index=indexes)
    def why(self, name: str, q: int, index: int) -> None:
        queue = self.queues[q]
        if job := pick(queue.placed()[::-1], index):
            self.eventually(lambda: same(f"The state of {job}", self.do(name, "why", ADMIN, queue, job.position),
                                         *queue.explanations(job)))

    @step(name=via("cancel"), operation=st.sampled_from(["cancel", "run", "retry", "delete_letter"]), index=indexes)
    def change_without_right(self, name: str, operation: str, index: int) -> None:
        queue = self.queues[0]
        states = UNFINISHED if operation in ("cancel", "run") else ("dead",)
        job = pick([job for job in queue.having(*states) if job.name in queue.listing()], index)
        if job and name in gaps.having(operation):
            reply = self.attempt(name, operation, READER, queue, job.address, also=("denied",))
            same("The response", reply, "denied")

    def change(self, name: str, operation: str, user: str, q: int, states: tuple[str, ...], index: int, form: str,
               is_lost: bool) -> None:
        queue = self.queues[q]
        text, job = self.target(name, user, queue, queue.having(*states), index, form)
        with self.losing(is_lost and name in gaps.having("lost_response")) as also:
            reply = self.attempt(name, operation, user, queue, text, also=also)
        if not job:
            return same("The result", reply, "not-found", "not-dead", False)
        was_unfinished = job.state in UNFINISHED
        allowed: list[object] = [getattr(queue, operation)(job)]
        if isinstance(reply, bool):
            allowed = [was_unfinished, was_unfinished or job.state == "cancelled"]
        if not was_unfinished and operation in ("cancel", "run"):  # the message may have been deleted
            allowed += ["not-found", "finished", False]
        if also:  # the first request has made the change
            allowed += ["already", "not-dead", "not-found", "finished", False]
        same(f"The result for {job}", reply, *allowed)

    @step(3, name=via("cancel"), user=users, q=queues, index=indexes, form=forms, is_lost=seldom)
    def cancel(self, name: str, user: str, q: int, index: int, form: str, is_lost: bool) -> None:
        self.change(name, "cancel", user, q, UNFINISHED, index, form, is_lost)

    @step(2, name=via("run"), user=users, q=queues, index=indexes, form=forms, is_lost=seldom)
    def make_due(self, name: str, user: str, q: int, index: int, form: str, is_lost: bool) -> None:
        self.change(name, "run", user, q, ("delayed", "retrying"), index, form, is_lost)

    @step(3, name=via("retry"), operation=st.sampled_from(["retry", "retry", "delete_letter"]), user=users, q=queues,
          index=indexes, form=forms, is_lost=seldom)
    def change_letter(self, name: str, operation: str, user: str, q: int, index: int, form: str, is_lost: bool) -> None:
        self.change(name, operation, user, q, ("dead",), index, form, is_lost)

    @step(3, name=via("retry_all"), operation=st.sampled_from(["retry_all", "redrive"] * 2 + ["purge_letters"]),
          user=users, q=queues)
    def change_all_letters(self, name: str, operation: str, user: str, q: int) -> None:
        self.change_letters(name, operation, user, self.queues[q])

    def change_letters(self, name: str, operation: str, user: str, queue: Queue) -> None:
        if letters := queue.letters():
            count = self.do(name if name in gaps.having(operation) else "tools", operation, user, queue)
            if operation == "purge_letters":
                self.after_purge(queue)
            rivals = [a for a in letters if a.id and any(a.id == b.id and a.partition != b.partition for b in letters)]
            if operation == "redrive" and rivals:  # partitions have no common order, so either letter can get the id
                kept = {name_in(row["value"]) for row in self.http.listing(ADMIN, queue, "dead")}
                letters.sort(key=lambda job: job in rivals and job.name in kept)
            apply = {"retry_all": queue.retry, "redrive": queue.redrive, "purge_letters": queue.delete_letter}
            results = [apply[operation](job) for job in letters]
            self.counts["dead letters", "kept for their id"] += results.count("id-in-use")
            same("The number of jobs", count, results.count("retried"), None)

    @step(3, name=via("on_dead"), q=queues)
    def report_deaths(self, name: str, q: int) -> None:
        """It leaves a new letter, which later steps may retry or delete before a worker reports it."""
        if (queue := self.queues[q]).tries and queue.n_reported != len(queue.deaths):
            self.check_callbacks(name, queue)
        if queue.tries and self.take_job("http", queue):
            self.end_lease(self.leases.pop(), "reject")

    def check_callbacks(self, name: str, queue: Queue) -> None:
        """Runs a worker with on_dead. The queue is paused meanwhile, so that the worker takes no job."""
        target, was_paused, jobs = f"callbacks{next(self.serials)}", queue.is_paused, queue.report_deaths()

        def check() -> None:
            rows = [row for row in self.http.counts(ADMIN, queue)
                    if (row["group"], row["topic"]) == (queue.group, f"dlq.{queue.group}.{queue}")]
            if any(row["paused"] for row in rows):
                self.resume_callbacks(queue)
            same("The number of unread letters", [row["lag"] for row in rows], [0])
            messages = self.http.call(ADMIN, "GET", f"/topics/{target}/partitions/0/consume?offset=0")["messages"]
            sent = [json.loads(message["value"])["args"][0]["value"] for message in messages]
            same("The callbacks", sorted((name_in(d["job"]), d["id"], d["own_id"], d["attempts"]) for d in sent),
                 sorted((job.name, job.address, job.shown_id, job.failures) for job in jobs))
            errors = {dead["id"]: dead["error"] for dead in sent}
            require(all((job.error or "") in errors[job.address] for job in jobs), f"The errors are {errors}")

        self.http.call(ADMIN, "POST", f"/topics/{target}", {"num_partitions": 1})
        if not was_paused:
            self.set_paused("http", queue, True)
        with self.do(name, "on_dead", ADMIN, queue, target):
            self.eventually(check)
        if not was_paused:
            self.set_paused("http", queue, False)
        self.http.call(ADMIN, "DELETE", f"/topics/{target}")
        self.counts["dead letters", "reported"] += len(jobs)

    def after_purge(self, queue: Queue) -> None:
        """The group reads a new dead-letter topic, which a pause of the whole group covers."""
        if self.is_group_paused and queue.n_reported is not None:
            self.resume_callbacks(queue)

    def resume_callbacks(self, queue: Queue) -> None:
        """A pause of the whole group also covers its reading of dead letters."""
        self.http.call(ADMIN, "POST", f"/consumer-groups/{queue.group}/topics/dlq.{queue.group}.{queue}/resume", {})

    def set_paused(self, name: str, queue: Queue, is_paused: bool) -> None:
        self.do(name, "pause", ADMIN, queue, "pause" if is_paused else "resume")
        queue.is_paused = is_paused
        self.is_group_paused &= any(queue.is_paused for queue in self.queues)

    @step(is_paused=st.sampled_from([False, False, True]))
    def pause_group(self, is_paused: bool) -> None:
        """It also covers later queues, for as long as the group is paused on any."""
        self.do("tools", "pause_group", ADMIN, self.queues[0].group, "pause" if is_paused else "resume")
        self.is_group_paused = self.queues[0].is_paused = self.queues[1].is_paused = is_paused
        for queue in self.queues:
            if is_paused and queue.n_reported is not None:
                self.resume_callbacks(queue)

    @step(2, name=via("pause"), q=queues, is_paused=st.sampled_from([False, False, True]))
    def pause(self, name: str, q: int, is_paused: bool) -> None:
        self.set_paused(name, self.queues[q], is_paused)

    @step(name=via("purge"), q=queues)
    def purge(self, name: str, q: int) -> None:
        self.do(self.interface_for(name, self.queues[q]), "purge", ADMIN, self.queues[q])
        self.queues[q].purge()

    @step(q=queues)
    def add_partition(self, q: int) -> None:
        if self.queues[q].partitions < 4:
            self.do("tools", "add_partition", ADMIN, self.queues[q])
            self.queues[q].add_partition()
            waiting.until(lambda: self.join(self.queues[q]), LIMIT)

    def join(self, queue: Queue) -> bool:
        """Unless it is declared, a group lists the jobs of a partition only after a worker has joined it."""
        if not queue.is_declared:
            self.take_job("tools", queue)
        rows = self.http.call(ADMIN, "GET", f"/consumer-groups/{queue.group}")["partitions"]
        return sum(row["topic"] == queue.name and "awaited" not in row for row in rows) == queue.partitions

    @step(q=queues)
    def delete_and_create(self, q: int) -> None:
        old = self.queues[q]
        if old.deaths and self.creator == "sqs":  # they would stay, under positions that no job has
            self.do("tools", "purge_letters", ADMIN, old)
        self.do(self.creator, "delete", ADMIN, old)
        self.batches = [sent for sent in self.batches if sent[1] is not old]
        self.queues[q] = old.recreate()
        self.is_group_paused &= self.queues[1 - q].is_paused
        self.queues[q].is_paused = self.is_group_paused
        self.queues[q].partitions = 1 if old.group == "sqs" else old.partitions
        self.create(self.queues[q])
        for batch in self.other(self.queues[q]).batches:
            batch.target = self.queues[q]

    # These change nothing for any job.

    @step(which=st.sampled_from([("gateway",), *((node,) for node in NODES), NODES]), kill=st.booleans(),
          does=st.booleans())
    def restart(self, which: tuple[str, ...], kill: bool, does: bool) -> None:
        if does:
            self.history.append(f"({'kill' if kill else 'stop'} and start {', '.join(which)})")
            self.cluster.stop(*which, kill=kill)
            self.cluster.start(*which)
            self.counts["restarts", "done"] += 1

    @step(q=queues, index=indexes, does=st.booleans())
    def split(self, q: int, index: int, does: bool) -> None:
        queue = self.queues[q]
        partition = index % queue.partitions

        def shard() -> int:
            return int(self.http.call(ADMIN, "GET", f"/topics/{queue}/partitions/{partition}")["shard"])

        if does and Machine.splits < SPLITS_MAX:
            self.history.append(f"(split {queue}:{partition} from shard {(old := shard())})")
            Machine.splits, command = Machine.splits + 1, ("drmqctl", "shards", "split", old, f"{queue}:{partition}")
            # The previous split may still be ending.
            waiting.until(lambda: not self.cluster.tool(None, *command).returncode or shard() != old, LIMIT)
            waiting.until(lambda: shard() != old, LIMIT)
            self.counts["splits", "done"] += 1


def describe(value: object) -> str:
    if isinstance(value, Job):
        names = "id", "until_finished", "key", "priority", "delay", "expires", "keep_result", "replace", "max_wait"
        return " ".join([f"{value} by {value.user}", *(f"{n}={getattr(value, n)}" for n in names if getattr(value, n))])
    if isinstance(value, Batch):
        return f"{value.jobs} then={value.then} on_failure={value.on_failure}"
    if isinstance(value, list):
        return f"[{', '.join(describe(one[1] if isinstance(one, tuple) else one) for one in value)}]"
    return str(value)
