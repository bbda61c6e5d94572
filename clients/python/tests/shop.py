# SPDX-License-Identifier: Apache-2.0
"""An application whose tasks misbehave. They tell the tests what they do through files in the current directory."""

import ctypes
import logging.config
import multiprocessing
import os
import subprocess
import sys
import time
from concurrent.futures import ProcessPoolExecutor

import drmq
from support import lines, note, until

if "drmq._child" in sys.modules:
    logging.config.dictConfig({"version": 1})  # this disables all loggers that exist

app = drmq.App("tasks")
numbers = drmq.Queue("numbers", url="http://127.0.0.1:1")
ballast: list[bytes] = []


@app.task(keep_result="1h", attempts=2, backoff="10ms")
def act(how: str) -> int:
    """Returns the attempt."""
    note("ran", how)
    note("pids", os.getpid())
    if how == "segfault":
        ctypes.string_at(0)
    elif how == "exit":
        os._exit(0)
    elif how == "sys.exit":
        sys.exit(3)
    elif how == "raise":
        raise ValueError("bad input")
    elif how == "gil":
        ctypes.PyDLL(None).sleep(5)
    elif how == "grow":
        ballast.append(b"x" * (150 << 20))
    elif how == "wait":
        until(lambda: lines("go"), 300)
    return drmq.current_job().attempt


@app.task(queue="mail", keep_result="1h")
async def mail(user: int) -> str:
    return f"sent to {user}"


@app.task(queue="once", timeout="1s", attempts=1)
def hang() -> None:
    note("pids", subprocess.Popen(["sleep", "100"]).pid)
    time.sleep(100)


@app.task(queue="once", keep_result="1h", attempts=1)
def once(how: str) -> int:
    return act(how)


@app.task(queue="once", keep_result="1h", attempts=1)
def in_pools(method: str) -> list[int]:
    if (pid := os.fork()) == 0:
        return []  # this must not acknowledge the job, or run the next one
    os.waitpid(pid, 0)
    with ProcessPoolExecutor(1, multiprocessing.get_context(method)) as executor:
        first = executor.submit(square, 2).result()
    with multiprocessing.get_context(method).Pool(1) as pool:  # leaving it sends SIGTERM
        return [first, pool.apply(square, [3])]


@app.task(keep_result="1h")
def report() -> None:
    for done in range(5001):
        drmq.current_job().progress(done, 10_000, "halfway")
    until(lambda: lines("go"))


@app.task(backoff="10ms")
def square(n: int) -> int:
    if n % 100 == 50 and drmq.current_job().attempt == 1:
        os.kill(os.getpid(), 9)
    return n * n


@app.task(queue="sums")
def add_up(batch: drmq.Batch[int], label: str) -> None:
    note("sums", f"{label} {sum(batch.results())}")


@app.task(backoff="10ms")
def fan_out(count: int) -> None:
    square.chain_batch(range(count), then=add_up.bind("squares"))
    add_note.chain(f"attempt {drmq.current_job().attempt}")
    if drmq.current_job().attempt == 1:
        os.kill(os.getpid(), 9)


@app.task(queue="notes")
def add_note(text: str) -> None:
    note("notes", text)
