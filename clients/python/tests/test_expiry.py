# SPDX-License-Identifier: Apache-2.0
"""Jobs that expire, and start times."""

import threading
from datetime import UTC, datetime, timedelta, timezone

import pytest

import drmq
from drmq.testing import TemporaryNode
from support import WAIT, ctl, until


def test_expired_jobs_say_so_and_never_run(drmq_node: TemporaryNode) -> None:
    app, ran = drmq.App("tasks"), []
    brief = app.task(name="brief", expires="1ms", keep_result="1h")(lambda n: ran.append(n))
    after = app.task(name="after")(lambda batch: ran.append(f"{batch.failed} failed"))
    sent = brief.options(id="a").send(1)
    with pytest.raises(drmq.JobExpired, match="expired before"):
        sent.result(WAIT)
    again = brief.options(id="a").send(2)
    assert not again.duplicate
    until(lambda: again.status().state == "expired")
    with pytest.raises(drmq.GatewayError, match="cannot have a time to live"):
        brief.options(id="b", until_finished=True).send(2)

    # The batch ends without a worker.
    batch = brief.batch([3, 4], on_failure=after).wait(WAIT)
    assert (batch.state, batch.failed) == ("failed", 2)
    assert [type(outcome) for outcome in batch.outcomes()] == [drmq.JobExpired] * 2
    brief.schedule("tick", 5, cron="0 3 29 2 *")
    tick = brief.job(ctl("schedules run tick").strip().replace("\t", ":"))
    until(lambda: tick.status().state == "expired")

    with app.worker():
        brief.options(expires="1h").send("late").result(WAIT)
        until(lambda: "2 failed" in ran)
    assert sorted(ran) == ["2 failed", "late"]
    assert sent.status().state == sent.info().state == tick.status().state == "expired"


def test_a_job_that_runs_at_its_expiry_may_finish_but_is_not_retried(drmq_node: TemporaryNode) -> None:
    app, release = drmq.App("tasks"), threading.Event()
    witness = app.task(name="witness", queue="unserved")(lambda: None)

    @app.task(backoff="1h")
    def slow(fails: bool) -> None:
        assert release.wait(WAIT) and not fails

    with app.worker("tasks", concurrency=3):
        for seconds in 1, 4, 16, 64:  # a loaded machine may not start them in time
            end = datetime.now(UTC) + timedelta(seconds=seconds)
            expiring = slow.options(expires=end)
            batch, plain = expiring.batch([False, True]), expiring.send(False)
            with pytest.raises(drmq.JobExpired):
                witness.options(expires=end).send().result(2 * WAIT)
            until(lambda: "workers" in ctl("groups list"))
            if len(ctl("jobs list workers tasks --state running").splitlines()) == 3:
                break
            release.set()
            batch.wait(WAIT)
            until(lambda: not ctl("jobs list workers tasks --state running"))
            release.clear()
        assert batch.refresh().state == "running"
        release.set()
        assert [type(outcome) for outcome in batch.wait(WAIT).outcomes()] == [type(None), drmq.JobExpired]
        until(lambda: plain.status().state == "gone")


def test_start_times_and_expiries_of_chained_jobs(drmq_node: TemporaryNode) -> None:
    app, noon = drmq.App("tasks"), datetime(2100, 1, 1, 12, tzinfo=timezone(timedelta(hours=2)))
    later = app.task(name="later", queue="later")(lambda: None)

    @app.task(keep_result="1h")
    def first() -> None:
        later.options(start_at=noon, id="due").chain()
        later.options(expires="1ms", id="brief").chain()

    assert later.options(start_at=noon).send().info().due_at == noon
    with app.worker("tasks"):
        first.send().result(WAIT)
    until(lambda: state_of(later.job("brief")) == "expired" and state_of(later.job("due")) == "delayed")
    assert later.job("due").info().due_at == noon


def state_of(job: drmq.SentJob) -> str | None:
    try:
        return job.info().state
    except drmq.JobNotFound:
        return None
