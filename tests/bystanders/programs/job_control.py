# SPDX-License-Identifier: Apache-2.0
"""job_control.py FUNCTION GROUP: a sender and a worker that replace, snooze, limit or take turns."""
import collections
import fcntl
import os
import sys
import threading
import time

import drmq

from common import report, run

BACKLOG = 1000

function, group = sys.argv[1:]
queue = drmq.Queue(os.environ["QUEUE"], group=group)
locks = collections.defaultdict(threading.Lock)


def serve(send, handle, concurrency=4, limits={}):
    workers = drmq.Queue(queue.name, group=group, url=os.environ["DRMQ_URL"].split(",")[::-1], **limits)
    run(send, lambda: workers.work(handle, concurrency=concurrency, attempts=20))


def work_alone(lock, number):
    if not locks[lock].acquire(blocking=False):
        return report("error", number, "ran beside another job")
    time.sleep(0.2)  # the work
    locks[lock].release()


def replace():
    """A job replaces a waiting one. While it runs, it sends its own next run twice. Each has another key."""
    def put(number, stage, **options):
        queue.send([number, stage], id=f"n{number}", replace=True, key=f"{stage}{number}", **options)

    def send(number):
        put(number, "replaced", delay="1h")
        put(number, "first")

    def handle(job):
        number, stage = job.data
        if stage == "replaced":
            return report("error", number, "ran although it was replaced")
        report(number if stage == "last" else f"{number}.first", job.attempt)
        if stage == "first":
            put(number, "replaced")
            put(number, "last", delay="1h", max_wait="10ms")
        work_alone(number, number)

    serve(send, handle)


def next_run():
    """A job is requested again while it runs. That request must survive the next run that the job chains."""
    def put(send, number, stage, **options):
        send([number, stage], id=f"n{number}", replace=True, **options)

    def handle(job):
        number, stage = job.data
        if stage == "chained":
            return report("error", number, "ran although a later request had come")
        report(number if stage == "requested" else f"{number}.first", job.attempt)
        if stage == "first":
            put(queue.send, number, "requested", delay="200ms")
            put(lambda data, **options: job.chain(queue, data, **options), number, "chained")

    serve(lambda number: put(queue.send, number, "first"), handle)


def snooze():
    """A job whose count of snoozes was lost would report a part again."""
    def handle(job):
        report(f"{job.data}.{job.snoozes}" if job.snoozes < 2 else job.data, job.attempt)
        if job.snoozes < 2:
            raise drmq.Snooze("200ms")

    serve(lambda number: queue.send(number, key=str(number)), handle)


def limit():
    def handle(job):
        report(job.data, job.attempt)
        work_alone("queue", job.data)

    serve(lambda number: queue.send(number, key=str(number)), handle, limits={"rate": "20/s", "concurrency": 1})


def take_turns():
    """Each number is behind a backlog that takes longer than any wait of the test. Opening the gate speeds it up."""
    def handle(job):
        if job.key == "a":
            is_over.wait(0.5)  # the work
        else:
            report(job.data, job.attempt)

    def await_gate():
        with open("gate") as gate:
            fcntl.flock(gate, fcntl.LOCK_SH)
        is_over.set()

    is_over = threading.Event()
    threading.Thread(target=await_gate, daemon=True).start()
    queue.send_many([drmq.NewJob(None, key="a")] * BACKLOG)
    serve(lambda number: queue.send(number, key=str(number)), handle, concurrency=1)


globals()[function]()
