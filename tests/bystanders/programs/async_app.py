# SPDX-License-Identifier: Apache-2.0
"""A coroutine sends each number. Its async task leaves a file, which a schedule in code reports."""
import asyncio
import os
from pathlib import Path

import drmq

from common import report, run

QUEUE = os.environ["QUEUE"]
app = drmq.App(queue="tasks", name=QUEUE.replace(".", "-"))


@app.task(name="note", queue=QUEUE)
async def note(number):
    job = drmq.current_job()
    Path(f"noted {number} {job.attempt} {job.id}").touch()


@app.task(name="collect", queue=QUEUE, every="1s", no_overlap=True)
async def collect():
    for file in Path().glob("noted *"):
        report(*file.name.split()[1:3])
        file.unlink()


if __name__ == "__main__":
    run(lambda number: asyncio.run(note.send_async(number)))
