# SPDX-License-Identifier: Apache-2.0
"""If one coroutine of an `asyncio.gather` fails, the others continue. A failed attempt's must end before a retry.

Other tasks are left alone, because they may serve a connection pool. asyncio has no public way to tell the two apart.
"""

import asyncio
import inspect
from collections.abc import Awaitable
from typing import Any

from .._base.errors import PermanentFailure
from .._base.log import log
from .job import Job, current

CANCEL_SECONDS = 5.0


def is_abandoned(task: asyncio.Task[Any]) -> bool:
    """Whether the current job has given the task to a gather for which nothing waits any more."""
    for callback, context in getattr(task, "_callbacks", None) or ():
        if getattr(callback, "__qualname__", "").startswith("gather.") and context.get(current) is current.get():
            outer = inspect.getclosurevars(callback).nonlocals.get("outer")
            if outer is not None and not outer._callbacks:
                return True
    return False


async def cancel_before_retry(handler: Awaitable[Any], job: Job) -> Any:
    earlier = asyncio.all_tasks()
    try:
        return await handler
    except BaseException as error:
        is_final = job.cancelled or job.is_last_attempt or isinstance(error, PermanentFailure | GeneratorExit)
        if not is_final and (tasks := list(filter(is_abandoned, asyncio.all_tasks() - earlier))):
            for task in tasks:
                task.cancel()
            if (await asyncio.wait(tasks, timeout=CANCEL_SECONDS))[1]:
                log.warning("Job %s has failed, but a coroutine of its gather() ignores the cancellation", job)
        raise
