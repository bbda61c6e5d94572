# SPDX-License-Identifier: Apache-2.0
"""rate.py drmq|prefork|solo N CONCURRENCY: sends N empty jobs, runs them, and prints both rates per second.

The last two are Celery's pools. Its time runs from the first job to the last, without the worker's start and stop.
"""

import functools
import itertools
import multiprocessing
import os
import sys
import time

import celery
from drmq.testing import TemporaryNode


def run_drmq(count: int, concurrency: int) -> tuple[float, float]:
    with TemporaryNode("--set=log.segment_size=64M") as node:
        queue, done = node.queue("jobs"), itertools.count(1)
        worker = queue.worker(lambda job: next(done) == count and worker.stop(), concurrency=concurrency)
        begin = time.monotonic()
        queue.send_many([{}] * count)
        middle = time.monotonic()
        worker.run()
        return middle - begin, time.monotonic() - middle


def run_celery(pool: str, count: int, concurrency: int) -> tuple[float, float]:
    app = celery.Celery(broker=f"redis://127.0.0.1:{os.environ['REDIS_PORT']}")
    app.conf.update(task_acks_late=True, task_ignore_result=True, worker_prefetch_multiplier=0)
    context = multiprocessing.get_context("fork")
    done, times = context.Value("i"), context.SimpleQueue()

    @app.task(name="job")
    def job() -> None:
        with done.get_lock():
            done.value += 1
            if done.value in (1, count):
                times.put(time.monotonic())

    begin = time.monotonic()
    for _ in range(count):
        job.delay()
    sending = time.monotonic() - begin
    options = f"-q worker -l error -P {pool} -c {concurrency} --without-mingle --without-gossip"
    worker = context.Process(target=app.worker_main, args=(options.split(),))
    worker.start()
    first, last = times.get(), times.get()
    worker.terminate()
    worker.join()
    return sending, last - first


if __name__ == "__main__":
    run = run_drmq if sys.argv[1] == "drmq" else functools.partial(run_celery, sys.argv[1])
    print(*(round(int(sys.argv[2]) / seconds) for seconds in run(int(sys.argv[2]), int(sys.argv[3]))))
