# SPDX-License-Identifier: Apache-2.0
"""Waits, failures and starts share requests. A proxy records them."""

import asyncio
import contextlib
import http.client
import json
import threading
from collections.abc import Iterator
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

import pytest

import drmq
from drmq.testing import TemporaryNode
from support import WAIT, ctl, until


class Proxy(ThreadingHTTPServer):
    request_queue_size = 128

    def __init__(self, target: str) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.target, self.url = target, f"http://127.0.0.1:{self.server_port}"
        self.requests: list[tuple[str, Any]] = []
        self.tasks: dict[str, Any] = {}  # the received jobs, by lease
        self.is_old = False  # the gateway seems to lack the route for many results, and the field "reasons"
        self.is_cut = False

    def bodies(self, route: str) -> list[Any]:
        return [body for path, body in self.requests if path.endswith(route)]


class Handler(BaseHTTPRequestHandler):
    server: Proxy

    def do_POST(self) -> None:
        proxy, path, body = self.server, self.path, self.rfile.read(int(self.headers.get("Content-Length", 0)))
        if proxy.is_cut:
            return
        proxy.requests.append((path, json.loads(body or "null")))
        if proxy.is_old:
            path, body = path + "-new" * path.endswith("/results"), body.replace(b'"reasons"', b'"unknown"')
        with (
            contextlib.suppress(OSError, http.client.HTTPException),
            contextlib.closing(http.client.HTTPConnection(proxy.target.removeprefix("http://"))) as connection,
        ):
            connection.request(self.command, path, body or None, dict(self.headers))
            response = connection.getresponse()
            content = response.read()
            for message in json.loads(content or "{}").get("messages", ()):
                proxy.tasks[message["lease"]] = json.loads(message["value"])
            self.send_response(response.status)
            self.end_headers()
            self.wfile.write(content)

    do_GET = do_PUT = do_POST

    def log_message(self, *_: Any) -> None:
        pass


@pytest.fixture
def proxy(drmq_node: TemporaryNode, monkeypatch: pytest.MonkeyPatch) -> Iterator[Proxy]:
    """Every queue and app of the test uses it. Like most proxies, it does not pass on the end of a long poll."""
    with Proxy(drmq_node.url) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        monkeypatch.setenv("DRMQ_URL", server.url)
        monkeypatch.setenv("DRMQ_TEST_URL", server.url)
        monkeypatch.setattr("drmq._worker.leases.POLL_SECONDS", 0.2)
        yield server
        server.shutdown()


@pytest.mark.parametrize("is_old", [False, True])
def test_coroutines_wait_together(proxy: Proxy, is_old: bool) -> None:
    queue, proxy.is_old = drmq.Queue("waits"), is_old
    jobs = queue.send_many([drmq.NewJob(n, keep_result="1h") for n in range(30)])

    async def main() -> None:
        waits = [asyncio.create_task(job.result_async(WAIT)) for job in jobs]
        with pytest.raises(drmq.GatewayError, match="no job"):
            await queue.job("0:1000").result_async(WAIT)
        with pytest.raises(drmq.ResultTimeout):
            await jobs[0].result_async("50ms")
        await jobs[-1].cancel_async()
        with pytest.raises(drmq.NoResult, match="cancelled"):
            await waits.pop()
        with queue.worker(lambda job: -job.data):
            assert await asyncio.gather(*waits) == [-n for n in range(29)]

    asyncio.run(main())
    alone = [path for path, _ in proxy.requests if "/results/" in path]
    assert proxy.bodies("/results")
    assert is_old or len(alone) <= len(jobs) + 4  # each caller asks once before it waits


def test_a_coroutine_gets_a_request_although_all_are_in_use(drmq_node: TemporaryNode, monkeypatch: Any) -> None:
    monkeypatch.setattr("drmq._jobs.result_waits.POLL_SECONDS", 60)
    queue = drmq.Queue("many")
    jobs = queue.send_many(range(20))
    waits = drmq._jobs.result_waits.waits_of(queue._gateway, queue._path)

    def is_named(job: drmq.SentJob) -> bool:
        with waits._lock:
            return any(waiter.position == job.id for poller in waits._busy for waiter in poller.waiters)

    async def main() -> None:
        tasks = []
        for job in jobs:
            tasks.append(asyncio.create_task(job.result_async()))
            await asyncio.to_thread(until, lambda job=job: is_named(job), 50)  # type: ignore[misc]
        assert await asyncio.gather(*(job.cancel_async() for job in jobs))
        assert {type(error) for error in await asyncio.gather(*tasks, return_exceptions=True)} == {drmq.NoResult}

    asyncio.run(main())


@pytest.mark.parametrize("is_old", [False, True])
def test_failures_with_different_errors_share_a_request(proxy: Proxy, is_old: bool) -> None:
    app, together, proxy.is_old = drmq.App("failures"), threading.Barrier(20), is_old

    @app.task(name="fail", keep_result="1h")
    def fail(n: int) -> None:
        together.wait(WAIT)
        raise drmq.PermanentFailure(f"Order {n} is missing")

    jobs = fail.send_many(range(60))
    with app.worker(concurrency=20):
        for n, job in enumerate(jobs):
            with pytest.raises(drmq.JobFailed, match=f"Order {n} is missing"):
                job.result(WAIT)
    assert any("reasons" in body for body in proxy.bodies("/nack"))


def test_a_prefetched_job_loses_its_last_attempt_only_if_it_has_started(proxy: Proxy) -> None:
    app, ran, stuck, go = drmq.App("mixed"), list[int](), list[int](), threading.Event()
    spare = app.task(name="spare")(lambda n: None)

    @app.task(name="once", attempts=1, keep_result="1h")
    def once(n: int) -> int:
        """The worker vanishes as soon as it has prefetched another such job."""
        ran.append(n)
        if not stuck and {"task": "once", "args": [n + 1]} in [*proxy.tasks.values()]:
            proxy.is_cut = True
            stuck.append(n)
            go.wait(WAIT)
        return drmq.current_job().attempt

    ctl("topics create mixed --partitions 1")
    jobs = []
    for n in range(0, 20, 2):
        spare.send_many(range(50))
        jobs += once.send_many([n, n + 1])
    with contextlib.suppress(drmq.Error), app.worker(lease="3s", stop_timeout="1ms"):  # it cannot report its jobs
        until(lambda: stuck)
    go.set()
    unstarted = [job for n, job in enumerate(jobs) if n not in ran]
    starts = [[proxy.tasks[lease]["task"] for lease in body["leases"]] for body in proxy.bodies("/start")]
    proxy.is_cut = False
    with app.worker():
        assert {job.result(WAIT) for job in unstarted} == {1}
        with pytest.raises(drmq.JobFailed):
            jobs[stuck[0]].result(WAIT)
    assert sorted(ran) == list(range(20))
    assert all(tasks == ["once"] for tasks in starts if "once" in tasks)
    assert max(map(len, starts)) > 1


def test_no_job_has_attempts_to_spare_in_the_last_one_of_its_group(proxy: Proxy) -> None:
    app = drmq.App("last")
    task = app.task(name="task", keep_result="1h")(lambda n: n)
    ctl("groups alter workers --tries 1")
    jobs = task.send_many(range(20))
    with app.worker(concurrency=10):
        assert [job.result(WAIT) for job in jobs] == list(range(20))
    assert [len(body["leases"]) for body in proxy.bodies("/start")] == [1] * 20
