# SPDX-License-Identifier: Apache-2.0
"""Each kind of worker names its jobs in the history and in its log."""
import json
import re
import time
import urllib.request
from datetime import datetime
from pathlib import Path

import drmq

from test_workers import LIBRARIES, TASKS, WAIT, case
from waiting import let_time_pass, until


def history(w, count):
    """Waits for that many runs, and returns them by job."""
    def read():
        return w.queue._request("GET", f"{w.queue._path}/jobs/history?limit=1000")["runs"]

    until(lambda: len(read()) >= count)
    assert len(runs := read()) == count
    return {run["job"]: run for run in runs}


@case(LIBRARIES)
def test_each_run_has_its_own_task_and_times(w, log):
    """The slow job is fetched together with quick ones, which are reported while it runs."""
    w.warm_up()
    begin, quick = time.time() * 1000, [drmq.NewJob({"task": "quick"})] * 3
    slow = drmq.NewJob({"args": [], "task": "stubborn"}, headers={"script": WAIT})
    sent = w.queue.send_many([*quick, slow, *quick])
    until(lambda: Path("pids").exists() and sent[2].status().state not in ("ready", "running"))
    middle = time.time() * 1000
    let_time_pass(0.2, "the job's duration")
    Path("go").touch()
    failing = w.send("false", "blocking", id="invoice-4711")
    runs, end = history(w, 112), time.time() * 1000
    for job, task in zip([*sent, failing], [*["quick"] * 3, "stubborn", *["quick"] * 3, "blocking"]):
        run = runs[job.id]
        assert run["task"] == task or (run["task"] is None and w.name not in TASKS)
        assert begin - 50 < run["started_at"] < end and 0 <= run["duration_ms"] < end - begin and run["due_at"]
    assert runs[sent[2].id]["duration_ms"] < middle - begin and runs[sent[3].id]["duration_ms"] >= 200
    names = "blocking, " * (w.name in TASKS) + 'id "invoice-4711"'
    assert f"Job {failing.id} of queue {w.queue.name} ({names}) failed in attempt 1" in log()
    assert "succeeded after" not in log() and "history lacks" not in log()


@case(TASKS)
def test_the_log_is_in_utc_and_has_durations_also_after_a_crash(w, log):
    begin = time.time()
    w.start(MORE="--log-jobs", TZ="EAST-9")
    w.still_works()
    w.send("false")
    history(w, 2)
    crashing = w.send(f"{WAIT}; kill -9 $PPID", "stubborn", id='a"b')
    until(Path("pids").exists)
    let_time_pass(1, "the job's duration")
    Path("go").touch()
    run = history(w, 3)[crashing.id]
    assert (run["task"], run["outcome"]) == ("stubborn", "dead") and run["duration_ms"] > 0
    for text in r"Job 0:0 .* succeeded after [\d.]+ s", r'\(stubborn, id "a\\"b"\) failed after [\d.]+ s':
        until(lambda: re.search(text, log()))
    for line in re.findall(r".*drmq-tasks(?:-node:|\[)", log()):
        assert begin - 1 < datetime.strptime(line[:24], "%Y-%m-%d %H:%M:%S.%f%z").timestamp() < time.time()


@case(["python", "node"])
def test_a_run_names_its_parent_or_its_batch(w):
    app = drmq.App("tasks", url=w.node.url)
    batch = app.task(name="chaining", queue=w.queue.name)(lambda item: None).batch([1])
    w.start()
    runs = history(w, 2).values()
    assert {(run["origin"], run["outcome"]) for run in runs} == {
        (f"batch:{batch.id}", "done"), (f"job:{w.queue.name}/0:0", "done")}


@case(["python", "node"])
def test_odd_tasks_are_reported_too(w, log):
    names = ['é"\\', "a\0\ud800\nb", "😀" * 5000, "", 7]
    w.queue.send_many([drmq.NewJob({"task": name, "args": "invalid"}) for name in names] + [drmq.NewJob(None)])
    w.start()
    tasks = [run["task"] for _, run in sorted(history(w, 6).items())]
    assert tasks[0] == names[0] and tasks[1][0] == "a" and set(tasks[2]) == {"😀"} and tasks[3:] == [None] * 3
    assert "history lacks" not in log()


@case(["python", "node"])
def test_an_acknowledgement_that_is_too_large_with_its_runs_is_sent_without(w, log, serve):
    def limit(request, body):
        if json.loads(body).get("runs"):
            return 413, b'{"detail": "Too large"}'
        headers = {name: value for name, value in request.headers.items() if name.startswith("Drmq")}
        with urllib.request.urlopen(urllib.request.Request(w.node.url + request.path, body, headers)) as response:
            return response.status, response.read()

    w.start(DRMQ_URL=f"http://{serve(limit)}")
    for _ in range(3):
        w.still_works()
    assert log().count("The history lacks") == 1


@case(["python", "node", "python_plain", "node_plain"])
def test_a_worker_refuses_a_gateway_that_has_no_history(w, log, serve):
    def respond(request, body):
        is_known = "runs" not in json.loads(body)
        return (200, b'{"messages": []}') if is_known else (400, b'{"detail": "Unknown field \\"runs\\"."}')

    w.start(DRMQ_URL=f"http://{serve(respond)}")
    assert w.status() != 0
    assert "needs DRMQ 0.10.0 or later" in log()
