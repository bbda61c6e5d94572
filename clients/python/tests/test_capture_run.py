# SPDX-License-Identifier: Apache-2.0
import asyncio
import subprocess
import sys
from collections.abc import Iterator
from contextvars import ContextVar
from datetime import date
from pathlib import Path
from typing import Any

import pytest

import drmq
from drmq.testing import Capture
from support import WAIT, until

app = drmq.App("tasks", queues=["bulk"])


@app.task(name="note", keep_result="1h")
def note(value: Any) -> Any:
    return value


@app.task(name="day", attempts=2)
async def day(n: int) -> date:
    if not n:
        note.chain("never")
    return date(2020, 1, n)


@app.task(name="ended")
def ended(batch: drmq.Batch[date], how: str) -> None:
    note.chain([how, *("failed" if isinstance(one, drmq.JobFailed) else one for one in batch.outcomes())])


@app.task(name="begin")
def begin(days: list[int]) -> None:
    day.options(queue="bulk").chain_batch(days, then=ended.bind("then"), on_failure=ended.bind("failure"))


@pytest.mark.parametrize("count", [0, 2, 1001])
def test_chains_and_batches(drmq_capture: Capture, count: int) -> None:
    begin.send([1] * count)
    note.schedule("never", 1, every="1s")
    drmq.Queue("plain").send(1)
    ran = drmq_capture.run()
    assert [job.task for job in ran] == ["begin", *["day"] * count, "ended", "note"]
    assert sum(job.queue == "bulk" for job in ran) == count
    assert ran[-1].args == [["then", *[date(2020, 1, 1)] * count]] and not drmq_capture.run()


def test_failures(drmq_capture: Capture) -> None:
    sent = day.send(0)
    begin.send([0, 2])
    with pytest.raises(ValueError, match="day"):
        drmq_capture.run()
    with pytest.raises(drmq.JobFailed, match="day"):
        sent.result()
    ran = drmq_capture.run(retry=True)
    assert [job.task for job in ran] == ["begin", "day", "day", "day", "ended", "note"]
    assert ran[-1].args == [["failure", "failed", date(2020, 1, 2)]] and len(drmq_capture.errors) == 2


def test_ids_and_results(drmq_capture: Capture) -> None:
    note.options(id="a").send("forgotten")
    drmq_capture.jobs.clear()
    tasks = note.options(id="a"), note.options(id="b", replace=True), note.options(id="c", until_finished=True)
    sent = [task.send(n) for task in tasks for n in (1, 2)]
    assert len(drmq_capture.run()) == 3 and [job.result() for job in sent] == [1, 1, 2, 2, 1, 1]
    sent, batch = [task.send(3) for task in tasks], note.batch([4])
    assert len(drmq_capture.run()) == 3 and [job.result() for job in sent] == [1, 3, 3] and [*batch.results()] == [4]


def test_a_cancelled_job_frees_its_id_unless_one_with_it_has_run(drmq_capture: Capture) -> None:
    task = note.options(id="a")
    assert task.send(1).cancel()
    second = task.send(2)
    assert len(drmq_capture.run()) == 1 and second.result() == 2
    assert task.options(until_finished=True).send(3).cancel()
    task.send(4)
    assert not drmq_capture.run()


def test_hooks(drmq_capture: Capture) -> None:
    own = drmq.App("tasks")
    task = own.task(name="t")(lambda: note.chain(1))

    @own.around_job
    def hook(job: drmq.Job) -> Iterator[None]:
        if job.key == "locked":
            raise drmq.Snooze("1h")
        if job.key == "commit":
            yield
            raise OSError("cannot commit")

    for key, text in ("commit", "cannot commit"), ("skip", "didn't yield"), ("locked", "after 5 attempts"):
        task.options(key=key).send()
        with pytest.raises(Exception, match=text):
            drmq_capture.run(limit=5)
    assert len(drmq_capture.jobs) == 3


def test_async_tests_share_their_loop(drmq_capture: Capture) -> None:
    @drmq.App("tasks").task(keep_result="1h")
    async def loop() -> int:
        return id(asyncio.get_running_loop())

    async def main() -> None:
        sent = await loop.send_async()
        with pytest.raises(drmq.Error, match="run_async"):
            drmq_capture.run()
        await drmq_capture.run_async()
        assert await sent.result_async() == id(asyncio.get_running_loop())

    asyncio.run(main())


DJANGO = """
import asgiref.sync, django, django.conf, drmq.testing, sys
database = {"ENGINE": "django.db.backends.sqlite3", "NAME": sys.argv[1]}
backend = {"BACKEND": "drmq.django.Backend", "QUEUES": ["default", "bulk"], "OPTIONS": {"name": "shop"}}
django.conf.settings.configure(DATABASES={"default": database}, TASKS={"default": backend})
django.setup()
from django.db import connection, transaction
import django.test, django.tasks, drmq.django
@django.tasks.task()
def insert():
    connection.cursor().execute("INSERT INTO t VALUES (1)")
own = drmq.django.app().task(name="own", queue="default", every="1h")(insert.func)
with drmq.testing.Capture() as capture, transaction.atomic():
    connection.cursor().execute("CREATE TABLE t (n)")
    for run in capture.run, asgiref.sync.async_to_sync(capture.run_async):
        with django.test.TestCase.captureOnCommitCallbacks(execute=True):
            insert.enqueue()
        own.options(queue="bulk", connection=False).send()
        run()
    assert connection.cursor().execute("SELECT count(*) FROM t").fetchone() == (4,)
"""


def test_a_django_test_keeps_its_transaction(tmp_path: Path) -> None:
    subprocess.run([sys.executable, "-c", DJANGO, tmp_path / "db"], check=True, timeout=60)


@pytest.mark.parametrize(
    "text, call",
    {
        "needs one, so pass": lambda: drmq.App("shop.mail").task(cron="* * * * *"),
        "either cron": lambda: app.task(no_overlap=True),
        "have a zone": lambda: app.task(every="1h", zone="UTC"),
        "without arguments": lambda: drmq.App("tasks", name="a").task(every="1h")(lambda user: None),
        "1 to 64": lambda: drmq.App("tasks", name="a.b"),
        "list of names": lambda: drmq.App("tasks", queues="bulk"),
        "not declared": lambda: note.options(queue="bluk"),
        "yields once": lambda: app.around_job(lambda job: iter([])),
    }.items(),
)
def test_wrong_definitions(text: str, call: Any) -> None:
    with pytest.raises((TypeError, ValueError), match=text):
        call()


@pytest.mark.parametrize("fixture", ["drmq_capture", "drmq_node"])
def test_a_capture_reports_and_cancels_as_a_node_does(fixture: str, request: pytest.FixtureRequest) -> None:
    server, app, seen = request.getfixturevalue(fixture), drmq.App("tasks"), []

    @app.task(keep_result="1h", attempts=2, backoff="1ms")
    def export(how: str) -> str:
        job = drmq.current_job()
        job.progress(1, 2)
        if how == "look":
            until(lambda: export.job(job.id).status().progress)
            seen.append(export.job(job.id).status())
        if how == "fail":
            raise ValueError("no paper")
        if how == "stop":
            assert export.job(job.id).cancel()
            until(lambda: job.cancelled)
        return how

    app.worker()  # this declares the group, without which a node does not know the states
    jobs = [export.options(id=how).send(how) for how in ("look", "fail", "stop", "cancel")]
    batch, plain = export.batch(["a", "b"]), app.queue("tasks").send("plain")
    assert (jobs[0].status(), plain.status().state) == (drmq.JobStatus("ready", 1), "ready")
    assert [export.job("cancel").cancel(), plain.cancel(), batch.cancel()] == [True, True, 2]
    if fixture == "drmq_capture":
        server.run(retry=True)
    else:
        with app.worker():
            until(lambda: [job.status().state for job in jobs[:3]] == ["done", "dead", "cancelled"])
    assert seen == [drmq.JobStatus("running", 1, {"done": 1, "total": 2})]
    assert [job.status().state for job in jobs] == ["done", "dead", "cancelled", "cancelled"]
    assert not jobs[0].cancel() and batch.wait(WAIT).failed == 2
    info = export.job("fail").info()
    assert (info.attempts, info.task, (info.error or "")[:20]) == (2, export.name, "ValueError: no paper")
    with pytest.raises(drmq.NoResult):
        jobs[2].result(WAIT)


def test_a_capture_knows_the_jobs_of_the_outbox(drmq_capture: Capture) -> None:
    task = drmq.App("tasks", outbox="dbname=unused").task(keep_result="1h")(lambda n: n).options(connection=object())
    jobs = [*task.send_many([1, 2]), task.options(id="own").send(3)]
    assert jobs[0].cancel() and task.job(jobs[1].id).status().state == "ready"
    drmq_capture.run()
    assert [jobs[0].status().state, jobs[1].result(), jobs[2].result()] == ["cancelled", 2, 3]


@pytest.mark.parametrize("is_async", [False, True])
def test_only_what_hooks_have_set_is_undone(drmq_capture: Capture, is_async: bool) -> None:
    """The hooks also set a Local of asgiref, because Django keeps the active language and time zone in one."""
    app, local = drmq.App("tasks"), pytest.importorskip("asgiref.local").Local()
    cache, tenant = ContextVar("cache", default=0), ContextVar("tenant", default="")

    def before(job: drmq.Job) -> None:
        assert not hasattr(local, "language") and not tenant.get()
        local.language = "de"
        tenant.set("anna")

    async def before_async(job: drmq.Job) -> None:
        before(job)

    @app.task
    def count() -> None:
        cache.set(cache.get() + 1)
        tenant.set(tenant.get() + "'s shop")

    app.before_job(before_async if is_async else before)
    count.send()
    count.send()
    drmq_capture.run()
    assert (cache.get(), tenant.get()) == (2, "")
