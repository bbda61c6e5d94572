# SPDX-License-Identifier: Apache-2.0
"""Each job fails once. Its number arrives when the history has both runs, and no run may vanish or change later."""
import collections
import os
import time
from urllib.parse import quote

import drmq

from common import report, run

name = os.environ["QUEUE"]
app, seen, arrived = drmq.App(queue="tasks", ids_per_task=False), {}, set()


@app.task(name="flaky", queue=name, backoff="100ms")
def flaky(number):
    if drmq.current_job().attempt == 1:
        raise drmq.Retry(f"error of {number}")


def read():
    path = f"/topics/{name}/jobs/history?limit=50"
    yield from (page := app.queue(name)._request("GET", path))["runs"]
    while cursor := page["next_cursor"]:
        yield from (page := app.queue(name)._request("GET", f"{path}&cursor={quote(cursor)}"))["runs"]


def look():
    time.sleep(0.5)
    runs, outcomes = {}, collections.defaultdict(list)
    for one in read():
        if runs.setdefault((one["job"], one["attempt"]), one) is not one:
            report("error: the history repeats", one)
    for key in sorted(seen.keys() | runs.keys()):
        if seen.setdefault(key, one := runs.get(key)) != one:
            report("error: the run", seen.pop(key), "has become", one)
            continue
        outcomes[key[0]].append(one["outcome"])
        if one["outcome"] == "done" and key not in arrived:
            arrived.add(key)
            if len(outcomes[key[0]]) != one["attempt"] or one["task"] != "flaky" or one["duration_ms"] is None:
                report("error: the history has", outcomes[key[0]], "and", one)
            report(one["id"], one["attempt"] - 1)


run(lambda number: flaky.options(id=number, key=str(number)).send(number), look, app.worker(concurrency=2).run)
