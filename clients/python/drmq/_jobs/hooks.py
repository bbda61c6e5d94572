# SPDX-License-Identifier: Apache-2.0
"""The hooks around each job, and those for the start and the end of a process."""

import contextlib
import inspect
from collections.abc import Callable, Sequence
from contextvars import copy_context
from typing import Any

from .._base.log import log
from . import event_loop
from .job import Job

type Around = Callable[[Job], contextlib.AbstractContextManager[object]]
UNSET = object()


class AsyncAround:
    """Enters and leaves an async hook on the event loop, while the job's thread waits."""

    def __init__(self, manager: contextlib.AbstractAsyncContextManager[object], job: Job) -> None:
        self._manager, self._job = manager, job

    def __enter__(self) -> None:
        event_loop.finish(self._job._await(self._manager.__aenter__()), self._job)

    def __exit__(self, *error: Any) -> None:
        event_loop.finish(self._manager.__aexit__(*error), self._job)


def around(hook: Callable[[Job], Any]) -> Around:
    if inspect.isasyncgenfunction(hook):
        manager = contextlib.asynccontextmanager(hook)
        return lambda job: AsyncAround(manager(job), job)
    if inspect.isgeneratorfunction(hook):
        return contextlib.contextmanager(hook)
    raise TypeError("An around_job hook must be a function that yields once, without @contextmanager")


def isolate(run: Callable[[Job], None], job: Job) -> None:
    """Runs the job in a copy of the context, so that what its hooks set in context variables ends with the job.

    A variable that only the handler has set is copied back, and so keeps its value for later jobs.
    """
    context, job._handler_variables = copy_context(), {}
    try:
        context.run(run, job)
    finally:
        for name, (before, after) in job._handler_variables.items():
            if name.get(UNSET) is before and context.get(name, UNSET) is after:
                name.set(after)


def run_handler(job: Job, handler: Callable[[], object]) -> object:
    before = copy_context()
    try:
        return event_loop.finish_handler(handler(), job)
    finally:
        changed = event_loop.changes(before, copy_context())
        job._handler_variables = {name: (before.get(name, UNSET), value) for name, value in changed.items()}


def run_around(hooks: Sequence[Around], job: Job, handler: Callable[[], object]) -> object:
    """Returns the handler's result. A hook can replace the handler's exception, but cannot suppress it."""
    if not hooks:
        return run_handler(job, handler)
    with hooks[0](job):
        try:
            return run_around(hooks[1:], job, handler)
        except BaseException as raised:
            error = raised
            raise
    raise error


class ProcessHooks:
    def __init__(self) -> None:
        self.on_start: list[Callable[[], object]] = []
        self.on_stop: list[Callable[[], object]] = []

    def start(self) -> None:
        for hook in self.on_start:
            event_loop.finish(hook())

    def stop(self) -> None:
        for hook in reversed(self.on_stop):
            try:
                event_loop.finish(hook())
            except Exception:
                log.exception("An on_process_stop hook failed")
