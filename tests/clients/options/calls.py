# SPDX-License-Identifier: Apache-2.0
"""Makes the call that each line of its input describes, and prints what the caller learns. calls.mjs does the same."""
import asyncio
import contextlib
import json
import logging
import sys
from datetime import datetime, timezone

import drmq
from drmq.testing import Capture


def call(name, queue, options, is_captured):
    for option in "start_at", "expires":
        if isinstance(options.get(option), int):
            options[option] = datetime.fromtimestamp(options[option] / 1000, timezone.utc)
    url = options.pop("url", None)
    app, own = drmq.App("tasks"), drmq.App("tasks", url=url, ids_per_task=False)
    plain, other = drmq.Queue(queue, url=url), app.task(name="other", queue="others")(lambda n: None)
    task = own.task(name="task", queue=queue)(lambda n=0, m=0: None).options(**options)

    def in_job(function):
        parent = app.task(name="parent", queue=f"parent-{queue}", attempts=1, keep_result="1h")(function)
        if is_captured:
            return parent()
        with app.worker(parent.queue):
            parent.send().result(60)

    {
        "queue.send": lambda: plain.send(1, **options),
        "queue.send_many": lambda: plain.send_many([drmq.NewJob(1, **options)]),
        "queue.schedule": lambda: plain.schedule(queue, 1, every="100d", **options),
        "job.chain": lambda: in_job(lambda: drmq.current_job().chain(plain, 1, **options)),
        "send": lambda: task.send(1),
        "send_async": lambda: asyncio.run(task.send_async(1)),
        "send_many": lambda: task.send_many([1]),
        "bind": lambda: task.bind(1).send(1),
        "schedule": lambda: task.schedule(queue, 1, every="100d"),
        "chain": lambda: in_job(lambda: task.chain(1)),
        "batch": lambda: task.batch([1]),
        "chain_batch": lambda: in_job(lambda: task.chain_batch([1])),
        "then": lambda: other.batch([], then=task.bind(1)),
        "on_failure": lambda: other.options(expires="1ms").batch([1], on_failure=task),
    }[name]()


class Notes(logging.Handler):
    def emit(self, record):
        reply["warnings"].append(record.getMessage())


logging.getLogger("drmq").addHandler(Notes(logging.WARNING))
for line in sys.stdin:
    request, reply = json.loads(line), {"warnings": []}
    try:
        with Capture() if request[3] else contextlib.nullcontext() as capture:
            call(*request)
        reply["captured"] = capture and [job.options for job in capture.jobs if job.queue == request[1]]
    except Exception as error:
        reply["error"] = str(error)
    print(json.dumps(reply), flush=True)
