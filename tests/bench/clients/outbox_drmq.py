# SPDX-License-Identifier: Apache-2.0
import os
import time

import drmq

app = drmq.App(queue="tasks", outbox="")


@app.task
def job(reports):
    if reports:
        with open(os.environ["REPORT"], "w") as report:
            print(time.monotonic(), os.getpid(), file=report)
