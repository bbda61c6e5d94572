# SPDX-License-Identifier: Apache-2.0
"""tasks.py drmq|celery N PROCESSES: runs N empty jobs in child processes, and prints the rate per second.

All jobs are sent first. The time runs from the first job to the last, without the worker's start and stop.
"""

import os
import subprocess
import sys
import time

import drmq
from drmq.testing import TemporaryNode

app = drmq.App()


@app.task
def empty(n: int) -> None:
    pass


@app.task(keep_result="1h")
def clock() -> float:
    return time.monotonic()


def run_drmq(count: int, processes: int) -> float:
    with TemporaryNode("--set=log.segment_size=64M") as node:
        os.environ["DRMQ_URL"] = node.url
        first = clock.send()
        empty.send_many(range(count))
        last = clock.send()
        with subprocess.Popen([sys.executable, "-m", "drmq", "tasks", f"--processes={processes}"]) as worker:
            try:
                last.result(300)  # this includes its acknowledgement
                return time.monotonic() - first.result()
            finally:
                worker.terminate()


if __name__ == "__main__":
    count, processes = map(int, sys.argv[2:])
    if sys.argv[1] == "drmq":
        seconds = run_drmq(count, processes)
    else:
        from rate import run_celery

        seconds = run_celery("prefork", count, processes)[1]
    print(round(count / seconds))
