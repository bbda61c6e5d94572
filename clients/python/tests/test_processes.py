# SPDX-License-Identifier: Apache-2.0
"""Workers in processes of their own, with handlers that crash, hang, fork or hold the GIL."""

import contextlib
import json
import os
import signal
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

import pytest

import drmq
import shop
from drmq.testing import TemporaryNode
from support import WAIT, has_ended, lines, note, until

Start = Callable[..., subprocess.Popen[bytes]]


def supervised(start: Start, options: str = "", processes: int = 1) -> subprocess.Popen[bytes]:
    return start("-m", "drmq", "shop", f"--processes={processes}", *options.split())


def log() -> str:
    return Path("log").read_text()


def test_only_the_guilty_job_loses_an_attempt(start: Start) -> None:
    errors = {"segfault": "signal 11", "exit": "with status 0", "sys.exit": "SystemExit: 3", "raise": "bad input"}
    neighbor = shop.act.send("wait")
    # The quick jobs make the worker fetch ahead, and hand several jobs to a child at once.
    kinds = [kind for guilty in errors for kind in [*(f"{guilty} {n}" for n in range(100)), guilty]]
    jobs = dict(zip(kinds, shop.act.send_many(kinds), strict=True))
    supervised(start, "--queues=tasks,mail", processes=2)
    for kind, text in errors.items():
        with pytest.raises(drmq.JobFailed, match=text):
            jobs.pop(kind).result(WAIT)
    note("go", 1)
    assert {job.result(WAIT) for job in [neighbor, *jobs.values()]} == {1}
    assert Counter(lines("ran")) == Counter([*kinds, *errors, "wait"])
    assert "in string_at" in log() and "ValueError: bad input" in log()


def test_a_time_limit_kills_the_job_and_its_processes(start: Start) -> None:
    hung, other = shop.hang.options(keep_result="1h").send(), shop.act.send("quick")
    supervised(start)
    with pytest.raises(drmq.JobFailed, match="longer than 1 s"):
        hung.result(WAIT)
    assert other.result(WAIT) == 1
    until(lambda: has_ended(lines("pids")[0]))
    assert " in hang\n" in log()


def test_a_handler_that_holds_the_gil_keeps_the_leases(start: Start) -> None:
    program = """import drmq, shop
drmq.Queue("plain").work(lambda job: shop.act(job.data), concurrency=2, lease=3)"""
    plain = drmq.Queue("plain").send_many(drmq.NewJob(how, keep_result="1h") for how in ("wait", "gil"))
    task = shop.act.send("gil")
    start("-c", program)
    supervised(start, "--lease=3s")
    assert [task.result(WAIT), plain[1].result(WAIT)] == [1, 1]
    note("go", 1)
    assert plain[0].result(WAIT) == 1
    assert sorted(lines("ran")) == ["gil", "gil", "wait"]


def test_a_job_whose_plain_worker_died_runs_alone(start: Start) -> None:
    program = """import drmq, shop, support, time
def handler(job):
    support.note("started", job.data)
    support.until(lambda: len(support.lines("started")) >= 4)
    time.sleep(0.1 if job.data == "segfault" else 0.2 if job.attempt > 1 else 30)
    return shop.act(job.data)
drmq.Queue("q").work(handler, concurrency=4, lease=5, attempts=2)"""
    jobs = drmq.Queue("q").send_many(drmq.NewJob(how, keep_result="1h") for how in ("a", "segfault", "b", "c"))
    for _ in range(2):
        assert start("-c", program).wait(WAIT) == -signal.SIGSEGV
    start("-c", program)
    with pytest.raises(drmq.JobFailed):
        jobs.pop(1).result(WAIT)
    assert [job.result(WAIT) for job in jobs] == [2, 2, 2]
    assert "runs alone" in log()


def crash(queue: drmq.Queue, count: int) -> None:
    """Fails the next attempt of each job, as a worker does that is killed after fetching them."""
    path = f"/consumer-groups/workers/topics/{queue.name}"
    leases: list[str] = []
    while len(leases) < count:
        reply = queue._request("POST", f"{path}/receive", '{"max_messages":1000,"wait_ms":1000,"lease_ms":600000}')
        leases += [message["lease"] for message in reply["messages"]]
    queue._request("POST", f"{path}/nack", json.dumps({"leases": leases, "crashed": True, "delay_ms": 0}))


def test_few_of_the_jobs_that_a_dead_worker_had_fetched_run_alone(start: Start) -> None:
    plain = drmq.Queue("plain")
    jobs = plain.send_many(drmq.NewJob(n, keep_result="1h") for n in range(100))
    crash(plain, 100)
    start("-c", "import drmq; drmq.Queue('plain').work(lambda job: job.attempt)")
    assert {job.result(WAIT) for job in jobs} == {2}
    assert log().count("runs alone") == 16

    mails, last_attempt = shop.mail.send_many(range(100)), shop.act.send("last")
    crash(drmq.Queue("mail"), 100)
    crash(drmq.Queue("tasks"), 1)
    supervised(start)
    assert len({job.result(WAIT) for job in mails}) == 100 and last_attempt.result(WAIT) == 2
    assert log().count("runs alone") == 17


def test_handlers_can_fork_and_use_pools(start: Start) -> None:
    jobs = shop.in_pools.send_many(["fork", "spawn"])
    supervised(start)
    assert [job.result(WAIT) for job in jobs] == [[4, 9], [4, 9]]


def test_one_signal_stops_all_queues_after_their_running_jobs(start: Start) -> None:
    running = shop.act.send("wait")
    worker = supervised(start, "--lease=1h", processes=2)
    assert shop.mail.send(7).result(WAIT) == "sent to 7"
    until(lambda: lines("pids"))
    for pid in (worker.pid, int(lines("pids")[0])):  # as systemd and a terminal do
        os.kill(pid, signal.SIGTERM)
    until(lambda: "Stopping" in log())
    later = shop.act.send("later")
    note("go", 1)
    assert (worker.wait(WAIT), running.result(WAIT)) == (0, 1)
    assert (lines("ran"), later.status().attempt) == (["wait"], 1)


@pytest.mark.parametrize("option", ["--stop-timeout=100ms", "--stop-timeout=1h"])
def test_a_stop_has_a_limit_and_costs_no_attempt(start: Start, option: str) -> None:
    job, worker = shop.act.send("wait"), supervised(start, f"--lease=1h {option}")
    until(lambda: lines("pids"))
    worker.terminate()
    if option.endswith("1h"):
        until(lambda: "Stopping" in log())
        worker.send_signal(signal.SIGINT)
    assert worker.wait(WAIT) == 3
    assert has_ended(lines("pids")[0])
    note("go", 1)
    with shop.app.worker():
        assert job.result(WAIT) == 1


def test_a_stop_has_a_limit_without_a_gateway(start: Start, drmq_node: TemporaryNode) -> None:
    shop.act.send("wait")
    worker = supervised(start, "--lease=1h --stop-timeout=1ms")
    until(lambda: lines("pids"))
    drmq_node.kill()
    worker.terminate()
    assert (worker.wait(25), "so they will run again" in log()) == (1, True)


def test_children_die_with_their_parent(start: Start) -> None:
    job, worker = shop.act.send("wait"), supervised(start, "--lease=1h")
    until(lambda: lines("pids"))
    worker.kill()
    until(lambda: has_ended(lines("pids")[0]))
    note("go", 1)
    with shop.app.worker():
        assert job.result(WAIT) == 2


def test_jobs_with_one_attempt_are_not_fetched_ahead(start: Start) -> None:
    jobs = shop.once.send_many([*["quick"] * 50, "wait", *["quick"] * 50])
    worker = supervised(start, "--lease=1s")
    until(lambda: "wait" in lines("ran"))
    worker.kill()
    supervised(start)
    assert {job.result(WAIT) for job in jobs[51:]} == {1}


@pytest.mark.parametrize(
    "program",
    [
        'import drmq, shop; drmq.Queue("once").work(lambda job: shop.act(*job.data["args"]), attempts=1, lease=1)',
        'import drmq, shop\nasync def act(job): return shop.act(*job.data["args"])\n'
        'drmq.Queue("once").work(act, attempts=1, lease=1)',
        'import runpy, sys; sys.argv[1:] = ["shop", "--processes=1", "--lease=1s"]\n'
        'runpy.run_module("drmq", {}, "__main__")',
    ],
    ids=["threads", "async", "tasks"],
)
def test_a_single_attempt_is_used_if_and_only_if_its_job_has_started(start: Start, program: str) -> None:
    running, worker = shop.once.send("wait"), start("-c", program)
    until(lambda: lines("ran"))
    worker.kill()
    frozen = start("-c", program.replace("lease=1", "lease=2"))
    with pytest.raises(drmq.JobFailed):
        running.result(WAIT)
    with contextlib.suppress(drmq.JobFailed):  # on a slow machine its lease may end while it runs
        shop.once.send("first").result(WAIT)
    frozen.send_signal(signal.SIGSTOP)  # its open poll takes the next job
    os.waitpid(frozen.pid, os.WUNTRACED)
    job = shop.once.send("quick")
    supervised(start)
    assert job.result(WAIT) == 1
    assert lines("ran") == ["wait", "first", "quick"]


def test_children_are_replaced(start: Start) -> None:
    jobs = shop.act.send_many(["a", "b", "c", "grow", "d"])
    worker = supervised(start, "--max-jobs=3 --max-memory=140M --queues=tasks")
    unserved = shop.mail.send(1)
    assert [job.result(WAIT) for job in jobs] == [1] * 5
    assert list(Counter(lines("pids")).values()) == [3, 1, 1]
    os.kill(int(lines("pids")[-1]), signal.SIGKILL)
    until(lambda: has_ended(lines("pids")[-1]))
    assert shop.act.send("after an idle child was killed").result(WAIT) == 1
    # The state is known if an earlier test has run a worker in this process, which then declares the group.
    assert worker.poll() is None and unserved.status().state in ("pending", "ready")


@pytest.mark.parametrize(
    ("mode", "imports"),
    [
        ("normal", "lazy import missing\nlazy from base import app\nlazy import work"),
        ("normal", "lazy import crash\nfrom base import app\nimport work"),
        ("all", "from base import app\nimport work"),
    ],
)
def test_a_worker_finds_its_app_and_its_tasks_under_lazy_imports(
    start: Start, monkeypatch: pytest.MonkeyPatch, mode: str, imports: str
) -> None:
    Path("entry.py").write_text(imports)
    Path("crash.py").write_text("import os; os.abort()")
    Path("base.py").write_text("import drmq; app = drmq.App('tasks')")
    Path("model.py").write_text("import dataclasses\n@dataclasses.dataclass\nclass Box: size: int")
    Path("work.py").write_text("""if True:
        from base import app
        lazy from missing import Note
        lazy from model import Box
        @app.task
        def measure(box: Box, note: Note | None = None): return box.size
    """)
    job = drmq.Queue("tasks").send({"task": "work.measure", "args": [{"size": 7}]}, keep_result="1h")
    monkeypatch.setenv("PYTHON_LAZY_IMPORTS", mode)
    worker = start("-m", "drmq", "entry", "--processes=1")
    until(lambda: worker.poll() is not None or job.status().state in ("done", "retrying"))
    assert job.result(0) == 7


def test_errors_at_the_start(start: Start, monkeypatch: pytest.MonkeyPatch) -> None:
    Path("crash.py").write_text("import os; os.abort()")
    Path("deferred.py").write_text("lazy from absent import app")
    cases = [
        ("deferred", 1, "No module named 'absent'"),
        ("missing", 1, "No module named 'missing'"),
        ("support", 1, "has 0 objects of type drmq.App"),
        ("crash", 1, "signal 6"),
        ("shop --queues=male", 1, "No task uses the queue male"),
        ("shop --max-memory=5", 2, "not a size"),
        ("shop --lease=5", 2, "one of the units"),
    ]
    workers = [start("-m", "drmq", "--processes=1", *arguments.split()) for arguments, _, _ in cases]
    monkeypatch.delenv("DRMQ_TEST_URL")
    monkeypatch.setenv("DRMQ_TOKEN", "wrong")
    assert supervised(start).wait(WAIT) == 1
    for worker, (_, status, text) in zip(workers, cases, strict=True):
        assert (worker.wait(WAIT), text in log()) == (status, True), text


def test_plain_work_has_limits_too(start: Start) -> None:
    program = """import drmq, shop
drmq.Queue("hung").work(lambda job: shop.act(job.data), lease="1h", stop_timeout="100ms")"""
    queue = drmq.Queue("hung")
    job, worker = queue.send("wait", keep_result="1h"), start("-c", program)
    until(lambda: lines("ran"))
    worker.terminate()
    assert (worker.wait(WAIT), "still running after stop_timeout" in log()) == (1, True)
    with queue.worker(lambda job: time.sleep(5) if job.data == "wait" else 1, timeout="1s", attempts=1):
        assert queue.send("next", keep_result="1h").result(WAIT) == 1
        with pytest.raises(drmq.JobFailed, match="longer than 1 s"):
            job.result(WAIT)


def test_the_sender_reads_state_and_progress(start: Start) -> None:
    job, later = shop.report.send(), shop.report.options(delay="1h").send()
    supervised(start)
    until(lambda: job.status() == drmq.JobStatus("running", 1, {"done": 5000, "total": 10_000, "message": "halfway"}))
    note("go", 1)
    job.result(WAIT)
    assert [shop.report.job(job.id).status().state, later.status().state] == ["done", "delayed"]


def test_chains_and_batches_count_once_through_crashes(start: Start) -> None:
    shop.fan_out.send(200)
    worker = supervised(start, "--lease=5s", processes=2)
    until(lambda: log().count("signal 9") >= 2)
    worker.kill()
    worker = supervised(start, processes=2)
    until(lambda: lines("sums") and lines("notes"))
    worker.terminate()
    assert worker.wait(WAIT) == 0
    assert set(lines("sums")) == {f"squares {sum(n * n for n in range(200))}"}
    assert set(lines("notes")) == {"attempt 2"}
    assert [shop.app.queue(name).send(None).id for name in ("sums", "notes")] == ["0:1", "0:1"]


def test_a_worker_in_the_applications_own_process_warns_if_that_is_process_1(drmq_node: TemporaryNode) -> None:
    unshare = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if subprocess.run([*unshare, "true"]).returncode:
        pytest.skip("It needs user namespaces")
    program = "import drmq; q = drmq.Queue('q'); q.send(1); (worker := q.worker(lambda job: worker.stop())).run()"
    for wrapper in [], unshare:
        done = subprocess.run([*wrapper, sys.executable, "-c", program], capture_output=True, timeout=WAIT, check=True)
        assert (b"--init" in done.stderr) == bool(wrapper)


LIMITED = """import asyncio, os, time, drmq
from support import lines, note, until
app = drmq.App("tasks")
def hang():
    note("hung", os.getpid())
    until(lambda: drmq.current_job().cancelled)
    note("asked", 1)
    time.sleep(600)
for limit in "1s", "2s":
    app.task(name=limit, timeout=limit, attempts=1, keep_result="1h")(hang)
@app.task(name="pid", attempts=1, keep_result="1h")
def pid():
    return str(os.getpid())
@app.task(name="waits", timeout="2s", attempts=1, keep_result="1h")
async def waits(steps):
    note("waiting", 1)
    for _ in range(steps):
        await asyncio.sleep(0.1)
@app.task(name="blocks", attempts=1, keep_result="1h")
async def blocks():
    while len(lines("waiting")) < 2:
        await asyncio.sleep(0.01)
    time.sleep(3.5)
"""


def send_limited(name: str, *args: object) -> drmq.SentJob:
    return drmq.Queue("tasks").send({"task": name, "args": args}, keep_result="1h")


def test_all_jobs_past_their_limit_fail_and_the_other_slots_stay_in_use(start: Start) -> None:
    Path("limited.py").write_text(LIMITED)
    hanging = [send_limited("1s"), send_limited("2s")]
    start("-m", "drmq", "limited", "--processes=1", "--concurrency=4")
    until(lambda: lines("asked"))
    assert send_limited("pid").result(WAIT) in lines("hung")
    for job in hanging:
        with pytest.raises(drmq.JobFailed, match="ran for longer"):
            job.result(WAIT)
    assert len(lines("hung")) == 2


def test_a_blocked_loop_extends_the_limits_of_other_jobs_once(start: Start) -> None:
    Path("limited.py").write_text(LIMITED)
    jobs = [send_limited("blocks"), send_limited("waits", 8), send_limited("waits", 10_000)]
    start("-m", "drmq", "limited", "--processes=1", "--concurrency=4")
    assert [jobs[0].result(WAIT), jobs[1].result(WAIT)] == [None, None]
    with pytest.raises(drmq.JobFailed, match="ran for longer"):
        jobs[2].result(WAIT)
