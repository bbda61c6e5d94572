# SPDX-License-Identifier: Apache-2.0
"""library.py DIRECTORY: runs the Python library in that directory, with one line of JSON for each operation."""
import contextlib
import importlib
import json
import logging
import sys
from types import SimpleNamespace as Request
from typing import Any

sys.path.insert(0, sys.argv[1])
drmq: Any = importlib.import_module("drmq")
logging.disable()

worker = contextlib.ExitStack()
deliveries: list[tuple[str, str | None, int, str, int]] = []
batches: dict[tuple[str, str], Any] = {}


def queue_of(r: Request, name: str | None = None) -> Any:
    return drmq.Queue(name or r.queue, timeout=r.seconds, **r.login)


def task_of(r: Request, queue: str, function: Any = lambda *_: None) -> Any:
    return drmq.App(queue="tasks", timeout=r.seconds, **r.login).task(name="job", queue=queue, backoff="1h")(function)


def send(r: Request) -> object:
    sent = queue_of(r).send(**r.job)
    return sent.id, sent.duplicate


def send_many(r: Request) -> object:
    return [(sent.id, sent.duplicate) for sent in queue_of(r).send_many(drmq.NewJob(**job) for job in r.jobs)]


def batch(r: Request) -> object:
    callback = task_of(r, r.target)
    sent = task_of(r, r.queue).batch(r.names, then=callback.bind(r.then), on_failure=callback.bind(r.on_failure))
    batches[r.queue, sent.id] = sent
    return sent.id


def batch_status(r: Request) -> object:
    sent = batches[r.queue, r.id].refresh()
    return sent.state, sent.succeeded


def cancel_batch(r: Request) -> object:
    return batches[r.queue, r.id].cancel()


def work(r: Request) -> None:
    def handle(*_: object) -> object:
        job = drmq.current_job()
        name = job.data["args"][-1]
        deliveries.append((name, job.key, job.attempt, "", job.snoozes))
        if r.chain_to:
            job.chain(queue_of(r, r.chain_to), {"task": "job", "args": [f"{name}+"]}, key=job.key)
        if r.outcome == "snooze":
            raise drmq.Snooze("1h")
        if r.outcome in ("fail", "reject"):
            raise (drmq.PermanentFailure if r.outcome == "reject" else ValueError)(f"error of {name}")
        return object() if r.outcome == "opaque" else f"result of {name}"

    deliveries.clear()
    app = task_of(r, r.queue, handle).app
    app.queue(r.queue, concurrency=r.concurrency)
    queue = drmq.Queue(r.queue, concurrency=r.concurrency, **r.login)
    worker.enter_context(app.worker(lease="1h") if r.as_task else queue.worker(handle, lease="1h"))


def on_dead(r: Request) -> None:
    app = drmq.App(queue="tasks", timeout=r.seconds, **r.login)
    callback = app.task(name="callback", queue=r.target)(lambda dead: None)
    app.task(name="job", queue=r.queue, on_dead=callback)(lambda: None)
    worker.enter_context(app.worker(r.queue, lease="1h"))


def seen(r: Request) -> object:
    return deliveries.copy()


def stop(r: Request) -> None:
    worker.close()


def show(r: Request) -> object:
    return vars(queue_of(r).job(r.id).info())


def result(r: Request) -> object:
    try:
        return "done", queue_of(r).job(r.id).result(timeout=0)
    except drmq.ResultTimeout:
        return "pending", None
    except drmq.JobFailed as error:
        return "dead", str(error)
    except drmq.JobNotFound:
        raise
    except drmq.NoResult:
        return "none", None


def cancel(r: Request) -> object:
    return queue_of(r).job(r.id).cancel()


for line in sys.stdin:
    request = Request(**json.loads(line))
    try:
        reply = {"value": globals()[request.operation](request)}
    except Exception as error:
        status = 404 if isinstance(error, drmq.JobNotFound) else getattr(error, "status", None)
        reply = {"error": repr(error), "status": status}
    print(json.dumps(reply, default=str), flush=True)
