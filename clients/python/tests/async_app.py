# SPDX-License-Identifier: Apache-2.0
"""The app of test_async.py. Every coroutine uses one connection, which belongs to the loop that has opened it."""

import asyncio
import importlib
import os
import socket
from contextvars import ContextVar
from typing import Any

import drmq
from support import note

app = drmq.App("tasks")
request: ContextVar[str | None] = ContextVar("request", default=None)
ends: list[tuple[asyncio.StreamReader, asyncio.StreamWriter]] = []
opened: dict[str, Any] = {}


async def use_connection() -> None:
    if not ends:
        ends.extend([await asyncio.open_connection(sock=end) for end in socket.socketpair()])
    ends[0][1].write(b"x")
    await ends[1][0].read(1)


def before(job: drmq.Job) -> None:
    assert request.get() is None
    opened["token"] = request.set(job.id)
    if job.data["args"] == ["reject"]:
        raise KeyError


def after(job: drmq.Job, error: BaseException | None) -> None:
    request.reset(opened["token"])
    note("ended", type(error).__name__)


async def before_async(job: drmq.Job) -> None:
    await use_connection()
    opened["task"] = asyncio.current_task()
    before(job)


async def after_async(job: drmq.Job, error: BaseException | None) -> None:
    await use_connection()
    assert opened["task"] is asyncio.current_task()
    after(job, error)


@app.task(keep_result="1h", attempts=1)
def plain(action: str) -> str | None:
    if action == "fail":
        raise ValueError
    if action == "exit":
        raise SystemExit
    if action == "import Django":
        importlib.import_module("django.db")
    return request.get()


@app.task(keep_result="1h", attempts=1)
async def coroutine(action: str) -> str | None:
    await use_connection()
    assert opened.get("task") in (None, asyncio.current_task())
    if action == "hang":
        note("hanging", drmq.current_job().id)
        await asyncio.Event().wait()
    return plain(action)


app.before_job(before_async if os.environ.get("HOOKS") == "async" else before)
app.after_job(after_async if os.environ.get("HOOKS") == "async" else after)
