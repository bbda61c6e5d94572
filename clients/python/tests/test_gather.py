# SPDX-License-Identifier: Apache-2.0
"""What becomes of the rest of a gather() after a failure. The workers of these cases load this file as their app."""

import asyncio
import importlib
import os
from typing import Any

import pytest

import drmq
from support import WAIT

if os.environ.get("DJANGO"):
    importlib.import_module("django.db")

app = drmq.App("tasks")
if os.environ.get("HOOK"):
    app.before_job(lambda job: asyncio.sleep(0))
tasks: dict[str, asyncio.Future[Any]] = {}

RUN = "from test_gather import *; "
PLAIN = "drmq.Queue('tasks').work({}, attempts=2, backoff='1ms')"
WORKERS = {
    "serial": ["-m", "drmq", __name__, "--processes=1"],
    "concurrent": ["-m", "drmq", __name__, "--processes=1", "--concurrency=2"],
    "thread": ["-c", RUN + "app.worker().run()"],
    "lambda": ["-c", RUN + PLAIN.format("lambda job: handle(job)")],
    "coroutine": ["-c", RUN + PLAIN.format("handle")],
}


async def check(error: Exception) -> None:
    await asyncio.sleep(0)
    raise error


async def serve_pool() -> None:
    tasks["part of pool"] = asyncio.create_task(asyncio.Event().wait())
    await asyncio.gather(tasks["part of pool"])


@app.task(name="order", attempts=2, backoff="1ms")
async def order(how: str) -> list[str]:
    """Returns the names of the asyncio tasks that have been cancelled."""
    attempt = drmq.current_job().attempt
    if how == "begin":
        tasks.update(earlier=asyncio.create_task(asyncio.Event().wait()))
    elif how == "last" and attempt == 1:
        raise ValueError
    elif how == "last" or (how != "report" and attempt == 1):
        tasks.update(charge=asyncio.create_task(asyncio.Event().wait()), pool=asyncio.create_task(serve_pool()))
        tasks["background"] = asyncio.gather(asyncio.Event().wait())
        error = drmq.PermanentFailure() if how == "permanent" else ValueError()
        await asyncio.gather(check(error), tasks["charge"], tasks["earlier"])
    return sorted(name for name, task in tasks.items() if task.done())


async def handle(job: drmq.Job) -> Any:
    return await order.function(*job.data["args"])


@pytest.mark.parametrize(
    ("worker", "variables"),
    [(worker, "") for worker in WORKERS] + [("serial", "DJANGO HOOK"), ("concurrent", "DJANGO"), ("lambda", "DJANGO")],
)
def test_only_the_rest_is_cancelled(start: Any, monkeypatch: pytest.MonkeyPatch, worker: str, variables: str) -> None:
    def run(how: str) -> Any:
        return order.options(keep_result="1h").send(how).result(WAIT)

    for name in variables.split():
        monkeypatch.setenv(name, "1")
    start(*WORKERS[worker])
    run("begin")
    assert run("retry") == ["charge"]
    for how in "permanent", "last":
        with pytest.raises(drmq.JobFailed):
            run(how)
        assert run("report") == ["charge"]
