# SPDX-License-Identifier: Apache-2.0
"""Named tasks. The job of a task is {"task": NAME, "args": [...], "kwargs": {...}}."""

import asyncio
import contextlib
import copy
import functools
import inspect
import json
import os
import sys
import time
import uuid
from collections.abc import AsyncIterator, Callable, Container, Coroutine, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from datetime import datetime
from pathlib import Path
from typing import Any, Concatenate, NamedTuple, Protocol, cast, overload

from . import _batch
from ._base import threads, tracing
from ._base.codec import Codec
from ._base.errors import Error, GatewayError, JobNotFound, NoResult, PermanentFailure, ResultTimeout, Retry, Snooze
from ._base.log import log
from ._base.values import (
    KEEP_MS_MAX,
    SUMMARY_HEADER,
    Duration,
    Id,
    Limits,
    Rate,
    as_text,
    encode,
    limits_of,
    milliseconds,
)
from ._batch import STARTER, Batch, OutboxBatch
from ._dead import DeadJob, OnDead
from ._jobs import event_loop, hooks, orm
from ._jobs.generators import checked
from ._jobs.job import Backoff, Job, Policy, UnknownTask, current, current_job
from ._jobs.messages import Capturing, NewJob, message_of
from ._jobs.names import Definition, definition_of, is_repeated, is_same
from ._jobs.signature import left_to_decorator, signature_of
from ._jobs.soft_timeout import limited
from ._models import InvalidValue, Parameters, Typed
from ._outbox import alchemy, sending
from ._outbox.dsn import Dsn
from ._outbox.forwarder import Forwarder
from ._outbox.table import Connector
from ._queue import JobInfo, JobStatus, Queue, SentJob, is_position
from ._schedules import Schedules
from ._worker.source import Source
from ._worker.worker import Worker

# The 34 delays between these attempts add up to 24 hours.
ATTEMPTS, BACKOFF, TIMEOUT = 35, ("2s", "1h"), "30min"
SCHEDULE_OPTIONS = {"key", "priority", "expires", "keep_result", "headers"}
OUTBOX_POLL_SECONDS = 0.05
IN_OUTBOX = "It is still in the outbox, or its transaction has not committed"
OWN_NAME = "Give each its own, with app.task(name=...)"

type Callback[R] = Callable[[Batch[R]], object]
"""A task that takes a batch that has ended."""


@dataclass(frozen=True)
class SentTask[R](SentJob):
    """A sent job whose result has the type that the task returns."""

    _codec: Codec | Typed = field(default_factory=Codec, repr=False, compare=False)
    _task: str | None = field(default=None, repr=False, compare=False)  # None: it is known to be the job's
    _was_in_outbox: bool = field(default=False, repr=False, compare=False)
    _has_row: Callable[[], bool | None] | None = field(default=None, repr=False, compare=False)
    _is_id_chosen: bool = field(default=False, repr=False, compare=False)  # so an earlier job may have it
    _commit: sending.Commit | None = field(default=None, repr=False, compare=False)  # with Django's "outbox": "all"

    def _check_commit(self) -> None:
        """Raises an error in place of a wait that would never end."""
        if not self._commit or self._commit.is_seen:
            return
        if self._commit.is_pending():
            raise Error(
                f"Cannot wait for job {self.id}, because its transaction has not committed. Wait after the "
                "atomic block, or send the task at once with options(connection=False)"
            )
        # Django also skips a hook if an earlier one fails. A row is deleted only after its job is stored.
        if self._has_row and self._has_row() is False:
            try:
                SentJob._info(self, self.queue._seconds)
            except JobNotFound:
                raise NoResult(f"Job {self.id} was not sent, because its transaction was rolled back") from None

    def status(self) -> JobStatus:
        """Returns the job's state and progress. A job that is still in the outbox is pending."""
        try:
            return super().status()
        except JobNotFound:
            if not self._was_in_outbox:
                raise
            return JobStatus("pending")

    def cancel(self) -> bool:
        """Keeps the job from running, or asks its handler to stop. Returns False if it has already finished.

        A job in the outbox must be forwarded first. If that takes too long, it raises ResultTimeout.
        """
        self._check_commit()
        deadline = time.monotonic() + self.queue._seconds
        while True:
            try:
                return super().cancel()
            except JobNotFound as error:
                if not self._was_in_outbox:
                    raise
                if time.monotonic() >= deadline:
                    raise ResultTimeout(f"The job was not cancelled. {error}. {IN_OUTBOX}") from None
            threads.pause(OUTBOX_POLL_SECONDS)

    def _info(self, seconds: float) -> JobInfo:
        info = super()._info(seconds)
        is_same = info.state in ("ready", "delayed", "running", "retrying") and self._replaces is None
        if not self._has_row or not self._is_id_chosen or is_position(self.id) or is_same:
            return info
        # It may be an earlier job with the same id. A row is deleted only after its job is stored.
        if self._has_row():
            raise JobNotFound(f"Job {self.id} of queue {self.queue.name} has not been forwarded")
        return super()._info(seconds)

    def _poll(self, found: list[str], deadline: float, wait: float) -> tuple[Any] | None:
        try:
            return super()._poll(found, deadline, wait)
        except JobNotFound as error:
            if not self._was_in_outbox:
                raise
            if time.monotonic() >= deadline:
                raise ResultTimeout(f"{error}. {IN_OUTBOX}") from None
        threads.pause(min(wait, OUTBOX_POLL_SECONDS))
        return None

    def _other_task(self, seconds: float) -> str | None:
        """Returns the job's task if that is known to be another one."""
        try:
            task = self._info(seconds).task if self._task else None
        except JobNotFound:
            return None
        except GatewayError as error:
            if error.status != 403:  # the user may only send
                raise
            return None
        return None if task == self._task else task

    def _position(self, seconds: float) -> str:
        job = self if is_position(self.id) else replace(self, id=self._info(seconds).job)
        if other := job._other_task(seconds):
            raise NoResult(f"Job {self.id} of queue {self.queue.name} belongs to task {other}, not to {self._task}")
        return job.id

    def result(self, timeout: Duration | None = None) -> R:
        """Waits for the task's return value, which needs `keep_result`. It raises the errors of `SentJob.result`."""
        self._check_commit()
        return cast(R, self._codec.unpack(super().result(timeout)))

    async def result_async(self, timeout: Duration | None = None) -> R:
        """Like `result`, for a coroutine."""
        if self._commit:
            await self.queue._in_thread(self._check_commit)
        return cast(R, self._codec.unpack(await super().result_async(timeout)))


class Task[**P, R]:
    """A function that workers can run. A direct call runs it in the caller, without sending a job.

    Attributes:
        app: The `App` that the task belongs to.
        function: The function that was decorated.
        name: The name by which workers find the task.
        queue: The name of the queue to which its jobs are sent.
    """

    def __init__(
        self, app: App, function: Callable[..., Any], name: str, queue: str, policy: Policy, options: dict[str, Any]
    ) -> None:
        """:meta private:"""
        functools.update_wrapper(self, function)
        self.app, self.function, self.name, self.queue = app, function, name, queue
        self._policy, self._options = policy, options
        self._signature = signature_of(function)
        self._bound: tuple[tuple[Any, ...], dict[str, Any]] = (), {}
        self._shared: list[Parameters] = []
        self._identity = object()  # which its copies share

    def __repr__(self) -> str:
        return f"<Task {self.name}>"

    def __reduce__(self) -> str:
        return self.function.__qualname__  # a process pool finds it by name, as it does a function

    def __copy__(self) -> Task[P, R]:
        task: Task[P, R] = object.__new__(Task)
        vars(task).update(vars(self))
        return task

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        if Capturing.gateway and not current.get():
            if self._identity not in self.app._replaced:  # such a task cannot be a job
                return cast(R, Capturing.gateway.call(self, args, kwargs))
        return cast(R, self.function(*args, *self._bound[0], **kwargs, **self._bound[1]))

    def options(
        self,
        *,
        id: Id | None = None,
        key: str | None = None,
        delay: Duration | None = None,
        priority: int | None = None,
        keep_result: Duration | None = None,
        headers: Mapping[str, str] | None = None,
        until_finished: bool | None = None,
        start_at: datetime | None = None,
        expires: Duration | datetime | None = None,
        connection: object = None,
        replace: bool | None = None,
        max_wait: Duration | None = None,
        queue: str | None = None,
    ) -> Task[P, R]:
        """Returns a copy that sends with these options of `Queue.send`.

        With a `connection` of SQLAlchemy, psycopg, asyncpg or Django, the job is an outbox row in its transaction.
        `connection=False` sends it at once, also if Django has the option "outbox": "all".
        `queue` must be the task's own, or be listed in `App(queues=...)`.
        """
        given = dict(
            id=self._own_id(id),
            key=key,
            delay=delay,
            priority=priority,
            keep_result=keep_result,
            headers=headers,
            until_finished=until_finished,
            start_at=start_at,
            expires=expires,
            connection=connection,
            replace=replace,
            max_wait=max_wait,
        )
        task = copy.copy(self)
        if queue is not None:
            if queue not in self.app._queues_of(self.app.tasks.get(self.name, self)):
                raise ValueError(f"Queue {queue!r} is not declared for task {self.name}. Add it to App(queues=[...])")
            task.queue = queue
        task._options = self._options | {name: value for name, value in given.items() if value is not None}
        return task

    def send(self, /, *args: P.args, **kwargs: P.kwargs) -> SentTask[R]:
        """Stores a job that calls the task with these arguments. Use `options` for a delay, an id or a priority."""
        return self._send([self._data(args, kwargs)])[0]

    async def send_async(self, /, *args: P.args, **kwargs: P.kwargs) -> SentTask[R]:
        """Like `send`. Cancelling it ends the retries, but its first attempt may still store the job."""
        connection = self._options.get("connection")
        if sending.is_async(connection) and not any(map(inspect.iscoroutinefunction, self.app._before_send)):
            sent, statements = self._rows([self._data(args, kwargs)])
            await sending.insert_async(connection, self.queue, statements)
            return sent[0]
        data = self._data(args, kwargs)
        return (await self._in_thread(lambda task: task._send([data])))[0]

    async def send_many_async[T](self: Callable[[T], object], items: Iterable[T]) -> list[SentTask[R]]:
        """Like `send_many`, for a coroutine."""
        return await cast(Task[..., R], self)._in_thread(lambda task: task.send_many(items))

    async def batch_async[T](
        self: Callable[[T], object],
        items: Iterable[T],
        *,
        then: Callback[R] | None = None,
        on_failure: Callback[R] | None = None,
        id: Id | None = None,
    ) -> Batch[R]:
        """Like `batch`, for a coroutine."""
        task = cast(Task[..., R], self)
        return await task._in_thread(lambda same: same.batch(items, then=then, on_failure=on_failure, id=id))

    async def _in_thread[T](self, function: Callable[[Task[..., R]], T]) -> T:
        connection = alchemy.unscoped(self._options.get("connection"))
        task = self if connection is None else self.options(connection=connection)
        return await self.app._in_thread(lambda: function(task), connection, self.app.queue(self.queue))

    def send_many[T](self: Callable[[T], object], items: Iterable[T]) -> list[SentTask[R]]:
        """Sends one job for each item, with few requests. `Queue.send_many` explains how to resume after an error."""
        task = cast(Task[..., R], self)
        return task._send(list(task._each(items)))

    def chain(self, /, *args: P.args, **kwargs: P.kwargs) -> None:
        """In a handler: sends the job atomically with the acknowledgement of the current one, or not at all."""
        self._reject_connection()
        job = current_job(), self.name, self._data(args, kwargs), self._send_options()
        self._follow_commit(self.app.queue(self.queue)._chain, *job)

    def batch[T](
        self: Callable[[T], object],
        items: Iterable[T],
        *,
        then: Callback[R] | None = None,
        on_failure: Callback[R] | None = None,
        id: Id | None = None,
    ) -> Batch[R]:
        """Sends one job for each item, all or none. When all have ended, one of the two tasks is sent once."""
        task = cast(Task[..., R], self)
        queue = task.app.queue(task.queue)
        if id is not None:
            task._check_shared_ids()
        if (connection := task._connection()) is None or Capturing.gateway:
            summary = _batch.start(queue, task._upload(items, then, on_failure, {}), task._own_id(id))
            return Batch(queue, summary, task._result.unpack)
        if sending.is_async(connection) and not threads.this_thread.call:
            raise ValueError("Batches take no connection that is asynchronous, except in batch_async")
        sending.check(NewJob(None, priority=task._options.get("priority", 0)))
        items, fields = list(task._listed(items)), {"group": queue.group}
        options = {"connection": connection, "keep_result": "7d", "priority": task._options.get("priority", 0)}
        options |= {} if id is None else {"id": f"{STARTER}:{task._own_id(id)}"}
        args = [uuid.uuid4().hex, task._upload(items, then, on_failure, fields, is_inline=True)]
        [starter] = task.app._starter(task.queue, options)._send([{"task": STARTER, "args": args}])
        return OutboxBatch(starter, len(items), task._result.unpack)

    def chain_batch[T](
        self: Callable[[T], object],
        items: Iterable[T],
        *,
        then: Callback[R] | None = None,
        on_failure: Callback[R] | None = None,
    ) -> None:
        """In a handler: starts a batch atomically with the acknowledgement of the current job, or not at all."""
        task, parent = cast(Task[..., R], self), current_job()
        task.app.queue(task.queue)._check_follows(parent._url_of and parent._url_of(parent.queue))
        fields = {"topic": task.queue, "group": task.app.queue(task.queue).group}
        task._reject_connection()
        task._follow_commit(parent._add_follow_up, "batches", task._upload(items, then, on_failure, fields))

    def bind[T, **Q](  # type: ignore[misc]
        self: Callable[Concatenate[Batch[T], Q], object], /, *args: Q.args, **kwargs: Q.kwargs
    ) -> Task[[Batch[T]], R]:
        """Returns a callback for a batch, which gets these arguments after the batch."""
        task = copy.copy(cast(Task[..., R], self))
        if task._bound[0] or task._bound[1].keys() - kwargs.keys():
            log.warning("bind() ignores the arguments that were bound to task %s before", task.name)
        task._bound = args, kwargs
        return task

    def job(self, id: Id) -> SentTask[R]:
        """Returns the job with this `SentTask.id`, or with the id that it is sent with. It makes no request."""
        job = self.app.queue(self.queue).job(id)
        if job.id != id:
            job = job.queue.job(f"id:{self._own_id(id)}")
        return SentTask(job.queue, job.id, False, self._result, None if is_position(job.id) else self.name)

    def schedule(
        self,
        name: str,
        *args: Any,
        cron: str | None = None,
        zone: str | None = None,
        every: Duration | None = None,
        expires: Duration | None = None,
        no_overlap: bool | None = None,
    ) -> None:
        """Runs the task regularly; see `Queue.schedule`."""
        self._reject_connection()
        given: dict[str, Any] = self._options if expires is None else self._options | {"expires": expires}
        if ignored := [option for option, value in given.items() if value and option not in SCHEDULE_OPTIONS]:
            log.warning("Schedule %s ignores these options of task %s: %s", name, self.name, ", ".join(ignored))
        options = {option: given[option] for option in SCHEDULE_OPTIONS & given.keys()}
        times = {"cron": cron, "zone": zone, "every": every, "no_overlap": no_overlap}
        self._follow_commit(self._declare, name, self._data(args, {}), options | times)

    def _declare(self, name: str, data: dict[str, Any], options: dict[str, Any]) -> None:
        declare = functools.partial(Queue.schedule, self.app.queue(self.queue), name, data, **options)
        try:
            declare()
        except GatewayError as error:
            if error.status != 403 or not (options.get("keep_result") or options.get("headers")):
                raise
            # Another user may have declared the same schedule with version 0.7, which left these out.
            declare(keep_result=None, headers=None)
            text = "Schedule %s gets the keep_result and headers of task %s only when its owner declares it. %s"
            log.warning(text, name, self.name, error)

    def _own_id(self, id: Id | None) -> str | None:
        if id is None:
            return None
        return f"{self.name}:{id}" if self.app._ids_per_task and id != "" else as_text(id)

    def _check_arguments(self, args: Sequence[Any], kwargs: dict[str, Any]) -> None:
        try:
            self._signature.bind(*args, **kwargs)
        except TypeError as error:
            if (missing := left_to_decorator(self.function, args, kwargs)) is None:
                raise TypeError(f"Wrong arguments for task {self.name}: {error}") from None
            if missing and self.app._is_first(f"arguments of {self.name}"):
                text = "Task %s gets no value for %s. Its jobs will fail, unless a decorator supplies what is missing"
                log.warning(text, self.name, ", ".join(map(repr, missing)))

    def _check_shared_ids(self) -> None:
        if self.app._ids_per_task is not None or self.name == STARTER or "ids" in self.app._warned:
            return
        is_diverted = self.queue != self.app.tasks.get(self.name, self).queue  # to a queue that all tasks share
        others = (one for one in list(self.app.tasks.values()) if is_diverted or one.queue == self.queue)
        if (other := next((one for one in others if one.name != self.name), None)) and self.app._is_first("ids"):
            log.warning(
                "Tasks %s and %s share the ids of queue %s, so a job is dropped if the other task has used its id. Set "
                "the App's option ids_per_task to True, or to False to confirm this",
                self.name,
                other.name,
                self.queue,
            )

    def _data(self, args: Sequence[Any], kwargs: dict[str, Any], before: Sequence[None] = ()) -> dict[str, Any]:
        if self._identity in self.app._replaced:
            raise ValueError(f"Cannot send task {self.name}, because another function has taken its name. {OWN_NAME}")
        args, kwargs = [*args, *self._bound[0]], kwargs | self._bound[1]
        self._check_arguments([*before, *args], kwargs)
        if Capturing.gateway:
            Capturing.gateway.tasks[self.name] = self
        args, kwargs = self._parameters.pack(args, kwargs, len(before))
        return {"task": self.name, "args": args, "kwargs": kwargs} if kwargs else {"task": self.name, "args": args}

    @property
    def _parameters(self) -> Parameters:
        """It is made at the first use, so that annotations can name later classes. The copies of a task share it."""
        if not self._shared:
            self._shared.append(Parameters(self.app._codec, self.function, signature_of(self.function)))
        return self._shared[0]

    @property
    def _result(self) -> Typed:
        return self._parameters.result

    def _arguments(self, data: dict[str, Any], first: int = 0) -> tuple[list[Any], dict[str, Any]]:
        """The reverse of `_data`. `first` is the position of the first argument."""
        try:
            return self._parameters.unpack(data.get("args", []), data.get("kwargs", {}), first)
        except InvalidValue as error:
            raise PermanentFailure(f"Invalid argument {error}") from None

    def _listed[T](self, items: Iterable[T]) -> Iterable[T]:
        if isinstance(items, str | bytes | dict | frozendict):
            raise TypeError("The items must be a list or another iterable, with one item for each job")
        if "id" in self._options:
            raise ValueError("Several jobs cannot share one id")
        return items

    def _each(self, items: Iterable[Any]) -> Iterable[dict[str, Any]]:
        return (self._data([item], {}) for item in self._listed(items))

    def _reject_connection(self) -> None:
        if self._options.get("connection", False) is not False:
            raise ValueError("Chains, callbacks and schedules take no connection. Send a task that starts them")

    def _connection(self) -> Any:
        """Returns the connection in whose outbox the job belongs, or None."""
        if "connection" not in self._options:
            return self.app._default_connection(self.name)
        return None if self._options["connection"] is False else self._options["connection"]

    def _follow_commit(self, function: Callable[..., None], *args: Any) -> None:
        if "connection" in self._options:
            function(*args)
        else:
            self.app._after_commit(functools.partial(function, *args))

    def _rows(
        self, jobs: list[dict[str, Any]], id: str | None = None
    ) -> tuple[list[SentTask[R]], list[sending.Statement]]:
        if not self.app._outbox:
            raise ValueError("No worker would forward this job. Name the connection's database in App(outbox=...)")
        queue, options = self.app.queue(self.queue), self._send_options()
        new = [NewJob(data, **options) for data in jobs]
        ids, statements = sending.prepare(queue, self.name, new, id)
        return self.app._in_outbox(replace(self.job("0:0"), _task=self.name), new, ids), statements

    def _call_hook(self, hook: Callable[[], object]) -> object:
        return hook()

    def _send_options(self) -> dict[str, Any]:
        if Capturing.gateway:
            Capturing.gateway._apps[self.name] = self.app
        if "id" in self._options:
            self._check_shared_ids()
        headers = dict(self._options.get("headers", {}))
        try:
            for hook in self.app._before_send:
                event_loop.finish_in_sender(self._call_hook(functools.partial(hook, self.name, headers)))
        except asyncio.CancelledError:
            log.warning("Task %s was not sent, because the send was cancelled during a before_send hook", self.name)
            raise
        return {name: value for name, value in self._options.items() if name != "connection"} | {"headers": headers}

    def _send(self, jobs: list[dict[str, Any]]) -> list[SentTask[R]]:
        if (connection := self._connection()) is not None:
            rows, statements = self._rows(jobs)
            commit = sending.insert(connection, self.queue, statements)
            return [replace(row, _commit=commit) for row in rows] if self.app._follows_transactions else rows
        options = self._send_options()
        sent = self.app.queue(self.queue)._send(self.name, [NewJob(data, **options) for data in jobs])
        codec = self._result
        tasks: list[SentTask[R]] = [
            SentTask(j.queue, j.id, j.duplicate, codec, self.name if j.duplicate else None, _replaces=j._replaces)
            for j in sent
        ]
        # The send has succeeded, so a failure of this check must not look like its own.
        with contextlib.suppress(GatewayError):
            if "id" in options and (other := tasks[0]._other_task(tasks[0].queue._seconds)):
                log.warning(
                    "Task %s was not sent, because task %s has used the id %r. To keep them apart, use "
                    "App(ids_per_task=True)",
                    self.name,
                    other,
                    options["id"],
                )
        return tasks

    def _upload(
        self, items: Iterable[Any], then: object, on_failure: object, fields: dict[str, Any], is_inline: bool = False
    ) -> str:
        options = self._send_options()
        if (keep := options.pop("keep_result")) is not None:  # results must outlast the batch, which counts them
            fields["keep_ms"] = max(milliseconds("keep_result", keep, 1, KEEP_MS_MAX), milliseconds("", "7d"))
        with tracing.sending(self.name, self.queue) as trace:
            for role, task in (("then", then), ("on_failure", on_failure)):
                if isinstance(task, Task):
                    task._reject_connection()
                    if "id" in task._options:
                        raise ValueError(f"The callback {role} cannot have an id. Give it to the batch")
                    task.app.queue(task.queue)._check_follows(self.app._url_of(self.queue))
                    callback = NewJob(task._data((), {}, [None]), **task._send_options())
                    group = task.app.queue(task.queue)._result_group
                    fields[role] = message_of(callback, False, group, trace) | {"topic": task.queue}
                elif task is not None:
                    raise TypeError(f"{role} must be a task, not {task!r}")
            mark = {} if keep is None else {"keep": True}  # see Job._keep
            messages = (encode(message_of(NewJob(data | mark, **options), trace=trace)) for data in self._each(items))
            if is_inline:
                return f'{{"jobs":[{",".join(messages)}],{encode(fields)[1:]}'
            return _batch.upload(self.app.queue(self.queue), messages, fields)


class Decorator(Protocol):
    """The result of `App.task` with options. It turns a function into a `Task`."""

    @overload
    def __call__[**P, R](self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...


def name_of(function: Callable[..., Any]) -> str:
    """A script's tasks get the names that they have when a worker imports it."""
    module = function.__module__
    if module == "__main__":
        main = sys.modules[module]
        module = main.__spec__.name if main.__spec__ else Path(getattr(main, "__file__", module)).stem
    return f"{module}.{function.__qualname__}"


class Registered(NamedTuple):
    definition: Definition
    is_scheduled: bool
    identities: list[object]  # of the task, and of its earlier definitions


class App:
    """A set of tasks. The arguments are those of `Queue`; the environment is read at the first use.

    `queue` is the default for its tasks. Give each app in a cluster its own, or their workers run each other's jobs.
    With `ids_per_task`, each id is stored as TASK:ID, so that different tasks can use the same one.
    `outbox` is the connection string or SQLAlchemy URL of a PostgreSQL database. Workers forward its table drmq_outbox.
    With `convert_dicts=False`, a value that was sent as a dict stays one, even if it is annotated as a model.
    `name` marks the schedules of its tasks. Workers serve `queues` for all tasks, which select one with `options`.

    Attributes:
        name: The name that marks the app's schedules, or None.
        tasks: The app's tasks, by name.
    """

    _follows_transactions = False

    def __init__(
        self,
        *,
        url: str | Sequence[str] | None = None,
        token: str | None = None,
        group: str | None = None,
        timeout: Duration = 30,
        ca: str | None = None,
        token_file: str | os.PathLike[str] | None = None,
        ids_per_task: bool | None = None,
        outbox: object = None,
        convert_dicts: bool | None = None,
        name: str | None = None,
        queues: Iterable[str] = (),
        queue: str = "tasks",
    ) -> None:
        if not isinstance(queue, str) or not sending.is_queue_name(queue):
            raise ValueError(f"{sending.NAME_RULE}, unlike {queue!r}")
        self._default_queue, self._shared_queues, self._warned = queue, list(queues), set[str]()
        if isinstance(queues, str) or not all(map(sending.is_queue_name, self._shared_queues)):
            raise ValueError(f"queues must be a list of names of queues, not {queues!r}")
        self.name, self._schedules, self._process_hooks = name, Schedules(name, group), hooks.ProcessHooks()
        self._dsn = None if outbox is None or outbox is False else Dsn(outbox)
        self._outbox: Connector | None = self._dsn.connect if self._dsn else None
        self._ids_per_task = ids_per_task
        self.tasks: dict[str, Task[..., Any]] = {}
        self._definitions: dict[str, Registered] = {}  # by name
        self._replaced: set[object] = set()  # the identities of tasks whose names now belong to other functions
        self._settings: dict[str, Any] = dict(
            url=url, token=token, token_file=token_file, group=group, timeout=timeout, ca=ca
        )
        self._queues: dict[str, Queue] = {}
        self._limits: dict[str, Limits] = {}
        self._codec = Codec(convert_dicts)
        self._on_dead = OnDead(self)
        self._policy = Policy.parse(ATTEMPTS, BACKOFF, TIMEOUT, None)  # for a job whose task is unknown
        self._before_job: list[Callable[[Job], object]] = []
        self._after_job: list[Callable[[Job, BaseException | None], object]] = [
            lambda *_: None if Capturing.gateway else orm.close_old()  # a unit test keeps its transaction
        ]
        self._around_job: list[hooks.Around] = []
        self._before_send: list[Callable[[str, dict[str, str]], object]] = []

    @overload
    def task[**P, R](self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, R]: ...
    @overload
    def task[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...

    @overload
    def task(
        self,
        /,
        *,
        name: str | None = None,
        queue: str | None = None,
        timeout: Duration | None = TIMEOUT,
        attempts: int = ATTEMPTS,
        backoff: Backoff = BACKOFF,
        delays: Mapping[type[BaseException], Duration] | None = None,
        keep_result: Duration | None = None,
        priority: int = 0,
        expires: Duration | None = None,
        soft_timeout: Duration | None = None,
        on_dead: Callable[[DeadJob], object] | None = None,
        cron: str | None = None,
        zone: str | None = None,
        every: Duration | None = None,
        no_overlap: bool = False,
    ) -> Decorator: ...

    def task(
        self,
        function: Callable[..., Any] | None = None,
        /,
        *,
        name: str | None = None,
        queue: str | None = None,
        timeout: Duration | None = TIMEOUT,
        attempts: int = ATTEMPTS,
        backoff: Backoff = BACKOFF,
        delays: Mapping[type[BaseException], Duration] | None = None,
        keep_result: Duration | None = None,
        priority: int = 0,
        expires: Duration | None = None,
        soft_timeout: Duration | None = None,
        on_dead: Callable[[DeadJob], object] | None = None,
        cron: str | None = None,
        zone: str | None = None,
        every: Duration | None = None,
        no_overlap: bool = False,
    ) -> Any:
        """A decorator that makes a plain or an async function a task.

        With `cron` or `every`, workers declare a schedule for it; see `Queue.schedule`. The app then needs a name.
        A generator function cannot be a task. Its body would not run, so its jobs become dead letters.

        Args:
            name: The name that is stored in the jobs. The default is MODULE.FUNCTION, so set it before you move the
                function. Functions from one factory need a name each; otherwise only the last can be sent.
            queue: The queue to which the jobs are sent. The default is the app's.
            timeout: An attempt fails after this time. The default is 30 minutes, and None means no limit.
            attempts: The job becomes a dead letter after this many failures. The default is 35, which take about a day.
            backoff: A constant delay between attempts, or the first and the longest of delays that double. The default
                is from 2 seconds to 1 hour.
            delays: Other delays for some classes of exceptions.
            keep_result: How long the handler's return value is stored, up to 30 days. By default it is not stored.
            priority: From 0 to 3. Jobs with a higher priority run first.
            expires: No attempt starts after this time. A duration counts from when the job is due.
            soft_timeout: After this time, `SoftTimeout` is raised in the task. It must be shorter than `timeout`.
            on_dead: A task that gets a `DeadJob` for each job that becomes a dead letter.
            cron: A cron expression, such as "0 3 * * *".
            zone: The time zone of `cron`, such as "Europe/Berlin".
            every: A fixed interval between jobs, in place of `cron`.
            no_overlap: Skips an occurrence of the schedule while the previous job is unfinished.
        """
        policy = Policy.parse(attempts, backoff, timeout, delays, soft_timeout)
        message_of(NewJob(None, keep_result=keep_result, expires=expires))
        timing = self._schedules.timing(cron, zone, every, no_overlap)
        topic = self._default_queue if queue is None else queue

        def register(function: Callable[..., Any]) -> Task[..., Any]:
            options = {"keep_result": keep_result, "priority": priority, "expires": expires}
            task: Task[..., Any] = Task(self, function, name or name_of(function), topic, policy, options)
            if (other := self.tasks.get(task.name)) and name_of(other.function) != name_of(function):
                raise ValueError(f"The task name {task.name!r} is already used by {name_of(other.function)}")
            self._claim_name(task, bool(timing))
            if on_dead is not None:
                self._on_dead.set(task.name, on_dead)
            if timing:
                try:
                    task._check_arguments((), {})
                except TypeError as error:
                    raise TypeError(f"A scheduled task is called without arguments. {error}") from None
                self._schedules.add(task.name, topic, options | timing)
            self.tasks[task.name] = task
            return task

        return register if function is None else register(function)

    def _claim_name(self, task: Task[..., Any], is_scheduled: bool) -> None:
        """A test may define its task again. That is harmless unless jobs are still sent to the earlier function."""
        new = Registered(definition_of(task.function), is_scheduled, [task._identity])
        old = self._definitions.get(task.name) if task.name in self.tasks else None
        if old and is_repeated(old.definition, new.definition):
            new.identities.extend(old.identities)
        elif old and is_same(old.definition.function, task.function, ignores_objects=True):
            new.identities.extend(old.identities)
            log.warning("Task %s is defined again with other objects, which all of its jobs now use", task.name)
        elif old:
            if old.is_scheduled:
                raise ValueError(f"The task name {task.name!r} is already used by a scheduled function. {OWN_NAME}")
            self._replaced.update(old.identities)
            log.warning("Two functions have the task name %s, and only the later can be sent. %s", task.name, OWN_NAME)
        self._definitions[task.name] = new

    def on_dead[F: Callable[[DeadJob], object]](self, callback: F) -> F:
        """Names the task that gets a `DeadJob` when a job becomes a dead letter, unless its task has its own `on_dead`.

        It does not apply to the callbacks themselves. As a decorator, it goes above `@app.task`.
        """
        self._on_dead.set(None, callback)
        return callback

    def register_type[T](
        self, name: str, cls: type[T], encode: Callable[[T], object], decode: Callable[[Any], T]
    ) -> None:
        """Allows a class in arguments and results. Senders and workers must register it under the same name."""
        self._codec.register(name, cls, encode, decode)

    def before_job[F: Callable[[Job], object]](self, hook: F) -> F:
        """Adds a hook that gets the `Job` before each attempt.

        The hook runs in the handler's process. If it raises, the attempt fails.
        """
        self._before_job.append(hook)
        return hook

    def after_job[F: Callable[[Job, BaseException | None], object]](self, hook: F) -> F:
        """Adds a hook that gets the `Job` after each attempt.

        The hook also gets the handler's exception, or None. If it raises, that is only logged.
        """
        self._after_job.insert(0, hook)
        return hook

    def around_job[F: Callable[[Job], Iterator[object] | AsyncIterator[object]]](self, hook: F) -> F:
        """Adds a hook that surrounds each attempt, for example with a transaction or a lock.

        The hook is a plain or an async generator. The handler runs at its `yield`, which raises its errors.
        """
        self._around_job.append(hooks.around(hook))
        return hook

    def on_process_start[F: Callable[[], object]](self, hook: F) -> F:
        """The hook runs in each child of a worker, before any job. If it raises, the app has failed to load."""
        self._process_hooks.on_start.append(hook)
        return hook

    def on_process_stop[F: Callable[[], object]](self, hook: F) -> F:
        """The hook runs when a child stops or is replaced, unless it is killed. If it raises, that is only logged."""
        self._process_hooks.on_stop.append(hook)
        return hook

    def before_send[F: Callable[[str, dict[str, str]], object]](self, hook: F) -> F:
        """Adds a hook that runs in the sender before jobs are sent.

        The hook gets the task's name and the headers, which it may change.
        """
        self._before_send.append(hook)
        return hook

    def queue(self, name: str, *, rate: Rate | None = None, concurrency: int | None = None) -> Queue:
        """Returns one of the app's queues. Set its limits, which are those of `Queue`, when the app is imported."""
        if limits := limits_of(rate, concurrency):
            self._limits.setdefault(name, {}).update(limits)
        if name not in self._queues:
            queue = self._new_queue(name)
            queue._limits = self._limits.setdefault(name, {})
            queue._exempt_in = None
            self._queues[name] = queue
        return self._queues[name]

    def ping(self) -> bool:
        """Returns True if a gateway accepts the token and can serve requests. Otherwise it raises GatewayError."""
        return self.queue(self._default_queue).ping()

    def worker(
        self,
        *queues: str,
        concurrency: int = 1,
        lease: Duration = 30,
        prefetch: int = 8000,
        stop_timeout: Duration | None = 25,
        shared_loop: bool = False,
    ) -> Worker:
        """Returns a worker that runs tasks in threads of this process, mainly for tests. Otherwise use drmq-tasks.

        Each thread has its own event loop. With `shared_loop`, or if the app has hooks for processes, all use one,
        which in `run_async` is the caller's.
        """
        if self._dsn:
            self._dsn.check()
        for name in queues or {name for task in self.tasks.values() for name in self._queues_of(task)}:
            if name in self._known_queues():
                self.queue(name)._serve()  # a send can come before the worker's thread has started
        source = functools.partial(self._source, queues)
        worker = TaskWorker(source, self._run, self._policy, concurrency, lease, prefetch, stop_timeout)
        worker._forwarder = Forwarder(self._outbox, self.queue) if self._outbox else None
        worker._schedules, worker._process_hooks = self._schedules, self._process_hooks
        worker._shares_loop = shared_loop
        return worker

    def _is_first(self, warning: str) -> bool:
        is_first = warning not in self._warned
        self._warned.add(warning)
        return is_first

    def _queues_of(self, task: Task[..., Any]) -> list[str]:
        return [task.queue, *self._shared_queues]

    def _source(self, queues: Sequence[str]) -> Source:
        attempts: dict[str, int | None] = {}
        for task in self.tasks.values():
            for name in self._queues_of(task):
                attempts[name] = max(attempts.get(name) or ATTEMPTS, task._policy.attempts or 0)
        if not attempts:
            raise ValueError("The app has no tasks. Import their modules in the module that the worker loads")
        if unknown := set(queues) - attempts.keys():
            raise ValueError(f"No task uses the queue {min(unknown)}. The app's queues are: {', '.join(attempts)}")
        queue = self.queue(next(iter(attempts)))
        served = {name: attempts[name] for name in queues or attempts}
        for name in served:
            self.queue(name)._serve()
        tasks = (task for task in self.tasks.values() if served.keys() & self._queues_of(task))
        fewest = min(task._policy.attempts or ATTEMPTS for task in tasks)
        return Source(queue._gateway, queue.group, served, self._limits_for(served), fewest, self._on_dead.callbacks())

    def _limits_for(self, served: Container[str]) -> dict[str, Limits]:
        for name, limits in self._limits.items():
            if limits and name not in served and name not in self._known_queues():
                log.warning("This worker ignores the limits of queue %s, because no task uses that queue", name)
        return self._limits

    def _in_outbox[R](self, sent: SentTask[R], jobs: list[NewJob], ids: list[str]) -> list[SentTask[R]]:
        """Returns a copy of `sent` for each row."""
        assert self._outbox
        return [
            replace(
                sent,
                id=f"id:{id if job.id is None else job.id}",
                _is_id_chosen=job.id is not None,
                _was_in_outbox=not Capturing.gateway,
                _has_row=None if Capturing.gateway else functools.partial(sending.has_row, self._outbox, id),
                _replaces=job.id if job.replace else None,
            )
            for job, id in zip(jobs, ids, strict=True)
        ]

    def _new_queue(self, name: str) -> Queue:
        """Django's app overrides this method and the next four."""
        return Queue(name, **self._settings)

    def _default_connection(self, task: str) -> Any:
        return None

    def _after_commit(self, function: Callable[[], None]) -> None:
        function()

    async def _in_thread[T](self, function: Callable[[], T], connection: object, queue: Queue) -> T:
        if connection is None or connection is False:
            return await queue._in_thread(function)
        return await threads.in_thread(function, threads.DATABASE)

    def _known_queues(self) -> Container[str]:
        return {name for task in self.tasks.values() for name in self._queues_of(task)}

    def _starter(self, queue: str, options: dict[str, Any]) -> Task[..., Any]:
        def start(key: str, text: str) -> str:
            return _batch.run_starter(self.queue(current_job().queue), self._known_queues(), key, text)

        return Task(self, start, STARTER, queue, self._policy, options)

    def _find(self, name: str) -> Task[..., Any]:
        if name == STARTER:
            return self._starter("", {})
        if name not in self.tasks:
            raise UnknownTask(f"This worker has no task {name!r}")
        return self.tasks[name]

    def _url_of(self, queue: str) -> str:
        return self.queue(queue)._gateway.url

    def _prepare(self, name: str, job: Job) -> Task[..., Any]:
        """A hook may load the task. If it fails for an unknown task, a newer worker may still run the job."""
        if self._before_job and name in self.tasks:
            job._policy = self.tasks[name]._policy
        try:
            for before in self._before_job:
                event_loop.finish(before(job), job)
        except PermanentFailure, Retry, Snooze:
            raise
        except Exception as error:
            try:
                self._find(name)
            except UnknownTask as unknown:
                raise UnknownTask(f"{unknown}, and a before_job hook failed: {error!r}") from error
            raise
        return self._find(name)

    def _run(self, job: Job) -> None:
        if self._before_job or self._around_job or len(self._after_job) > 1:
            hooks.isolate(self._run_with_hooks, job)
        else:
            self._run_with_hooks(job)

    def _run_with_hooks(self, job: Job) -> None:
        job._policy, job._url_of = self._policy, self._url_of
        data = job._begin().data
        name = data.get("task") if isinstance(data, dict) else None
        if not isinstance(name, str) or not isinstance(data.get("args", []), list):
            raise PermanentFailure('The job is not a task, which looks like {"task": NAME, "args": [...]}')
        with job._span(name):
            task, error = None, None
            try:
                orm.close_broken()
                task = self._prepare(name, job)
                job._keep(checked(self._call(task, job), task.function), task._result.pack)
            except BaseException as raised:
                error = raised
                if task:
                    task._parameters.explain(error)
                raise
            finally:
                for after in self._after_job:
                    try:
                        event_loop.finish(after(job, error), job)
                    except Exception:
                        log.exception("An after_job hook failed for job %s", job)
                event_loop.end(job)

    def _call(self, task: Task[..., Any], job: Job) -> object:
        job._policy = task._policy
        if job.attempt > (task._policy.attempts or job.attempt):
            raise PermanentFailure(f"Task {task.name} has no attempt left. Its last worker died, or lost its lease")
        is_callback = bool(job._message["headers"]) and SUMMARY_HEADER in job.headers
        args, kwargs = task._arguments(job.data, is_callback)
        if is_callback:
            summary = json.loads(job.headers[SUMMARY_HEADER])
            args.insert(0, Batch(self.queue(summary["queue"]), summary, task._parameters.batch.unpack))
        handler = limited(task.function, task._policy.soft_timeout_ms)
        if job._handler_variables is not None:  # the app has hooks
            return hooks.run_around(self._around_job, job, functools.partial(handler, *args, **kwargs))
        return event_loop.finish_handler(handler(*args, **kwargs), job)


class TaskWorker(Worker):
    _forwarder: Forwarder | None
    _process_hooks: hooks.ProcessHooks
    _shares_loop: bool

    def _supervise(self) -> None:
        if not (self._shares_loop or self._process_hooks.on_start or self._process_hooks.on_stop):
            self._loop = None  # a coroutine that blocks must hold up neither other jobs nor the caller of run_async
        elif not self._loop:
            event_loop.own_loop().move_to_background()
            self._loop = event_loop.own_loop().loop
        event_loop.this_thread.borrowed = self._loop
        super()._supervise()

    def _hold_leases(self, stall_seconds: float) -> None:
        self._process_hooks.start()
        thread = self._spawn(self._forwarder.run, self._stopping) if self._forwarder else None
        super()._hold_leases(stall_seconds)
        if thread:
            thread.join(5)
        self._process_hooks.stop()

    def _call(self, job: Job) -> None:
        self._handler(job)
