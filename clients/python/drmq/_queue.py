# SPDX-License-Identifier: Apache-2.0
"""Sends jobs, declares schedules, and waits for results."""

import asyncio
import contextlib
import dataclasses
import functools
import itertools
import json
import math
import os
import re
import time
import traceback
import uuid
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from pathlib import Path
from typing import Any, cast
from urllib.parse import quote

from . import _monitor
from ._base import threads, tracing, values
from ._base.errors import (
    Error,
    GatewayError,
    JobExpired,
    JobFailed,
    JobNotFound,
    NoResult,
    PermanentFailure,
    ResultTimeout,
)
from ._base.gateway import POLL_SECONDS, Gateway
from ._base.values import (
    UNSTORED,
    Duration,
    Id,
    Rate,
    as_text,
    decode_result,
    decode_text,
    encode,
    milliseconds,
)
from ._jobs import joining
from ._jobs.job import Backoff, Job, Policy, Process, current
from ._jobs.messages import BATCH_JOBS, Capturing, Kind, NewJob, batches, message_of, warn_of_replaced_task
from ._jobs.result_waits import Report, waits_of
from ._worker.source import Source
from ._worker.worker import Handler, Worker

TEST_URL = "DRMQ_TEST_URL"  # set by the pytest fixture
INVALID_MESSAGE = re.compile(r"Invalid message (\d+), on line \d+(: .*) Nothing was sent\.$", re.DOTALL)


def count_stored(error: GatewayError, earlier: list[dict[str, Any]], posted: int, total: int, has_ids: bool) -> None:
    """Rewrites the error of one request so that its counts and results cover all `total` jobs of the call.

    The gateway describes only the `posted` jobs of the failed request. `earlier` has the results of those before it.
    """
    own = error.problem.get("results") or [None] * posted
    results = [*earlier, *own, *[None] * (total - len(earlier) - len(own))]
    count = total - results.count(None)
    text = str(error)
    if invalid := INVALID_MESSAGE.search(text):
        if not earlier:
            error.problem = error.problem | {"count": count, "results": results}
            return
        text = f"{text[: invalid.start()]}Invalid message {len(earlier) + int(invalid[1])}{invalid[2]}"
    text = f"{text.rstrip('.')}. {count} of the {total} jobs were stored"
    if not invalid and (has_ids or error.retriable) and None in own:  # with ids, the gateway lists no stored jobs
        text += f", and up to {own.count(None)} more may be"
    error.args, error.problem = (text,), error.problem | {"detail": text, "count": count, "results": results}


def deadline_of(timeout: Duration | None) -> float:
    return math.inf if timeout is None else time.monotonic() + milliseconds("timeout", timeout) / 1000


def value_of(reply: dict[str, Any], name: str) -> Any:
    """Returns the result of a job that has ended, or raises its error."""
    if reply["state"] == "done":
        value = decode_result(reply["value"])
        if isinstance(value, dict) and value.get("$type") == UNSTORED:
            raise NoResult(f"{name} has succeeded, but has no result: {value.get('value')}")
        return value
    if reply["state"] == "dead":
        status = f" with exit status {reply['exit_status']}" if "exit_status" in reply else ""
        raise JobFailed(f"{name} failed{status}: {decode_text(reply['error'])}")
    kind = JobExpired if reply.get("status") == "expired" else NoResult
    raise kind(f"{name} has no result: {reply.get('error')}")


@dataclass(frozen=True)
class JobStatus:
    """The result of `SentJob.status`.

    Attributes:
        state: An unfinished job is ready, delayed, running or retrying, or pending if that is unknown. It then becomes
            done, dead, cancelled or expired. A job that has ended without a stored result is gone.
        attempt: The number of the running attempt, or else of the next one.
        progress: The latest report of `Job.progress` in the running attempt.
        error: The error of the last attempt that failed.
        snoozes: The number of times that a handler has snoozed the job.
    """

    state: str
    attempt: int | None = None
    progress: Any = None
    error: str | None = None
    snoozes: int = 0


@dataclass(frozen=True)
class JobInfo:
    """The result of `SentJob.info`, which has the facts that `drmqctl jobs show` reports.

    Attributes:
        job: The job's present position, as PARTITION:OFFSET.
        first_job: The position at which the job was first stored.
        state: The job's state, as in `JobStatus`.
        attempts: The number of attempts that the job has used.
        retries: The number of times that the job was sent again from the dead letters.
        task: The name of the job's task. A job of a plain queue has none.
        worker: The name of the worker that ran the last attempt.
        error: The error of the last attempt that failed.
        sent_at: When the job was sent.
        due_at: When the job is or was due.
        started_at: When the last attempt started.
        ended_at: When the last attempt ended.
        snoozes: The number of times that a handler has snoozed the job.
        attempts_known: If False, `attempts` is 0, because the job has ended and the history lacks it.
    """

    job: str
    first_job: str
    state: str
    attempts: int
    retries: int
    task: str | None
    worker: str | None
    error: str | None
    sent_at: datetime | None
    due_at: datetime | None
    started_at: datetime | None
    ended_at: datetime | None
    snoozes: int = 0
    attempts_known: bool = True


def time_of(ms: int | None) -> datetime | None:
    return datetime.fromtimestamp(ms / 1000, UTC) if ms else None


def is_position(id: str) -> bool:
    return re.fullmatch("[0-9]+:[0-9]+", id) is not None


@dataclass(frozen=True)
class SentJob:
    """A job as its sender sees it. `Queue.send` and `Queue.job` return one.

    Attributes:
        queue: The job's `Queue`.
        id: PARTITION:OFFSET, or id:ID if the job is known by the id that it was sent with.
        duplicate: Whether the queue already had the job.
    """

    queue: Queue
    id: str
    duplicate: bool = False
    _replaces: Id | None = field(default=None, repr=False, compare=False, kw_only=True)  # its id, if it has replace

    def result(self, timeout: Duration | None = None) -> Any:
        """Waits for the handler's return value. Raises JobFailed, NoResult, ResultTimeout or GatewayError.

        In a job whose worker serves this queue, it raises PermanentFailure instead of waiting.
        """
        deadline, found = deadline_of(timeout), list[str]()
        while not (result := self._poll(found, deadline, POLL_SECONDS)):
            pass
        return result[0]

    async def result_async(self, timeout: Duration | None = None) -> Any:
        """Like `result`. The coroutines that wait for jobs of one queue share a few requests and threads."""
        begin, deadline, found = time.monotonic(), deadline_of(timeout), list[str]()
        report = None
        while not (result := await self.queue._in_thread(functools.partial(self._poll, found, deadline, 0, report))):
            report = await waits_of(self.queue._gateway, self.queue._path).until(found[0], deadline) if found else None
            if not report:  # the job is in the outbox, the gateway has failed or is old, or the time is over
                await asyncio.sleep(min(0.5, 0.005 + (time.monotonic() - begin) / 8, deadline - time.monotonic()))
        return result[0]

    def status(self) -> JobStatus:
        """Returns the job's state and progress, without waiting for it."""
        reply = self.queue._request("GET", self._path_of(self._position(self.queue._seconds)))
        has_error = reply.get("error") is not None and reply["state"] in ("pending", "dead")
        return JobStatus(
            reply.get("status") or reply["state"],
            reply.get("attempt"),
            json.loads(reply.get("progress") or "null"),
            decode_text(reply["error"]) if has_error else None,
            reply.get("snoozes") or 0,
        )

    def cancel(self) -> bool:
        """Keeps the job from running, or asks its handler to stop. Returns False if it has already finished."""
        return self.queue._cancel([self._position(self.queue._seconds)]) > 0

    async def cancel_async(self) -> bool:
        """Like `cancel`, for a coroutine."""
        return await threads.call_async(self.cancel)

    def info(self) -> JobInfo:
        """Returns the job's state, attempts, error, times and worker. Raises JobNotFound or GatewayError."""
        info = self._info(self.queue._seconds)
        return info if info.attempts_known else self._with_last_run(info)

    def _with_last_run(self, info: JobInfo) -> JobInfo:
        """Only the history knows the attempts of a finished job that has no id."""
        query = f"job={info.job}&group={quote(self.queue.group, safe='')}&limit=1"
        try:
            runs = self.queue._request("GET", f"{self.queue._path}/jobs/history?{query}")["runs"]
        except GatewayError as error:
            if error.retriable:
                raise
            return info  # the user may lack the right to read the history
        if not runs or (run := runs[0])["outcome"] not in ("done", "dead"):
            return info
        return dataclasses.replace(
            info,
            attempts=run["attempt"],
            attempts_known=True,
            task=info.task or run["task"],
            worker=run["worker"],
            started_at=time_of(run["started_at"]),
            ended_at=time_of(run["ended_at"]),
        )

    def _info(self, seconds: float) -> JobInfo:
        path = f"{self.queue._path}/jobs/find?job={quote(self.id, safe='')}"
        try:
            reply = self.queue._gateway.retry("GET", path, seconds=seconds)
        except GatewayError as error:
            if error.status == 404:
                raise JobNotFound(f"Job {self.id} of queue {self.queue.name} was not found: {error}") from error
            raise
        reply["snoozes"] = reply["snoozes"] or 0
        fields = {name: reply[name] for name in JobInfo.__dataclass_fields__}
        for name in "sent_at", "due_at", "started_at", "ended_at":
            fields[name] = time_of(fields[name])
        return JobInfo(**fields | {"task": fields["task"] and json.loads(f'"{fields["task"]}"')})

    def _path_of(self, position: str) -> str:
        return f"{self.queue._path}/partitions/{position.replace(':', '/results/')}"

    def _position(self, seconds: float) -> str:
        return self.id if is_position(self.id) else self._info(seconds).job

    def _poll(self, found: list[str], deadline: float, wait: float, reply: Report | None = None) -> tuple[Any] | None:
        """Checks once whether the job has ended. Returns its result in a tuple, or None if the caller must poll again.

        `found` keeps the job's position for the next poll. If `reply` is given, it is used instead of a new request.
        """
        try:
            if not found:
                found.append(self._position(max(0, min(wait, deadline - time.monotonic()))))
            wait = max(0, min(wait, deadline - time.monotonic()))
            path = f"{self._path_of(found[0])}?wait_ms={self.queue._wait_ms(wait)}"
            reply = reply or self.queue._gateway.retry("GET", path, seconds=wait, wait=wait)
            if reply["state"] in ("gone", "cancelled") and self._replaces is not None:
                with contextlib.suppress(JobNotFound):  # the cluster forgets in time where a replaced position leads
                    if (newest := SentJob(self.queue, f"id:{as_text(self._replaces)}")._position(wait)) != found[0]:
                        found[0] = newest
                        return None
        except GatewayError as error:
            if error.retriable and time.monotonic() < deadline:
                return None
            raise
        name = f"Job {self.id} of queue {self.queue.name}"
        if reply["state"] != "pending":
            return (value_of(reply, name),)
        if time.monotonic() >= deadline:
            raise ResultTimeout(f"{name} has not ended in time")
        self.queue._check_wait(f"job {self.id}")
        return None


def default_token(token: str | None, file: str | os.PathLike[str] | None) -> str | Path | None:
    if token is not None and file is not None:
        raise ValueError("Pass either token or token_file")
    if token is None and file is None:
        token, file = os.environ.get("DRMQ_TOKEN"), os.environ.get("DRMQ_TOKEN_FILE")
    # Symbolic links stay unresolved, because Kubernetes renews a token by replacing one.
    return Path(file).absolute() if file and not token else token


def default_gateway(url: str | Sequence[str] | None, token: str | Path | None, ca: str | None) -> Gateway:
    return Gateway(
        (url if isinstance(url, str) else ",".join(url or ())) or os.environ.get("DRMQ_URL") or "http://127.0.0.1:8080",
        token,
        os.environ.get("DRMQ_CA") if ca is None else ca,
    )


@functools.lru_cache(maxsize=1)
def fixture_gateway(url: str, brokers: str | None) -> Gateway:
    """`brokers` tells two nodes apart that got the same port."""
    return Gateway(url, None)


def is_importing() -> bool:
    return any("importlib._bootstrap" in frame.f_code.co_filename for frame, _ in traceback.walk_stack(None))


class Queue:
    """A topic, and the consumer group of its workers. A failed send is repeated until `timeout`.

    `rate`, such as "10/s", and `concurrency` limit the queue's jobs on all workers together. A worker stores them in
    the cluster, where they stay until it passes other values, or 0 for no limit.

    Args:
        url: One gateway, or a list of them. The default is DRMQ_URL, or else http://127.0.0.1:8080.
        token: The token with which to log in. The default is DRMQ_TOKEN.
        token_file: A file with the token, which is read again when it changes. The default is DRMQ_TOKEN_FILE.
        ca: A file of the CAs to trust for HTTPS. The default is DRMQ_CA.

    Attributes:
        name: The name of the queue's topic.
        group: The consumer group of the workers. The default is "workers".
    """

    def __init__(
        self,
        name: str,
        *,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        group: str | None = None,
        timeout: Duration = 30,
        ca: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        rate: Rate | None = None,
        concurrency: int | None = None,
    ) -> None:
        self._limits = values.limits_of(rate, concurrency)
        self.name, self.group = name, "workers" if group is None else group
        self._result_group = group  # None leaves the choice to the broker
        self._declared_group = group  # the group to declare if this object creates the topic
        self._only_sends = True
        # Whether the queue gets tasks. If it does and no group is declared, a new topic keeps its jobs for the default
        # group ("guessed group" in drmq(7)).
        self._has_tasks: Callable[[], bool] = bool
        self._ids_per_task = False  # an app sets it for its queues
        self._own_gateway = default_gateway(url, default_token(token, token_file), ca)
        # The fixture redirects every queue, except those that its test makes for a server on this machine.
        test = os.environ.get(TEST_URL)
        self._exempt_in = test if test and self._own_gateway.is_local() and not is_importing() else None
        self._is_exempt = False
        self._path = f"/topics/{quote(name, safe='')}"
        self._seconds = milliseconds("timeout", timeout) / 1000
        self._created_on: Gateway | None = None
        self._size_limit: float | None = None  # see _largest_job

    def __repr__(self) -> str:
        return f"Queue({self.name!r})"

    @property
    def _gateway(self) -> Gateway:
        if Capturing.gateway:
            return cast(Gateway, Capturing.gateway)
        test = os.environ.get(TEST_URL)
        if not test or test == self._exempt_in or self._is_exempt:
            return self._own_gateway
        return fixture_gateway(test, os.environ.get("DRMQ_BROKERS"))

    def send(
        self,
        data: Any,
        *,
        id: Id | None = None,
        key: str | None = None,
        delay: Duration | None = None,
        priority: int = 0,
        keep_result: Duration | None = None,
        headers: Mapping[str, str] | None = None,
        until_finished: bool = False,
        start_at: datetime | None = None,
        expires: Duration | datetime | None = None,
        replace: bool = False,
        max_wait: Duration | None = None,
    ) -> SentJob:
        """Stores a job. If one with the same `id` was sent before, it returns that one instead.

        With `until_finished`, it does so only while that job is unfinished.
        With `replace`, this job takes the place of that one if it waits, and runs after it if it is running.
        The job is then due at most `max_wait` after the first send that it has replaced.
        No attempt starts after `expires`, which is a time, or a duration that counts from when the job is due.

        `NewJob` describes each option.
        """
        job = NewJob(
            data,
            id=id,
            key=key,
            delay=delay,
            priority=priority,
            keep_result=keep_result,
            headers=headers,
            until_finished=until_finished,
            start_at=start_at,
            expires=expires,
            replace=replace,
            max_wait=max_wait,
        )
        return self.send_many([job])[0]

    async def send_async(self, data: Any, **options: Any) -> SentJob:
        """Like `send`, for a coroutine. The sends of one turn of the event loop share a request."""
        return await self._send_async(self.name, NewJob(data, **options))

    async def _send_async(self, name: str, job: NewJob) -> SentJob:
        if not (kind := self._joinable_kind(job)):
            return (await self._in_thread(lambda: self._send(name, [job])))[0]
        with tracing.sending(name, self.name) as trace:
            message = encode(message_of(job, kind.has_ids, self._result_group, trace))
            return self._sent(job, await joining.send_on_loop(self, kind, message, job.key, self._own_gateway.url))

    def _joinable_kind(self, job: NewJob) -> Kind | None:
        # The brokers reject until_finished together with expires, so such a job is sent alone and fails alone.
        if Capturing.gateway or (job.until_finished and job.expires is not None):
            return None
        is_delayed = job.delay is not None or job.start_at is not None
        return Kind(job.id is not None, job.until_finished, job.replace, is_delayed, job.expires is not None)

    async def _in_thread[T](self, function: Callable[[], T]) -> T:
        return await threads.in_thread(function, self._own_gateway.url)

    def send_many(self, jobs: Iterable[Any]) -> list[SentJob]:
        """Stores several jobs with few requests.

        Each item is a job's data, or a NewJob. Nothing is sent unless all items can be encoded.

        After a GatewayError, `problem["count"]` is the number of jobs that are known to be stored. They need not be
        the first ones: `problem["results"]` has the position of each, in the order of the items, and None for the
        others. If the message says that more may be stored, only ids make it safe to send the others again.
        """
        if isinstance(jobs, str | bytes | dict | frozendict):
            raise TypeError("send_many takes a list of jobs; use send for a single one")
        return self._send(self.name, [job if isinstance(job, NewJob) else NewJob(job) for job in jobs])

    def _send(self, name: str, new: list[NewJob]) -> list[SentJob]:
        has_ids = any(job.id is not None for job in new)
        results: list[dict[str, Any]] = []
        with tracing.sending(name, self.name) as trace:
            requests = [
                (kind, batch)
                for kind, jobs in itertools.groupby(new, lambda job: (has_ids, job.until_finished, job.replace))
                for batch in batches([encode(message_of(job, has_ids, self._result_group, trace)) for job in jobs])
            ]
            call = threads.this_thread.call
            if call and call.outlives_caller and len(new) == 1 and (own := self._joinable_kind(new[0])):
                return [self._sent(new[0], joining.send_in_thread(self, own, requests[0][1][0], new[0].key, call))]
            for kind, batch in requests:
                posted = 0
                try:
                    self._create()
                    posted = len(batch)
                    results += self._post_jobs(batch, Kind(*kind))["results"]
                except GatewayError as error:
                    if len(new) > 1:
                        count_stored(error, results, posted, len(new), has_ids)
                    raise
        return list(map(self._sent, new, results, strict=True))

    def _sent(self, job: NewJob, result: dict[str, Any]) -> SentJob:
        id = job.id if job.replace else None
        if result.get("replaced_other_task"):
            warn_of_replaced_task(self.name, id)
        return SentJob(self, f"{result['partition']}:{result['offset']}", "duplicate" in result, _replaces=id)

    def _post_jobs(self, batch: list[str], kind: Kind) -> dict[str, Any]:
        path = f"{self._path}/produce{'?dedup_until=finished' if kind.until_finished else ''}"
        body = f"[{','.join(batch)}]"
        # If the jobs have plain ids, those make the request safe to repeat, and the gateway rejects an idempotency key.
        # Any other request needs such a key.
        key = uuid.uuid4().hex if kind.until_finished or kind.replace or not kind.has_ids else None
        headers = {} if key else {"Drmq-Send-Key": uuid.uuid4().hex}
        return self._produce(lambda more: self._request("POST", path, body, key, headers | more))

    def _largest_job(self) -> float:
        """Returns the queue's max-message-bytes. It is infinite if the queue has none, or if it cannot be read."""
        if self._size_limit is None:
            try:
                usage = self._gateway.once("GET", f"{self._path}/usage", timeout=joining.LOOKUP_SECONDS)
                self._size_limit = usage.get("max_message_bytes") or math.inf
            except GatewayError as error:
                self._size_limit = None if error.retriable else math.inf
        return self._size_limit or math.inf

    def _chain(self, parent: Job, task: str | None, data: Any, options: Mapping[str, Any]) -> None:
        self._check_follows(parent._url_of and parent._url_of(parent.queue))
        with tracing.sending(task or self.name, self.name) as trace:
            message = message_of(NewJob(data, **options), False, self._result_group, trace)
            if "due_at" in parent._message:  # the jobs of a Capture have no history
                message.setdefault("headers", {})[values.PARENT_HEADER] = f"{parent.queue}/{parent.id}"
            parent._add_follow_up("jobs", encode(message | {"topic": self.name}))

    def _check_follows(self, url: str | None) -> None:
        """Chained jobs and callbacks are sent by the cluster of the job or the batch that they follow."""
        if url and url != self._gateway.url:
            raise ValueError(
                f"Queue {self.name} has another url, but chained jobs and callbacks stay in their cluster. Give it "
                "the same url, or chain a task that sends the job"
            )

    def job(self, id: Id) -> SentJob:
        """Returns the job with this `SentJob.id`, or with the id that it is sent with. It makes no request."""
        if id is None or not (id := as_text(id)):
            raise ValueError("The id of a job cannot be empty")
        return SentJob(self, id if is_position(id) or id.startswith("id:") else f"id:{id}")

    def schedule(
        self,
        name: str,
        data: Any = None,
        *,
        cron: str | None = None,
        zone: str | None = None,
        every: Duration | None = None,
        key: str | None = None,
        priority: int = 0,
        expires: Duration | None = None,
        keep_result: Duration | None = None,
        headers: Mapping[str, str] | None = None,
        no_overlap: bool | None = None,
    ) -> None:
        """Adds a schedule to this queue, or changes the one with this name. It is safe to repeat the call.

        `no_overlap` skips an occurrence while the previous job is unfinished. None keeps the present setting.
        """
        if isinstance(expires, datetime):
            raise TypeError("In a schedule, expires must be a duration, which counts from each occurrence")
        times = {"cron": cron, "zone": zone, "every": None if every is None else f"{milliseconds('every', every)}ms"}
        job = NewJob(data, key=key, priority=priority, expires=expires, keep_result=keep_result, headers=headers)
        body = message_of(job, False, self._result_group)
        body |= {name: value for name, value in (*times.items(), ("no_overlap", no_overlap)) if value is not None}
        self._create(again=True)
        self._request("PUT", f"/schedules/{quote(name, safe='')}", encode(body | {"topic": self.name}))

    def unschedule(self, name: str) -> None:
        """Removes a schedule of this queue, if it exists."""
        with ignoring(404):
            self._request("DELETE", f"/schedules/{quote(name, safe='')}?topic={quote(self.name, safe='')}")

    def counts(self) -> _monitor.QueueCounts:
        """Returns the number of jobs in each state, for this queue's group."""
        return _monitor.counts(self)

    def failed(self, limit: int = 100) -> list[_monitor.FailedJob]:
        """Returns the oldest dead letters that have been neither retried nor deleted."""
        return _monitor.failed(self, limit)

    def ping(self) -> bool:
        """Returns True if a gateway accepts the token and can serve requests. Otherwise it raises GatewayError."""
        for path in "/health", "/session":
            self._gateway.retry("GET", path, seconds=0)
        return True

    def worker(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        attempts: int | None = None,
        prefetch: int = 8000,
        backoff: Backoff | None = None,
        delays: Mapping[type[BaseException], Duration] | None = None,
        timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
    ) -> Worker:
        """Returns a worker that has not started.

        Args:
            handler: A plain or an async function that takes a `Job`.
            concurrency: The number of jobs that run at once.
            lease: If this worker dies, its jobs run again after this time.
            attempts: A job becomes a dead letter after this many failures. It applies to the whole group.
            prefetch: The most jobs to fetch ahead while jobs are short.
            backoff: A constant delay between attempts, or the first and the longest of delays that double.
            delays: Other delays for some classes of exceptions.
            timeout: An attempt fails after this time.
            stop_timeout: How long a stopping worker waits for running jobs. None means no limit.
        """
        self._serve()
        return Worker(
            lambda: Source(self._gateway, self.group, {self.name: attempts}, {self.name: self._limits}),
            handler,
            Policy.parse(None, backoff, timeout, delays)._replace(group_attempts=attempts),
            concurrency,
            lease,
            prefetch,
            stop_timeout,
        )

    def work(
        self,
        handler: Handler,
        *,
        concurrency: int = 1,
        lease: Duration = 30,
        attempts: int | None = None,
        prefetch: int = 8000,
        backoff: Backoff | None = None,
        delays: Mapping[type[BaseException], Duration] | None = None,
        timeout: Duration | None = None,
        stop_timeout: Duration | None = None,
    ) -> None:
        """Runs a plain or an async handler for each job, until SIGTERM or SIGINT."""
        self.worker(
            handler,
            concurrency=concurrency,
            lease=lease,
            attempts=attempts,
            prefetch=prefetch,
            backoff=backoff,
            delays=delays,
            timeout=timeout,
            stop_timeout=stop_timeout,
        ).run()

    def _waiting_job(self) -> Job | None:
        """Returns the caller's job if its worker serves this queue."""
        job = current.get() or Process.job
        is_own = job and not job._is_finished and job._serves and job._serves(self._gateway.url, self.group, self.name)
        return job if is_own else None

    def _wait_ms(self, seconds: float) -> int:
        return 0 if self._waiting_job() else math.ceil(seconds * 1000)

    def _check_wait(self, what: str) -> None:
        """Rejects a wait by a job whose own worker serves this queue.

        If all of the worker's jobs waited, none could end. The failure is permanent, because a retry would send the
        awaited jobs again.
        """
        if self._waiting_job():
            raise PermanentFailure(
                f"A job cannot wait for {what} of queue {self.name}, because its own worker serves that queue. "
                "Continue the work with chain, or with chain_batch and a callback"
            )

    def _cancel(self, positions: list[str]) -> int:
        """Returns how many of the jobs this group had not finished."""
        bodies = (encode({"jobs": positions[i:][:BATCH_JOBS]}) for i in range(0, len(positions), BATCH_JOBS))
        rows = [row for body in bodies for row in self._request("POST", f"{self._path}/jobs/cancel", body)["results"]]
        if refused := next((row for row in rows if row["result"] in ("limit", "moved")), None):
            raise Error(f"Cannot cancel job {refused['job']} of queue {self.name}: {refused['explanation']}")
        finished = {row["job"] for row in rows if row["result"] == "finished" and row["group"] == self.group}
        return len({row["job"] for row in rows if row["result"] == "cancelled"} - finished)

    def _request(
        self, method: str, path: str, body: str = "", key: str | None = None, headers: dict[str, str] | None = None
    ) -> dict[str, Any]:
        return self._gateway.retry(method, path, body, seconds=self._seconds, key=key, headers=headers)

    def _serve(self) -> None:
        """Notes that this process has workers for the queue, so it knows their group."""
        self._declared_group, self._only_sends = self.group, False

    def _produce(self, post: Callable[[dict[str, str]], dict[str, Any]]) -> dict[str, Any]:
        """Calls `post` with further headers. If the topic has been deleted, it comes back as a queue."""
        with ignoring(404):
            return post({"Drmq-Needs-Topic": "1"})
        self._create(again=True)
        return post({})

    def _post_topic(self) -> None:
        settings = {"num_partitions": 1, "cleanup": "acked"}
        if self._declared_group is not None:
            with ignoring(401, 403):  # if the user has no right on the group, the topic is created without one
                headers = {"Drmq-Only-Sends": "1"} if self._only_sends else None
                self._request("POST", self._path, encode(settings | {"group": self._declared_group}), headers=headers)
                return
        self._request("POST", self._path, encode(settings), headers={"Drmq-Tasks": "1"} if self._has_tasks() else None)

    def _create(self, again: bool = False) -> None:
        """Creates a missing topic so that it deletes finished jobs. A send would create one that keeps them."""
        if self._created_on is (gateway := self._gateway) and not again:
            return
        try:
            self._request("GET", self._path)
        except GatewayError as lookup:
            if lookup.status not in (403, 404):
                raise
            try:
                with ignoring(409):
                    self._post_topic()
            except GatewayError as error:
                if error.status not in (401, 403):
                    raise
                if lookup.status == 404:
                    fix = f"Create it with: drmqctl topics create {self.name} --partitions 1 --cleanup acked"
                    message = f"Queue {self.name} does not exist, and this user cannot create it. {fix}"
                    raise GatewayError(message, error.status, error.problem) from error
        self._created_on = gateway


@contextlib.contextmanager
def ignoring(*statuses: int) -> Iterator[None]:
    try:
        yield
    except GatewayError as error:
        if error.status not in statuses:
            raise
