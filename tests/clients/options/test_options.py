# SPDX-License-Identifier: Apache-2.0
"""Every call that sends a job, with every option: against a node, and in a capture."""
import contextlib
import itertools
import json
import os
import subprocess
import sys
import time
from datetime import datetime, timezone

import drmq
import pytest
from drmq.testing import Capture, TemporaryNode

from waiting import until

HOUR, NOON, KEEP = 3_600_000, 4102488000000, "drmq-keep-result-ms"


def has_duration(message, duration, end):
    """A captured message has the duration, and a stored one its end."""
    return message.get(duration) == HOUR or abs(message.get(end, 0) - time.time() * 1000 - HOUR) < HOUR / 2


# The options to pass, and how a message shows them. Only a captured message shows its id.
OPTIONS = {
    "id": ({"id": 77}, lambda m: m["dedup_id"] == "77"),
    "until_finished": ({"id": "77", "until_finished": True}, lambda m: m["dedup_until"] == "finished"),
    "replace": ({"id": "77", "replace": True, "delay": "5h", "max_wait": "1h"}, lambda m: m["max_wait_ms"] == HOUR),
    "key": ({"key": 7}, lambda m: m["key"] == "7"),
    "delay": ({"delay": "1h"}, lambda m: has_duration(m, "delay_ms", "deliver_at_ms")),
    "start_at": ({"start_at": NOON}, lambda m: m["deliver_at_ms"] == NOON),
    "expires": ({"expires": "1h"}, lambda m: has_duration(m, "ttl_ms", "expires_at_ms")),
    "expires_at": ({"expires": NOON}, lambda m: m["expires_at_ms"] == NOON),
    "priority": ({"priority": 2}, lambda m: m["priority"] == 2),
    "keep_result": ({"keep_result": "10d"}, lambda m: int(m.get("keep_ms") or m["headers"][KEEP]) == 240 * HOUR),
    "headers": ({"headers": {"a": "b"}}, lambda m: m["headers"]["a"] == "b"),
    "url": (None, None),  # that of the queue or the App differs from that of the job or the batch before it
}

# y: honored, e: an error, b: it is the batch's id, -: does not apply. A pair is for Python and Node.
TABLE = """
                 id  until_finished replace key delay start_at expires expires_at priority keep_result headers url
queue.send       y   y              y       y   y     y        y       y          y        y           y       -
queue.send_many  y   y              y       y   y     y        y       y          y        y           y       -
queue.schedule   e   e              e       y   e     e        y       e          y        y           y       -
job.chain        y   e              y       y   y     y        y       y          y        y           y       e
send             y   y              y       y   y     y        y       y          y        y           y       -
send_async       y   y              y       y   y     y        y       y          y        y           y       -
send_many        ey  ey             ey      y   y     y        y       y          y        y           y       -
bind             y   y              y       y   y     y        y       y          y        y           y       -
schedule         e   e              e       y   e     e        y       e          y        y           y       -
chain            y   e              y       y   y     y        y       y          y        y           y       e
batch            eb  e              e       y   y     y        y       y          y        y           y       -
chain_batch      e   e              e       y   y     y        y       y          y        y           y       e
then             e   e              e       y   y     y        y       y          y        y           y       e
on_failure       e   e              e       y   y     y        y       y          y        y           y       e
"""
COLUMNS, *ROWS = (line.split() for line in TABLE.strip().splitlines())
CELLS = [(call, *cell) for call, *cells in ROWS for cell in zip(COLUMNS, cells, strict=True) if cell[1] != "-"]
numbers = itertools.count()


@pytest.fixture(scope="module")
def server():
    with TemporaryNode() as node:
        yield node


@pytest.fixture(scope="module", params=[[sys.executable, "calls.py"], ["node", "calls.mjs"]], ids=["python", "node"])
def library(request, server):
    env = os.environ | {"DRMQ_URL": server.url}
    with subprocess.Popen(request.param, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env=env) as p:
        def call(*arguments):
            print(json.dumps(arguments), file=p.stdin, flush=True)
            return json.loads(p.stdout.readline())

        yield call, request.param_index


def stored(queue):
    with contextlib.suppress(drmq.GatewayError):
        return queue._request("GET", f"{queue._path}/partitions/0/consume?offset=0")["messages"]


@pytest.mark.parametrize("name, option, cell", CELLS)
def test_a_call(server, library, name, option, cell):
    (call, language), (options, shows) = library, OPTIONS[option]
    queue, expected = server.queue(f"q{next(numbers)}"), cell[language % len(cell)]
    options = options or {"url": f"{server.url},{server.url}"}
    reply = call(name, queue.name, options, False)
    # A capture has no URLs.
    captured = reply if option == "url" else call(name, queue.name, options, True)
    for one in reply, captured:
        assert ("error" in one) == (expected == "e"), one
        assert expected == "e" or not one["warnings"], one
        if expected == "e":
            words = option.removesuffix("_at").replace("until_finished", "until").split() + ["id"] * ("id" in options)
            assert any(word in one["error"].lower() for word in words), one
    if expected not in "yb":
        return
    assert expected == "b" or shows(captured["captured"][0])
    if "schedule" in name:
        queue._request("POST", f"/schedules/{queue.name}/run")
    until(lambda: stored(queue))
    if option == "id":
        assert expected == "b" or queue.job(77).info().job == "0:0"
        call(name, queue.name, options, False)
        assert len(stored(queue)) == 1
    elif option == "replace":
        call(name, queue.name, options, False)
        until(lambda: queue.job("0:0").info().job == "0:1")
        assert abs(queue.job(77).info().due_at.timestamp() - time.time() - 3600) < 1800
    elif option == "until_finished":
        assert queue.job(77).cancel()
        call(name, queue.name, options, False)
        assert queue.job(77).info().job == "0:1"
    else:
        assert shows(stored(queue)[0])


def for_django():
    pass


def test_django():
    from django.conf import settings
    from django.tasks import base

    options = {"keep_result": "10d", "group": "mine", "convert_dicts": False}
    settings.configure(TASKS={"default": {"BACKEND": "drmq.django.Backend", "QUEUES": [], "OPTIONS": options}})
    from drmq.django import app

    task = base.task(for_django)
    with Capture() as capture:
        for priority in -100, 0, 50, 100:
            task.using(priority=priority).enqueue()
        task.using(queue_name="later", run_after=datetime.fromtimestamp(time.time() + 3600, timezone.utc)).enqueue()
    *prioritized, later = capture.jobs
    assert [job.options.get("priority", 0) for job in prioritized] == [0, 1, 2, 3]
    assert later.queue == "later" and HOUR / 2 < later.options["delay_ms"] <= HOUR
    assert OPTIONS["keep_result"][1](later.options) and later.options["headers"]["drmq-result-group"] == "mine"
    assert app()._codec.convert_dicts is False
