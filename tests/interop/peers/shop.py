# SPDX-License-Identifier: Apache-2.0
"""The app of one case of test_rows.py, on Celery or on DRMQ. bull.mjs has the same helpers."""
import json
import os
import subprocess
import sys
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

from waiting import until

CASE = json.loads(os.environ["CASE"])


def note(value):
    with open("notes", "a") as file:
        file.write(json.dumps(value) + "\n")


def notes():
    return Path("notes").read_text().splitlines()


def noted(count):
    until(lambda: len(notes()) >= count)


def later(seconds):
    return datetime.now(timezone.utc) + timedelta(seconds=seconds)


def takes(seconds, count):
    """Notes whether that many notes need at least this time from the first one, or from the start of the case."""
    noted(count)
    note(time.time() - Path("begin").stat().st_mtime >= seconds - 0.05)


def handle(user):
    if not notes() and "body" in CASE:
        Path("begin").touch()
    note(user)
    exec(CASE.get("body", ""), globals() | {"user": user})
    return user + 1


def work(*options):
    subprocess.Popen([sys.executable, "-m", *WORKER, *options])


if CASE["side"] == "on_celery":
    import celery

    url = f"redis+socket://{os.getcwd()}/s"
    app = celery.Celery(broker=url, backend=url)
    app.conf.task_default_queue = "mail"
    WORKER = "celery -A shop worker --concurrency=1 --without-mingle --without-gossip".split()
else:
    import drmq

    app = drmq.App("tasks")
    WORKER = ["drmq", "shop", "--processes=1"]

exec(CASE.get("setup", ""))
welcome = eval(CASE.get("task", "app.task(queue='mail')"))(handle)


@app.task(queue="mail")
def report(batch):
    note(batch if isinstance(batch, list) else list(batch.results()))


@app.task(queue="mail")
def last():
    pass


def drain():
    """Waits for the jobs that are due."""
    last.delay().get(60) if CASE["side"] == "on_celery" else last.options(keep_result="1h").send().result(60)


def ends(job):
    until(job.ready if CASE["side"] == "on_celery" else lambda: job.status().state in ("dead", "gone", "done"))


def main():
    Path("begin").touch()
    exec(CASE["script"], globals())
