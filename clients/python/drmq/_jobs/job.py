# SPDX-License-Identifier: Apache-2.0
"""A job as its handler sees it, and the outcome that a worker reports for it."""

import asyncio
import contextlib
import contextvars
import functools
import itertools
import json
import logging
import math
import random
import re
import time
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple, Protocol

from .._base import tracing, values
from .._base.errors import Error, PermanentFailure, Retry, Snooze, sole_error
from .._base.log import log
from .._base.reason import describe, headline
from .._base.signals import is_from_stop
from .._base.values import (
    BATCH_HEADER,
    DELAY_MS_MAX,
    KEEP_HEADER,
    KEEP_MS_MAX,
    UNSTORED,
    Duration,
    encode,
    milliseconds,
)
lazy from .event_loop import JobTask

RESULT_BYTES_MAX = 200_000
PROGRESS_BYTES_MAX = REASON_BYTES_MAX = 1024
FOLLOW_UPS_MAX = 10_000
DECLINE_MS_MAX = 60_000
QUICK_DECLINES = 20  # the broker's DECLINES_REPORTED depends on it
CHECK_SECONDS = 0.2  # how soon a coroutine notices that its job is cancelled
JITTER = (0.9, 0.95, 1, 1.05, 1.1)  # few steps, so that jobs which fail together still share requests
NAME_MAX = 255  # of a task in the log and the history
PLAIN_TASK = re.compile(r'\{"task":"([ !#-\[\]-~]{1,255})"')

type Backoff = Duration | tuple[Duration, Duration]
"""A constant delay between attempts, or the first and the longest of delays that double."""

serials = itertools.count(1)
current: contextvars.ContextVar[Job | None] = contextvars.ContextVar("drmq_job", default=None)


class Policy(NamedTuple):
    """The limits of a job. Without attempts or a back-off, those of the group apply."""

    attempts: int | None = None
    backoff_ms: tuple[int, int] | None = None
    timeout_ms: int | None = None
    delays_ms: Mapping[type[BaseException], int] = {}
    soft_timeout_ms: int | None = None
    group_attempts: int | None = None  # of a plain queue; the broker enforces them

    @classmethod
    def parse(
        cls,
        attempts: int | None,
        backoff: Backoff | None,
        timeout: Duration | None,
        delays: Mapping[type[BaseException], Duration] | None,
        soft_timeout: Duration | None = None,
    ) -> Policy:
        if attempts is not None and not 1 <= attempts < 2**32 - 1:
            raise ValueError(f"attempts must be at least 1 and below {2**32 - 1}, not {attempts}")
        range_ms = None
        if backoff is not None:
            first, last = backoff if isinstance(backoff, tuple | list) else (backoff, backoff)
            first_ms = milliseconds("backoff", first, 1, DELAY_MS_MAX)
            range_ms = first_ms, milliseconds("The longest backoff", last, first_ms, DELAY_MS_MAX)
        if not all(isinstance(kind, type) and issubclass(kind, BaseException) for kind in delays or {}):
            raise TypeError("The keys of delays must be exception classes")
        delays_ms = {kind: milliseconds("delays", delay, 0, DELAY_MS_MAX) for kind, delay in (delays or {}).items()}
        timeout_ms = None if timeout is None else milliseconds("timeout", timeout, 1)
        soft_ms = None if soft_timeout is None else milliseconds("soft_timeout", soft_timeout, 1)
        if soft_ms and timeout_ms and soft_ms >= timeout_ms:
            raise ValueError(f"soft_timeout must be shorter than timeout, which is {timeout_ms / 1000:g} s")
        return cls(attempts, range_ms, timeout_ms, delays_ms, soft_ms)

    def delay_ms(self, attempt: int, error: BaseException) -> int | None:
        if isinstance(error, Retry) and error.after_ms is not None:
            return error.after_ms
        for kind in type(error).__mro__:
            if kind in self.delays_ms:
                return self.delays_ms[kind]
        if not self.backoff_ms:
            return None
        first, last = self.backoff_ms
        return min(DELAY_MS_MAX, round(min(last, first << min(attempt - 1, 40)) * random.choice(JITTER)))


class Outcome(NamedTuple):
    """How an attempt is reported. Jobs of a queue share a request if their outcomes differ at most in `reason`."""

    route: str
    fields: str = ""
    has_results: bool = False
    has_follow_ups: bool = False
    is_single: bool = False  # after a rejected request, to find the job that caused it
    is_declined: bool = False  # a nack that uses no attempt
    is_excusable: bool = False  # a stop signal has reached the job's programs or its process
    is_snoozed: bool = False
    reason: str = ""  # of a nack, as JSON
    has_reasons: bool = False  # whether `reason` was moved to each Job._reason, so that the jobs can share a request
    is_exhausted: bool = False  # whether the job is dead-lettered because its task has no attempt left
    is_timed_out: bool = False  # a nack after the soft timeout has fired

    def end(self) -> str | None:
        """How the job's run has ended, if it counts as one."""
        if self.route == "nack" and not self.is_declined:
            return "snoozed" if self.is_snoozed else "failed"
        return "succeeded" if self.route == "ack" else None

    def may_leave_programs(self) -> bool:
        """Whether the handler was told to stop. The programs that it started may then still be running."""
        return self.is_timed_out or self == RELEASE


ACK, RELEASE = Outcome("ack"), Outcome("release")
CANCELLED = Outcome("nack", ',"reason":"The job was cancelled while it was running"')
GROUP_POLICY = Policy()


class UnknownTask(Error, LookupError):
    """This worker cannot run the job, but a newer one may."""


class CancelledJob(UnknownTask):
    """The worker has cancelled the job instead of running it. The text gives the reason."""


class ChainTarget(Protocol):
    """A `Queue`, as the destination of `Job.chain`."""

    def _chain(self, parent: Job, task: str | None, data: Any, options: Mapping[str, Any]) -> None: ...


class Job:
    """A running job. The handler of a plain queue gets it as its argument, and a task from `current_job`.

    Attributes:
        queue: The name of the job's queue.
        id: The job's position, as PARTITION:OFFSET.
        key: The job's key, such as a customer. A queue can order or limit its jobs by key.
        attempt: The number of this attempt, from 1.
        delivery: Like `attempt`, but it also counts the times that a worker returned the job without running it.
        snoozes: The number of times that a handler has snoozed the job.
    """

    _is_task = _ids_per_task = False
    _policy = GROUP_POLICY
    _deadline = 0.0  # of the lease; 0 once it is known to have ended
    _since = 0.0  # when it was received, and later when it was started
    _began = _ended = 0.0  # of its run, by the monotonic clock; 0 if unknown
    _result = _follow_up = _reason = _progress = _sent_progress = ""  # as JSON for the gateway
    _chained: dict[str, list[str]] | None = None
    _async_task: JobTask | None = None  # if it has an async hook
    _handler_variables: dict[contextvars.ContextVar[Any], tuple[Any, Any]] | None = None  # see hooks.isolate
    _is_finished = _is_logged = _is_cancelled = False
    _is_timed_out = False  # its soft timeout has fired
    _is_excused = _is_isolated = False  # it ran in a shared process that ended; it must not share the next one
    _stop_time = math.inf  # when it was asked to stop
    _extended_until: Callable[[], float] = float
    _url_of: Callable[[str], str] | None = None  # returns the gateway of its queue
    _serves: Callable[[str, str, str], bool] | None = None  # see Source.serves

    def __init__(self, queue: str, message: dict[str, Any], serial: int = 0) -> None:
        """:meta private:"""
        self.queue = queue
        self.id = f"{message['partition']}:{message['offset']}"
        self.key: str | None = message.get("key")
        self.delivery: int = message["delivery"]
        self.attempt: int = message["attempt"]
        self.snoozes: int = message.get("snoozes") or 0
        self._message = message
        self._serial = serial or next(serials)

    def __str__(self) -> str:
        task = self.task and encode(str(self.task)[:NAME_MAX])[1:-1]
        id = self._message.get("id") and f"id {encode(self._message['id'])}"
        names = ", ".join(filter(None, (task, id)))
        return f"{self.id} of queue {self.queue}" + (names and f" ({names})")

    @functools.cached_property
    def data(self) -> Any:
        """The job's value, decoded from JSON."""
        # This runs a second time if App._call has passed the first value to the task and deleted the property.
        return json.loads(self._message.get("value") or "")

    @property
    def own_id(self) -> str | None:
        """The id that it was sent with. The tools show the task's name before it."""
        return values.id_as_sent(self._message.get("id"), self.task, self._ids_per_task)

    @functools.cached_property
    def task(self) -> str | None:
        """The name of the job's task, or None in a plain queue."""
        with contextlib.suppress(ValueError, LookupError, TypeError, RecursionError):
            if self._is_task and isinstance(name := json.loads(self._message["value"])["task"], str):
                return name
        return None

    @functools.cached_property
    def headers(self) -> dict[str, str]:
        """The headers that are text. Of a repeated one, it has the last value."""
        headers = self._message["headers"]
        pairs = headers.items() if isinstance(headers, dict) else ((one["key"], one["value"]) for one in headers)
        # The parent header is hidden, because a handler that copies its headers to another job would copy it too.
        pairs = (pair for pair in pairs if pair[0] != values.PARENT_HEADER)
        last = ((name, value[-1] if isinstance(value, list) else value) for name, value in pairs)
        return {name: value for name, value in last if isinstance(name, str) and isinstance(value, str)}

    @property
    def is_last_attempt(self) -> bool | None:
        """Whether a failure now makes a dead letter. It is None in a plain worker without the option `attempts`."""
        attempts = self._policy.attempts or self._policy.group_attempts
        return self.attempt >= attempts if attempts else None

    @property
    def lost(self) -> bool:
        """Whether the lease has ended, or could not be extended in time. Another worker may then run the job."""
        now = time.monotonic()
        return now >= self._deadline and (not self._deadline or now >= self._extended_until())

    @property
    def cancelled(self) -> bool:
        """Whether the handler should stop. Its return value and its chained jobs are then discarded."""
        return self._is_cancelled

    def progress(self, done: float | None = None, total: float | None = None, message: str | None = None) -> None:
        """Shows the progress to the sender and in the dashboard. It does not wait for the gateway."""
        fields = {"done": done, "total": total, "message": message}
        text = encode({name: value for name, value in fields.items() if value is not None})
        if (size := len(text.encode())) > PROGRESS_BYTES_MAX:
            raise ValueError(f"The progress has {size} bytes, and the limit is {PROGRESS_BYTES_MAX}")
        self._progress = encode(text)

    def chain(self, queue: ChainTarget, data: Any, **options: Any) -> None:
        """Like `Queue.send`, but the job is stored atomically with this job's acknowledgement, or not at all."""
        queue._chain(self, None, data, options)

    def _add_follow_up(self, kind: str, text: str) -> None:
        if self._is_finished:
            raise Error(f"Job {self} has ended, so it cannot enqueue further jobs")
        self._chained = self._chained or {}
        if len(items := self._chained.setdefault(kind, [])) == FOLLOW_UPS_MAX:
            raise PermanentFailure(f"A job can enqueue at most {FOLLOW_UPS_MAX} jobs. Use chain_batch for more")
        items.append(text)

    def _begin(self) -> Job:
        try:
            self.data = json.loads(self._message.get("value") or "")
        except ValueError as error:
            raise PermanentFailure(f"The job is not JSON: {error}") from None
        return self

    def _span(self, name: str) -> Any:
        return tracing.processing(name, self.queue, self.id, self.headers) if tracing.api() else tracing.NOTHING

    def _keep(self, value: object, pack: Callable[[object], object] = lambda value: value) -> None:
        keep = self._message["headers"] and self.headers.get(KEEP_HEADER)
        if not keep or not re.fullmatch("[1-9][0-9]{0,18}", keep):
            return
        text, problem = encode_result(value, pack)
        if problem:
            # A job of a batch gets no warning, because a batch stores every result, even if nobody reads it.
            if BATCH_HEADER not in self.headers:
                log.warning("Job %s has succeeded, but result() will raise an error. %s", self, problem)
            text = encode({"$type": UNSTORED, "value": problem[:REASON_BYTES_MAX]})
        self._result = encode({"value": text, "keep_ms": min(int(keep), KEEP_MS_MAX)})

    async def _await(self, value: Awaitable[object]) -> object:
        """The coroutine gets CancelledError if the job is cancelled."""
        loop = asyncio.get_running_loop()
        task = asyncio.current_task()
        timer: asyncio.TimerHandle

        def check() -> None:
            nonlocal timer
            if task and self.cancelled:
                task.cancel()
            else:
                timer = loop.call_later(CHECK_SECONDS, check)

        timer = loop.call_later(CHECK_SECONDS, check)
        try:
            return await value
        finally:
            timer.cancel()

    def _outcome(self, error: BaseException | None) -> Outcome:
        if self.cancelled:
            return RELEASE  # the broker ends a cancelled job when it is returned
        if error is None:
            return self._success()
        if isinstance(error := sole_error(error), Snooze):
            log.info("Job %s is snoozed for %g s", self, error.after_ms / 1000)
            outcome = Outcome("nack", f',"snooze":true,"delay_ms":{error.after_ms}', is_snoozed=True)
        else:
            is_deliberate = isinstance(error, Retry | PermanentFailure | UnknownTask)
            outcome = self._failure(error)._replace(is_excusable=not is_deliberate and is_from_stop(error))
        return outcome._replace(is_timed_out=self._is_timed_out)

    def _success(self) -> Outcome:
        if self._chained:
            self._follow_up = "{" + ",".join(f'"{kind}":[{",".join(v)}]' for kind, v in self._chained.items()) + "}"
            return Outcome("ack", has_follow_ups=True)  # the same with a result, so that follow-ups keep their order
        return Outcome("ack", has_results=True) if self._result else ACK

    def _decline(self, error: UnknownTask) -> Outcome:
        if isinstance(error, CancelledJob):
            log.info("Job %s is cancelled, because %s", self, error)
            return RELEASE
        delay_ms = decline_delay_ms(self.delivery)
        log.warning("Job %s is left to another worker, and is due again in %g s: %s", self, delay_ms / 1000, error)
        return Outcome("nack", f',"delay_ms":{delay_ms}', is_declined=True, reason=reason_json(str(error)))

    def _failure(self, error: BaseException) -> Outcome:
        if isinstance(error, UnknownTask):
            return self._decline(error)
        is_last = isinstance(error, PermanentFailure) or self.attempt >= (self._policy.attempts or 2**32)
        delay_ms = None if is_last else self._policy.delay_ms(self.attempt, error)
        sequel = ", and becomes a dead letter" if is_last else ""
        if delay_ms is not None:
            sequel = f", and will be retried in {delay_ms / 1000:g} s"
        is_expected = isinstance(error, Retry) and not is_last
        log.log(
            logging.INFO if is_expected else logging.ERROR,
            "Job %s failed in attempt %d%s: %s",
            self,
            self.attempt,
            sequel,
            headline(error),
            exc_info=error if error.__traceback__ and not is_expected else None,
        )
        reason = describe(error, REASON_BYTES_MAX)
        delay = "" if delay_ms is None else f',"delay_ms":{delay_ms}'
        is_exhausted = is_last and not isinstance(error, PermanentFailure)
        fields = f',"reject":{encode(is_last)}{delay}'
        return Outcome("nack", fields, reason=reason_json(reason), is_exhausted=is_exhausted)


class TaskJob(Job):
    _is_task = True


def decline_delay_ms(delivery: int) -> int:
    """The delay doubles only late, because a job can return to an old worker many times before it reaches a new one."""
    doublings = max(0, delivery - QUICK_DECLINES)
    return min(1000 << min(doublings, 20), DECLINE_MS_MAX)


def encode_result(value: object, pack: Callable[[object], object]) -> tuple[str, str]:
    """Returns the value's JSON and an error message, which is empty if the result can be stored."""
    try:
        size = len((text := encode(pack(value))).encode())
    except Exception as error:
        return "", f"The result is not JSON: {error}"
    return text, f"The result has {size} bytes, and the limit is {RESULT_BYTES_MAX}" if size > RESULT_BYTES_MAX else ""


def reason_json(text: str) -> str:
    return encode(text.replace("\0", " ").encode(errors="replace")[:REASON_BYTES_MAX].decode(errors="ignore"))


class Process:
    job: Job | None = None  # in a child of drmq-tasks, where it also applies to the threads that a handler starts
    loop: asyncio.AbstractEventLoop | None = None  # instead, if the child runs several jobs at once


def running_job() -> Job | None:
    return current.get() or Process.job


def current_job() -> Job:
    """Returns the job that the caller is running."""
    if job := running_job():
        return job
    raise Error("No job is running here. Use send instead of chain outside of a handler")
