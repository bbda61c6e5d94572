# SPDX-License-Identifier: Apache-2.0
"""Each case must leave the same notes on DRMQ and on its peers, unless the guide describes the difference.

A run notes its argument. A side has a script, and can have the `body` of the handler, its decorator `task`, and a
`setup`. ROW stands for the code in the guide's row, with its long times cut to two seconds.
"""
import contextlib
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from waiting import until

HERE = Path(__file__).parent
GUIDE = (HERE / "celery-and-bullmq.md").read_text()
ROWS = dict(re.findall(r"^\|(.*)\| `(.*?)`[^|]*\|$", GUIDE, re.M))
CASES, tested = [], set()


def side(script, **fields):
    return {"script": script, **fields}


def compare(name, expected, code, **sides):
    for peer, case in sides.items():
        case = side(case) if isinstance(case, str) else case
        case = {field: text.replace("ROW", code) for field, text in case.items()} | {"side": f"on_{peer}"}
        CASES.append(pytest.param(case, expected, id=f"on_{peer}-{name}"))


def row(words, expected, **sides):
    [cells] = [cells for cells in ROWS if words in cells]
    assert [peer in sides for peer in ("celery", "bullmq")] == [bool(cell.strip()) for cell in cells.split("|")]
    tested.add(cells)
    compare(words, expected, re.sub('"1h"(?!.*result)|"1min"', '"2s"', ROWS[cells]), **sides)


def difference(words, ours, theirs, drmq, **peers):
    assert words in GUIDE
    compare(words, ours, "", drmq=drmq)
    compare(words, theirs, "", **peers)


def thrice(options):
    """Two sends before the job runs, and two after it has finished."""
    send = f"await add({options});"
    return {"drmq": "ROW; job = ROW; work(); ends(job); ends(ROW); ends(ROW); drain()",
            "bullmq": f"{send} {send} work(); await drain();" + f"{send} await drain();" * 2}


READY = "work(); drain(); Path('begin').touch(); "
ONCE = "if len(notes()) == 1: "
CATCH = "try: noted(9)\nexcept %s: note('caught')"

row("`add`", [42], drmq="ROW; work(); drain()", celery="welcome.delay(42); work(); drain()",
    bullmq="await add(42); work(); await drain()")
row("countdown", [42, True], drmq=READY + "ROW; takes(2, 1)",
    celery=READY + "welcome.apply_async([42], countdown=2); takes(2, 1)",
    bullmq="work(); await add(42, { delay: 2000 }); await takes(2, 1)")
row("`eta`", [42, True], drmq=READY + "tomorrow = later(2); ROW; takes(2, 1)",
    celery=READY + "welcome.apply_async([42], eta=later(2)); takes(2, 1)")
EXPIRE = "; end = later(2); until(lambda: later(0) > end); work(); drain()"
row("expires", [], drmq="ROW" + EXPIRE, celery="welcome.apply_async([42], expires=2)" + EXPIRE)
row("getJob", [42, 43], drmq=side("work(); note(ROW.result(60))", task="app.task(keep_result='1h')"),
    celery="work(); note(app.AsyncResult(welcome.delay(42).id).get(60))",
    bullmq="work(); note(await (await queue.getJob((await add(42)).id)).waitUntilFinished(events))")
row("are kept", [42], **thrice("42, { jobId: 'u42' }"))
row("removeOnComplete", [9, 9, 9], **thrice("9, { jobId: 'u9', removeOnComplete: true }"))
row("only an", [9, 9, 9], **thrice("9, { deduplication: { id: 'u9' } }"))
row("extend", [7], drmq="welcome.options(id='u7', replace=True, delay=1).send(6); job = ROW; work(); ends(job)",
    bullmq="const deduplication = { id: 'u7', ttl: 2000, extend: true, replace: true };"
           "await Promise.all([6, 7].map((n) => add(n, { delay: 2000, deduplication }))); work(); await noted(1)")
row("priority", [42, 1], drmq="welcome.options(priority=1).send(1); ROW; work(); noted(2)",
    celery="welcome.apply_async([1], priority=6); welcome.apply_async([42], priority=3); work(); noted(2)",
    bullmq="await add(1, { priority: 2 }); await add(42, { priority: 1 }); work(); await noted(2)")
row("`get`", [42, 43], drmq="work(); note(ROW)", celery="work(); note(welcome.delay(42).get(60))",
    bullmq="work(); note(await (await add(42)).waitUntilFinished(events))")
row("revoke", [], drmq="welcome.options(id='u42').send(42); ROW; work(); drain()",
    celery=side(READY + "job = welcome.delay(42); job.revoke(); until(lambda: 'REVOKED' == job.state);"
                "app.control.add_consumer('idle', reply=True, limit=1, timeout=60); drain(); drain()",
                task="app.task(queue='idle')"),
    bullmq="await (await add(42)).remove(); work(); await drain()")
row("addBulk", [1, 2], drmq="ROW; work(); drain()",
    celery="celery.group(welcome.s(1), welcome.s(2))(); work(); drain()",
    bullmq="await queue.addBulk([1, 2].map((data) => ({ name: 'welcome', data }))); work(); await drain()")
row("chord", [1, 2, [2, 3]], drmq="ROW; work(); noted(3)",
    celery="celery.chord([welcome.s(1), welcome.s(2)])(report.s()); work(); noted(3)",
    bullmq="const children = [1, 2].map((data) => ({ name: 'welcome', queueName: 'mail', data }));"
           "await new bullmq.FlowProducer({ connection }).add({ name: 'report', queueName: 'mail', children });"
           "work(); await noted(3)")
row("chain", [41, 42], drmq=side("welcome.send(41); work(); noted(2)", body=ONCE + "ROW"),
    celery="celery.chain(welcome.s(41), welcome.s())(); work(); noted(2)")
row("update_state", [1, {"done": 1, "total": 2}],
    drmq=side("job = welcome.send(1); work(); note(until(lambda: job.status().progress))", body="ROW; noted(2)"),
    celery=side("job = welcome.delay(1); work(); note(until(lambda: job.info))",
                body="welcome.update_state(state='PROGRESS', meta={'done': 1, 'total': 2}); noted(2)"),
    bullmq=side("events.on('progress', ({ data }) => note(data)); await add(1); work(); await noted(2)",
                body="await job.updateProgress({ done: 1, total: 2 })"))
row("`retry`", [1, 1, True], drmq=side("welcome.send(1); work(); takes(2, 2)", body=ONCE + "ROW"),
    celery=side("welcome.delay(1); work(); takes(2, 2)", body=ONCE + "welcome.retry(countdown=2)"))
row("moveToDelayed", [1, 1, True],
    drmq=side("welcome.send(1); work(); takes(2, 2)", body=ONCE + "ROW", task="app.task(attempts=1)"),
    bullmq=side("await add(1); work(); await takes(2, 2)", body="if (notes.length > 1) return;"
                "await job.moveToDelayed(Date.now() + 2000, token); throw new bullmq.DelayedError()"))
row("Reject", [1], drmq=side("work(); ends(welcome.send(1))", body="ROW"),
    celery=side("welcome.delay(1); work(); drain(); drain()", body="raise celery.exceptions.Reject(requeue=False)",
                task="app.task(acks_late=True)"),
    bullmq=side("await add(1, { attempts: 4 }); work(); await until(() => queue.getFailedCount())",
                body="throw new bullmq.UnrecoverableError()"))
row("max_retries", [1, 1, 1, 1, True], drmq=side("work(); ends(welcome.send(1)); takes(6, 1)", body="1/0", task="ROW"),
    celery=side("work(); ends(welcome.delay(1)); takes(6, 1)", body="1/0",
                task="app.task(autoretry_for=[Exception], max_retries=3, retry_backoff=True, retry_jitter=False)"),
    bullmq=side("await add(1, { attempts: 4, backoff: { type: 'exponential', delay: 1000 } }); work();"
                "await until(() => queue.getFailedCount()); await takes(6, 1)", body="throw new Error()"))
row("task_routes", [1], drmq=side("welcome.send(1); work('--queues=mail'); noted(1)", task="ROW"),
    celery=side("welcome.delay(1); work('--queues=other'); noted(1)", task="app.task()",
                setup="app.conf.task_routes = {'shop.handle': {'queue': 'other'}}"))
row("`time_limit", [1], drmq=side("work(); ends(welcome.send(1))", body=CATCH % "Exception", task="ROW"),
    celery=side("work(); ends(welcome.delay(1))", body=CATCH % "Exception", task="app.task(time_limit=2)"))
row("soft_time_limit", [1, "caught"],
    drmq=side("work(); ends(welcome.send(1))", body=CATCH % "drmq.SoftTimeout", task="ROW"),
    celery=side("work(); ends(welcome.delay(1))", body=CATCH % "celery.exceptions.SoftTimeLimitExceeded",
                task="app.task(soft_time_limit=2)"))
row("rate_limit", [1] * 31 + [True], drmq=side(READY + "welcome.send_many([1] * 31); takes(2, 31)", setup="ROW"),
    celery=side(READY + "[welcome.delay(1) for _ in range(31)]; takes(2, 31)", task="app.task(rate_limit='10/s')"),
    bullmq="for (let n = 0; n < 31; n++) await add(1); work({ limiter: { max: 10, duration: 1000 } });"
           "await takes(2, 31)")
# These note the hour of the next run in UTC. The processes are nine hours ahead.
NEXT = "; note(int(__import__('re').search(r'[T ](\\d\\d):00', subprocess.getoutput(" \
       "'TZ=UTC drmqctl schedules list --table'))[1]))"
UPSERT = "await queue.upsertJobScheduler('daily', { pattern: '0 3 * * *', %s }, { data: 42 });" \
         "note(new Date((await queue.getJobScheduler('daily')).next).getUTCHours())"
row("beat_schedule", [3], drmq="ROW" + NEXT, bullmq=UPSERT % "tz: 'UTC'",
    celery="import celery.beat; daily = {'task': 'shop.handle', 'schedule': celery.schedules.crontab(0, 3)};"
           "app.conf.beat_schedule = {'daily': daily};"
           "note(later(celery.beat.Scheduler(app).schedule['daily'].is_due().next + 60).hour)")
row("concurrency", [1] * 4,
    drmq=side("welcome.send_many([1] * 4); work(*'ROW'.split()[2:]); noted(4)", body="noted(9)"),
    celery=side("[welcome.delay(1) for _ in range(4)]; work('--concurrency=4'); noted(4)", body="noted(9)"),
    bullmq=side("for (let n = 0; n < 4; n++) await add(1); work({ concurrency: 4 }); await noted(4)",
                body="await noted(9)"))

difference("Every exception is retried", [1, 1], [1], side("welcome.send(1); work(); noted(2)", body=ONCE + "1/0"),
           celery=side("work(); ends(welcome.delay(1))", body="1/0"),
           bullmq=side("await add(1); work(); await until(() => queue.getFailedCount())", body="throw new Error()"))
difference("drops nothing", [1], [1, 2], "[welcome.options(id='a').send(n) for n in (1, 2)]; work(); drain()",
           celery="[welcome.apply_async([n], task_id='a') for n in (1, 2)]; work(); drain()")
difference("frees its id", [1, 2], [1],
           side("work(); [ends(welcome.options(id='a', until_finished=True).send(n)) for n in (1, 2)]",
                body="raise drmq.PermanentFailure()"),
           bullmq=side("work(); for (const n of [1, 2]) await add(n, { jobId: 'a', removeOnComplete: true })"
                       ".then(drain)", body="throw new Error()"))
difference("Priorities are reversed", [3, 0], [0, 3],
           "welcome.send(0); welcome.options(priority=3).send(3); work(); noted(2)",
           celery="welcome.apply_async([3], priority=3); welcome.delay(0); work(); noted(2)",
           bullmq="await add(3, { priority: 3 }); await add(0); work(); await noted(2)")
difference("stops a running job", [1], [1, "asked", "ended"],
           side("job = welcome.send(1); work(); noted(1); job.cancel(); drain()", body=CATCH % "Exception"),
           celery=side("job = welcome.delay(1); work(); noted(1); "
                       "assert app.control.revoke(job.id, reply=True, limit=1, timeout=60);"
                       "note('asked'); noted(3)", body="noted(2); note('ended')"),
           bullmq=side("const job = await add(1); work(); await noted(1);"
                       "await job.remove().catch(() => note('asked')); await noted(3)",
                       body="await noted(2); note('ended')"))
difference("counts from its start time", [1], [], READY + "ends(welcome.options(delay=11, expires=10).send(1))",
           celery="work(); ends(welcome.apply_async([1], countdown=2, expires=1))")
difference("time zone", [3], [18], "welcome.schedule('daily', 42, cron='0 3 * * *')" + NEXT, bullmq=UPSERT % "")


@contextlib.contextmanager
def running(*command, **variables):
    with subprocess.Popen(command, env=os.environ | variables, start_new_session=True) as process:
        try:
            yield process
        finally:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)


def test_each_row_has_a_case_on_drmq():
    assert tested == ROWS.keys() and len(ROWS) == GUIDE.count("\n|") - 3


@pytest.mark.parametrize("case, expected", CASES)
def test_case(case, expected, tmp_path, monkeypatch, request):
    monkeypatch.chdir(tmp_path)
    Path("notes").touch()
    with contextlib.ExitStack() as stack:
        if case["side"] == "on_drmq":
            request.getfixturevalue("drmq_node")
        else:
            stack.enter_context(running("redis-server", "--port", "0", "--unixsocket", "s", "--logfile", "redis.log"))
            until(Path("s").exists)
        python = [sys.executable, "-c", "import shop; shop.main()"]
        command = ["node", HERE / "bull.mjs"] if case["side"] == "on_bullmq" else python
        assert stack.enter_context(running(*command, CASE=json.dumps(case), TZ="Asia/Tokyo")).wait(90) == 0
    assert list(map(json.loads, Path("notes").read_text().splitlines())) == expected
