# SPDX-License-Identifier: Apache-2.0
"""Handlers that run the shell script in a job's header, as in jobs.mjs. As a program, it is a plain worker."""
import asyncio
import contextlib
import itertools
import json
import multiprocessing
import os
import signal
import subprocess
import threading
import time

import drmq

app = drmq.App("tasks")
queue = os.environ["QUEUE"]
limits = {"attempts": int(os.environ["ATTEMPTS"]), "backoff": "1ms"}
queue_limits = json.loads(os.environ.get("QUEUE_LIMITS", "{}"))
app.queue(queue, **queue_limits)
numbers = itertools.count()


def command():
    return ["sh", "-c", drmq.current_job().headers["script"]]


def stubborn():
    subprocess.run(command(), check=True)


async def polite():
    """Stops on request, but leaves its program running."""
    job = drmq.current_job()
    try:
        if await (await asyncio.create_subprocess_exec(*command())).wait():
            raise RuntimeError("The script has failed")
    except asyncio.CancelledError:
        open("noticed", "w").close()
        raise
    assert drmq.current_job() is job


async def blocking():
    stubborn()


def printing():
    print("x" * 100_000, flush=True)


def failing():
    """Has no program."""
    with open("pids", "a") as file:
        print(os.getpid(), file=file)
    while not os.path.exists("go"):
        time.sleep(0.05)
    raise ValueError("its own error")


def forking():
    (child := multiprocessing.get_context("fork").Process(target=time.sleep, args=[300])).start()
    child.terminate()
    child.join()
    assert child.exitcode == -signal.SIGTERM


def snoozing():
    if (job := drmq.current_job()).snoozes < 2:
        job.chain(app.queue(queue), "must not be sent")
        raise drmq.Snooze("1h" if job.snoozes else 0)


def forwarding():
    drmq.current_job().chain(drmq.Queue(f"{queue}-next"), next(numbers), key="k")


def chaining(*_):
    if "drmq-batch" in (job := drmq.current_job()).headers:
        job.chain(app.queue(queue), {"task": job.task})
    else:
        assert not job.headers


def quick():
    """A worker fetches many of these ahead."""


def work(name):
    drmq.Queue(name, **queue_limits).work(
        lambda job: app.tasks[job.data["task"]](), lease=os.environ["LEASE"], timeout=os.environ.get("LIMIT"),
        stop_timeout=os.environ["STOP"], **limits)


for function in stubborn, polite, blocking, printing, failing, forking, snoozing, forwarding, chaining, quick:
    app.task(name=function.__name__, queue=queue, **limits)(function)
    app.task(name=f"limited-{function.__name__}", queue=queue, timeout="2s", **limits)(function)
app.task(name="soft", queue=queue, soft_timeout="2s", **limits)(polite)
app.task(name="soft-blocking", queue=queue, soft_timeout="2s", **limits)(stubborn)

if __name__ == "__main__":
    if "SECOND" in os.environ:
        threading.Thread(target=work, args=[os.environ["SECOND"]], daemon=True).start()
    with contextlib.ExitStack() as helpers:
        for name in os.environ.get("HELPERS", "").split():
            helpers.enter_context(drmq.Queue(name).worker(lambda job: stubborn()))
        work(queue)
