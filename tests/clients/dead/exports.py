# SPDX-License-Identifier: Apache-2.0
"""Tasks that fail in the way that their argument names. exports.mjs has the same ones."""
import json
import os
import signal
from pathlib import Path

import drmq

app = drmq.App("tasks")


def note(callback, dead):
    row = vars(dead) | {"callback": callback, "tenant": drmq.current_job().headers.get("tenant")}
    with open("calls", "a") as file:
        file.write(json.dumps(row, default=lambda value: f"bytes {value.hex()}") + "\n")
    if dead.args[:1] == ["twice"]:
        raise drmq.PermanentFailure("The callback fails too")


@app.task(name="mark", queue=os.environ.get("MARK_QUEUE", "jobs"))
def mark(dead: drmq.DeadJob):
    note("mark", dead)


@app.on_dead
@app.task(name="fallback", queue="jobs")
def fallback(dead):
    note("fallback", dead)


def fail(how, *_):
    if how == "crash":
        os._exit(9)
    if how == "hang":
        Path("running").touch()
        while True:
            signal.pause()
    if how != "recover" or drmq.current_job().attempt == 1:
        raise (drmq.PermanentFailure if how == "reject" else ValueError)("no paper")


export = app.task(name="export", queue="jobs", attempts=2, backoff="1ms", on_dead=mark)(fail)
app.task(name="limited", queue="jobs", attempts=1, timeout="100ms", on_dead=mark)(fail)
app.task(name="other", queue="jobs", attempts=1)(fail)
