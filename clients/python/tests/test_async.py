# SPDX-License-Identifier: Apache-2.0
import asyncio
import importlib.util
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from typing import Any, cast

import pytest
from async_app import coroutine, plain

import drmq
from drmq._base import gateway
from drmq._base.threads import THREADS
from drmq.testing import Capture, TemporaryNode
from support import WAIT, lines, until, values

WORKERS = {
    "serial": ["-m", "drmq", "async_app", "--processes", "1"],
    "concurrent": ["-m", "drmq", "async_app", "--processes", "1", "--concurrency", "2"],
    "thread": ["-c", "from async_app import *; app.worker().run()"],
    "threads": ["-c", "from async_app import *; app.worker(concurrency=2, shared_loop=True).run()"],
    "run_async": [
        "-c",
        "from async_app import *; run = asyncio.new_event_loop().run_until_complete\n"
        "run(use_connection()); run(app.worker(concurrency=2, shared_loop=True).run_async())",
    ],
}


@pytest.mark.parametrize("hooks", ["plain", "async"])
@pytest.mark.parametrize("worker", WORKERS)
def test_hooks_and_handlers_share_a_loop_and_a_context(
    start: Any, monkeypatch: pytest.MonkeyPatch, worker: str, hooks: str
) -> None:
    def run_cases() -> None:
        for task in coroutine, plain:
            for action, error in ("fail", "ValueError"), ("reject", "KeyError"), ("exit", "SystemExit"):
                with pytest.raises(drmq.JobFailed, match=error):
                    task.send(action).result(WAIT)
                assert lines("ended")[-1] == error
                for _ in range(2):  # too many failures would pause the queue
                    assert (job := task.send("work")).result(WAIT) == job.id
                assert lines("ended")[-1] == "NoneType"
        if hooks == "plain" or worker not in ("serial", "concurrent"):
            return  # a cancellation takes seconds to arrive
        job = coroutine.send("hang")
        until(lambda: job.id in lines("hanging"))
        job.cancel()
        until(lambda: lines("ended")[-1] == "CancelledError")

    monkeypatch.setenv("HOOKS", hooks)
    start(*WORKERS[worker])
    run_cases()
    if importlib.util.find_spec("django"):
        plain.send("import Django").result(WAIT)
        run_cases()


@pytest.mark.usefixtures("drmq_node")
@pytest.mark.parametrize("is_async", [False, True])
def test_a_coroutine_that_blocks_holds_up_only_its_thread(is_async: bool) -> None:
    app, barrier = drmq.App("tasks"), threading.Barrier(3, timeout=WAIT)

    @app.task(attempts=1)
    async def meet(_: int) -> None:
        barrier.wait()

    async def main() -> None:
        running = asyncio.create_task(worker.run_async() if is_async else asyncio.to_thread(worker.run))
        try:
            await asyncio.to_thread(until, lambda: barrier.n_waiting == 2)
            barrier.wait()
        finally:
            worker.stop()
            await running

    worker = app.worker(concurrency=2)
    meet.send_many([1, 2])
    asyncio.run(main())


def test_every_kind_of_send_awaits_its_hook(drmq_capture: Capture) -> None:
    app, tasks = drmq.App("tasks"), []
    task: Any = app.task(lambda _: None)

    @app.before_send
    async def hook(name: str, headers: dict[str, str]) -> None:
        headers["user"] = await asyncio.sleep(0, "ada")
        tasks.append(asyncio.current_task())

    async def main() -> None:
        await task.send_async(1)
        await task.send_many_async([2])
        await task.batch_async([3])
        assert tasks == [asyncio.current_task()] * 3
        task.send(4)

    asyncio.run(main())
    task.send(5)
    assert [job.options["headers"]["user"] for job in drmq_capture.jobs] == ["ada"] * 5


@pytest.fixture
def failing(monkeypatch: pytest.MonkeyPatch) -> list[threading.Thread]:
    """The threads whose request has failed. They pause until their timeout."""

    def backoff(_: int) -> float:
        if threading.current_thread() is threading.main_thread():
            return 0.01
        threads.append(threading.current_thread())
        return 3600

    threads: list[threading.Thread] = []
    monkeypatch.setattr(gateway, "backoff", backoff)
    return threads


def test_an_outage_leaves_the_pool_free_and_cancelled_calls_end(drmq_node: TemporaryNode, failing: list[Any]) -> None:
    app = drmq.App("tasks", timeout=2 * WAIT)
    task, queue = app.task(lambda _: None), app.queue("tasks")
    job = queue.send("before")
    drmq_node.kill()

    async def main() -> None:
        asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
        calls: list[Any] = [job.cancel_async(), drmq.call_async(job.status), job.result_async(), queue.send_async(0)]
        calls += [task.send_many_async([1, 2]) for _ in range(100)]
        waiting = asyncio.gather(*calls, *(task.send_async(0) for _ in range(100)), return_exceptions=True)
        await asyncio.wait_for(asyncio.to_thread(until, lambda: len(failing) == THREADS + 2), WAIT)
        waiting.cancel()
        with pytest.raises(asyncio.CancelledError):
            await waiting
        drmq_node.start()
        await asyncio.wait_for(queue.send_async("after"), WAIT)

    asyncio.run(main())
    assert values("tasks") == ["before", "after"]


def test_the_wait_for_a_thread_counts_towards_the_timeout(drmq_node: TemporaryNode) -> None:
    app = drmq.App("tasks", timeout="2s")  # if each call had its own two seconds, they would take longer than WAIT
    task: Any = app.task(lambda _: None)
    drmq_node.kill()

    async def main() -> Any:
        sends = [task.send_many_async([1, 2]) for _ in range(1600)] + [task.send_async(0) for _ in range(1600)]
        return await asyncio.wait_for(asyncio.gather(*sends, return_exceptions=True), WAIT)

    assert {type(error) for error in asyncio.run(main())} == {drmq.GatewayError}


VIEWS = """if True:
    import asyncio, sys, time, django.conf, drmq
    from asgiref.sync import async_to_sync
    django.conf.settings.configure(TASKS={"default": {"BACKEND": "drmq.django.Backend", "QUEUES": ["tasks"]}})
    import django.tasks, drmq.django

    app = drmq.django.app() if sys.argv[2] == "django" else drmq.App("tasks")
    mail = app.task(name="mail")(lambda _: None)
    if sys.argv[2] == "async hook":
        app.before_send(lambda name, headers: asyncio.sleep(0))

    def letter(_): ...
    letter = django.tasks.task(queue_name="tasks")(letter)

    @async_to_sync
    async def view(n):
        asyncio.create_task(eval(sys.argv[1]))

    for n in range(20):
        view(n)
"""


@pytest.mark.usefixtures("drmq_node")
@pytest.mark.parametrize(
    ("call", "kind"),
    [
        ("mail.send_async(n)", "plain"),
        ("mail.send_async(n)", "async hook"),
        ("mail.send_async(n)", "django"),
        ("mail.send_many_async([n])", "plain"),
        ("app.queue('tasks').send_async({'args': [n]})", "plain"),
        ("letter.aenqueue(n)", "django"),
    ],
)
def test_a_view_that_does_not_await_its_send_stores_the_job(call: str, kind: str) -> None:
    done = subprocess.run([sys.executable, "-c", VIEWS, call, kind], timeout=WAIT, text=True, stderr=subprocess.PIPE)
    lost = done.stderr.count("was not sent, because the send was cancelled during a before_send hook")
    assert done.returncode == 0 and (kind == "async hook" or not lost), done.stderr
    numbers = [job["args"][0] for job in values("tasks")]
    assert len(set(numbers)) == len(numbers) == 20 - lost > 0


def test_a_send_that_is_cancelled_during_its_hook_is_reported(
    drmq_capture: Capture, caplog: pytest.LogCaptureFixture
) -> None:
    app = drmq.App("tasks")

    @app.before_send
    async def hook(name: str, headers: dict[str, str]) -> None:
        cast(Any, asyncio.current_task()).cancel()
        await asyncio.Future()

    with pytest.raises(asyncio.CancelledError):
        asyncio.run(app.task(name="mail")(lambda: None).send_async())
    until(lambda: "Task mail was not sent" in caplog.text)
    assert not drmq_capture.jobs


def test_a_cancelled_wait_frees_its_thread(drmq_node: TemporaryNode, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drmq._queue.POLL_SECONDS", 0.05)
    job, ended = drmq.Queue("tasks").send(1), threading.Event()

    def wait() -> None:
        try:
            job.result()
        finally:
            ended.set()

    with pytest.raises(asyncio.TimeoutError):
        asyncio.run(asyncio.wait_for(drmq.call_async(wait), 0.1))
    assert ended.wait(WAIT)


def test_a_hook_may_return_an_asyncio_task(drmq_capture: Capture) -> None:
    app, audits = drmq.App("tasks"), []
    task: Any = app.task(lambda: None)

    @app.before_send
    def hook(name: str, headers: dict[str, str]) -> object:
        audits.append(asyncio.create_task(asyncio.sleep(0.01, "audited")))
        return audits[-1]

    async def main() -> None:
        task.send()
        assert await audits[0] == "audited"

    asyncio.run(main())
    assert len(drmq_capture.jobs) == 1
