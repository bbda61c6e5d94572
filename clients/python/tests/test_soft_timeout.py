# SPDX-License-Identifier: Apache-2.0
"""The workers of these cases load this file as their app."""

import asyncio
import os
import threading
from collections.abc import Callable
from typing import Any

import pytest

import drmq
from drmq._jobs.soft_timeout import limited
from drmq.testing import TemporaryNode
from support import until

app = drmq.App("tasks")
task = app.task(soft_timeout="300ms", attempts=2, backoff="1ms", keep_result="1h")
seen: list[Any] = []
app.before_job(lambda job: seen.append(job.is_last_attempt))


def give_up(is_caught: bool) -> list[Any]:
    if not (is_caught and drmq.current_job().is_last_attempt):
        raise
    return [os.getpid(), seen[-2:]]


@task
def blocks(is_caught: bool) -> Any:
    try:
        while True:  # only the main thread can be interrupted in a system call
            threading.Event().wait(None if threading.current_thread() is threading.main_thread() else 0.01)
    except drmq.SoftTimeout:
        return give_up(is_caught)


@task
async def awaits(is_caught: bool) -> Any:
    try:
        await asyncio.gather(asyncio.Event().wait(), asyncio.Event().wait())
    except drmq.SoftTimeout as error:
        assert isinstance(error, asyncio.CancelledError)
        await asyncio.sleep(0.01)
        return give_up(is_caught)


@task
def wrapped(is_caught: bool) -> Any:
    return awaits.function(is_caught)


@task
def quick() -> None:
    pass


@app.task(attempts=1, keep_result="1h")
def outlasts() -> None:
    threading.Event().wait(0.5)


@app.task(soft_timeout="100ms", timeout="1s", attempts=1, keep_result="1h")
def ignores() -> None:
    try:
        threading.Event().wait()
    finally:
        threading.Event().wait()


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_handler_can_clean_up_and_its_process_lives_on(start: Callable[..., object], concurrency: int) -> None:
    start("-m", "drmq", __name__, "--processes=1", f"--concurrency={concurrency}")
    results = []
    for one in blocks, awaits, wrapped:
        with pytest.raises(drmq.JobFailed, match="SoftTimeout: The job exceeded"):
            one.send(False).result(60)
        results.append(one.send(True).result(60))
    assert results == [[results[0][0], [False, True]]] * 3
    quick.send()
    outlasts.send().result(60)
    if concurrency == 1:
        with pytest.raises(drmq.JobFailed, match="ran for longer than 1 s"):
            ignores.send().result(60)


def test_jobs_share_one_thread_for_their_limits(monkeypatch: pytest.MonkeyPatch) -> None:
    def spin() -> None:
        until(lambda: False)

    def start(thread: threading.Thread) -> None:
        started.append(thread)
        real(thread)

    limited(int, 3_600_000)()
    started, real = list[threading.Thread](), threading.Thread.start
    monkeypatch.setattr(threading.Thread, "start", start)
    for _ in range(100):
        limited(int, 3_600_000)()
    assert not started
    # The timers' thread is first waiting for a later deadline, and in the second round for no deadline.
    for _ in range(2):
        with pytest.raises(drmq.SoftTimeout):
            limited(spin, 20)()


@pytest.mark.parametrize("value", [0, "30min", "1h", "soon"])
def test_a_soft_timeout_must_be_shorter_than_the_timeout(value: Any) -> None:
    with pytest.raises(ValueError, match="soft_timeout"):
        app.task(soft_timeout=value)


def test_the_attempts_of_a_plain_job_without_an_id(drmq_node: TemporaryNode) -> None:
    def handler(job: drmq.Job) -> None:
        assert job.is_last_attempt

    sent = (queue := drmq.Queue("plain")).send(1)
    assert (sent.info().attempts, sent.info().attempts_known) == (0, True)
    with queue.worker(handler, attempts=3, backoff="1ms"):
        until(lambda: (info := sent.info()).state in ("done", "gone") and info.attempts_known)
    assert (info := sent.info()).attempts == 3 and info.worker and info.started_at and info.ended_at
    # Another group sees the same attempts, because they come from the group that decides the job's state.
    other = drmq.Queue("plain", group="idle").job(sent.id).info()
    assert (other.attempts, other.attempts_known) == (3, True)
