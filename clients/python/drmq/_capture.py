# SPDX-License-Identifier: Apache-2.0
"""For unit tests: takes the place of the gateway, so that all the checks of a real send still apply."""

import asyncio
import contextlib
import importlib
import inspect
import json
import sys
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any
from urllib.parse import parse_qsl, unquote

from ._app import App
from ._backlog import Backlog, Entry
from ._base import threads
from ._base.errors import Error, GatewayError, JobFailed, JobNotFound, PermanentFailure, Snooze, sole_error
from ._base.reason import headline
from ._base.values import KEEP_HEADER, encode
from ._batch import Batch
from ._jobs import event_loop
from ._jobs.generators import checked
from ._jobs.job import Job, TaskJob, current
from ._jobs.messages import Capturing
from ._queue import Queue, value_of
from ._task import Task


@dataclass(frozen=True)
class CapturedJob:
    """A job that a `Capture` has recorded.

    Attributes:
        how: One of send, chain, batch, then, on_failure, on_dead, schedule and outbox.
        queue: The name of the job's queue.
        task: The name of the job's task. A job of a plain queue has none.
        args: The positional arguments, as the task gets them.
        kwargs: The keyword arguments, as the task gets them.
        data: The job's value, decoded from JSON.
        options: The job's options, with the names of the HTTP API.
    """

    how: str
    queue: str
    task: str | None
    args: list[Any]
    kwargs: dict[str, Any]
    data: Any
    options: dict[str, Any]


class NotRun(GatewayError, JobNotFound):
    """Raised in place of waiting for a captured job, because nothing would run the job during the wait."""


class EndedBatch[T](Batch[T]):
    def __init__(self, outcomes: list[Any]) -> None:
        failed = sum(isinstance(outcome, Error) for outcome in outcomes)
        counts = {"total": len(outcomes), "succeeded": len(outcomes) - failed, "failed": failed}
        super().__init__(Queue("tasks"), {"batch": "0:0", "state": "failed" if failed else "succeeded"} | counts, id)
        self._outcomes = outcomes

    def outcomes(self) -> Iterator[Any]:
        return iter(self._outcomes)


class Capture:
    """Records jobs for a unit test, without a server.

    In its `with` block nothing is sent, and calling a task runs it as a job, with its values passed through JSON.

    Attributes:
        jobs: The jobs that would have been sent. A task that raises chains nothing.
        progress: The reports of `Job.progress`.
        errors: The last error of each job that has failed in `run`.
        attempt: Set it to choose the `Job.attempt` of the tasks that the test calls.
        snoozes: Set it to choose the `Job.snoozes` of the tasks that the test calls.
        url: :meta private:
        tasks: :meta private:
    """

    url = "capture"

    def __init__(self) -> None:
        self.jobs: list[CapturedJob] = []
        self.progress: list[dict[str, Any]] = []
        self.attempt, self.snoozes = 1, 0  # of the tasks that are called
        self.tasks: dict[str, Task[..., Any]] = {}
        self.errors: list[Exception] = []
        self._parts: list[list[dict[str, Any]]] = []
        self._apps: dict[str | None, App] = {}  # by task
        self._backlog = Backlog()

    def __enter__(self) -> Capture:
        self._outer, Capturing.gateway = Capturing.gateway, self
        return self

    def __exit__(self, *_: object) -> None:
        Capturing.gateway = self._outer

    def batch[T](self, outcomes: Iterable[T | JobFailed]) -> Batch[T]:
        """Returns a batch that has ended with these results and errors, as the argument for a callback."""
        return EndedBatch(list(outcomes))

    def run(self, *, retry: bool = False, limit: int = 10_000) -> list[CapturedJob]:
        """Runs the recorded tasks and all that follow from them, without delays. Returns the job of each attempt.

        It raises the first error of a task, which ends that job. With `retry`, a job uses all of its attempts instead.
        """
        if Capturing.gateway is not self:
            raise Error("A Capture can run jobs only inside its with block")
        if asyncio._get_running_loop():
            raise Error("In a coroutine, use await capture.run_async()")
        ran: list[CapturedJob] = []
        self._notice_clear()
        while self._backlog.waiting:
            if len(ran) >= limit:
                raise Error(f"Task {self._backlog.waiting[0].job.task} is still waiting after {limit} attempts in all")
            if app := self._apps.get((entry := self._backlog.waiting.popleft()).job.task):
                ran.append(entry.job)
                self._attempt(app, entry, retry)
        return ran

    async def run_async(self, *, retry: bool = False, limit: int = 10_000) -> list[CapturedJob]:
        """Like `run`. Async tasks run on the caller's event loop, and others in a thread."""
        loop = asyncio.get_running_loop()

        def run() -> list[CapturedJob]:
            event_loop.this_thread.borrowed = loop
            try:
                return self.run(retry=retry, limit=limit)
            finally:
                event_loop.this_thread.borrowed = None

        if "django.db" in sys.modules:  # the test's transaction belongs to the ORM's thread
            return list(await importlib.import_module("asgiref.sync").sync_to_async(run)())
        return await threads.call_async(run)

    def _attempt(self, app: App, entry: Entry, retry: bool) -> None:
        token = current.set(job := CapturingJob(entry.job.queue, entry.message()))
        entry.running = job
        try:
            try:
                app._run(job)
            except (Exception, asyncio.CancelledError) as raised:
                if not job.cancelled:
                    raise sole_error(raised)  # noqa: B904
        except Snooze:
            entry.snoozes += 1
            self._backlog.waiting.append(entry)
        except Exception as error:
            if retry and not isinstance(error, PermanentFailure) and entry.attempt < (job._policy.attempts or 1):
                entry.attempt, entry.error = entry.attempt + 1, headline(error)
                self._backlog.waiting.append(entry)
                return
            self.errors.append(error)
            self._backlog.fail(entry, headline(error))
            self.record("on_dead", "", app._on_dead.messages_for(job, error))
            if not retry:
                raise
        else:
            if not job.cancelled:
                self._record_follow_ups(job)
                self._backlog.succeed(entry, job._result)
        finally:
            job._is_finished, entry.running = True, None
            current.reset(token)

    def _notice_clear(self) -> None:
        """A test may clear `jobs` to discard what its set-up has sent."""
        if not self.jobs:
            self._backlog = Backlog()

    def record(self, how: str, queue: str, messages: Iterable[dict[str, Any]], rows: Sequence[str] = ()) -> list[Entry]:
        """:meta private:"""
        self._notice_clear()
        entries = []
        for message in messages:
            data = json.loads(message["value"])
            name = data.get("task") if isinstance(data, dict) else None
            task = self.tasks.get(name) if isinstance(name, str) else None
            args, kwargs = task._arguments(data, how in ("then", "on_failure")) if task else ([], {})
            if name and not task:  # Django's
                args, kwargs = data.get("args", []), data.get("kwargs", {})
            options = {key: value for key, value in message.items() if key not in ("value", "topic")}
            self.jobs.append(CapturedJob(how, message.get("topic", queue), name, args, kwargs, data, options))
            entries.append(Entry(self.jobs[-1], len(self.jobs) - 1))
            if how not in ("schedule", "batch", "then", "on_failure"):
                self._backlog.add(entries[-1], rows[len(entries) - 1] if rows else None)
        return entries

    def _record_follow_ups(self, job: Job) -> None:
        for kind, texts in (job._chained or {}).items():
            for item in map(json.loads, texts):
                self.record("chain", "", [item]) if kind == "jobs" else self._record_batch(item["topic"], item)

    def _record_batch(self, queue: str, batch: dict[str, Any]) -> int:
        jobs = [job for part in batch.get("parts", []) for job in self._parts[part]] + batch.get("jobs", [])
        keep = {"keep_ms": batch["keep_ms"]} if "keep_ms" in batch else {}
        id, callbacks = f"0:{len(self.jobs)}", []
        entries = self.record("batch", queue, (job | keep for job in jobs))
        for role in "then", "on_failure":
            callbacks += self.record(role, queue, [batch[role]] if role in batch else [])
        self._backlog.add_batch(id, queue, entries, callbacks)
        return len(jobs)

    def retry(self, method: str, path: str, body: str = "", **_: object) -> dict[str, Any]:
        """Like `Gateway.retry`.

        :meta private:
        """
        queue, _slash, route = path.partition("/topics/")[2].partition("?")[0].partition("/")
        queue, first, request = unquote(queue), len(self.jobs), json.loads(body or "null")
        if (method, route) == ("POST", "produce"):
            until = {"dedup_until": "finished"} if "dedup_until=finished" in path else {}
            self.record("send", queue, (message | until for message in request))
            return {"results": [{"partition": 0, "offset": offset} for offset in range(first, len(self.jobs))]}
        if (method, route) == ("POST", "batches/parts"):
            self._parts.append(request["jobs"])
            return {"part": len(self._parts) - 1}
        if (method, route) == ("POST", "batches"):
            return {"batch": f"0:{first}", "total": self._record_batch(queue, request)}
        query = dict(parse_qsl(path.partition("?")[2]))
        if response := self._backlog.response(queue, route, query, request):
            if "wait_ms" not in query or response["state"] not in ("pending", "running"):
                return response
        if method == "PUT":
            self.record("schedule", queue, [request | {"name": unquote(path.rpartition("/")[2])}])
        elif route:
            text = "A Capture runs no jobs before run(), and then has only their results. Use a TemporaryNode for more"
            text = "The Capture has not recorded it" if route == "jobs/find" else text
            raise (NotRun if response else GatewayError)(text, 404)
        return {}

    def call(self, task: Task[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """:meta private:"""
        batch = [args[0]] if args and isinstance(args[0], Batch) else []
        value = encode(task._data(args[len(batch) :], kwargs, [None] * len(batch)))
        headers = {KEEP_HEADER: "1"} if task._options.get("keep_result") is not None else {}
        message = {"partition": 0, "offset": 0, "delivery": self.attempt, "value": value, "headers": headers}
        job = CapturingJob(task.queue, message | {"attempt": self.attempt, "snoozes": self.snoozes})._begin()
        job._policy = task._policy
        values, named = task._arguments(job.data, len(batch))

        def finish(result: object) -> object:
            job._keep(checked(result), task._result.pack)
            self._record_follow_ups(job)
            return result

        def stored(result: object) -> object:
            if not job._result:
                return result
            return task._result.unpack(value_of({"state": "done"} | json.loads(job._result), f"Task {task.name}"))

        async def finish_async(awaitable: Any) -> object:
            with running(task, job):
                result = finish(await awaitable)
            return stored(result)

        with running(task, job):
            result = task.function(*batch, *values, **named)
            if inspect.isawaitable(result):
                return finish_async(result)
            finish(result)
        return stored(result)


class CapturingJob(TaskJob):
    lost = False

    def progress(self, done: float | None = None, total: float | None = None, message: str | None = None) -> None:
        super().progress(done, total, message)
        Capturing.gateway.progress.append(json.loads(json.loads(self._progress)))


@contextlib.contextmanager
def running(task: Task[..., Any], job: Job) -> Iterator[None]:
    token = current.set(job)
    try:
        yield
    except Exception as raised:
        task._parameters.explain(error := sole_error(raised))
        is_final = isinstance(error, PermanentFailure) or (job.is_last_attempt and not isinstance(error, Snooze))
        if is_final and Capturing.gateway:
            Capturing.gateway.record("on_dead", "", task.app._on_dead.messages_for(job, error))
        raise
    finally:
        current.reset(token)
