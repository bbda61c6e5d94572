# SPDX-License-Identifier: Apache-2.0
"""The on_dead callbacks of an app, and their argument. _worker/letters.py sends them."""

import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import quote

from ._base.codec import TAG
from ._base.errors import Error, GatewayError
from ._base.reason import describe
from ._base.values import encode, id_as_sent
from ._batch import STARTER
from ._jobs.job import REASON_BYTES_MAX, Job, TaskJob
from ._jobs.messages import Capturing, NewJob, message_of
from ._worker.letters import DEAD_TYPE, Callbacks, Message, callback_for, digest, inherited
lazy from ._app import App
lazy from ._task import Task


@dataclass(frozen=True)
class DeadJob:
    """The argument of an on_dead callback. Arguments that cannot be decoded appear as the JSON that was sent.

    Attributes:
        task: The name of the task that has failed.
        args: The positional arguments, as the task gets them.
        kwargs: The keyword arguments, as the task gets them.
        error: The error of the last attempt that failed.
        attempts: The number of attempts that the job has used.
        queue: The name of the job's queue.
        id: The job's position, as PARTITION:OFFSET.
        own_id: The id that the job was sent with, if it has one.
    """

    task: str
    args: list[Any] = field(default_factory=list)
    kwargs: dict[str, Any] = field(default_factory=dict)
    error: str = ""
    attempts: int = 1
    queue: str = "tasks"
    id: str = "0:0"
    own_id: str | None = None


class OnDead:
    def __init__(self, app: App) -> None:
        self._app = app
        self._by_task: dict[str | None, Task[..., Any]] = {}  # None has the default
        self.load: Callable[[], None] = lambda: None  # imports the callbacks that Django's settings name
        app._codec.register(DEAD_TYPE, DeadJob, self._pack, self._unpack)

    def set(self, task: str | None, callback: Any) -> None:
        if not hasattr(callback, "_send_options"):
            raise TypeError(f"on_dead must be a task of drmq, not {callback!r}")
        callback._reject_connection()
        if "id" in callback._options:
            raise ValueError("An on_dead callback cannot have an id, because it is sent for many jobs")
        if callback.name == task:
            raise ValueError(f"Task {task} cannot be its own on_dead callback")
        self._by_task[task] = callback

    def template(self, task: str | None) -> Message | None:
        """Returns the message of the task's callback, without its first argument."""
        is_callback = any(one.name == task for one in self._by_task.values())
        if not (callback := self._by_task.get(task, None if is_callback else self._by_task.get(None))):
            return None
        if Capturing.gateway:
            Capturing.gateway._apps[callback.name] = callback.app
        options = {name: value for name, value in callback._options.items() if name != "connection"}
        job, queue = NewJob(callback._data((), {}, [None]), **options), callback.app.queue(callback.queue)
        queue._check_follows(self._app._url_of(callback.queue))
        return message_of(job, False, queue._result_group) | {"topic": callback.queue}

    def callbacks(self, loads_tasks: bool = False) -> Callbacks | None:
        """With `loads_tasks`, the app has tasks that it has not listed."""
        if not self._by_task:
            return None
        tasks, names = self._app.tasks, (one.name for one in self._by_task.values())
        by_task = {name: self.template(name) for name in (*tasks, *self._by_task, *names, STARTER) if name}
        return Callbacks(by_task, self.template(None) if loads_tasks else None, loads_tasks)

    def messages_for(self, job: Job, error: BaseException) -> list[Message]:
        """For a Capture: returns the callback, if there is one, of a job that has finally failed."""
        self.load()
        if not (template := self.template(job.task)):
            return []
        facts = {"origin": job._message, "error": describe(error, REASON_BYTES_MAX), "attempts": job.attempt}
        return [callback_for(template, job.queue, job._message | facts)]

    def complete(self, job: Job) -> None:
        """If the job is an on_dead callback that only refers to its dead letter, loads the letter into it."""
        args = job.data.get("args")
        if not args or not isinstance(first := args[0], dict) or first.get(TAG) != DEAD_TYPE:
            return
        if not (place := (dead := first["value"]).get("letter")):
            return
        problem = f"on_dead cannot read job {dead['id']} of queue {dead['queue']} from its dead letter"
        path = f"/topics/{quote(place['topic'], safe='')}/partitions/{place['partition']:d}/consume"
        try:
            found = self._app.queue(job.queue)._request("GET", f"{path}?offset={place['offset']:d}&limit=1")["messages"]
        except GatewayError as error:
            if error.retriable:
                raise
            if error.status in (401, 403):
                raise Error(f"{problem}. Its worker needs read on that queue and its group: {error}") from None
            found = []
        # The digest is compared too, because after a purge the same offset can hold another letter.
        if not found or found[0]["offset"] != place["offset"] or digest(found[0]["value"] or "") != place["sha256"]:
            raise Error(f"{problem}, which has been deleted. Keep the letter of a large job until its callback has run")
        dead["job"] = found[0]["value"]
        job.headers |= inherited(TaskJob(job.queue, found[0] | {"delivery": 0, "attempt": 0})) | job.headers

    def _pack(self, dead: DeadJob) -> object:
        if task := self._app.tasks.get(dead.task):
            args, kwargs = task._parameters.pack(dead.args, dead.kwargs, 0)
        else:
            args, kwargs = self._app._codec.pack(dead.args), self._app._codec.pack(dead.kwargs)
        facts = {name: value for name, value in vars(dead).items() if name not in ("task", "args", "kwargs")}
        if dead.own_id and self._app._ids_per_task:
            facts["own_id"] = f"{dead.task}:{dead.own_id}"
        return facts | {"job": encode({"task": dead.task, "args": args, "kwargs": kwargs})}

    def _unpack(self, value: dict[str, Any]) -> DeadJob:
        data = json.loads(value["job"])
        args, kwargs = data.get("args", []), data.get("kwargs", {})
        with contextlib.suppress(Exception):  # invalid arguments may be the reason why the job is dead
            task, first = self._app.tasks.get(data["task"]), value.get("first", 0)
            args, kwargs = task._arguments(data, first) if task else self._app._codec.unpack([args, kwargs])
        facts = {name: value[name] for name in ("error", "attempts", "queue", "id")}
        own_id = id_as_sent(value["own_id"], data["task"], self._app._ids_per_task)
        return DeadJob(data["task"], args, kwargs, own_id=own_id, **facts)
