# SPDX-License-Identifier: Apache-2.0
"""The options of tasks, sends and workers in the Python and Node libraries. They need `make deps-clients`.

An option is a dict, which the programs in apps/ get in $CASE:

    task, send   options of the task, and of each send, with Python's names; "#" stands for the job's number
    handler      a handler other than the empty one
    argument     an argument other than the job's number
    feature      something else that the app has, such as a hook
    worker       the worker's options
"""
import contextlib
import functools
import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from lab import PLAIN, TOP, Lab, family, wait_for

type Option = dict[str, Any]

APPS, BUILT = Path(__file__).resolve().parent / "apps", TOP / "build/clients"
PYTHON, LANGUAGES = BUILT / "venv/bin/python", ("python", "node")
CONCURRENT = "--concurrency=10"

SENDS: dict[str, Option] = {
    "id": {"send": {"id": "#"}},
    "until-finished": {"send": {"id": "#", "until_finished": True}},
    "replace": {"send": {"id": "#", "replace": True}},
    "key": {"send": {"key": "#"}},
    "delay": {"send": {"delay": "1ms"}},
    "priority": {"send": {"priority": 2}},
    "expires": {"send": {"expires": "1h"}},
    "headers": {"send": {"headers": {"tenant": "anna"}}},
    "before-send": {"feature": "before_send"},
}
TASKS: dict[str, Option] = {
    "unused-one-attempt": {"feature": "unused_one_attempt"},
    "soft-timeout": {"task": {"soft_timeout": "1min"}},
    "no-timeout": {"task": {"timeout": None}},
    "keep-result": {"task": {"keep_result": "1h"}},
    "async": {"handler": "async"},
    "progress": {"handler": "progress"},
    "chain": {"handler": "chain"},
    "batch": {"feature": "batch"},
    **{name.replace("_", "-"): {"feature": name}
       for name in ("on_dead", "before_job", "after_job", "around_job", "rate")},
    **{name: SENDS[name] for name in ("delay", "priority", "expires", "headers")},
}
WORKERS: dict[str, Option] = {
    **{option[2:].partition("=")[0]: {"worker": option} for option in (
        CONCURRENT, "--max-memory=10G", "--max-jobs=100000", "--lease=2s", "--log-jobs")},
    "concurrency-async": {"worker": CONCURRENT, "handler": "async"},
    "concurrency-result": {"worker": CONCURRENT, "task": {"keep_result": "1h"}},
}
# With these, each job needs requests of its own, so their plain case is a worker that fetches no jobs ahead.
SINGLY: dict[str, Option] = {
    "one-attempt": {"task": {"attempts": 1}, "worker": ""},
    "queue-concurrency": {"feature": "queue_concurrency", "worker": ""},
}
MODELS: dict[str, Option] = {name: {"handler": name, "argument": name} for name in ("dataclass", "pydantic")}
DJANGO: dict[str, Option] = {"concurrency": {"worker": CONCURRENT}, "async": {"handler": "async"}}


class App:
    def __init__(self, lab: Lab, language: str, option: Option) -> None:
        self.lab, self.queue = lab, lab.name()
        self.env = {"CASE": json.dumps(option), "QUEUE": self.queue, "PYTHONPATH": f"{TOP / 'clients/python'}:{APPS}",
                    "PYTHONPYCACHEPREFIX": str(BUILT / "survey-cache")}
        if language == "node":
            if not (modules := lab.directory / "node_modules").exists():
                modules.mkdir()
                (modules / "drmq").symlink_to(BUILT / "node")
                (lab.directory / "package.json").write_text("{}")  # or "drmq" would be the package of the whole tree
                shutil.copy(APPS / "tasks.mjs", lab.directory)
            self.sender = ["node", "tasks.mjs", "send"]
            self.worker = ["node", BUILT / "node/dist/command.js", "tasks.mjs"]
        else:
            self.sender, self.worker = [PYTHON, "-c", "import tasks; tasks.main()"], [PYTHON, "-m", "drmq", "tasks:app"]
        self.worker += ["--processes=2", *option.get("worker", "").split()]

    @contextlib.contextmanager
    def sending(self) -> Iterator[Callable[[str, int], None]]:
        """Yields a function that has the sender carry out one of its verbs for a number of jobs."""
        def order(verb: str, count: int) -> None:
            print(verb, count, file=sender.stdin, flush=True)
            if not sender.stdout.readline():
                raise RuntimeError("The sender has ended")

        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        with self.lab.running(*self.sender, env=self.env, text=True, **pipes) as sender:
            yield order

    @contextlib.contextmanager
    def working(self) -> Iterator[subprocess.Popen]:
        log = self.lab.directory / f"{self.queue}.log"
        with log.open("w") as file, self.lab.running(*self.worker, env=self.env, stdout=file, stderr=file) as worker:
            self.process = worker
            try:
                self.wait(lambda: log.read_text().count("The child is ready") == 2)
                yield self.process
            except RuntimeError:
                sys.stderr.write(log.read_text()[-2000:])
                raise
            finally:
                self.process.send_signal(signal.SIGCONT)

    def wait(self, condition: Callable[[], bool]) -> None:
        wait_for(lambda: self.process.poll() is not None or condition(), "the worker")
        if self.process.poll() is not None:
            raise RuntimeError("The worker has ended")

    def is_idle(self) -> bool:
        with contextlib.suppress(RuntimeError):  # the group does not exist yet
            group = self.lab.call("GET", f"/consumer-groups/{self.queue}")
            return bool(group["partitions"]) and group["lag"] == 0
        return False


def drain(language: str, lab: Lab, option: Option, n: int) -> None:
    """Sends jobs in bulk while a worker is stopped, and then lets it run them."""
    app = App(lab, language, option)
    with app.sending() as order, app.working() as worker:
        order("many", n // 4)
        app.wait(app.is_idle)
        worker.send_signal(signal.SIGSTOP)
        with lab.measure():
            order("many", n)
            worker.send_signal(signal.SIGCONT)
            app.wait(app.is_idle)


def send(language: str, lab: Lab, option: Option, n: int) -> None:
    """Makes all single sends at once."""
    with App(lab, language, option).sending() as order:
        order("each", n // 4)
        with lab.measure():
            order("each", n)


def wait(language: str, lab: Lab, option: Option, n: int) -> None:
    """The jobs are sent at once, and each caller may wait for its own."""
    app = App(lab, language, option | {"task": {"keep_result": "1h"}})
    with app.sending() as order, app.working():
        order(option["verb"], n // 4)
        app.wait(app.is_idle)
        with lab.measure():
            order(option["verb"], n)
            app.wait(app.is_idle)


def add(name: str, case: Callable[..., None], size: int, plain: Option, options: dict[str, Option]) -> None:
    rows = {PLAIN: plain} | {row: plain | option for row, option in options.items()}
    family(name, size, rows)(functools.partial(case, name.partition("-")[0]))


for library in LANGUAGES:
    add(f"{library}-task", drain, 8000, {}, TASKS)
    add(f"{library}-worker", drain, 8000, {}, WORKERS)
    add(f"{library}-singly", drain, 300, {"worker": "--prefetch=0"}, SINGLY)
    add(f"{library}-send", send, 5000, {}, SENDS)
    add(f"{library}-failure", drain, 1000, {"handler": "fail", "task": {"backoff": "1ms"}},
        {"own-text": {"handler": "fail_with_own_text"}, "snooze": {"handler": "snooze"}})
    add(f"{library}-result", wait, 1000, {"verb": "each"}, {"waiters": {"verb": "wait"}})
    # In the plain case, the application itself converts the rows to JSON and back, and sends a string of that size.
    add(f"{library}-argument", drain, 100, {"handler": "parse", "argument": "text"},
        {name: {"handler": "empty", "argument": name} for name in ("rows", "dates")})
add("python-model", drain, 1000, {"argument": "order"}, MODELS)
add("python-framework", drain, 4000, {}, {"django": {"django": True, "feature": "app_task"}})
add("python-django", drain, 1000, {"django": True}, DJANGO)
add("python-django-send", send, 500, {"django": True}, {"app-task": {"feature": "app_task"}})
