# SPDX-License-Identifier: Apache-2.0
"""The Python program of test_variants.py, which describes it."""
import asyncio
import contextvars
import functools
import importlib
import json
import os
import subprocess
import sys

import drmq
from drmq.testing import Capture

IS_ASYNC = os.environ["STYLE"] == "async"
if os.environ["DJANGO"]:
    importlib.import_module("django.conf").settings.configure()
    importlib.import_module("django.db")

app = drmq.App("shop", outbox=os.environ.get("OUTBOX"))
variable = contextvars.ContextVar("tenant", default=None)


def styled(function):
    @functools.wraps(function)
    async def coroutine(*args):
        await asyncio.sleep(0)
        return function(*args)

    return coroutine if IS_ASYNC else function


def enter(job, header):
    if header in job.headers:
        variable.set(job.headers[header])


def around(job):
    enter(job, "around")
    yield


async def around_async(job):
    enter(job, "around")
    yield


app.before_job(styled(lambda job: enter(job, "before")))
app.around_job(around_async if IS_ASYNC else around)
app.after_job(styled(lambda job, error: enter(job, "after")))

tenant = app.task(name="tenant")(styled(lambda: variable.get()))
app.task(name="cleanup", cron="0 3 1 1 *")(styled(lambda: print("ran cleanup")))
app.task(name="report", cron="0 3 1 1 *")(styled(lambda: print("ran report")))


@app.task(name="note")
@styled
def note(dead):
    with open("dead", "a") as file:
        file.write(json.dumps({"own_id": dead.own_id, "args": dead.args, "headers": drmq.current_job().headers}) + "\n")


@app.task(name="fail", attempts=1, on_dead=note)
@styled
def fail(argument):
    raise ValueError("no paper")


shell = styled(lambda script: subprocess.call(["sh", "-c", script]))
app.task(name="shell")(shell)
app.task(name="limited", attempts=1, timeout="1s")(shell)


def call(target, method, *args, **kwargs):
    """Uses the method in the way that a program of this style would."""
    if not IS_ASYNC:
        return getattr(target, method)(*args, **kwargs)
    function = getattr(target, f"{method}_async", None) or functools.partial(drmq.call_async, getattr(target, method))
    return asyncio.run(function(*args, **kwargs))


def error_of(target, method):
    try:
        return call(target, method)
    except drmq.Error as error:
        return type(error).__name__


def capture():
    def states():
        return [call((fail if job is jobs[3] else tenant).job(job.id), "status").state for job in jobs]

    with Capture() as recording:
        jobs = [call(tenant.options(**one), "send") for one in ({"keep_result": "1h"}, {"delay": "1h"}, {"id": "own"})]
        jobs.append(call(fail, "send", "argument"))
        print(json.dumps([
            states(),
            [call(job, "cancel") for job in (tenant.job(jobs[1].id), jobs[1], tenant.job("own"))],
            states(),
            [job.task for job in call(recording, "run", retry=True)],
            states(),
            [call(jobs[0], "cancel"), error_of(jobs[1], "result"), error_of(tenant.job("unknown"), "status")],
        ]))


def show():
    print([(one, vars(one)) for one in (app, tenant, drmq.Queue("shop"))])
    app.ping()


if __name__ == "__main__":
    {"capture": capture, "show": show}[sys.argv[1]]()
