# SPDX-License-Identifier: Apache-2.0
"""A task, and the ways to send it. Its job is {"task": NAME, "args": [...], "kwargs": {...}}."""

import asyncio
import contextlib
import copy
import functools
import inspect
import uuid
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any, Concatenate, cast

from . import _batch
from ._base import threads, tracing
from ._base.errors import GatewayError
from ._base.log import log
from ._base.values import (
    KEEP_MS_MAX,
    Duration,
    Id,
    as_text,
    encode,
    milliseconds,
)
from ._batch import STARTER, Batch, OutboxBatch
from ._jobs import event_loop
from ._jobs.job import Policy, current, current_job
from ._jobs.messages import Capturing, Encoded, NewJob, TaskData, message_of
from ._jobs.signature import left_to_decorator, signature_of
from ._models import InvalidValue, Parameters, Typed
from ._outbox import alchemy, sending
from ._queue import Queue, SentJob, is_position
from ._sent_task import SentTask
lazy from ._app import App

SCHEDULE_OPTIONS = {"key", "priority", "expires", "keep_result", "headers"}
OWN_NAME = "Give each its own, with app.task(name=...)"

type Callback[R] = Callable[[Batch[R]], object]
"""A task that takes a batch that has ended."""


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
        self._wrong_name: str | None = None  # why no worker would find it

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
            # If another function has taken this task's name, the task cannot be a job, so it is called directly.
            if self._identity not in self.app._replaced:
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
        `connection=False` sends it at once, also in a transaction of Django.
        `queue` must be the task's own, or be listed in the App's `queues`.
        """
        given = dict(
            id=self._stored_id(id),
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
                raise ValueError(f"Queue {queue!r} is not declared for task {self.name}. Add it to the App's queues")
            task.queue = queue
        task._options = self._options | {name: value for name, value in given.items() if value is not None}
        return task

    def send(self, /, *args: P.args, **kwargs: P.kwargs) -> SentTask[R]:
        """Stores a job that calls the task with these arguments. Use `options` for a delay, an id or a priority."""
        return self._send([self._data(args, kwargs)])[0]

    async def send_async(self, /, *args: P.args, **kwargs: P.kwargs) -> SentTask[R]:
        """Like `send`. The sends of one turn of the event loop share a request.

        Cancelling it ends the retries, unless other sends still wait for that request. The job may be stored anyway.
        """
        connection = self._options.get("connection")
        if sending.is_async(connection) and not any(map(inspect.iscoroutinefunction, self.app._before_send)):
            sent, statements = self._rows([self._data(args, kwargs)])
            await sending.insert_async(connection, self.queue, statements)
            return sent[0]
        data = self._data(args, kwargs)
        # Hooks, Django's ORM and a database connection can block, so such a send runs in a thread.
        if self.app._before_send or self.app._follows_transactions or self._connection() is not None:
            return (await self._in_thread(lambda task: task._send([data])))[0]
        queue = self._destination()
        task = self._sent(await queue._send_async(self.name, NewJob(data, **self._send_options())))
        if task.duplicate and "id" in self._options:
            await queue._in_thread(lambda: self._check_duplicate(task))
        return task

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
        return task._send([Encoded(encode(data)) for data in task._each(items)])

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
        if ((connection := task._connection()) is None and not task._waits_for_commit()) or Capturing.gateway:
            summary = _batch.start(queue, task._upload(items, then, on_failure, {}), task._stored_id(id))
            return Batch(queue, summary, task._result.unpack)
        if sending.is_async(connection) and not threads.this_thread.call:
            raise ValueError("Batches take no connection that is asynchronous, except in batch_async")
        sending.check(NewJob(None, priority=task._options.get("priority", 0)))
        items, fields = list(task._listed(items)), {"group": queue.group}
        options = {"keep_result": "7d", "priority": task._options.get("priority", 0)}
        options |= {} if connection is None else {"connection": connection}
        options |= {} if id is None else {"id": f"{STARTER}:{task._stored_id(id)}"}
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
        """Returns a callback for a batch, which gets these arguments after the batch and any earlier ones."""
        task = copy.copy(cast(Task[..., R], self))
        task._bound = task._bound[0] + args, task._bound[1] | kwargs
        return task

    def job(self, id: Id) -> SentTask[R]:
        """Returns the job with this `SentTask.id`, or with the id that it is sent with. It makes no request.

        If that is the job of another task, its methods raise NoResult.
        """
        job, stored = self.app.queue(self.queue).job(id), f"id:{self._stored_id(id)}"
        sent: SentTask[R] = SentTask(job.queue, job.id, False, self._result, self.name)
        if job.id == id:
            return replace(sent, _rival_id=stored) if is_position(job.id) else sent
        return replace(sent, id=stored, _bare_id=job.id if self.app._ids_per_task else None)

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
            raise ValueError(
                f"Schedule {name} cannot have these options of task {self.name}: {', '.join(ignored)}. Use every or "
                "cron for its times, and no_overlap to run one job at a time"
            )
        options = {option: given[option] for option in SCHEDULE_OPTIONS & given.keys()}
        times = {"cron": cron, "zone": zone, "every": every, "no_overlap": no_overlap}
        self._follow_commit(self._declare, name, self._data(args, {}), options | times)

    def _declare(self, name: str, data: dict[str, Any], options: dict[str, Any]) -> None:
        Queue.schedule(self.app.queue(self.queue), name, data, **options)

    def _stored_id(self, id: Id | None) -> str | None:
        if id is None:
            return None
        try:
            text = as_text(id)
        except TypeError:
            # str(id) is no fallback, because it may be equal for different objects, or contain a memory address.
            raise TypeError(f"An id must be a str, an int or a UUID, not {type(id).__name__}") from None
        return f"{self.name}:{id}" if self.app._ids_per_task and id != "" else text

    def _check_arguments(self, args: Sequence[Any], kwargs: dict[str, Any]) -> None:
        try:
            self._signature.bind(*args, **kwargs)
        except TypeError as error:
            if (missing := left_to_decorator(self.function, args, kwargs)) is None:
                raise TypeError(f"Wrong arguments for task {self.name}: {error}") from None
            if missing and self.app._is_first(f"arguments of {self.name}"):
                text = "Task %s gets no value for %s. Its jobs will fail, unless a decorator supplies what is missing"
                log.warning(text, self.name, ", ".join(map(repr, missing)))

    def _data(self, args: Sequence[Any], kwargs: dict[str, Any], before: Sequence[None] = ()) -> dict[str, Any]:
        if self._identity in self.app._replaced:
            raise ValueError(f"Cannot send task {self.name}, because another function has taken its name. {OWN_NAME}")
        if self._wrong_name:
            raise ValueError(f"Cannot send task {self.name}, because {self._wrong_name}")
        args, kwargs = [*args, *self._bound[0]], kwargs | self._bound[1]
        self._check_arguments([*before, *args], kwargs)
        if Capturing.gateway:
            Capturing.gateway.tasks[self.name] = self
        args, kwargs = self._parameters.pack(args, kwargs, len(before))
        return TaskData(task=self.name, args=args, kwargs=kwargs) if kwargs else TaskData(task=self.name, args=args)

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
            # This is not a PermanentFailure, because a worker with another version of the code may accept the value.
            raise TypeError(f"Invalid argument {error}") from None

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
            return self.app._default_connection()
        return None if self._options["connection"] is False else self._options["connection"]

    def _waits_for_commit(self) -> bool:
        return "connection" not in self._options and self.app._waits_for_commit()

    def _follow_commit(self, function: Callable[..., None], *args: Any) -> None:
        if "connection" in self._options:
            function(*args)
        else:
            self.app._after_commit(functools.partial(function, *args))

    def _rows(self, jobs: Sequence[object], id: str | None = None) -> tuple[list[SentTask[R]], list[sending.Statement]]:
        if not self.app._outbox:
            raise ValueError("No worker would forward this job. Name the connection's database in App(outbox=...)")
        queue, options = self.app.queue(self.queue), self._send_options()
        new = [NewJob(data, **options) for data in jobs]
        ids, statements = sending.prepare(queue, self.name, new, id)
        return self.app._in_outbox(self.job("id:"), new, ids), statements

    def _call_hook(self, hook: Callable[[], object]) -> object:
        return hook()

    def _send_options(self) -> dict[str, Any]:
        if Capturing.gateway:
            Capturing.gateway._apps[self.name] = self.app
        headers = dict(self._options.get("headers", {}))
        try:
            for hook in self.app._before_send:
                event_loop.finish_in_sender(self._call_hook(functools.partial(hook, self.name, headers)))
        except asyncio.CancelledError:
            log.warning("Task %s was not sent, because the send was cancelled during a before_send hook", self.name)
            raise
        return {name: value for name, value in self._options.items() if name != "connection"} | {"headers": headers}

    def _send(self, jobs: Sequence[object]) -> list[SentTask[R]]:
        if (connection := self._connection()) is not None:
            rows, statements = self._rows(jobs)
            commit = sending.insert(connection, self.queue, statements)
            return [replace(row, _commit=commit) for row in rows] if self.app._follows_transactions else rows
        options = self._send_options()
        new = [NewJob(data, **options) for data in jobs]
        queue = self._destination()
        if self._waits_for_commit():
            return self.app._send_after_commit(replace(self.job("0:0"), _task=self.name), self.name, new)
        tasks = list(map(self._sent, queue._send(self.name, new)))
        if "id" in options:
            self._check_duplicate(tasks[0])
        return tasks

    def _destination(self) -> Queue:
        queue = self.app.queue(self.queue)
        # Django's app cannot tell by itself which queues get tasks if the setting QUEUES is empty.
        queue._has_tasks = lambda: True
        return queue

    def _sent(self, job: SentJob) -> SentTask[R]:
        name = self.name if job.duplicate else None
        return SentTask(job.queue, job.id, job.duplicate, self._result, name, _replaces=job._replaces)

    def _check_duplicate(self, sent: SentTask[R]) -> None:
        # The send has succeeded, so a failure of this check must not look like its own.
        with contextlib.suppress(GatewayError):
            if other := sent._other_task(sent.queue._seconds):
                log.warning(
                    "Task %s was not sent, because task %s has used the id %r. To keep them apart, remove "
                    "ids_per_task=False from the App",
                    self.name,
                    other,
                    self._options["id"],
                )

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
            messages = (encode(message_of(NewJob(data, **options), trace=trace)) for data in self._each(items))
            if is_inline:
                return f'{{"jobs":[{",".join(messages)}],{encode(fields)[1:]}'
            return _batch.upload(self.app.queue(self.queue), messages, fields)
