# SPDX-License-Identifier: Apache-2.0
"""Replacing, snoozing and limits. tests/clients/workers has the cases that all workers share."""

import pickle
from typing import Any
from unittest.mock import MagicMock

import pytest

import drmq
from drmq.testing import Capture, TemporaryNode
from support import WAIT, until


def test_wrong_options_fail_at_once(drmq_capture: Capture) -> None:
    wrong: Any
    for wrong in {"replace": True}, {"id": "a", "max_wait": 1}, {"id": "a", "replace": True, "until_finished": True}:
        with pytest.raises(ValueError, match="needs"):
            drmq.Queue("q").send(1, **wrong)
    for wrong in {"rate": 10}, {"rate": "0/s"}, {"concurrency": 1.5}, {"concurrency": -1}:
        with pytest.raises(ValueError, match="must"):
            drmq.App("tasks").queue("q", **wrong)
    for wrong in "5", -1, "31d":
        with pytest.raises(ValueError, match="Snooze"):
            drmq.Snooze(wrong)


def test_a_job_can_be_sent_again_after_its_cancellation(drmq_node: TemporaryNode) -> None:
    task = drmq.App("shop").task(name="remind")(lambda: None).options(id=7, delay="1h")
    assert task.send().cancel()
    assert [task.send().duplicate, task.send().duplicate] == [False, True]


def test_a_capture_and_a_process_pool_pass_a_snooze_on(drmq_capture: Capture) -> None:
    @drmq.App("tasks").task
    def poll() -> None:
        raise drmq.Snooze(drmq.current_job().snoozes)

    drmq_capture.snoozes = 3
    with pytest.raises(drmq.Snooze) as raised:
        poll()
    assert pickle.loads(pickle.dumps(raised.value)).after_ms == 3000


def test_a_snooze_is_no_error_in_a_trace(monkeypatch: pytest.MonkeyPatch) -> None:
    api = MagicMock()
    monkeypatch.setattr(drmq._base.tracing, "api", lambda: (api, api, api))
    with pytest.raises(drmq.Snooze), drmq._base.tracing.processing("task", "queue", "0:0", {}):
        raise drmq.Snooze(1)
    api.get_tracer().start_as_current_span().__exit__.assert_called_once_with(None, None, None)


def test_a_snooze_keeps_a_batch_open_and_the_last_attempt(drmq_node: TemporaryNode) -> None:
    app = drmq.App("tasks")

    @app.task(attempts=2, backoff="1ms")
    async def poll(_: int) -> list[int]:
        if (job := drmq.current_job()).snoozes < 20 * job.attempt:
            raise drmq.Snooze(0)
        assert job.attempt == 2
        return [job.attempt, job.snoozes]

    with app.worker():
        assert list(poll.batch([1]).wait(WAIT).results()) == [[2, 40]]


def test_a_task_sends_or_chains_its_own_next_run(drmq_node: TemporaryNode) -> None:
    app, runs = drmq.App("tasks"), list[int]()

    @app.task
    def tick(n: int) -> None:
        if n < 4:
            (again.send if n % 2 else again.chain)(n + 1)
        runs.append(n)

    again: drmq.Task[[int], None] = tick.options(id="clock", replace=True)
    with app.worker(concurrency=4):
        again.send(0)
        until(lambda: len(runs) == 5)
    assert runs == [0, 1, 2, 3, 4]


def test_one_call_can_mix_replacing_jobs_with_others(drmq_node: TemporaryNode) -> None:
    sent = drmq.Queue("q").send_many([drmq.NewJob(0, id="a"), drmq.NewJob(1, id="a", replace=True), 2])
    assert [job.info().job for job in sent] == ["0:1", "0:1", "0:2"]


def test_a_result_is_found_after_the_cluster_has_forgotten_the_replaced_position() -> None:
    with TemporaryNode("--set=limits.dedup_ids=10") as node:
        queue, later = node.queue("q"), drmq.NewJob(0, id="a", replace=True, delay="1h", keep_result="1h")
        [first] = queue.send_many([later])
        with queue.worker(lambda job: job.data):
            until(lambda: queue.send_many([later] * 50) and first.status().state != "delayed")
            queue.send("last", id="a", replace=True, keep_result="1h")
            assert first.result(WAIT) == "last"


def test_a_limit_holds_for_one_queue_until_it_is_0(drmq_node: TemporaryNode) -> None:
    app = drmq.App("tasks")
    mail, other = (app.task(name=name, queue=name, keep_result="1h")(lambda: 1) for name in ("mail", "other"))
    app.queue("mail", rate="1/h")
    first, second = mail.send(), mail.send()
    with app.worker():
        for job in first, other.send(), other.send():
            job.result(WAIT)
    assert second.status().state == "ready"
    app.queue("mail", rate=0)
    with app.worker():
        second.result(WAIT)
    app.queue("misspelled", rate="1/h")
    with pytest.raises(ValueError, match="Queue misspelled has limits, but no task uses it"):
        app.worker().run()


def test_replacing_another_task_logs_a_warning(drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture) -> None:
    for app, warnings in (drmq.App("tasks"), 0), (drmq.App("tasks", ids_per_task=False), 1):
        charge, mail = (app.task(name=name)(lambda: 1) for name in ("charge", "mail"))
        for task in charge, mail, mail:
            task.options(id=42, replace=True).send()
        assert caplog.text.count("has replaced another task's job") == warnings


def test_a_running_worker_logs_each_new_limit_once(
    drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drmq._worker.leases.SETTINGS_SECONDS", 0.05)
    queue = drmq.Queue("q", group="limited")
    with queue.worker(lambda job: None):
        queue._request("PATCH", "/consumer-groups/limited/settings", '{"rate":"5/s"}')
        until(lambda: "--rate=5/s, which an administrator" in caplog.text)
        queue._request("PATCH", "/consumer-groups/limited/settings", '{"concurrency":3}')
        until(lambda: "--concurrency=3, which an administrator" in caplog.text)
    assert caplog.text.count("All queues of group limited") == 2


def test_the_end_of_an_attempt_is_recorded_with_its_reason(drmq_node: TemporaryNode) -> None:
    app, started = drmq.App("ends"), list[str]()

    @app.task(name="work", attempts=1, keep_result="1h")
    def work(how: str) -> None:
        if how == "wait":
            started.append(how)
            until(lambda: drmq.current_job().cancelled)
        raise drmq.PermanentFailure(how) if how == "permanent" else ValueError(how)

    app.task(name="patient", attempts=9)(lambda: None)
    with app.worker(prefetch=0):
        for how in "exhausted", "permanent":
            with pytest.raises(drmq.JobFailed):
                work.send(how).result(WAIT)
        sent = work.send("wait")
        until(lambda: started)
        assert sent.cancel()
        until(lambda: sent.info().state == "cancelled")
    assert sent.info().attempts == 1
    letters = app.queue("ends")._request("GET", "/consumer-groups/workers/topics/ends/dead-letters")["dead_letters"]
    assert [letter["reason"] for letter in letters] == ["failed", "rejected"]
