# SPDX-License-Identifier: Apache-2.0
"""Short jobs reach a child with --concurrency in lists. The workers of these cases load this file as their app."""

import os
from collections import Counter
from typing import Any

import drmq
from drmq._child import Parent
from support import WAIT, lines, note, until

app = drmq.App("tasks")
WORKER = "-m", "drmq", __name__, "--processes=1", "--concurrency=2"


@app.on_process_start
def watch_reports() -> None:
    def send(self: Parent, *message: Any) -> None:
        if message[0] == "done" and len(message[1]) > 2:
            note("lists", len(message[1]))
        real(self, *message)

    real = Parent.send
    Parent.send = send  # type: ignore[method-assign]


@app.task(backoff="1ms")
def step(what: int | str) -> None:
    note("ran", what)
    if what == "block":
        until(lambda: os.path.exists("go"))
    elif what == "exit" and lines("ran").count("exit") == 1:
        os._exit(1)
    assert what == "exit" or drmq.current_job().attempt == 1


def has_finished() -> bool:
    counts = app.queue("tasks").counts()
    return counts.ready == counts.running == counts.retrying == 0


def test_jobs_behind_slow_ones_go_to_another_worker_and_run_once(start: Any) -> None:
    jobs: list[int | str] = [*range(2000), "block", "block", *range(2000, 3000)]
    step.send_many(jobs)
    first = start(*WORKER)
    until(lambda: lines("ran").count("block") == 2)
    assert lines("lists")
    start(*WORKER)
    until(lambda: len(lines("ran")) >= len(jobs))
    note("go", "")
    until(has_finished)
    first.terminate()
    assert first.wait(WAIT) == 0 and Counter(lines("ran")) == Counter(map(str, jobs))


def test_a_crash_repeats_only_the_jobs_that_were_running(start: Any) -> None:
    step.send_many([*range(2000), "exit", *range(2000, 3000)])
    start(*WORKER)
    until(lambda: len(set(lines("ran"))) == 3001 and has_finished())
    assert lines("ran").count("exit") == 2 and len(lines("ran")) <= 3003
