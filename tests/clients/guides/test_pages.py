# SPDX-License-Identifier: Apache-2.0
"""Follows each page that the index lists under "Learn jobs", in each of its languages, with a real node and worker.

- A block of code begins with a comment that names its file. Blocks with the same name are joined.
- Files named tasks, settings or apps are only imported. Tests go to their runner, and others run as scripts.
- A block without a name must be an excerpt of a file that another test runs.
- `sh` blocks run, and `sql` blocks run in SQLite. Indented commands do not run.
- A `text` block is the output of the previous block, or of the worker if the sentence before it has "worker prints".
"""

import contextlib
import os
import re
import sqlite3
import subprocess
from pathlib import Path

import pytest
from waiting import until

DOCS = Path(os.environ["DOCS"])
INDEX = (DOCS / "README.md").read_text().split("## Learn jobs")[1].split("\n## ")[0]
PAGES = {name: (DOCS / f"jobs/{name}.md").read_text() for name in re.findall(r"\(jobs/([\w-]+)\.md\)", INDEX)}
CASES = [(name, language) for name in PAGES for language in ("python", "js") if f"```{language}\n" in PAGES[name]]
TESTED_ELSEWHERE = [DOCS / "outbox.md", *DOCS.glob("examples/fastapi-exports/*.py")]
SECONDS = 60


def file_of(code):
    match = re.match(r"(?:#|//) ([\w/.]+\.(?:py|mjs))", code)
    return match and Path(match[1])


def run(*command):
    done = subprocess.run(command, stdout=subprocess.PIPE, text=True, timeout=SECONDS)
    assert done.returncode == 0, done.stdout
    return done.stdout


@contextlib.contextmanager
def running(command):
    with open("worker.out", "w") as output:
        worker = subprocess.Popen([*command, "--processes", "1", "--stop-timeout", "1s"], stdout=output)
    try:
        yield worker
    finally:
        worker.terminate()
        worker.wait(SECONDS)


def wait_for_worker(text):
    printed = Path("worker.out").read_text
    until(lambda: text in printed(), SECONDS, lambda: f"the worker printed {printed()!r} instead of {text!r}")


@pytest.mark.parametrize("page, language", CASES)
def test_page(page, language, drmq_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONUNBUFFERED", "1")
    monkeypatch.setenv("DRMQ_BROKERS", drmq_node.brokers)
    command = ["drmq-tasks", "tasks"] if language == "python" else ["drmq-tasks-node", "tasks.mjs"]
    if page == "django":
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "settings")
        command = ["drmq-tasks", "drmq.django"]

    blocks = re.findall(r"(?ms)(.*?)^```(\w+)\n(.*?)^```\n", PAGES[page].rpartition("```\n")[0] + "```\n")
    for code in (code for _, kind, code in blocks if kind == language):
        if file := file_of(code):
            file.parent.mkdir(exist_ok=True)
            with file.open("a") as stream:
                stream.write(code)
        else:
            for part in code.strip().split("\n\n"):
                assert any(part in other.read_text() for other in TESTED_ELSEWHERE), f"No test runs {part}"

    worker = output = None
    with contextlib.ExitStack() as stack:
        database = stack.enter_context(contextlib.closing(sqlite3.connect(":memory:", isolation_level=None)))
        for prose, kind, code in blocks:
            if kind == "sh":
                for name in re.findall(r"schedules run (\S+)", code):  # a worker declares it in the background
                    until(lambda name=name: name in run("drmqctl", "schedules", "list"))
                output = run("sh", "-ec", code)
            elif kind == "sql":
                output = "".join(f"{row[0]}\n" for statement in code.split(";") for row in database.execute(statement))
            elif kind == "text" and "worker prints" in prose:
                worker = worker or stack.enter_context(running(command))
                wait_for_worker(code)
            elif kind == "text":
                assert output == code
            elif kind == language and (file := file_of(code)) and file.stem not in ("tasks", "settings", "apps"):
                if "test" in file.name:
                    run(*(["python", "-m", "pytest"] if language == "python" else ["node", "--test"]), file)
                else:
                    worker = worker or stack.enter_context(running(command))
                    output = run("python" if language == "python" else "node", file)
