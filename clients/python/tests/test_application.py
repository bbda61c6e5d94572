# SPDX-License-Identifier: Apache-2.0
"""What a child of drmq-tasks leaves as the application has set it up. The workers load this file as their app."""

import asyncio
import importlib
import logging
import os
from pathlib import Path
from typing import Any

import pytest

import drmq
from support import WAIT

app, logger = drmq.App("shop"), logging.getLogger("shop")
if os.environ.get("HOOK"):
    logger.addHandler(logging.StreamHandler())
    logging.getLogger("library").addHandler(logging.NullHandler())
    importlib.import_module("django.conf").settings.configure(DEBUG=True)
    importlib.import_module("django").setup()  # the logger "django" gets a handler
    importlib.import_module("django.db")
    caches = importlib.import_module("django.core.cache").caches
    used: list[object] = []

    async def use_cache_async(job: drmq.Job) -> None:
        await asyncio.sleep(0)
        used.append(caches["default"])

    app.before_job(use_cache_async if os.environ["HOOK"] == "async" else lambda job: used.append(caches["default"]))


@app.task(name="look", keep_result="1h")
def look() -> int:
    logger.warning("a line of the app")
    logger.info("below the app's level")
    logging.info("a line of the root logger")
    logging.getLogger("library.part").info("a line of a library")
    logging.getLogger("django.tasks").info("a line of Django")
    return len(set(map(id, used)))


@app.task(name="wait")
def wait() -> object:
    return look.send().result()


@pytest.mark.parametrize(("hook", "concurrency"), [("plain", 1), ("async", 1), ("plain", 2)])
def test_loggers_and_caches(start: Any, monkeypatch: pytest.MonkeyPatch, hook: str, concurrency: int) -> None:
    monkeypatch.setenv("HOOK", hook)
    start("-m", "drmq", __name__, "--processes=1", f"--concurrency={concurrency}")
    assert max(look.send().result(WAIT) for _ in range(4)) in range(1, concurrency + 1)
    log = Path("log").read_text()
    assert [log.count(f"a line of {one}") for one in ("the app", "the root", "a library", "Django")] == [4] * 4
    assert "below" not in log
    with pytest.raises(drmq.JobFailed, match="A job cannot wait"):
        wait.send().result(WAIT)
    assert Path("log").read_text().count("and becomes a dead letter") == 1
