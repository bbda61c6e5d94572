# SPDX-License-Identifier: Apache-2.0
"""The group and the policy of a queue that the library creates."""

import asyncio
import functools
import json
from typing import Any

import pytest

import drmq
from drmq.testing import TemporaryNode
from support import ctl, until


def described(topic: str, *fields: str) -> list[Any]:
    return [json.loads(ctl(f"topics describe {topic} --json"))[field] for field in fields]


def test_only_a_known_group_is_declared_and_only_on_a_new_topic(drmq_node: TemporaryNode) -> None:
    drmq.Queue("guessed").send(1)
    drmq.Queue("guessed", group="billing").send(1)
    drmq.Queue("named", group="billing").send(1)
    with (queue := drmq.Queue("served")).worker(print):
        queue.send(1)
    task = (app := drmq.App("tasks")).task(name="task", queue="tasks")(lambda: None)
    with app.worker():
        task.send()
    groups = [described(topic, "group")[0] for topic in ("guessed", "named", "served", "tasks")]
    assert groups == [None, "billing", "workers", "workers"]


def test_a_sender_without_a_right_on_the_group_creates_the_queue(drmq_node: TemporaryNode) -> None:
    ctl("users add app --no-password")
    ctl("acl allow app write --topic mail")
    drmq.Queue("mail", group="billing", token=ctl("tokens create app").strip()).send(1)
    assert described("mail", "cleanup", "group") == ["acked", None]


def test_a_deleted_queue_comes_back_with_its_policy(drmq_node: TemporaryNode) -> None:
    (queue := drmq.Queue("q", group="billing")).send(0)
    options: Any
    for options in {}, {"id": "a"}, {"id": "a", "replace": True}, {"id": "a", "until_finished": True}:
        ctl("topics delete q --yes")
        queue.send(1, **options)
        assert described("q", "cleanup", "group", "messages") == ["acked", "billing", 1]
    ctl("topics delete q --yes")
    queue.schedule("daily", every="1d")
    assert described("q", "cleanup", "group") == ["acked", "billing"]


def test_a_schedule_that_disappears_without_a_failed_request_is_reported(
    drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("drmq._schedules.CHECK_SECONDS", 0)
    app = drmq.App("shop")
    app.task(name="cleanup", every="1d")(lambda: None)
    with app.worker():
        until(lambda: "shop.cleanup" in ctl("schedules list"))
        app.queue("shop").unschedule("shop.cleanup")
        until(lambda: "Schedule shop.cleanup is missing" in caplog.text)


def test_a_late_worker_logs_what_it_has_missed(drmq_node: TemporaryNode, caplog: pytest.LogCaptureFixture) -> None:
    with (queue := drmq.Queue("q")).worker(print):
        queue.send_many(range(3))
        until(lambda: described("q", "messages") == [0])
    with drmq.Queue("q", group="late").worker(print):
        until(lambda: "Group late has missed 3 messages" in caplog.text)


def test_the_declaration_of_a_sender_yields_to_a_group_that_has_joined(drmq_node: TemporaryNode) -> None:
    (sender := drmq.Queue("mail", group="billing")).send(0, id="a", until_finished=True)

    def is_done(number: int) -> bool:
        return bool(json.loads(ctl(f"jobs show mail 0:{number} --group mailers --json"))["state"] == "done")

    with drmq.Queue("mail", group="mailers").worker(print):
        for number in range(3):
            until(functools.partial(is_done, number))
            assert sender.send(0, id="a", until_finished=True).id == f"0:{number + 1}"
    assert len(ctl("jobs list billing mail --state ready").splitlines()) == 4

    # The declaration of a program with workers holds.
    with (served := drmq.Queue("served", group="billing")).worker(print):
        pass
    served.send(0, id="a")
    with drmq.Queue("served", group="audit").worker(print):
        until(lambda: json.loads(ctl("jobs show served 0:0 --group audit --json"))["state"] == "done")
    assert json.loads(ctl("jobs show served 0:0 --json"))["group"] == "billing"


@pytest.mark.parametrize("level, guess", [(14, None), (15, "workers")])
def test_a_queue_of_tasks_gets_a_guess_from_level_15(level: int, guess: str | None) -> None:
    with TemporaryNode(f"--set=cluster.feature_level={level}") as node:
        queue = (app := drmq.App("shop", url=node.url, token="")).queue("shop")
        queue._is_exempt = True
        asyncio.run(app.task(name="task")(lambda: None).send_async())
        assert queue._request("GET", "/topics/shop").get("guessed_group") == guess
