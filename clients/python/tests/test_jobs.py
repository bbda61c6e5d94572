# SPDX-License-Identifier: Apache-2.0
import asyncio
import http.client
import json
import random
import socket
import subprocess
import sys
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path
from typing import Any

import pytest

import drmq
from drmq.testing import TemporaryNode
from support import WAIT, ctl, until


@pytest.fixture
def queue(drmq_node: TemporaryNode) -> drmq.Queue:
    ctl("groups alter workers --backoff 10ms")
    return drmq.Queue("q")


def test_results_match_their_jobs_also_after_a_crash(queue: drmq.Queue, drmq_node: TemporaryNode) -> None:
    ctl("topics create q --partitions 3 --cleanup acked")
    rng = random.Random(1)
    values: list[Any] = [None, "", "5", 'Mü"\0\ud800', "ü" * 90_000, "ö" * 90_000, *({"n": n} for n in range(1500))]
    jobs = queue.send_many(
        drmq.NewJob(value, key=str(rng.random()), priority=rng.randrange(4), keep_result="1h") for value in values
    )
    sample = [*range(6), *rng.sample(range(len(jobs)), 60)]
    with queue.worker(lambda job: job.data, concurrency=4):
        assert all(jobs[i].result(WAIT) == values[i] for i in sample)
    drmq_node.kill()
    drmq_node.start()
    assert all(queue.job(jobs[i].id).result(WAIT) == values[i] for i in sample)


def test_a_restarted_node_finds_results_without_a_scan(queue: drmq.Queue, drmq_node: TemporaryNode) -> None:
    def handler(job: drmq.Job) -> object:
        if job.data == 100:
            raise drmq.PermanentFailure("broken")
        return job.data

    def bytes_read() -> int:
        return int(Path(f"/proc/{drmq_node._processes[0].pid}/io").read_text().split()[1])

    none, late = queue.send(-1), queue.send(-2, keep_result="1h")
    jobs = queue.send_many(drmq.NewJob(n, keep_result="1h", priority=1) for n in range(20_000))
    with queue.worker(handler):
        late.result(4 * WAIT)
    drmq_node.kill()
    drmq_node.start()
    assert [jobs[n].result(WAIT) for n in (0, 7000, 12_000)] == [0, 7000, 12_000]
    with pytest.raises(drmq.JobFailed):
        jobs[100].result(WAIT)
    searched = bytes_read()
    assert late.result(WAIT) == -2
    with pytest.raises(drmq.NoResult):
        none.result(WAIT)
    assert bytes_read() - searched > 200_000, "the earlier searches have left nothing to read"


def test_the_group_of_the_sender_decides(queue: drmq.Queue) -> None:
    named = drmq.Queue("q", group="named")
    first, second = named.send(1, keep_result=60), queue.send(2, keep_result=60)
    with named.worker(lambda job: "named"):
        assert [first.result(WAIT), second.result(WAIT)] == ["named", "named"]  # it is the only group
        ctl("groups pause named")
        first, second = named.send(3, keep_result=60), queue.send(4, keep_result=60)
        with queue.worker(lambda job: "workers"):
            assert second.result(WAIT) == "workers"
        with pytest.raises(drmq.ResultTimeout):
            first.result(0.01)
        ctl("groups resume named")
        assert first.result(WAIT) == "named"


def test_options_of_a_job(queue: drmq.Queue) -> None:
    later = queue.send("later", delay="1h")
    low = queue.send("low", id="a", key="k")
    again, _ = queue.send_many([drmq.NewJob("low", id="a", key="k"), drmq.NewJob("high", priority=3)])
    assert (again.id, again.duplicate, low.duplicate) == (low.id, True, False)
    seen = []
    with queue.worker(lambda job: seen.append((job.data, job.key))), pytest.raises(drmq.NoResult, match="stored none"):
        low.result(WAIT)
    assert seen == [("high", None), ("low", "k")]
    with pytest.raises(drmq.ResultTimeout):
        later.result(0.01)
    for keep in ("10", "1 year", "31d", -1, float("nan")):
        with pytest.raises(ValueError, match="keep_result"):
            queue.send(1, keep_result=keep)
    with pytest.raises(drmq.GatewayError, match="priority"):
        queue.send(1, priority=9)
    with pytest.raises(TypeError, match="list of jobs"):
        queue.send_many({"path": "a.png"})


def test_a_delayed_job_reaches_an_idle_worker(queue: drmq.Queue) -> None:
    ctl("topics create q")
    with subprocess.Popen(["drmq-recv", "q", "-g", "workers", "--exec", "cat"]) as worker:
        try:
            for n in range(3):
                assert queue.send(n, delay="300ms", keep_result="1h").result(WAIT) == n
        finally:
            worker.terminate()


def test_a_lost_response_stores_the_job_once(queue: drmq.Queue, drmq_node: TemporaryNode) -> None:
    posts = []

    class Proxy(BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            gateway = http.client.HTTPConnection(drmq_node.url.removeprefix("http://"))
            gateway.request(self.command, self.path, body, dict(self.headers))
            response = gateway.getresponse()
            posts.append(self.path)
            if "dedup_until" in self.path:
                queue.job("y").cancel()  # the job has finished before the request is repeated
            if len(posts) % 2 == 0:
                self.wfile.write(b"HTTP/1.0 %d -\r\n\r\n%s" % (response.status, response.read()))
            gateway.close()

        do_GET = do_POST

    with HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.01,), daemon=True).start()
        lossy = drmq.Queue("q", url=f"http://127.0.0.1:{proxy.server_port}")
        jobs = [lossy.send(0, delay=1), *lossy.send_many([1, drmq.NewJob(2, id="x")]), queue.send(3)]
        jobs += [lossy.send(n, id="y", until_finished=True) for n in (4, 5)]
        proxy.shutdown()
    assert [job.id for job in jobs] == [f"0:{n}" for n in range(6)]
    assert posts.count("/topics/q/produce") >= 4


def test_failures(queue: drmq.Queue) -> None:
    def handler(job: drmq.Job) -> object:
        if job.data == "fatal":
            raise drmq.PermanentFailure(f"in delivery {job.delivery}")
        if job.data == "always" or (job.data == "once" and job.delivery == 1):
            raise ValueError(f"in delivery {job.delivery}\0\ud800" + "ü" * 2000)
        return {"set": {1}, "large": "ü" * 110_000}.get(job.data, job.delivery)

    errors = {"fatal": "delivery 1", "always": "ValueError: in delivery 3", "set": "not JSON", "large": "has 2200"}
    subprocess.run(["drmq-send", "q", "--partition=0", "plain text"], check=True)
    with queue.worker(handler, attempts=3):
        assert queue.send("once", keep_result=60).result(WAIT) == 2
        for data, text in errors.items():
            with pytest.raises(drmq.NoResult if data in ("set", "large") else drmq.JobFailed, match=text):
                queue.send(data, keep_result=60).result(WAIT)
        with pytest.raises(drmq.JobFailed, match="The job is not JSON"):
            queue.job("0:0").result(WAIT)


def test_a_worker_with_a_wrong_token_raises(queue: drmq.Queue) -> None:
    with pytest.raises(drmq.GatewayError) as error:
        drmq.Queue("q", token="wrong").work(print)
    assert error.value.status == 401


def test_asyncio(queue: drmq.Queue) -> None:
    async def main() -> None:
        second = asyncio.Event()

        async def handler(job: drmq.Job) -> object:
            if job.data == 0:
                second.set()
            await second.wait()
            return 1 / job.data

        task = asyncio.create_task(queue.worker(handler, concurrency=2, attempts=1).run_async())
        good, bad = [await queue.send_async(n, keep_result=60) for n in (2, 0)]
        assert await good.result_async(WAIT) == 0.5
        with pytest.raises(drmq.JobFailed, match="ZeroDivisionError"):
            await bad.result_async(WAIT)
        task.cancel()
        await asyncio.wait([task])

    asyncio.run(main())
    with queue.worker(lambda job: asyncio.sleep(0, "awaited")):
        assert queue.send(1, keep_result=60).result(WAIT) == "awaited"


def test_a_slow_job_keeps_its_lease_and_holds_back_no_others(queue: drmq.Queue) -> None:
    started = threading.Event()

    def handler(job: drmq.Job) -> object:
        if job.data == 40:
            started.set()
            later = queue.send(-1, delay=6, keep_result=60)
            until(lambda: later.status().state == jobs[41].status().state == "done")
        return [job.delivery, job.lost]

    jobs = queue.send_many(drmq.NewJob(n, keep_result=600) for n in range(50))
    with queue.worker(handler, lease=5):
        until(started.is_set)
        with queue.worker(lambda job: "other"):
            assert jobs[40].result(WAIT) == [1, False]


def test_an_outage_loses_the_lease_but_not_the_worker(queue: drmq.Queue, drmq_node: TemporaryNode) -> None:
    running = []

    def handler(job: drmq.Job) -> object:
        running.append(job)
        until(lambda: len(running) > 1 or job.lost)
        return job.data

    first = queue.send(1, keep_result=600)
    with queue.worker(handler, lease=1, concurrency=2, attempts=100):
        until(lambda: running)
        drmq_node.kill()
        until(lambda: running[0].lost)
        drmq_node.start()
        assert [first.result(WAIT), queue.send(2, keep_result=60).result(WAIT)] == [1, 2]


@pytest.mark.parametrize("kind", ["def", "async def"])
def test_sigterm_finishes_running_jobs_and_returns_the_others(queue: drmq.Queue, kind: str) -> None:
    program = f"""import drmq, os
{kind} handler(job):
    if job.data == 40:
        os.kill(os.getpid(), 15)
        worker._stopping.wait()
    return "first"
worker = drmq.Queue("q").worker(handler, lease="1h", attempts=1)
worker.run()"""
    jobs = queue.send_many(drmq.NewJob(n, keep_result=600) for n in range(100))
    subprocess.run([sys.executable, "-c", program], check=True, timeout=WAIT)
    with queue.worker(lambda job: "second"):
        assert [job.result(WAIT) for job in jobs] == ["first"] * 41 + ["second"] * 59


def test_schedules_are_declared(queue: drmq.Queue) -> None:
    queue.schedule("s", 1, every="1h")
    queue.schedule("s", 1, every="1h")
    queue.schedule("s", {"n": 2}, cron="0 3 29 2 *", zone="Europe/Berlin")
    with pytest.raises(drmq.GatewayError, match="another topic"):
        drmq.Queue("other").schedule("s", every="1h")
    with pytest.raises(drmq.GatewayError, match="another topic"):
        drmq.Queue("other").unschedule("s")
    ctl("schedules run s")
    assert json.loads(subprocess.check_output(["drmq-recv", "q", "-e"]).splitlines()[-1]) == {"n": 2}
    queue.unschedule("s")
    queue.unschedule("s")
    assert "Berlin" not in ctl("schedules list")


def test_a_schedule_without_overlap_names_its_job(queue: drmq.Queue) -> None:
    queue.schedule("alone", 1, every="1h", no_overlap=True)
    queue.schedule("alone", 2, every="1h")
    assert "no overlap" in ctl("schedules list")
    ctl("schedules run alone")
    subprocess.check_call(["drmq-send", "q", "-H", "drmq-task=named", "3"], timeout=WAIT)
    with queue.worker(lambda job: None):
        until(lambda: all(f'"task":"{name}"' in ctl("jobs history q --json") for name in ("alone", "named")))
    assert 'task="alone"' not in ctl("metrics")
    queue.schedule("alone", 2, every="1h", no_overlap=False)
    assert "no overlap" not in ctl("schedules list")


def test_the_next_gateway_of_a_list_takes_over(drmq_node: TemporaryNode) -> None:
    with socket.socket() as refusing, socket.create_server(("127.0.0.1", 0)) as silent:
        refusing.bind(("127.0.0.1", 0))
        away = f"http://127.0.0.1:{refusing.getsockname()[1]}, https://127.0.0.1:{silent.getsockname()[1]}"
        drmq.Queue("q", url=f"{away},{drmq_node.url}").send(1)
    assert subprocess.check_output(["drmq-recv", "q", "-e"], timeout=WAIT) == b"1\n"


def test_a_missing_route_is_not_taken_for_a_missing_job(drmq_node: TemporaryNode) -> None:
    with pytest.raises(drmq.GatewayError, match=r"0\.10\.0 or later .* Upgrade the gateway.* no route"):
        drmq.Queue("q", url=f"{drmq_node.url}/other").job("a").info()


def test_a_distant_worker_has_several_requests_in_flight(queue: drmq.Queue, monkeypatch: pytest.MonkeyPatch) -> None:
    once, in_flight, overlapping, seen = drmq._base.gateway.Gateway.once, list[str](), set(), list[int]()

    def delayed(gateway: Any, method: str, path: str, *arguments: Any, **options: Any) -> Any:
        if (route := path.rsplit("/")[-1]) in in_flight:
            overlapping.add(route)
        in_flight.append(route)
        threading.Event().wait(0.1)
        try:
            return once(gateway, method, path, *arguments, **options)
        finally:
            in_flight.remove(route)

    queue.send_many(range(600))
    monkeypatch.setattr("drmq._worker.leases.LEASES_MAX", 10)
    monkeypatch.setattr("drmq._base.gateway.Gateway.once", delayed)
    with queue.worker(lambda job: seen.append(job.data), concurrency=8, lease="1h"):
        until(lambda: len(seen) >= 600)
    assert sorted(seen) == list(range(600)) and overlapping >= {"receive", "ack"}


@pytest.mark.parametrize("id", [None, "last"])
def test_a_failed_bulk_send_counts_the_jobs_of_all_requests(queue: drmq.Queue, id: str | None) -> None:
    jobs = [*range(1500), drmq.NewJob("x" * (9 << 20)), drmq.NewJob(0, id=id)]
    for wrong in jobs, [*jobs[:1500], drmq.NewJob(0, priority=9, id=id), 0]:
        with pytest.raises(drmq.GatewayError) as raised:
            queue.send_many(wrong)
        count, text = 1500 if wrong is jobs else 1000, str(raised.value)
        assert f"{count} of the 1502 jobs were stored" in text and "Nothing was sent" not in text
        assert raised.value.problem["count"] == count
        assert [bool(one) for one in raised.value.problem["results"]] == [True] * count + [False] * (1502 - count)
    assert "Invalid message 1501" in text
    with pytest.raises(TypeError):
        queue.send_many([*range(1500), object()])
    with pytest.raises(ZeroDivisionError):
        queue.send_many(1 / n for n in range(-1500, 1))
    assert queue.send(0).id == "0:2500"
