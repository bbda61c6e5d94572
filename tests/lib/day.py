#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Generates a realistic day of jobs on a node of its own, whose clock starts a day ago and ends at the present.

The day has 100 tasks with long names on eight partitions, Django's ids, a few slow runs, and three kinds of errors that
contain addresses and UUIDs. The programs come from the PATH.
"""

import argparse
import contextlib
import http.client
import itertools
import json
import os
import random
import re
import struct
import subprocess
import sys
import tempfile
import time
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

TOPIC, GROUP, PARTITIONS = "tasks", "workers", 8
APPS = "orders billing accounts catalog shipping search reports newsletter support inventory".split()
ACTIONS = ("send_confirmation_email refresh_cached_totals synchronize_with_partner render_pdf_document "
           "rebuild_search_index notify_subscribed_webhooks expire_stale_records import_uploaded_spreadsheet "
           "recalculate_recommendations export_monthly_statement").split()
# The busiest task is the first, and the task of rank n runs 1/n as often.
TASKS = [f"storefront.applications.{app}.background_tasks.{action}" for app in APPS for action in ACTIONS]
WEIGHTS = list(itertools.accumulate(1 / rank for rank in range(1, len(TASKS) + 1)))
# The minutes before the present at which jobs run. The day is a little short, so that nothing expires during a test.
MINUTES = [*range(1410, 60, -15), *range(60, -1, -1)]
SLOW_MINUTES = 1200, 840, 600
REQUEST_JOBS = 1000


class Run(NamedTuple):
    task: str
    id: str
    duration_us: int
    error: str | None = None


def new_error(rng: random.Random) -> str:
    """Returns one of three tracebacks, with a message that is different each time."""
    file, line, function, message = rng.choice([
        ("partners/client.py", 88, "request",
         f"requests.exceptions.HTTPError: 503 Server Error for /orders/{uuid.UUID(int=rng.getrandbits(128))}"),
        ("mail/backend.py", 41, "deliver",
         f"smtplib.SMTPRecipientsRefused: {''.join(rng.choices('abcdefghiklmnoprstu', k=8))}@example.com is unknown"),
        ("cache/pool.py", 203, "connect",
         f"ConnectionError: <Socket object at 0x7f{rng.getrandbits(40):010x}> to 192.0.2.{rng.randrange(256)}:6379"),
    ])
    return f'Traceback (most recent call last):\n  File "/srv/storefront/{file}", line {line}, in {function}\n{message}'


def new_run(rng: random.Random, failing: float = 0) -> Run:
    rank, = rng.choices(range(len(TASKS)), cum_weights=WEIGHTS)
    duration_us = int(rng.lognormvariate(10 + rank % 7 / 2, 0.6))
    error = new_error(rng) if rng.random() < failing else None
    return Run(TASKS[rank], f"default-{rng.getrandbits(128):032x}", duration_us, error)


def generate(n_runs: int, failing: float = 0.002) -> Iterator[tuple[int, list[Run]]]:
    """Yields each of MINUTES with its runs. At SLOW_MINUTES, the first one is a slow run of the busiest task."""
    rng, n_done = random.Random(1), 0
    for minute in MINUTES:
        n = n_runs * (1425 - minute) // 1425 - n_done
        n_done += n
        runs = [new_run(rng, failing) for _ in range(n)]
        if runs and minute in SLOW_MINUTES:
            runs[0] = Run(TASKS[0], runs[0].id, rng.randrange(60, 300) * 10**6)
        yield minute, runs


class Node(contextlib.ExitStack):
    """A node and its gateway. `environment` points the tools at them."""

    def __init__(self, settings: Sequence[str] = ()) -> None:
        super().__init__()
        self.directory = here = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.environment = os.environ | {"DRMQ_BROKERS": f"unix:{here}/socket", "XDG_RUNTIME_DIR": str(here)}
        try:
            self._clock = self.enter_context((here / "clock").open("wb"))
            self.move_clock(-86400)
            subprocess.run(["cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", here / "clock.so",
                            Path(__file__).parents[1] / "preload/moved-clock.c"], check=True)
            self.pid, _ = self._start("drmqd", "--data-dir", f"{here}/data", "--listen", f"unix:{here}/socket",
                                      *(f"--set={setting}" for setting in settings))
            _, self._address = self._start("drmq-gateway")
            self.environment["DRMQ_URL"] = f"http://{self._address}"
        except BaseException:
            self.close()
            raise

    def _start(self, *command: str) -> tuple[int, str]:
        log = self.directory / f"{command[0]}.log"
        moved = {"LD_PRELOAD": f"{self.directory}/clock.so", "MOVED_CLOCK": self._clock.name,
                 "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", "") + ":verify_asan_link_order=0"}
        with log.open("w") as output:
            process = self.enter_context(subprocess.Popen([*command, "--listen", "127.0.0.1:0"], stdout=output,
                                                          stderr=output, env=self.environment | moved))
        self.callback(process.kill)
        deadline = time.monotonic() + 120
        while not (match := re.search(r"Listening on \S*(127\.0\.0\.1:\d+)", log.read_text())):
            if process.poll() is not None or time.monotonic() > deadline:
                raise RuntimeError(f"{command[0]} did not start: {log.read_text()}")
            time.sleep(0.05)
        return process.pid, match[1]

    def move_clock(self, seconds: int) -> None:
        """Sets the clock to this many seconds after the present."""
        self._seconds = seconds
        os.pwrite(self._clock.fileno(), struct.pack("q", seconds), 0)

    def drmqctl(self, *arguments: str) -> str:
        return subprocess.check_output(["drmqctl", *arguments], env=self.environment, text=True)

    def request(self, path: str, body: object = None) -> Any:
        with contextlib.closing(http.client.HTTPConnection(self._address, timeout=120)) as connection:
            connection.request("GET" if body is None else "POST", path, None if body is None else json.dumps(body),
                               {"Content-Type": "application/json"})
            response = connection.getresponse()
            if response.status >= 300:
                raise RuntimeError(f"{path}: {response.read().decode()}")
            return json.load(response)

    def work(self, runs: Sequence[Run], topic: str = TOPIC) -> None:
        """Sends the jobs, and reports their runs as a worker would. Those that fail become dead letters."""
        queue = f"/consumer-groups/{GROUP}/topics/{topic}"
        for start in range(0, len(runs), REQUEST_JOBS):
            left = {f'{{"task":"{run.task}","args":[{i}],"kwargs":{{}}}}': run
                    for i, run in enumerate(runs[start:start + REQUEST_JOBS])}
            self.request(f"/topics/{topic}/produce", [{"value": job, "dedup_id": run.id} for job, run in left.items()])
            while left:
                worker = {"consumer_id": f"worker-{len(left) % 4}.example.com:4711", "lease_ms": 3_600_000}
                reply = self.request(f"{queue}/receive", worker | {"max_messages": len(left), "wait_ms": 20000})
                if not reply["messages"]:
                    raise RuntimeError(f"{len(left)} jobs were not delivered")
                now_ms, done = int((time.time() + self._seconds) * 1000), {}
                for message in reply["messages"]:
                    run = left.pop(message["value"])
                    started_ms = now_ms - run.duration_us // 1000
                    report = [run.task, started_ms - run.duration_us % 500, started_ms, run.duration_us]
                    if run.error:
                        self.request(f"{queue}/nack", {"leases": [message["lease"]], "runs": [report],
                                                       "reject": True, "reason": run.error})
                    else:
                        done[message["lease"]] = report
                if done:
                    self.request(f"{queue}/ack", {"leases": list(done), "runs": list(done.values())})

    def live_day(self, n_runs: int, failing: float = 0.002) -> Iterator[tuple[int, list[Run]]]:
        """Works through generate(), and yields what has been done."""
        self.drmqctl("topics", "create", TOPIC, "--partitions", str(PARTITIONS), "--cleanup", "acked")
        for minute, runs in generate(n_runs, failing):
            self.move_clock(-60 * minute)
            self.work(runs)
            yield minute, runs


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=1_000_000)
    parser.add_argument("--failing", type=float, default=0.002, help="the fraction of jobs that become dead letters")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the node")
    parser.add_argument("command", nargs="+", help="runs after the day, with DRMQ_BROKERS and DRMQ_URL")
    options = parser.parse_args()
    with Node(options.set) as node:
        for _ in node.live_day(options.runs, options.failing):
            pass
        return subprocess.call(options.command, env=node.environment)


if __name__ == "__main__":
    sys.exit(main())
