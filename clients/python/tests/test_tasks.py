# SPDX-License-Identifier: Apache-2.0
"""Tasks, retries, sending, chains and batches, with workers in the test's process."""

import asyncio
import json
import socket
import subprocess
import time
import traceback
import weakref
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import TYPE_CHECKING, Any
from uuid import uuid4

import pytest

import drmq
import shop
from drmq._jobs.job import decline_delay_ms
from drmq.testing import TemporaryNode
from support import WAIT, ctl, until, values


@pytest.fixture
def app(drmq_node: TemporaryNode) -> drmq.App:
    return drmq.App("tasks")


@dataclass
class Point:
    x: Decimal


if TYPE_CHECKING:  # mypy reports an ignore comment that is not needed
    from typing import assert_type

    assert_type(shop.square.options(delay=1).send(2).result(), int)
    assert_type(shop.mail.send(user=2).result(), str)
    assert_type(shop.square.send_many([2])[0].result(), int)
    assert_type(shop.square.batch([2], then=shop.add_up.bind("label")), drmq.Batch[int])
    shop.square.send("2")  # type: ignore[arg-type]
    shop.square.chain()  # type: ignore[call-arg]
    shop.square.batch(["2"])  # type: ignore[list-item]
    shop.add_up.bind(1)  # type: ignore[arg-type]
    shop.mail.batch([2], then=shop.add_up.bind("label"))  # type: ignore[arg-type]


def test_values_keep_their_types_and_jobs_stay_json(app: drmq.App) -> None:
    @app.task(name="echo", keep_result="1h")
    def echo(value: Any, *, twice: bool = False) -> Any:
        return [value, value] if twice else value

    app.register_type("point", Point, lambda point: point.x, Point)
    echo.send(date(2026, 12, 28), twice=True)
    assert values("tasks") == [
        {"task": "echo", "args": [{"$type": "date", "value": "2026-12-28"}], "kwargs": {"twice": True}}
    ]
    value = [
        datetime.now(UTC),
        datetime(2026, 1, 2),
        uuid4(),
        Decimal("1.10"),
        b"\xff",
        2**70,
        Point(Decimal(1)),
        {"$type": "date", "value": 1},
        {1: None},
        True,
        0.5,
    ]
    with app.worker():
        assert repr(echo.send(value).result(WAIT)) == repr(value)
        assert asyncio.run(asyncio.run(echo.send_async(b"", twice=True)).result_async(WAIT)) == [b"", b""]
    with pytest.raises(TypeError, match="register_type"):
        echo.send({1})
    with pytest.raises(TypeError, match="Wrong arguments for task echo"):
        echo.send(1, 2)  # type: ignore[misc, call-arg, arg-type, unused-ignore]
    with pytest.raises(ValueError, match="already used"):
        app.task(name="echo")(lambda: None)


def test_an_unknown_task_waits_for_a_newer_worker(app: drmq.App, caplog: pytest.LogCaptureFixture) -> None:
    new = app.task(name="new", attempts=1, keep_result="1h")(lambda: drmq.current_job().attempt)
    unknown, malformed = new.send(), drmq.Queue("tasks").send([1])
    with shop.app.worker("tasks"):
        until(lambda: "has no task 'new'" in (unknown.status().error or ""))
        assert unknown.status().state != "dead"
        with pytest.raises(drmq.JobFailed, match="not a task"):
            malformed.result(WAIT)
    with app.worker():
        assert unknown.result(WAIT) == 1
    assert "is left to another worker, and is due again in 1 s" in caplog.text
    assert [decline_delay_ms(delivery) for delivery in (20, 21, 25, 26, 2**32)] == [1000, 2000, 32_000, 60_000, 60_000]


def test_a_busy_queue_does_not_starve_another(app: drmq.App) -> None:
    app.task(name="busy", queue="busy")(lambda n: time.sleep(0.05)).send_many(range(4000))
    other = app.task(name="other", keep_result="1h")(lambda: time.sleep(0.05))
    with app.worker():
        assert [other.send().result(WAIT) for _ in range(3)] == [None] * 3


def test_a_slow_job_is_logged(app: drmq.App, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("drmq._worker.leases.SLOW_SECONDS", 0.01)
    slow = app.task(name="slow", keep_result="1h", attempts=1)(lambda: until(lambda: "been running for" in caplog.text))
    with app.worker():
        assert slow.send().result(WAIT) is None


def test_a_schedule_runs_a_task(app: drmq.App) -> None:
    seen: list[date] = []
    app.task(name="daily")(lambda day: seen.append(day)).schedule("s", date(2026, 1, 2), cron="0 3 29 2 *")
    ctl("schedules run s")
    with app.worker():
        until(lambda: seen == [date(2026, 1, 2)])


def test_a_run_succeeds_although_its_result_is_not_json(app: drmq.App) -> None:
    task = app.task(name="daily", keep_result="1h")(lambda: object())
    task.schedule("s", every="100d")
    ctl("schedules run s")
    with app.worker():
        with pytest.raises(drmq.NoResult, match="not JSON"):
            task.job("0:0").result(WAIT)
        with pytest.raises(drmq.NoResult, match=r"has succeeded.*not JSON"):
            task.send().result(WAIT)


def test_only_its_owner_changes_a_schedule(drmq_node: TemporaryNode, monkeypatch: pytest.MonkeyPatch) -> None:
    def declare(user: str, keep: str | None, argument: int = 1) -> bool:
        app = drmq.App("tasks", url=drmq_node.url, token=tokens[user])
        app.task(name="daily", keep_result=keep)(lambda _: None).schedule("s", argument, every="100d")
        return "drmq-keep-result-ms" in ctl("export")

    monkeypatch.delenv("DRMQ_TEST_URL")
    ctl("topics create tasks")
    tokens = {}
    for user in "owner", "other":
        ctl(f"users add {user} --no-password")
        ctl(f"acl allow {user} read,write --topic tasks")
        tokens[user] = ctl(f"tokens create {user}").strip()
    assert not declare("owner", None)
    with pytest.raises(drmq.GatewayError, match="belongs to owner"):
        declare("other", "1h")
    assert declare("owner", "1h") and declare("other", None)
    for keep in None, "1h":
        with pytest.raises(drmq.GatewayError, match="belongs to owner"):
            declare("other", keep, 2)
    assert not declare("owner", None)


def test_tasks_retry_for_about_a_day() -> None:
    policy = drmq.App("tasks").task(lambda: None)._policy
    assert 21 < sum(policy.delay_ms(n, OSError()) or 0 for n in range(1, policy.attempts or 0)) / 3_600_000 < 27


def test_delays_depend_on_the_exception(app: drmq.App, caplog: pytest.LogCaptureFixture) -> None:
    errors = [ValueError(), ValueError(), ConnectionRefusedError(), drmq.Retry(after="7ms"), drmq.Retry(after="1h")]

    @app.task(backoff=("10ms", "1h"), delays={OSError: "3ms"}, keep_result="1h")
    def flaky() -> None:
        raise errors[drmq.current_job().attempt - 1]

    job = flaky.send()
    with caplog.at_level("INFO", "drmq"), app.worker():
        until(lambda: job.status().attempt == 6)
    assert job.status().state == "retrying"
    delays = [float(text.split("retried in ")[1].split()[0]) for text in caplog.messages if "retried" in text]
    assert delays == [pytest.approx(0.01, 0.11), pytest.approx(0.02, 0.11), 0.003, 0.007, 3600]


def test_attempts_belong_to_the_task(app: drmq.App) -> None:
    def fail(last: int) -> int:
        if (attempt := drmq.current_job().attempt) < last:
            raise ValueError(f"in attempt {attempt}")
        return attempt

    short, long = (app.task(name=f"{n}", attempts=n, backoff="1ms", keep_result="1h")(fail) for n in (2, 40))
    with app.worker():
        assert long.send(40).result(WAIT) == 40
        with pytest.raises(drmq.JobFailed, match="in attempt 2"):
            short.send(3).result(WAIT)


def test_plain_work_has_a_backoff_and_true_attempts(drmq_node: TemporaryNode) -> None:
    def handler(job: drmq.Job) -> list[int]:
        if job.data == "fail":
            raise OSError("no mail server")
        return [job.attempt, job.delivery]

    queue = drmq.Queue("q")
    job, failing = queue.send(1, keep_result="1h"), queue.send("fail")
    path = "/consumer-groups/workers/topics/q"
    lease = queue._request("POST", f"{path}/receive", '{"max_messages":1,"wait_ms":20000}')["messages"][0]["lease"]
    queue._request("POST", f"{path}/release", json.dumps({"leases": [lease]}))
    ctl("groups alter workers --backoff 1ms")
    with queue.worker(handler, backoff="1h"):
        assert job.result(WAIT) == [1, 2]
        until(lambda: failing.status().state == "retrying")
        with pytest.raises(drmq.ResultTimeout):
            failing.result(0.2)
    assert failing.status().attempt == 2


def test_the_log_says_when_the_breaker_pauses_a_queue(app: drmq.App, caplog: pytest.LogCaptureFixture) -> None:
    (queue := drmq.Queue("plain")).send_many(drmq.NewJob(n) for n in range(520))
    with queue.worker(reject):
        until(lambda: any("Queue plain is paused" in text and "dead letters" in text for text in caplog.messages))


def reject(_: object) -> None:
    raise drmq.PermanentFailure("invalid")


def test_the_failures_of_one_task_do_not_stop_another(app: drmq.App) -> None:
    last = app.task(name="row", keep_result="1h")(reject).send_many(range(520))[-1]
    other = app.task(name="other", keep_result="1h")(lambda: 1)
    with app.worker():
        with pytest.raises(drmq.JobFailed):
            last.result(WAIT)
        assert other.send().result(WAIT) == 1


def test_a_worker_fails_over_to_the_next_gateway(drmq_node: TemporaryNode) -> None:
    with socket.create_server(("127.0.0.1", 0)) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    with subprocess.Popen(["drmq-gateway", "-b", drmq_node.brokers, "--listen", address]) as first:

        def handler(job: drmq.Job) -> int:
            first.kill()
            first.wait()
            return job.attempt

        try:
            drmq.Queue("q", url=f"http://{address}").send(0, delay="1h")
            queue = drmq.Queue("q", url=[f"http://{address}", drmq_node.url])
            with queue.worker(handler):
                assert [queue.send(n, keep_result="1h").result(WAIT) for n in range(2)] == [1, 1]
        finally:
            first.kill()


@pytest.mark.parametrize("n", [1, 2])
def test_the_fixture_redirects_queues_made_at_import(drmq_node: TemporaryNode, n: int) -> None:
    shop.numbers.send(n)
    shop.square.send(n)
    assert (values("numbers"), values("tasks")) == ([n], [{"task": "shop.square", "args": [n]}])
    assert "acked" in ctl("topics describe numbers")


def test_sends_without_an_id_evict_no_ids() -> None:
    with TemporaryNode("--set=limits.dedup_ids=10") as node:
        queue = node.queue("q")
        queue.send(1, id="real")
        for _ in range(20):
            queue.send(2)
        queue.send_many([drmq.NewJob(3, id="other"), *range(20)])
        assert queue.send(1, id="real").duplicate


def test_a_task_never_returns_the_result_of_another(drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture) -> None:
    for app in drmq.App("tasks", ids_per_task=False), drmq.App("shop"):
        charge = app.task(name='ch"ärge', keep_result="1h")(lambda: "charged")
        ship = app.task(name="ship", keep_result="1h")(lambda: "shipped")
        early = ship.job("order-42")
        with app.worker():
            assert charge.options(id="order-42").send().result(WAIT) == "charged"
            assert charge.options(id="order-42").send().result(WAIT) == "charged"
            second = ship.options(id="order-42").send()
            for job in second, early:
                if second.duplicate:
                    with pytest.raises(drmq.NoResult, match='belongs to task ch"ärge'):
                        job.result(WAIT)
                else:
                    assert job.result(WAIT) == "shipped"
    assert not second.duplicate and caplog.text.count("remove ids_per_task=False") == 1
    info = early.info()
    assert (info.state, info.attempts, info.task) == ("done", 1, "ship") and info.worker and info.ended_at
    with pytest.raises(drmq.JobNotFound):
        ship.job("order-43").status()


def test_an_id_can_last_until_its_job_has_finished(drmq_node: TemporaryNode) -> None:
    queue = drmq.Queue("q")
    jobs = [drmq.NewJob(1, id="a", until_finished=True, keep_result="1h"), drmq.NewJob(2, id="b", keep_result="1h")]
    assert [job.duplicate for job in queue.send_many(jobs + jobs)] == [False, False, True, True]
    with queue.worker(lambda job: job.data):
        assert [queue.job(id).result(WAIT) for id in "ab"] == [1, 2]
    assert [job.duplicate for job in queue.send_many(jobs)] == [False, True]
    assert queue.job("a").status().state == "ready"


def test_a_first_send_creates_a_queue_or_says_how(drmq_node: TemporaryNode) -> None:
    for command in ("users add app --no-password", "acl allow app read,write --topic mail"):
        ctl(command)
    token = ctl("tokens create app").strip()
    drmq.Queue("mail", token=token).send(1)
    assert "acked" in ctl("topics describe mail")
    ctl("acl allow app read --topic x")
    queue = drmq.App("tasks", token=token).queue("x")
    queue._is_exempt = True  # the fixture would drop the token
    with pytest.raises(drmq.GatewayError, match="drmqctl topics create x --partitions 1 --cleanup acked"):
        queue.send(1)


def test_the_limit_of_a_result_counts_its_own_bytes(app: drmq.App) -> None:
    quotes = app.task(name="quotes", keep_result="1h")(lambda n: '"' * n)
    with app.worker():
        assert [len(job.result(WAIT)) for job in quotes.send_many([99_999] * 3)] == [99_999] * 3
        with pytest.raises(drmq.NoResult, match="has 200002 bytes"):
            quotes.send(100_000).result(WAIT)


def test_headers_and_hooks(app: drmq.App) -> None:
    events: list[object] = []

    @app.task(name="greet", keep_result="1h", backoff="1ms")
    def greet() -> dict[str, str]:
        events.append("run")
        return {name: drmq.current_job().headers[name] for name in ("tenant", "sender")}

    app.before_send(lambda name, headers: headers.update(sender=name))
    app.before_job(lambda job: 1 / (job.attempt - 1))
    app.after_job(lambda job, error: events.append(type(error)))
    app.after_job(lambda job, error: 1 / 0)
    with app.worker():
        assert greet.options(headers={"tenant": "ü"}).send().result(WAIT) == {"tenant": "ü", "sender": "greet"}
    assert events == [ZeroDivisionError, "run", type(None)]
    with pytest.raises(ValueError, match="reserved"):
        greet.options(headers={"drmq-batch": "1"}).send()


def test_a_plain_handler_enqueues_with_its_acknowledgement(drmq_node: TemporaryNode) -> None:
    def handler(job: drmq.Job) -> None:
        job.chain(drmq.Queue(job.data), job.attempt)
        if job.attempt == 1:
            raise drmq.Retry(after=0)

    queue = drmq.Queue("q")
    bad, good = queue.send_many(drmq.NewJob(name, keep_result="1h") for name in ("no such name", "next"))
    with queue.worker(handler, concurrency=2, attempts=2):
        good.result(WAIT)
        with pytest.raises(drmq.JobFailed, match="Cannot store the jobs that it enqueued"):
            bad.result(WAIT)
        until(lambda: "next" in ctl("topics list") and values("next"))
    assert values("next") == [2]
    with pytest.raises(drmq.Error, match="No job is running"):
        shop.square.chain(1)


def test_a_batch_runs_one_callback(app: drmq.App) -> None:
    calls: list[tuple[str, int, int]] = []

    @app.task
    def invert(n: int) -> Decimal:
        if n == 0:
            raise drmq.PermanentFailure("zero has no inverse")
        return 1 / Decimal(n)

    @app.task(queue="callbacks")
    def record(batch: drmq.Batch[Decimal], role: str) -> None:
        calls.append((role, batch.succeeded, batch.failed))

    def interrupted() -> Iterator[int]:
        yield from range(1, 2500)
        raise KeyboardInterrupt

    def send(items: Any, id: str | None = None) -> drmq.Batch[Decimal]:
        return invert.batch(items, then=record.bind("then"), on_failure=record.bind("on_failure"), id=id)

    with pytest.raises(KeyboardInterrupt):
        send(interrupted())
    large, failing, _ = send(range(1, 2501)), send([1, 0, 2], "daily"), send([])
    assert send([1, 0, 2], "daily").id == failing.id
    with pytest.raises(drmq.ResultTimeout):
        large.wait(0.01)
    with app.worker():
        assert list(large.wait(WAIT).results()) == [1 / Decimal(n) for n in range(1, 2501)]
        assert [type(one) for one in failing.wait(WAIT).outcomes()] == [Decimal, drmq.JobFailed, Decimal]
        until(lambda: len(calls) == 3)
    assert sorted(calls) == [("on_failure", 2, 1), ("then", 0, 0), ("then", 2500, 0)]
    assert [app.queue(name).send(None).id for name in ("tasks", "callbacks")] == ["0:2503", "0:3"]


def test_jobs_and_batches_can_be_cancelled(app: drmq.App) -> None:
    started, failed = list[int](), list[int]()

    @app.task(name="work", keep_result="1h", attempts=1)
    def work(n: int) -> int:
        started.append(n)
        if n == 1:
            work.chain(-1)
            until(lambda: drmq.current_job().cancelled)
        return n

    alert = app.task(name="alert")(lambda batch: failed.append(batch.failed))
    waiting = work.options(id="a").send(-2)
    with pytest.raises(drmq.JobNotFound):
        alert.job("a").cancel()
    with pytest.raises(drmq.JobNotFound):
        work.job("b").cancel()
    assert work.job("a").cancel() and asyncio.run(waiting.cancel_async())
    batch = work.batch(range(1100), on_failure=alert)
    with app.worker(prefetch=0):
        until(lambda: 1 in started and batch.refresh().pending == 1099)
        assert batch.cancel() == 1099
        until(lambda: failed == [1099])
        assert [type(one) for one in batch.outcomes()] == [int] + [drmq.NoResult] * 1099
        assert (done := work.send(2)).result(WAIT) == 2 and not done.cancel()
    assert started == [0, 1, 2]


def test_a_wait_for_a_result_has_its_own_timeout() -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        app = drmq.App("tasks", url=f"http://127.0.0.1:{closed.getsockname()[1]}", timeout="1h")
        task = app.task(name="any")(lambda: None)
        for id in "0:0", "invoice-4711":
            with pytest.raises(drmq.GatewayError):
                task.job(id).result(0.1)


def test_before_job_can_load_an_unknown_task(app: drmq.App) -> None:
    app.task(name="known")(lambda: None)
    errors = []
    app.after_job(lambda job, error: errors.append(error))

    @app.before_job
    def load(job: drmq.Job) -> None:
        app.task(name=job.data["task"])({"lazy": lambda: 1}[job.data["task"]])

    newer, lazy = (drmq.Queue("tasks").send({"task": name}, keep_result="1h") for name in ("newer", "lazy"))
    with app.worker():
        assert lazy.result(WAIT) == 1
        until(lambda: "has no task 'newer', and a before_job hook failed" in (newer.status().error or ""))
    assert newer.status().attempt == 1 and isinstance(errors[0], LookupError)


def is_known(job: drmq.SentJob) -> bool:
    try:
        return bool(job.info())
    except drmq.JobNotFound:
        return False


@pytest.mark.parametrize("ids_per_task", [False, True])
def test_an_id_can_be_a_number_or_a_uuid(drmq_node: TemporaryNode, ids_per_task: bool) -> None:
    app = drmq.App("tasks", ids_per_task=ids_per_task)
    echo = app.task(name="echo", keep_result="1h")(lambda value: value)
    chain = app.task(name="chain", keep_result="1h")(lambda: echo.options(id=5).chain(5))
    with pytest.raises(TypeError, match="An id must be a str, an int or a UUID, not object"):
        echo.options(id=object())  # type: ignore[arg-type]
    with app.worker():
        for id in 0, 77, uuid4():
            sent = echo.options(id=id).send(id)
            assert echo.job(id).result(WAIT) == echo.job(str(id)).result(WAIT) == id
            assert echo.options(id=str(id)).send(1).duplicate and echo.job(sent.id).result(WAIT) == id
            assert echo.batch([1], id=id).id == echo.batch([1], id=str(id)).id
            assert drmq.Queue("plain").send(1, id=id).id == drmq.Queue("plain").job(id).info().job
        chain.send().result(WAIT)
        until(lambda: is_known(echo.job(5)))


def test_a_job_with_a_bare_id_is_found_and_runs_once(drmq_node: TemporaryNode) -> None:
    before, app = drmq.App("shop", ids_per_task=False), drmq.App("shop")
    before.task(name="export", keep_result="1h")(lambda: None).options(id=17).send()
    export, mail = (app.task(name=name)(lambda: drmq.current_job().own_id) for name in ("export", "mail"))
    with app.worker():
        assert export.job(17).result(WAIT) == "17" and export.job(17).info().attempts == 1
    with pytest.raises(drmq.JobNotFound, match="id:mail:17"):
        mail.job(17).cancel()


@pytest.mark.parametrize("ids_per_task", [False, True])
def test_own_id_is_the_id_that_was_sent(drmq_node: TemporaryNode, ids_per_task: bool) -> None:
    app, seen = drmq.App("shop", ids_per_task=ids_per_task), list[str | None]()

    @app.task(name="poll", attempts=1, on_dead=app.task(name="note")(lambda dead: seen.append(dead.own_id)))
    def poll(n: int) -> None:
        seen.append(id := drmq.current_job().own_id)
        if not n:
            raise ValueError
        poll.options(id=id, replace=True).chain(n - 1)

    with app.worker():
        poll.options(id="poll:7", replace=True).send(2)
        until(lambda: len(seen) == 4)
    assert seen == ["poll:7"] * 4 and [job.own_id for job in app.queue("shop").failed()] == ["poll:7"]


def test_a_result_that_cannot_be_stored_fails_no_job(app: drmq.App) -> None:
    task = app.task(name="task")(lambda n: [object(), "x" * 300_000, 2][n])
    with app.worker():
        alone, batch = task.send(0), task.batch(range(3)).wait(WAIT)
        with pytest.raises(drmq.NoResult):
            alone.result(WAIT)
        assert (batch.state, [type(x) for x in batch.outcomes()]) == ("succeeded", [drmq.NoResult] * 2 + [int])
        with pytest.raises(drmq.NoResult, match="has succeeded, but has no result: The result is not JSON"):
            list(batch.results())
        assert task.options(keep_result="1h").batch(range(3)).wait(WAIT).failed == 0


def test_a_job_whose_result_is_too_large_still_chains(app: drmq.App) -> None:
    seen = list[int]()
    after = app.task(name="after")(lambda: seen.append(1))

    @app.task(keep_result="1h")
    def export() -> str:
        after.chain()
        return "x" * 300_000

    with app.worker():
        with pytest.raises(drmq.NoResult, match="has succeeded, but has no result: The result has 300002 bytes"):
            (job := export.send()).result(WAIT)
        until(lambda: seen)
    assert job.status().state == "done" and not app.queue("tasks").failed()


@pytest.mark.usefixtures("drmq_node")
def test_without_a_readable_outbox_no_earlier_job_is_taken_for_a_row() -> None:
    app = drmq.App("shop", outbox="host=/nonexistent")
    task = app.task(name="t")(lambda: 1).options(id=1, replace=True)
    task.send()
    [row], _ = task._rows([{"task": "t", "args": []}])
    with pytest.raises(drmq.Error, match="cannot be told from an earlier one"):
        row.cancel()


def test_a_position_gives_no_job_of_another_task(app: drmq.App) -> None:
    def check() -> None:
        other = export.job(sent.id)
        for call in other.status, other.info, other.cancel, lambda: other.result(WAIT), other.result_async:
            with pytest.raises(drmq.NoResult, match="belongs to task payslip"):
                value = call()  # type: ignore[no-untyped-call, unused-ignore]
                if asyncio.iscoroutine(value):
                    asyncio.run(value)

    export, payslip = (app.task(name=name, keep_result="1h")(lambda: 7) for name in ("export", "payslip"))
    sent = payslip.send()
    check()
    with app.worker():
        assert payslip.job(sent.id).result(WAIT) == 7
    check()
    export.options(id=sent.id).send()
    with pytest.raises(drmq.Error, match=r"also the id of job 0:1. For that job, pass 'id:export:0:0'"):
        export.job(sent.id).cancel()
    assert export.job("id:export:0:0").cancel()


def test_a_job_cannot_wait_for_its_own_worker(app: drmq.App) -> None:
    price = app.task(name="price", keep_result="1h")(lambda n=0: 5)
    far = app.task(name="far", queue="far", keep_result="1h")(lambda: 6)

    def look() -> object:
        with pytest.raises(drmq.ResultTimeout):
            (job := price.send()).result(0)
        return job.status().state != "done", price.job(done.id).result(), far.send().result(WAIT)

    waits: dict[str, Callable[[], object]] = {
        "result": lambda: price.send().result(),
        "async": lambda: price.send().result_async(WAIT),
        "batch": lambda: list(price.batch([1]).results()),
        "thread": lambda: drmq.call_async(price.batch([1]).wait),
    }
    invoice = app.task(name="invoice", keep_result="1h")(lambda how: waits.get(how, look)())
    with app.worker("tasks"), app.worker("far"):
        (done := price.send()).result(WAIT)
        for how in waits:
            with pytest.raises(drmq.JobFailed, match=r"PermanentFailure: A job cannot wait.*chain_batch"):
                invoice.send(how).result(WAIT)
        assert invoice.send("look").result(WAIT) == [True, 5, 6]


@dataclass
class Order:
    id: int


def test_dicts_stay_dicts_if_the_app_says_so(drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture) -> None:
    def old(order: Order) -> Order:
        return vars(Order(**order))  # type: ignore[arg-type, return-value]

    def new(order: Order) -> Order:
        return Order(order.id)

    fields: Any = {"id": 1}
    option = r"App\(convert_dicts=False\)"
    app = drmq.App("tasks", convert_dicts=False)
    tasks = [app.task(keep_result="1h")(function) for function in (old, new)]
    with app.worker():
        assert [tasks[0].send(fields).result(WAIT), tasks[1].send(Order(1)).result(WAIT)] == [fields, Order(1)]
    assert "convert_dicts" not in caplog.text

    app = drmq.App("tasks")
    task = app.task(attempts=1)(old)
    with app.worker(), pytest.raises(drmq.JobFailed, match=f"must be a mapping.*{option}"):
        task.send(fields).result(WAIT)
    with pytest.raises(TypeError, match=f"has no field.*{option}"):
        task.send(fields | {"more": 2})
    assert task.job("0:0").result(WAIT) == Order(1) and "A result is converted from a dict to Order" in caplog.text


def test_a_failed_attempt_frees_its_variables_and_keeps_its_traceback(app: drmq.App) -> None:
    variables, errors = list[Any](), list[Any]()
    app.after_job(lambda job, error: errors.append(error))

    def load() -> None:
        data = {"large"}
        variables.append(weakref.ref(data))
        raise KeyError("missing")

    @app.task(name="plain", attempts=1, keep_result="1h")
    def plain() -> None:
        try:
            load()
        except KeyError:
            raise ValueError("bad document") from None

    @app.task(name="coroutine", attempts=1, keep_result="1h", soft_timeout="10min")
    async def coroutine() -> None:
        load()

    with app.worker():
        for task in plain, coroutine:
            with pytest.raises(drmq.JobFailed):
                task.send().result(WAIT)
    assert [variable() for variable in variables] == [None, None]
    assert [traceback.extract_tb(error.__traceback__)[-1].name for error in errors] == ["plain", "load"]
