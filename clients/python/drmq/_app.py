# SPDX-License-Identifier: Apache-2.0
"""An app, which holds tasks and hooks, and runs their jobs."""

import functools
import json
import os
from collections.abc import AsyncIterator, Callable, Container, Coroutine, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, Protocol, overload

from . import _batch
from ._base import threads
from ._base.codec import Codec, has_no_tags
from ._base.errors import PermanentFailure, Retry, Snooze, sole_error
from ._base.log import log
from ._base.values import (
    SUMMARY_HEADER,
    Duration,
    Limits,
    Rate,
    limits_of,
)
from ._batch import STARTER, Batch
from ._dead import DeadJob, OnDead
from ._jobs import event_loop, hooks, orm
from ._jobs.generators import check_handler, checked
from ._jobs.job import Backoff, Job, Policy, UnknownTask, current_job
from ._jobs.messages import Capturing, NewJob, message_of
from ._jobs.names import Definition, check_script, definition_of, is_repeated, name_of
from ._jobs.soft_timeout import limited
from ._outbox import sending
from ._outbox.dsn import Dsn
from ._outbox.forwarder import Forwarder
from ._outbox.table import Connector
from ._queue import Queue
from ._schedules import Schedules, check_name
from ._sent_task import SentTask
from ._task import OWN_NAME, Task
from ._worker.source import Source
from ._worker.worker import Worker

# The 34 delays between these attempts add up to 24 hours.
ATTEMPTS, BACKOFF, TIMEOUT = 35, ("2s", "1h"), "30min"
# If a job is larger than this and its arguments need no conversion, the task gets the objects in Job.data instead of a
# copy. Job.data is decoded again if something reads it later.
COPY_BYTES_MAX = 500
NO_QUEUE = (
    'An App needs a queue of its own, as in App("shop"). If the app has run without one, its jobs are in the queue '
    '"tasks", so add queue="tasks" and keep its other options'
)
KEEP_IDS = ". If it has sent jobs with ids, also add ids_per_task=False"


class Decorator(Protocol):
    """The result of `App.task` with options. It turns a function into a `Task`."""

    @overload
    def __call__[**P, R](self, function: Callable[P, Coroutine[Any, Any, R]], /) -> Task[P, R]: ...
    @overload
    def __call__[**P, R](self, function: Callable[P, R], /) -> Task[P, R]: ...


class Registered(NamedTuple):
    definition: Definition
    is_scheduled: bool
    identities: list[object]  # of the task, and of its earlier definitions


class App:
    """A set of tasks. The other arguments are those of `Queue`; the environment is read at the first use.

    `queue` is required, and is the default for its tasks. Each app in a cluster needs its own.
    Each id is stored as TASK:ID. With `ids_per_task=False` it is stored as it is, and the tasks of a queue share it.
    `outbox` is the connection string or SQLAlchemy URL of a PostgreSQL database. Workers forward its table drmq_outbox.
    With `convert_dicts=False`, a value that was sent as a dict stays one, even if it is annotated as a model.
    `name` marks the schedules of its tasks, and is the queue's name by default.
    Workers serve `queues` for all tasks, which select one with `options`.

    Attributes:
        name: The name that marks the app's schedules. Django's app has none by default.
        tasks: The app's tasks, by name.
    """

    _follows_transactions = False
    _is_named_after_queue = True

    def __init__(
        self,
        queue: str | None = None,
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
    ) -> None:
        if queue is None:
            raise TypeError(NO_QUEUE + (KEEP_IDS if ids_per_task is None else ""))
        if not isinstance(queue, str) or not sending.is_queue_name(queue):
            raise ValueError(f"{sending.NAME_RULE}, unlike {queue!r}")
        self._default_queue, self._shared_queues, self._warned = queue, list(queues), set[str]()
        if isinstance(queues, str) or not all(map(sending.is_queue_name, self._shared_queues)):
            raise ValueError(f"queues must be a list of names of queues, not {queues!r}")
        if name is not None:
            check_name(name)
        self.name = queue if name is None and self._is_named_after_queue else name
        self._schedules, self._process_hooks = Schedules(self.name, group), hooks.ProcessHooks()
        self._dsn = None if outbox is None or outbox is False else Dsn(outbox)
        self._outbox: Connector | None = self._dsn.connect if self._dsn else None
        self._ids_per_task = ids_per_task is None or bool(ids_per_task)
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
            # Under a Capture the connections stay open, because closing one would end the test's transaction.
            lambda *_: None if Capturing.gateway else orm.close_old()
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

        With `cron` or `every`, workers declare a schedule for it; see `Queue.schedule`.
        A generator function cannot be a task, because its body would not run.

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
            check_handler(function)
            options = {"keep_result": keep_result, "priority": priority, "expires": expires}
            task: Task[..., Any] = Task(self, function, name or name_of(function), topic, policy, options)
            if (other := self.tasks.get(task.name)) and name_of(other.function) != name_of(function):
                raise ValueError(f"The task name {task.name!r} is already used by {name_of(other.function)}")
            task._wrong_name = None if name else check_script(function)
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
        """Registers the task's function under its name.

        If another function has the name, it is replaced, because a test may define its task again. The earlier task is
        recorded in `_replaced`, and cannot be sent, because its jobs would run the wrong function. A scheduled task
        cannot be replaced.
        """
        new = Registered(definition_of(task.function), is_scheduled, [task._identity])
        old = self._definitions.get(task.name) if task.name in self.tasks else None
        if old and is_repeated(old.definition, new.definition):
            new.identities.extend(old.identities)
        elif old:
            if old.is_scheduled:
                raise ValueError(f"The task name {task.name!r} is already used by a scheduled function. {OWN_NAME}")
            self._replaced.update(old.identities)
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
            queue._exempt_in, queue._ids_per_task = None, self._ids_per_task
            queue._has_tasks = lambda: name == self._default_queue or name in self._known_queues()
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
        by_task: dict[str | None, int] = {name: task._policy.attempts or ATTEMPTS for name, task in self.tasks.items()}
        limits, callbacks = self._limits_for(served), self._on_dead.callbacks()
        return Source(queue._gateway, queue.group, served, limits, by_task, fewest, callbacks)

    def _limits_for(self, served: Container[str]) -> dict[str, Limits]:
        for name, limits in self._limits.items():
            if limits and name not in served and name not in self._known_queues():
                raise ValueError(
                    f"Queue {name} has limits, but no task uses it. Correct its name, or pass the limits of a plain "
                    "queue to drmq.Queue"
                )
        return self._limits

    def _in_outbox[R](self, sent: SentTask[R], jobs: list[NewJob], ids: list[str]) -> list[SentTask[R]]:
        """Returns a copy of `sent` for each row."""
        assert self._outbox
        return [
            replace(
                sent,
                id=f"id:{id if job.id is None else job.id}",
                _is_id_chosen=job.id is not None,
                _reuses_id=job.replace or job.until_finished,
                _was_in_outbox=not Capturing.gateway,
                _has_row=None if Capturing.gateway else functools.partial(sending.has_row, self._outbox, id),
                _replaces=job.id if job.replace else None,
            )
            for job, id in zip(jobs, ids, strict=True)
        ]

    def _new_queue(self, name: str) -> Queue:
        """Django's app overrides this method and the next six."""
        return Queue(name, **self._settings)

    def _default_connection(self) -> Any:
        return None

    def _waits_for_commit(self) -> bool:
        return False

    def _send_after_commit[R](self, sent: SentTask[R], name: str, jobs: list[NewJob]) -> list[SentTask[R]]:
        raise NotImplementedError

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
        if name in self.tasks:
            job._policy = self.tasks[name]._policy
        self._on_dead.complete(job)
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
        self._schedules.check_job(job, self.queue)
        return self._find(name)

    def _run(self, job: Job) -> None:
        if self._before_job or self._around_job or len(self._after_job) > 1:
            hooks.isolate(self._run_with_hooks, job)
        else:
            self._run_with_hooks(job)

    def _run_with_hooks(self, job: Job) -> None:
        job._policy, job._url_of, job._ids_per_task = self._policy, self._url_of, self._ids_per_task
        data = job._begin().data
        name = data.get("task") if isinstance(data, dict) else None
        if not isinstance(name, str) or not isinstance(data.get("args", []), list):
            raise PermanentFailure('The job is not a task, which looks like {"task": NAME, "args": [...]}')
        with job._span(name):
            task, error = None, None
            try:
                orm.close_broken()
                orm.lend_backends()
                task = self._prepare(name, job)
                job._keep(checked(self._call(task, job)), task._result.pack)
            except BaseException as raised:
                error = sole_error(raised)
                if task:
                    task._parameters.explain(error)
                raise
            finally:
                for after in self._after_job:
                    try:
                        event_loop.finish(after(job, error), job)
                    except Exception:
                        log.exception("An after_job hook failed for job %s", job)
                orm.keep_backends()
                event_loop.end(job)

    def _call(self, task: Task[..., Any], job: Job) -> object:
        job._policy = task._policy
        if job.attempt > (task._policy.attempts or job.attempt):
            raise PermanentFailure(f"Task {task.name} has no attempt left. Its last worker died, or lost its lease")
        is_callback = bool(job._message["headers"]) and SUMMARY_HEADER in job.headers
        text, has_hooks = job._message["value"], job._handler_variables is not None
        if len(text) > COPY_BYTES_MAX and not has_hooks and task._parameters.is_plain and has_no_tags(text):
            args, kwargs = job.data.get("args", []), job.data.get("kwargs", {})
            del job.data
        else:
            args, kwargs = task._arguments(job.data, is_callback)
        if is_callback:
            summary = json.loads(job.headers[SUMMARY_HEADER])
            args.insert(0, Batch(self.queue(summary["queue"]), summary, task._parameters.batch.unpack))
        handler = limited(task.function, task._policy.soft_timeout_ms)
        if has_hooks:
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
