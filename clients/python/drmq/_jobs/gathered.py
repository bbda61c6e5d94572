# SPDX-License-Identifier: Apache-2.0
"""If one coroutine of an `asyncio.gather` fails, the others continue. They must end with the attempt.

Other tasks are left alone, because they may serve a connection pool. asyncio has no public way to tell the two apart.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable
from contextvars import ContextVar
from typing import Any

from .._base.log import log

CANCEL_SECONDS = 5.0

creator: ContextVar[object] = ContextVar("drmq_creator")  # the job, which the tasks that its handler creates inherit


def is_abandoned(task: asyncio.Task[Any]) -> bool:
    """Whether the task is part of a gather that has failed."""
    for callback, _ in getattr(task, "_callbacks", None) or ():
        if getattr(callback, "__qualname__", "").startswith("gather."):
            outer = inspect.getclosurevars(callback).nonlocals.get("outer")
            if outer is not None and outer.done():
                return True
    return False


async def cancel_rest(handler: Awaitable[Any], job: object) -> Any:
    token = creator.set(job)
    try:
        return await handler
    except GeneratorExit:  # its loop has been closed
        raise
    except BaseException:
        own = (task for task in asyncio.all_tasks() if task.get_context().get(creator) is job)
        if tasks := list(filter(is_abandoned, own)):
            for task in tasks:
                task.cancel()
            if (await asyncio.wait(tasks, timeout=CANCEL_SECONDS))[1]:
                log.warning("Job %s has failed, but a coroutine of its gather() ignores the cancellation", job)
        raise
    finally:
        with contextlib.suppress(ValueError):  # the garbage collector closes a coroutine in another context
            creator.reset(token)
