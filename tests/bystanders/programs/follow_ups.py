# SPDX-License-Identifier: Apache-2.0
"""The jobs of a key run one after another. Each chains its number with that key, every other one with an id."""
import os
import sys

import drmq

from common import run

group, target = sys.argv[1:]
queue = drmq.Queue(os.environ["QUEUE"], group=group)
workers = drmq.Queue(queue.name, group=group, url=os.environ["DRMQ_URL"].split(",")[::-1])
following = drmq.Queue(target, url=os.environ["DRMQ_URL"].split(",")[::-1])


def handle(job: drmq.Job) -> None:
    number = job.data
    job.chain(following, number, key=str(number % 3), id=None if number % 2 else f"n{number}")


run(lambda number: queue.send(number, key=str(number % 3)), lambda: workers.work(handle, concurrency=3))
