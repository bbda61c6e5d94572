# SPDX-License-Identifier: Apache-2.0
"""Each number is a task that fails twice. Its on_dead callback reports the number."""
import logging
import os

import drmq

from common import report, run

app = drmq.App(queue="tasks")
logging.getLogger("drmq").addFilter(lambda record: "as intended" not in record.getMessage())


@app.task(queue=os.environ["QUEUE"])
def failed(dead):
    if dead.attempts < 2:
        report("error", *dead.args, "had an attempt left")
    report(*dead.args, drmq.current_job().attempt)


@app.task(queue=os.environ["QUEUE"], attempts=2, backoff="1ms", on_dead=failed)
def doomed(number):
    raise drmq.Retry("It fails as intended")


if __name__ == "__main__":
    run(doomed.send)
