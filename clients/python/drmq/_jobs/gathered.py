# SPDX-License-Identifier: Apache-2.0
"""Cancels the remaining coroutines of a failed `asyncio.gather` when the job's attempt fails.

If one coroutine of a gather fails, asyncio lets the others continue, so they would outlive the attempt. The handler's
other tasks are left alone, because they may serve a connection pool. This module inspects private attributes, because
asyncio has no public way to tell whether a task is part of a gather.
"""

import asyncio
import contextlib
import inspect
from collections.abc import Awaitable
from contextvars import ContextVar
from typing import Any

from .._base.log import log

CANCEL_SECONDS = 5.0

# The job whose handler is running. The asyncio tasks that the handler creates inherit the value.
creator: ContextVar[object] = ContextVar("drmq_creator")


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
        # reset() raises ValueError if the garbage collector closes this coroutine, because that is another context.
        with contextlib.suppress(ValueError):
            creator.reset(token)
