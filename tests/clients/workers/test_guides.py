# SPDX-License-Identifier: Apache-2.0
"""Runs the examples of the guides that involve other products."""
import contextlib
import datetime
import gzip
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import celery
import drmq
import pytest
from celery.contrib.testing.worker import start_worker

from waiting import until

TASKS, FAILURES, DEPLOYING, DJANGO, MOVING = (
    Path(f"{name}.md").read_text() for name in ("first-steps", "failures", "deploying", "django", "celery-and-bullmq"))
ERRORS = {
    "python": """
@app.task(name="fail", attempts=1)
def fail(n):
    raise [drmq.Retry(), drmq.Snooze("1h"), ValueError("first"), ValueError("second")][n]
""",
    "js": """
const errors = [new Retry(), new Snooze("1h"), new Error("first"), new Error("second")];
app.task("fail", { attempts: 1 }, (n) => Promise.reject(errors[n]));
""",
}


def block(page, language, word=""):
    return next(text for text in re.findall(f"```{language}\n(.*?)```", page, re.S) if word in text)


@contextlib.contextmanager
def running(*command, **variables):
    with subprocess.Popen(command, env=os.environ | variables) as process:
        try:
            yield
        finally:
            process.terminate()


@pytest.fixture
def shop(drmq_node):
    names = {"__name__": "shop"}
    exec(block(TASKS, "python"), names)
    return names


@pytest.mark.parametrize("language, file, command", [
    ("python", "watched.py", [sys.executable, "-m", "drmq", "watched"]),
    ("js", "watched.mjs", ["node_modules/.bin/drmq-tasks-node", "watched.mjs"]),
])
def test_sentry_gets_each_error_once_although_its_process_ends(drmq_node, serve, language, file, command):
    def sentry(request, body):
        text = gzip.decompress(body) if request.headers["Content-Encoding"] else body
        events.extend(item for item in map(json.loads, text.splitlines()) if "level" in item)
        return 200, b"{}"

    events = []
    Path(file).write_text(block(TASKS, language) + block(FAILURES, language, "sentry") + ERRORS[language])
    jobs = [drmq.Queue("shop").send({"task": "fail", "args": [n]}, id=f"n{n}") for n in range(4)]
    with running(*command, "--processes=1", "--max-jobs=4", SENTRY_DSN=f"http://key@{serve(sentry)}/1"):
        until(lambda: all(job.status().state in ("dead", "delayed") for job in jobs) and len(events) >= 2)
    found = sorted((event["exception"]["values"][-1]["value"], event.get("tags")) for event in events)
    assert found == [("first", {"task": "fail", "job": "n2"}), ("second", {"task": "fail", "job": "n3"})]


def test_the_history_shows_a_failed_task(drmq_node):
    def output():
        return subprocess.check_output(["sh", "-ec", commands], text=True).splitlines()

    names = {"__name__": "tasks"}
    exec(block(DEPLOYING, "python"), names)
    commands = re.search("(?m)^drmqctl tasks.*\n", DEPLOYING)[0] + block(DEPLOYING, "sh", "jobs history")
    drmq.Queue("shop-mail").send({"task": "tasks.welcome", "args": []})
    with names["app"].worker():
        until(lambda: any("TypeError" in line for line in output()))
    assert any("tasks.welcome" in line and line[0] != "{" for line in output())


def test_a_django_task_can_be_scheduled(drmq_node):
    subprocess.run([sys.executable, "-c", f"""
import django.conf
{block(DJANGO, "python", "BACKEND")}
django.conf.settings.configure(TASKS=TASKS)
import drmq.django
cleanup = drmq.django.app().task(name="cleanup", queue="default")(lambda: None)
{re.search("`(cleanup.schedule.*?)`", DJANGO)[1]}"""], check=True)
    assert b"0 3 * * *" in subprocess.check_output(["drmqctl", "schedules", "list"])


def test_each_call_of_the_table_works(shop):
    app, calls = shop["app"], re.findall(r"\| `((?:welcome\.|app\.|drmq\.|raise ).*?)`", MOVING)
    reports, states = [], {"Retry": "retrying", "Snooze": "delayed", "PermanentFailure": "dead"}
    shop["report"] = app.task(name="report")(lambda batch: reports.append(list(batch.results())))
    shop["tomorrow"] = datetime.datetime.now().astimezone() + datetime.timedelta(days=1)
    run = app.task(name="run", attempts=2, keep_result="1h")(lambda call: exec(call, shop))
    assert len(calls) == MOVING.count("\n|") - 4
    with app.worker(concurrency=4):
        for call in calls:
            if call.endswith(".result()"):  # A job may not wait for its own queue.
                assert eval(call, shop) == "Welcomed 42"
                continue
            job = run.send(call)
            if raised := re.match(r"raise drmq.(\w+)", call):
                until(lambda: job.status().state == states[raised[1]])
                assert not re.match("(Type|Attribute|Value)Error", job.status().error or "")
            else:
                job.result(60)
        assert until(lambda: reports) == [["Welcomed 1", "Welcomed 2"]]


def test_celery_forwards_a_job_once(shop):
    old = shop["celery"] = celery.Celery(broker="memory://", backend="cache+memory://")
    old.conf.broker_transport_options = {"polling_interval": 0.02}
    exec(block(MOVING, "python"), shop)
    with start_worker(old, perform_ping_check=False, shutdown_timeout=60), shop["app"].worker():
        until([old.send_task("shop.welcome", [42], task_id=id) for id in ("same", "same", "last")][-1].ready)
        assert shop["welcome"].job("same").result(60) == "Welcomed 42"
        assert shop["welcome"].job("last").info().job == "0:1"


def test_bullmq_forwards_a_job_once(drmq_node, tmp_path):
    Path("bull.mjs").write_text("""
import { once } from "node:events";
import { Queue, Worker } from "bullmq";
const connection = { path: process.argv[2] };
const job = await new Queue("mail", { connection }).add("welcome", 42);
""" + block(TASKS, "js") + block(MOVING, "js") + """
await once(forwarder, "completed");
await Promise.all([once(forwarder, "completed"), job.retry("completed")]);
process.exit(0);
""")
    with running("redis-server", "--port", "0", "--unixsocket", tmp_path / "s", "--dir", tmp_path):
        until((tmp_path / "s").exists)
        subprocess.run(["node", "bull.mjs", tmp_path / "s"], check=True, timeout=60)
    assert subprocess.check_output(["drmq-recv", "shop", "-e"]) == b'{"task":"welcome","args":[42]}\n'
