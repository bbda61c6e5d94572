# SPDX-License-Identifier: Apache-2.0
"""A back end for django.tasks. `drmq-tasks drmq.django[:ALIAS]` runs the tasks."""

import asyncio
import contextlib
import functools
import hashlib
import importlib
import importlib.util
import inspect
import json
import os
import re
import socket
import sys
import traceback
import uuid
import weakref
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from dataclasses import replace
from datetime import datetime
from typing import Any

from . import _app
from ._base import threads
from ._base.errors import Error, GatewayError, JobNotFound, NoResult, Snooze, sole_error
from ._base.log import log
from ._base.values import decode_result, decode_text, encode, limits_of
from ._batch import STARTER
from ._jobs import event_loop
from ._jobs.generators import checked
from ._jobs.job import REASON_BYTES_MAX, Job, Policy, UnknownTask, current_job, encode_result
from ._jobs.messages import Capturing, NewJob, TaskData, message_of
from ._jobs.soft_timeout import limited
from ._outbox import sending
from ._queue import JobInfo, Queue, SentJob
from ._sent_task import SentTask
from ._task import Task
from ._worker.source import Source

__all__ = ["Backend", "app"]

if not importlib.util.find_spec("django.tasks"):
    raise importlib.import_module("django.core.exceptions").ImproperlyConfigured(
        "drmq.django needs Django 6 or later. Upgrade Django, and import the tasks API from django.tasks"
    )

# Django has no type annotations of its own.
base, backends, exceptions, signals = (
    importlib.import_module(f"django.tasks.{name}") for name in ("base", "backends.base", "exceptions", "signals")
)
db, transaction, timezone, caching, loading, conf, checks = (
    importlib.import_module(f"django.{name}")
    for name in ("db", "db.transaction", "utils.timezone", "core.cache", "utils.module_loading", "conf", "core.checks")
)
normalize_json = importlib.import_module("django.utils.json").normalize_json
sync_to_async = importlib.import_module("asgiref.sync").sync_to_async
Status = base.TaskResultStatus
BaseTaskBackend: Any = backends.BaseTaskBackend
"""The base class of back ends, from django.tasks."""

APP_OPTIONS = {"url", "token", "token_file", "ca", "group", "convert_dicts", "ids_per_task", "name", "queue"}
OPTIONS = APP_OPTIONS | {"attempts", "backoff", "delays", "timeout", "keep_result", "database"}
OPTIONS |= {"limits", "on_dead", "outbox", "send_timeout", "soft_timeout"}
ID_HEADER, ENQUEUED_HEADER = "django-task-id", "django-enqueued-at"
ARGUMENT_BYTES_MAX = 20_000  # larger arguments are not copied into the result
SEND_TIMEOUT = "5s"  # a view waits for this long

first_backends: weakref.WeakValueDictionary[str, Backend] = weakref.WeakValueDictionary()  # by alias


def with_orm(function: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
    """Calls a function that may use the database. The library's own threads must not open connections."""
    if call := threads.this_thread.call:
        return call.await_in_caller(sync_to_async(function)(*args, **kwargs))
    return function(*args, **kwargs)


def label(queue: str) -> str:
    """Django allows an id 64 characters."""
    return queue if len(queue) < 32 else hashlib.sha256(queue.encode()).hexdigest()[:31]


def local(time: datetime | None) -> datetime | None:
    return time if not time or conf.settings.USE_TZ else time.astimezone().replace(tzinfo=None)


def assign(result: Any, **fields: object) -> None:
    for name, value in fields.items():
        object.__setattr__(result, name, value)


def task_error(error: BaseException) -> Any:
    path = f"{type(error).__module__}.{type(error).__qualname__}"
    return base.TaskError(exception_class_path=path, traceback="".join(traceback.format_exception(error)))


def find(path: str) -> Any:
    if not isinstance(task := loading.import_string(path), base.Task):
        raise LookupError(f"{path} is not a Django task")
    return task


@contextlib.contextmanager
def reporting_loss(task: str, id: str) -> Iterator[None]:
    """Logs the probable loss of a task if its send fails after the transaction has committed."""
    try:
        yield
    except GatewayError as error:
        log.critical(
            "A transaction has committed, but its task %s (%s) is probably lost, and its later on_commit "
            "callbacks and tasks do not run: %s. The option outbox prevents this",
            task,
            id,
            error,
        )
        raise


def snapshot(job: NewJob) -> NewJob:
    """Returns a copy of the job that has an id, and that later changes to the caller's data do not affect.

    It also validates the job, so that an invalid one fails before the commit.
    """
    sending.check(job)
    value = message_of(job, job.id is not None)["value"]
    sending.check_size(value, "")
    id = uuid.uuid4().hex if job.id is None else job.id
    return replace(job, id=id, data=json.loads(value), headers=dict(job.headers or {}))


def is_manual(connection: Any) -> bool:
    """Whether autocommit is off, also around an atomic block. Unlike get_autocommit(), it does not connect."""
    if connection.in_atomic_block:
        return not connection.commit_on_exit
    return not (connection.settings_dict["AUTOCOMMIT"] if connection.connection is None else connection.autocommit)


def no_row() -> bool:
    return False


class Unstored(str):
    """The reason why a task that has succeeded has no result.

    It is stored in place of the return value, so that `TaskResult.refresh` copies it.
    """


class TaskResult(base.TaskResult):  # type: ignore[misc, name-defined]
    __slots__ = ()

    @property
    def return_value(self) -> Any:
        if isinstance(value := super().return_value, Unstored):
            raise NoResult(f"Task {self.id} has succeeded, but has no result: {value}")
        return value


class TransactionalQueue(Queue):
    """A queue of DjangoApp. Its plain jobs are sent like the tasks."""

    _app: DjangoApp

    async def send_async(self, data: Any, **options: Any) -> SentJob:
        return await self._app._in_thread(lambda: self.send(data, **options), None, self)

    def schedule(self, name: str, data: Any = None, **options: Any) -> None:
        self._app._after_commit(functools.partial(super().schedule, name, data, **options))

    def send_many(self, jobs: Iterable[Any]) -> list[SentJob]:
        connection = self._app._default_connection()
        is_single = isinstance(jobs, str | bytes | dict | frozendict)
        if is_single or (connection is None and not self._app._waits_for_commit()):
            return super().send_many(jobs)
        new = [job if isinstance(job, NewJob) else NewJob(job) for job in jobs]
        sent: SentTask[Any] = SentTask(self, "", False)
        if connection is None:
            return list(self._app._send_after_commit(sent, self.name, new))
        ids, statements = sending.prepare(self, self.name, new)
        commit = sending.insert(connection, self.name, statements)
        return list(self._app._in_outbox(replace(sent, _commit=commit), new, ids))


class Sender(Task[..., Any]):
    """Sends a task of Django. Its before_send hooks may read the request's connection, for example for a tenant."""

    def _call_hook(self, hook: Callable[[], object]) -> object:
        return with_orm(lambda: hook())  # sync_to_async would reject an async hook


class DjangoApp(_app.App):
    """Its tasks are imported by name when their first job arrives."""

    _follows_transactions = True
    # The app has no name by default, because a name makes workers import the module `tasks` of each installed app.
    _is_named_after_queue = False

    def __init__(self, backend: Backend) -> None:
        options = backend.options
        given = {name: options[name] for name in APP_OPTIONS & options.keys()}
        super().__init__(given.pop("queue", "tasks"), **given)
        self._settings["timeout"] = options.get("send_timeout", SEND_TIMEOUT)
        self._outbox = backend._connect if options.get("outbox") else None
        self._backend = backend
        self._on_dead.load = self._load_on_dead
        self._shared_queues = sorted(backend.queues)
        self._policy = Policy.parse(
            options.get("attempts", _app.ATTEMPTS),
            options.get("backoff", _app.BACKOFF),
            options.get("timeout", _app.TIMEOUT),
            options.get("delays"),
            options.get("soft_timeout"),
        )
        for name, limits in options.get("limits", {}).items():
            if not isinstance(limits, dict | frozendict) or limits.keys() - {"rate", "concurrency"}:
                raise ValueError('The option limits must look like {"mail": {"rate": "10/s", "concurrency": 4}}')
            self._limits[name] = limits_of(limits.get("rate"), limits.get("concurrency"))

    def _new_queue(self, name: str) -> Queue:
        queue = TransactionalQueue(name, **self._settings)
        queue._app = self
        return queue

    def _default_connection(self) -> Any:
        return db.connections[self._backend._database] if self._outbox else None

    def _check_autocommit(self) -> None:
        """Rejects a send in a manual transaction, because Django does not report when such a transaction commits."""
        if is_manual(db.connections[alias := self._backend._database]):
            outbox = "" if self._outbox else ', or set the option "outbox": True'
            raise Error(
                f"Cannot follow a manual transaction, because autocommit is off for the database {alias!r}. Use "
                f"transaction.atomic() with autocommit on{outbox}. To send despite a rollback, use a task of "
                "drmq.django.app() with options(connection=False), or a drmq.Queue"
            )

    def _waits_for_commit(self) -> bool:
        """Whether a send must wait for a commit. The blocks of Django's TestCase never commit, and do not count."""
        self._check_autocommit()
        blocks = db.connections[self._backend._database].atomic_blocks
        return not Capturing.gateway and any(not getattr(block, "_from_testcase", False) for block in blocks)

    def _after_commit(self, function: Callable[[], None]) -> None:
        if self._waits_for_commit():
            db.connections[self._backend._database].on_commit(function)
        else:
            function()

    def _send_after_commit[R](self, sent: SentTask[R], name: str, jobs: list[NewJob]) -> list[SentTask[R]]:
        """Sends the jobs when the transaction commits, for an app without an outbox.

        Each job gets an id, because the returned objects cannot refer to a position that is not known yet.
        """
        jobs = [snapshot(job) for job in jobs]

        def send() -> None:
            with reporting_loss(name, ", ".join(str(job.id) for job in jobs[:10])):
                sent.queue._send(name, jobs)

        commit = sending.Commit(db.connections[self._backend._database], sent.queue.name, send)
        return [
            replace(sent, id=f"id:{job.id}", _commit=commit, _has_row=no_row, _replaces=job.id if job.replace else None)
            for job in jobs
        ]

    async def _in_thread[T](self, function: Callable[[], T], connection: object, queue: Queue) -> T:
        """A connection of Django, with its transaction, belongs to the thread in which the ORM's calls run."""
        if hasattr(connection, "on_commit") or (connection is None and await self._needs_orm(function)):
            result: T = await sync_to_async(function)()
            return result
        return await super()._in_thread(function, connection, queue)

    async def _needs_orm(self, send: Callable[[], object]) -> bool:
        """Whether the send must run in the ORM's thread, because it uses the outbox or is in a transaction.

        Other sends avoid that thread, so that an outage of the gateway does not block the ORM.
        """

        def has_transaction() -> bool:
            connection = db.connections[self._backend._database]
            return bool(connection.in_atomic_block or is_manual(connection))

        try:
            return bool(self._outbox or await sync_to_async(has_transaction)())
        except asyncio.CancelledError:
            # The caller was cancelled, for example because its view has returned. As with any cancelled send, the first
            # attempt is still made.
            with contextlib.suppress(GatewayError):
                await sync_to_async(threads.without_retries)(send)
            raise

    def _known_queues(self) -> Container[str]:
        return {*self._backend.queues, *(task.queue for task in self.tasks.values())}

    def _load_on_dead(self) -> None:
        paths = self._backend.options.get("on_dead") or {}
        for name, path in (paths if isinstance(paths, dict | frozendict) else {"*": paths}).items():
            callback = loading.import_string(path)
            self._on_dead.set(None if name == "*" else self._find(name).name, callback)

    def _source(self, queues: Sequence[str]) -> Source:
        self._load_on_dead()
        if not (names := list(queues) or sorted(self._backend.queues)):
            raise ValueError("QUEUES is empty in the setting TASKS, so name the queues with --queues")
        used = {*names, *(task.queue for task in self.tasks.values())}
        if self._backend.queues and (unknown := used - self._backend.queues):
            raise ValueError(f"The queue {min(unknown)} is not among the QUEUES of the setting TASKS")
        policies = [(None, self._policy), *((name, task._policy) for name, task in self.tasks.items())]
        attempts = {name: policy.attempts or 1 for name, policy in policies}
        for name in names:
            self.queue(name)._serve()
        queue, most = self.queue(names[0]), max(_app.ATTEMPTS, *attempts.values())
        # Without QUEUES, a task may use any queue, so the limits cannot be checked for unknown queue names.
        limits = self._limits_for(names) if self._backend.queues else self._limits
        callbacks = self._on_dead.callbacks(loads_tasks=True)
        fewest = min(attempts.values())
        return Source(queue._gateway, queue.group, dict.fromkeys(names, most), limits, attempts, fewest, callbacks)

    def _find(self, name: str) -> Task[..., Any]:
        if name not in self.tasks and name != STARTER:
            try:
                task = find(name)
            except Exception as error:
                raise UnknownTask(f"This worker has no task {name!r}: {error!r}") from error

            def run(*args: Any, **kwargs: Any) -> object:
                return self._backend._run(task, current_job(), list(args), kwargs)

            policy = self._policy._replace(soft_timeout_ms=None)  # Backend._run knows whether the task is async
            self.tasks[name] = Task(self, run, name, task.queue_name, policy, {})
        return super()._find(name)


class Backend(BaseTaskBackend):  # type: ignore[misc]
    """The BACKEND for Django's setting TASKS.

    A result's id is QUEUE-RANDOM, and is also the id of the job, and of its row in the outbox. Ids of the form
    QUEUE/TASK/POSITION also resolve, because a cluster without job ids needs them. In a transaction their last part is
    random, and the default cache maps it to the position.

    Attributes:
        app: The `App` that sends and runs the tasks.
        supports_defer: True, so a task can have `run_after`.
        supports_async_task: True, so a task can be a coroutine function.
        supports_get_result: False if the option keep_result is None.
        supports_priority: True. Django's priorities map to four levels: below 0, 0, up to 50, and above 50.
    """

    supports_defer = supports_async_task = supports_get_result = supports_priority = True

    def __init__(self, alias: str, params: dict[str, Any]) -> None:
        super().__init__(alias, params)
        if unknown := self.options.keys() - OPTIONS:
            raise ValueError(f"TASKS has the unknown option {min(unknown)!r}. Use {', '.join(sorted(OPTIONS))}")
        self._keep, self._database = self.options.get("keep_result", "7d"), self.options.get("database") or "default"
        self.supports_get_result = self._keep is not None
        self.app = DjangoApp(self)
        # Django creates a back end for each thread, but the application registers its hooks only once.
        if (first := first_backends.setdefault(alias, self)).options == self.options:
            self.app._before_send = first.app._before_send

    def check(self, **kwargs: Any) -> Any:
        """Yields Django's system checks, which reject settings that can lose a task or run it after a rollback."""
        yield from super().check(**kwargs)
        outbox, vendor = self.options.get("outbox"), db.connections[self._database].vendor
        is_supported = vendor in ("postgresql", "sqlite")
        atomic = [alias for alias, one in conf.settings.DATABASES.items() if one.get("ATOMIC_REQUESTS")]

        def message(id: str, text: str, hint: str | None = None) -> Any:
            kind = checks.Warning if id.startswith("W") else checks.Error
            return kind(text, hint=hint, obj=f"TASKS[{self.alias!r}]", id=f"drmq.{id}")

        loss = "A task is lost if DRMQ is unreachable when its transaction commits"
        if outbox and "drmq" not in conf.settings.INSTALLED_APPS:
            yield message("E001", 'The option outbox needs "drmq" in INSTALLED_APPS, for its migration')
        if outbox and not is_supported:
            yield message("E002", "The option outbox needs PostgreSQL or SQLite")
        if outbox is None and is_supported:
            fix = (
                'Set "outbox": True, add "drmq" to INSTALLED_APPS, and migrate. To accept the risk, set "outbox": False'
            )
            yield message("E003", f"The option outbox is not set. {loss}", fix)
        elif outbox is None and vendor != "unknown":  # the project has a database
            yield message(
                "W002", loss, 'The outbox needs PostgreSQL or SQLite. To accept the risk, set "outbox": False'
            )
        if outbox not in (None, True, False, "", "all"):
            yield message("E004", f"The option outbox must be True or False, not {outbox!r}")
        if atomic and self._database not in atomic and not self.options.get("database"):
            text = f"Tasks follow the database 'default', and run even if a request on {atomic[0]!r} fails"
            yield message("E005", text, f'Set the option "database" to "{atomic[0]}", or to "default" to confirm this')

    def _connect(self) -> Any:
        connection = db.connections.create_connection(self._database)
        connection.set_autocommit(True)
        return connection

    def _result(self, task: Any, id: str, args: Any, kwargs: Any, **fields: Any) -> Any:
        unset: dict[str, Any] = dict.fromkeys(("enqueued_at", "started_at", "last_attempted_at", "finished_at"))
        unset |= {"status": Status.READY, "errors": [], "worker_ids": []}
        return TaskResult(task=task, id=id, args=args, kwargs=kwargs, backend=self.alias, **unset | fields)

    def _sender(self, task: Any, id: str, now: datetime) -> Any:
        options = {
            "priority": (task.priority >= 0) + (task.priority > 0) + (task.priority > 50),
            "delay": task.run_after and max(0, (task.run_after - now).total_seconds()),
            "keep_result": self._keep,
            "headers": {ENQUEUED_HEADER: now.isoformat(), ID_HEADER: id},
            "connection": False,
        }
        return Sender(self.app, task.func, task.module_path, task.queue_name, self.app._policy, options)

    async def aenqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        """Like `enqueue`. Outside a transaction and the outbox, it leaves the ORM's thread free during an outage."""
        send = functools.partial(self.enqueue, task, args, kwargs)
        return await self.app._in_thread(send, None, self.app.queue(task.queue_name))

    async def aget_result(self, result_id: str) -> Any:
        """Like `get_result`. It leaves the thread of the ORM free while it waits for the gateway."""
        return await threads.call_async(self.get_result, result_id)

    def enqueue(self, task: Any, args: Any, kwargs: Any) -> Any:
        """Sends a task and returns its TaskResult. In a transaction, the task is sent after the commit."""
        self.validate_task(task)
        result = self._result(task, f"{label(task.queue_name)}-{uuid.uuid4().hex}", args, kwargs)
        pack, connection = self.app._codec.pack, db.connections[self._database]
        data = TaskData(task=task.module_path, args=pack(result.args), kwargs=pack(result.kwargs))
        encode(data)  # this fails before the commit
        is_deferred, uses_outbox = connection.in_atomic_block, self.app._outbox
        if uses_outbox:
            assign(result, enqueued_at=timezone.now())
            statements = self._sender(task, result.id, result.enqueued_at)._rows([data], result.id)[1]
            sending.insert(connection, task.queue_name, statements)
        else:
            self.app._check_autocommit()

        def finish() -> None:
            if not uses_outbox:
                with reporting_loss(task.module_path, result.id) if is_deferred else contextlib.nullcontext():
                    self._send(result, data)
            with_orm(signals.task_enqueued.send, type(self), task_result=result)

        if is_deferred:
            transaction.on_commit(finish, using=self._database)
        else:
            finish()
        return result

    def _send(self, result: Any, data: dict[str, Any]) -> None:
        sender = self._sender(result.task, result.id, now := timezone.now())
        sender._options["id"] = result.id  # also with ids_per_task
        sender._send([data])
        assign(result, enqueued_at=now)

    def _run(self, task: Any, job: Job, args: list[Any], kwargs: dict[str, Any]) -> dict[str, Any] | None:
        id, now = job.headers.get(ID_HEADER, f"{job.queue}/{task.module_path}/{job.id}"), timezone.now()
        enqueued = job.headers.get(ENQUEUED_HEADER)
        result = self._result(
            task,
            id,
            args,
            kwargs,
            status=Status.RUNNING,
            enqueued_at=enqueued and datetime.fromisoformat(enqueued),
            started_at=now,
            last_attempted_at=now,
            worker_ids=[""] * (job.attempt - 1) + [f"{socket.gethostname()}:{os.getpid()}"],
        )
        signals.task_started.send(type(self), task_result=result)
        try:
            given = [base.TaskContext(task_result=result), *args] if task.takes_context else args
            soft_ms = self.app._policy.soft_timeout_ms
            if inspect.iscoroutinefunction(task.func):  # so that a cancellation reaches it
                value = event_loop.finish_handler(limited(task.acall, soft_ms)(*given, **kwargs), job)
            else:
                value = limited(task.call, soft_ms)(*given, **kwargs)
            return self._succeed(result, checked(value), len(job._message["value"]) <= ARGUMENT_BYTES_MAX)
        except BaseException as raised:
            if isinstance(error := sole_error(raised), Snooze):  # the task has neither finished nor failed
                raise
            assign(result, status=Status.FAILED, finished_at=timezone.now(), errors=[task_error(error)])
            signals.task_finished.send_robust(type(self), task_result=result)
            raise

    def _succeed(self, result: Any, value: object, is_small: bool) -> dict[str, Any]:
        """If the value cannot be stored, the record has the reason in its place."""
        try:
            value, problem = normalize_json(value), ""
        except Exception as error:
            problem = f"The result is not JSON: {error}"
        assign(result, status=Status.SUCCESSFUL, finished_at=timezone.now(), _return_value=value)
        signals.task_finished.send_robust(type(self), task_result=result)
        names = ["enqueued_at", "started_at", "last_attempted_at", "finished_at", "worker_ids"]
        names += ["args", "kwargs"] * is_small
        record = {"task": result.task.module_path} | {name: getattr(result, name) for name in names}
        complete = record | {"_return_value": value}
        if self._keep is None or not (problem := problem or encode_result(complete, self.app._codec.pack)[1]):
            return complete
        log.warning("Task %s has succeeded, but its return_value will raise an error. %s", result.id, problem)
        return record | {"unstored": problem[:REASON_BYTES_MAX]}

    def get_result(self, result_id: str) -> Any:
        """Returns the TaskResult with this id, without waiting for the task."""
        if self._keep is None:
            raise NotImplementedError("The option keep_result is None, so results are not stored")
        result_id = str(result_id)
        if result := with_orm(self._in_outbox, result_id):  # a row is deleted only after its job is stored
            return result
        queue, position, path, info = self._locate(result_id)
        try:
            job = queue.job(position)
            reply = queue._request("GET", job._path_of(job._position(queue._seconds)))
        except GatewayError as error:
            if error.retriable or error.status in (401, 403):
                raise
            reply = {"state": "gone"}
        record: Any = {}
        if reply["state"] == "done":
            record = self.app._codec.unpack(decode_result(reply["value"]))
        elif reply["state"] != "gone":
            partition, offset = position.split(":")
            with contextlib.suppress(GatewayError, LookupError, ValueError):  # a finished job may be deleted
                route = f"{queue._path}/partitions/{partition}/consume?offset={offset}&limit=1"
                if (message := queue._request("GET", route)["messages"][0])["offset"] == int(offset):
                    record = self._record_of(message["value"], message)
        # An id may come from a URL, so its task must agree with the stored job before anything is imported.
        if record:
            is_known = isinstance(record, dict) and record.pop("task", None) == path
        else:
            module, _, name = path.rpartition(".")
            is_loaded = isinstance(getattr(sys.modules.get(module), name, None), base.Task)
            is_known = reply["state"] != "gone" and (info is not None or is_loaded)
        if not is_known:
            raise exceptions.TaskResultDoesNotExist(result_id)
        result = self._restore(result_id, queue.name, path, record)
        states = {"done": Status.SUCCESSFUL, "pending": Status.READY}
        status = Status.RUNNING if reply.get("status") == "running" else states.get(reply["state"], Status.FAILED)
        assign(result, status=status)
        if reply["state"] != "done":
            # The times come second, so that they are at least as new as the state.
            self._add_attempts(result, reply, info and queue.job(position).info())
        return result

    def _record_of(self, data: str, message: dict[str, Any]) -> Any:
        enqueued_at = datetime.fromisoformat(message["headers"][ENQUEUED_HEADER])
        return self.app._codec.unpack(json.loads(data)) | {"enqueued_at": enqueued_at}

    def _restore(self, id: str, queue: str, path: str, record: dict[str, Any]) -> Any:
        task = find(path).using(queue_name=queue, backend=self.alias)
        result = self._result(task, id, record.pop("args", []), record.pop("kwargs", {}))
        assign(result, **{name: value for name, value in record.items() if hasattr(result, name)})
        if "unstored" in record:
            assign(result, _return_value=Unstored(record["unstored"]))
        return result

    def _in_outbox(self, id: str) -> Any:
        if not self.app._outbox or not re.fullmatch(r"[\w.-]+-[0-9a-f]{32}", id):
            return None
        with db.connections[self._database].cursor() as cursor:
            cursor.execute("SELECT queue, data, CAST(options AS text) FROM drmq_outbox WHERE id = %s", [id])
            if not (row := cursor.fetchone()):
                return None
        record = self._record_of(row[1], json.loads(row[2]))
        return self._restore(id, row[0], record.pop("task"), record)

    def _locate(self, id: str) -> tuple[Queue, str, str, JobInfo | None]:
        """Returns the queue, the job's position, its task, and its description if it has an id."""
        old_id = id
        if match := re.fullmatch(r"([\w.-]{1,31})-[0-9a-f]{32}", id, re.ASCII):
            names = self.queues or [match[1]]
            if not self.queues and len(match[1]) == 31:
                names = [topic["name"] for topic in self.app.queue("default")._request("GET", "/topics")["topics"]]
            for queue in (self.app.queue(name) for name in names if label(name) == match[1]):
                try:
                    if (info := queue.job(f"id:{id}").info()).task:
                        return queue, info.job, info.task, info
                except (GatewayError, JobNotFound) as error:
                    if isinstance(error, GatewayError) and error.status != 400:
                        raise
            old_id = with_orm(caching.cache.get, f"drmq:{id}", "")
        if match := re.fullmatch(r"([^/]+)/([\w.]+)/([0-9]+:[0-9]+|[0-9a-f]{32})", old_id):
            if position := match[3] if ":" in match[3] else with_orm(caching.cache.get, f"drmq:{match[3]}"):
                return self.app.queue(match[1]), position, match[2], None
        raise exceptions.TaskResultDoesNotExist(id)

    def _add_attempts(self, result: Any, reply: dict[str, Any], info: JobInfo | None) -> None:
        attempts = info.attempts if info else reply.get("attempt", 1) - (result.status == Status.READY)
        result.worker_ids.extend([""] * attempts)
        if info:
            result.worker_ids[-1:] = [info.worker or ""] * bool(attempts)
            assign(
                result,
                enqueued_at=result.enqueued_at or local(info.sent_at),
                started_at=local(info.started_at),
                last_attempted_at=local(info.started_at),
                finished_at=local(info.ended_at) if result.is_finished else None,
            )
        if reply.get("error"):
            text = decode_text(reply["error"])
            name = found[0] if (found := re.match(r"[\w.]+(?=:|\n|$)", text)) else "drmq.JobFailed"
            path = name if "." in name else f"builtins.{name}"
            result.errors.append(base.TaskError(exception_class_path=path, traceback=text))


def app(alias: str = "default") -> _app.App:
    """The app of a back end, for tasks with schedules, chains or batches.

    If the back end has the option name, workers import the module `tasks` of each installed app. Import any other
    module with such tasks in an AppConfig's `ready`.
    """
    if not isinstance(backend := importlib.import_module("django.tasks").task_backends[alias], Backend):
        raise ValueError(f"The BACKEND of TASKS[{alias!r}] is not drmq.django.Backend")
    return backend.app


def load(alias: str) -> _app.App:
    importlib.import_module("django").setup()
    if app(alias).name:  # a schedule in a module that nothing imports would be missing, or even pruned
        loading.autodiscover_modules("tasks")
    return app(alias)
