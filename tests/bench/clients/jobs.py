# SPDX-License-Identifier: Apache-2.0
"""The Python side of the rows celery-*. $SIDE is drmq or celery, $ADDRESS is its server, and $QUEUE names the queue.

    jobs.py work                        becomes a worker; that of DRMQ has two child processes
    jobs.py drain COUNT USEC PID...     prints how many jobs per second the workers PID... finish
    jobs.py large COUNT                 prints how many jobs with 100 KB of arguments are sent and finished per second
    jobs.py start COUNT                 prints the median time from a send to the start of its job, in milliseconds
    jobs.py result COUNT                likewise from the end of a job of 50 ms until its caller has the result
"""

import json
import os
import signal
import statistics
import sys
import time
import urllib.error
import urllib.request

ADDRESS, QUEUE = os.environ["ADDRESS"], os.environ["QUEUE"]
ROWS = [{"id": i, "name": f"name {i}", "price": i * 1.5, "tags": ["a", "b"]} for i in range(1700)]


def job(order: int | str | list[dict]) -> None:
    """Uses that many microseconds of CPU time, or writes the time to that FIFO. It ignores a list."""
    if isinstance(order, str):
        now = time.monotonic()
        with open(order, "w", encoding="ascii") as fifo:
            print(now, file=fifo)
    elif isinstance(order, int) and order:
        end = time.thread_time() + order / 1e6
        while time.thread_time() < end:
            pass


def sleeper(seconds: float) -> float:
    time.sleep(seconds)
    return time.monotonic()


if os.environ["SIDE"] == "drmq":
    import drmq

    app = drmq.App(queue="tasks", url=f"http://{ADDRESS}", group=QUEUE)
    task = app.task(name="job", queue=QUEUE)(job)
    awaited = app.task(name="sleeper", queue=QUEUE, keep_result="1h")(sleeper)
    WORKER = ["drmq", "jobs:app", "--processes=2"]

    def send(order: int | str | list[dict], count: int = 1) -> None:
        task.send_many([order] * count)

    def call(seconds: float) -> float:
        return awaited.send(seconds).result()

    def has_backlog() -> bool:
        try:
            with urllib.request.urlopen(f"http://{ADDRESS}/consumer-groups/{QUEUE}") as response:
                group = json.load(response)
        except urllib.error.HTTPError as error:
            if error.code != 404:
                raise
            return True  # The worker has not created its group yet.
        return bool(group["lag"] or not group["partitions"])
else:
    import celery
    import redis

    app = celery.Celery(broker=f"redis://{ADDRESS}", backend=f"redis://{ADDRESS}" if "result" in QUEUE else None)
    app.conf.update(
        task_default_queue=QUEUE, task_acks_late=True, task_ignore_result=True, worker_prefetch_multiplier=128,
        worker_disable_rate_limits=True,
    )
    task = app.task(name="job")(job)
    awaited = app.task(name="sleeper", ignore_result=False)(sleeper)
    WORKER = "celery -A jobs:app worker -l error -P solo --without-mingle --without-gossip --without-heartbeat".split()
    server = redis.Redis.from_url(f"redis://{ADDRESS}")

    def send(order: int | str | list[dict], count: int = 1) -> None:
        for _ in range(count):
            task.delay(order)

    def call(seconds: float) -> float:
        return float(awaited.delay(seconds).get())

    def has_backlog() -> bool:
        return bool(server.llen(QUEUE) or server.hlen("unacked"))


def await_acknowledgements() -> None:
    while has_backlog():
        time.sleep(0.02)


def drain(count: int, usec: int, *pids: int) -> float:
    send(0)
    await_acknowledgements()
    for pid in pids:
        os.kill(pid, signal.SIGSTOP)
    send(usec)  # This ends the request that a worker has left waiting, so that it gets no head start.
    send(usec, count - 1)
    begin = time.monotonic()
    for pid in pids:
        os.kill(pid, signal.SIGCONT)
    await_acknowledgements()
    return count / (time.monotonic() - begin)


def large(count: int) -> float:
    """The workers run meanwhile. A quarter as many jobs go first, to warm up this process."""
    for n in count // 4, count:
        begin = time.monotonic()
        for _ in range(n):
            send(ROWS)
        await_acknowledgements()
    return count / (time.monotonic() - begin)


def start(count: int) -> float:
    """As many jobs go first without a pause, to warm up this process."""
    times = []
    with open(os.open("starts", os.O_RDWR), encoding="ascii") as fifo:
        for i in range(2 * count):
            time.sleep(0 if i < count else 0.01)
            begin = time.monotonic()
            send("starts")
            times.append(float(fifo.readline()) - begin)
    return 1000 * statistics.median(times[count:])


def result(count: int) -> float:
    """Ten times as many empty jobs go first, to warm up this process."""
    for _ in range(10 * count):
        call(0)
    return 1000 * statistics.median(-call(0.05) + time.monotonic() for _ in range(count))


if __name__ == "__main__":
    if sys.argv[1] == "work":
        os.execv(sys.executable, [sys.executable, "-m", *WORKER])
    print(f"{globals()[sys.argv[1]](*map(int, sys.argv[2:])):.3f}")
