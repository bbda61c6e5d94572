# SPDX-License-Identifier: Apache-2.0
"""Writes or opens the fixture "outbox" in the current directory, with the library that is on PYTHONPATH.

    outbox.py make LEVEL    dumps an outbox of each database, and records the jobs that forwarding it stores
    outbox.py check         forwards the dumps with Python and with Node, and compares the jobs
"""
import contextlib
import json
import os
import re
import sqlite3
import subprocess
import sys
from pathlib import Path

from drmq.testing import TemporaryNode
from postgres import Postgres
from waiting import until

PROGRAMS = {
    "shop.py": """
import drmq
app = drmq.App(queue="tasks", outbox="", ids_per_task=False)
echo = app.task(name="echo", queue="shop", keep_result="1h")(lambda value: value)
""",
    "shop.mjs": """
import { App } from "drmq";
import pg from "pg";
export const app = new App({ queue: "tasks", outbox: new pg.Pool() });
""",
    "settings.py": """
SECRET_KEY, USE_TZ, INSTALLED_APPS = "test", True, ["drmq"]
DATABASES = {"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}}
DATABASES["default"]["OPTIONS"] = {"transaction_mode": "IMMEDIATE"}
TASKS = {"default": {"BACKEND": "drmq.django.Backend", "QUEUES": ["shop"], "OPTIONS": {"outbox": True}}}
""",
    "site_tasks.py": """
from django.tasks import task
@task(queue_name="shop")
def echo(value):
    return value
""",
}
PYTHON = [sys.executable, "-m", "drmq", "shop", "--outbox"]
NODE = ["node_modules/.bin/drmq-tasks-node", "shop.mjs", "--outbox"]
DJANGO = ["env", "DJANGO_SETTINGS_MODULE=settings", sys.executable, "-m"]
COUNT = "SELECT count(*) FROM drmq_outbox"


def run(*command):
    return subprocess.check_output(command, text=True, timeout=120)


def forward(command, is_empty):
    """Returns the jobs that the forwarder stores on a new node."""
    with TemporaryNode() as node:
        with subprocess.Popen([*command, "forward"], env=os.environ | {"DRMQ_URL": node.url}) as forwarder:
            try:
                until(is_empty, 120)
            finally:
                forwarder.kill()
        jobs = map(json.loads, run("drmq-recv", "-b", node.brokers, "shop", "-e", "--json").splitlines())
    return sorted([job["value"], job.get("key"), job.get("priority"), job.get("headers")] for job in jobs)


def forward_postgres(postgres, command):
    postgres.psql("DROP SCHEMA public CASCADE; CREATE SCHEMA public;" + Path("postgres.sql").read_text())
    run(*command, "create")
    return forward(command, lambda: postgres.psql(COUNT) == "0\n")


def forward_sqlite():
    Path("db").unlink(missing_ok=True)
    with contextlib.closing(sqlite3.connect("db", timeout=120)) as database:
        database.executescript(Path("sqlite.sql").read_text())
        run(*DJANGO, "django", "migrate")
        command = [*DJANGO, "drmq", "drmq.django:default", "--outbox"]
        return forward(command, lambda: database.execute(COUNT).fetchall() == [(0,)])


def make(postgres, level):
    import psycopg
    from shop import echo

    run(*PYTHON, "create")
    sends = [{}, {"key": "k", "priority": 2}, {"delay": "1ms"}]
    sends += [{"id": "a"}, {"id": "b", "until_finished": True}] * 2
    with psycopg.connect() as connection:
        for n, options in enumerate(sends):
            echo.options(connection=connection, **options).send(["é", n])
        if level >= 12:
            for value in "first", "last":
                echo.options(connection=connection, id="c", replace=True).send(value)
            echo.options(connection=connection).batch([1, 2])
    dump = run(postgres.programs / "pg_dump", "--no-owner", "--no-privileges", "--column-inserts")
    Path("postgres.sql").write_text(re.sub(r"(?m)^(\\\w*restrict|--).*\n", "", dump))

    run(*DJANGO, "django", "migrate")
    run(*DJANGO, "django", "shell", "-c", "from site_tasks import echo; echo.enqueue('é'); echo.enqueue(2)")
    with contextlib.closing(sqlite3.connect("db")) as database:
        Path("sqlite.sql").write_text("\n".join(database.iterdump()))

    expected = {"postgres": forward_postgres(postgres, PYTHON), "sqlite": forward_sqlite()}
    assert len(expected["postgres"]) >= 5 and len(expected["sqlite"]) == 2, expected
    Path("expected").write_text(json.dumps(expected, indent=1))


def check(postgres):
    expected = json.loads(Path("expected").read_text())
    for command in PYTHON, NODE:
        assert (jobs := forward_postgres(postgres, command)) == expected["postgres"], (command, jobs)
    assert (jobs := forward_sqlite()) == expected["sqlite"], jobs


for name, text in PROGRAMS.items():
    Path(name).write_text(text)
sys.path.insert(0, ".")
with Postgres("fsync=off") as server:
    os.environ.update(server.environment)
    if sys.argv[1] == "make":
        make(server, int(sys.argv[2]))
    else:
        check(server)
