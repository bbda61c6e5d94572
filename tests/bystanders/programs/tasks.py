# SPDX-License-Identifier: Apache-2.0
"""Sends a batch of two tasks for each number. Its callback chains a task that reports the number."""
import asyncio
import os
from datetime import datetime, timezone

import drmq

from common import report, run

app = drmq.App(queue="tasks")
expiry = {"expires": "1h"} if hasattr(drmq, "JobExpired") else {}  # the previous release has none


@app.task(queue=os.environ["QUEUE"], **expiry)
async def part(name):
    report(name, drmq.current_job().attempt)
    await asyncio.sleep(0.7)  # the work
    return name


@app.task(queue=os.environ["QUEUE"])
def done(batch, number):
    if (results := list(batch.results())) != [f"{number}.a", f"{number}.b"]:
        report("error", number, "has the results", results)
    report(f"{number}.done", drmq.current_job().attempt)
    chained.chain(number)
    if expiry:
        expired.options(expires=datetime(2020, 1, 1, tzinfo=timezone.utc)).chain(number)


@app.task(queue=os.environ["QUEUE"])
def expired(number):
    report("error", number, "ran after its expiry")


@app.task(queue=os.environ["QUEUE"])
def chained(number):
    report(number, drmq.current_job().attempt)


if __name__ == "__main__":
    run(lambda number: part.batch([f"{number}.a", f"{number}.b"], then=done.bind(number)))
