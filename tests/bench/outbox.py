# SPDX-License-Identifier: Apache-2.0
"""The rate of empty jobs, and the delay from the start of a commit to the start of its job. Run it with outbox.sh.

Each side has two worker processes, and all data is synced to the disk of /tmp. The rate includes the insertion, in one
transaction, and ends when every job has been acknowledged. DRMQ gets five times as many jobs, so that the turns take
similar times. Each turn has new workers, which first warm up with half as many jobs.

Every sync of the database and the node then takes 2 ms longer, for the figures that are compared with their targets.
"""
import contextlib
import json
import os
import random
import select
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import django.db.transaction
import procrastinate
import psycopg
from django.conf import settings
from drmq.testing import TemporaryNode
from outbox_load import measure_load, show
from postgres import Postgres
from machine import use_pages
from results import record_turn, record_version
from waiting import let_time_pass

PROGRAMS = Path(__file__).parent / "clients"
TURNS, JOBS = [*map(int, sys.argv[1:]), *(5, 2000)[len(sys.argv) - 1:]]
SAMPLES = min(100, JOBS // 10)


def measure(commands, transaction, insert, table, has_backlog, jobs, report, samples=SAMPLES, pause=0):
    def delay_of(flags):
        with transaction() as execute:
            insert(flags)
            if len(flags) > 1:  # autovacuum would come too late for a good query plan
                execute(f"ANALYZE {table}")
            commit = time.monotonic()
        if not select.select([report], [], [], 120)[0]:
            raise TimeoutError(f"No job of {commands[0]} has started")
        return float(report.readline().split()[0]) - commit

    def rate_of(count):
        begin = time.monotonic()
        delay_of([False] * (count - 1) + [True])
        while has_backlog():
            if time.monotonic() > begin + 120:
                raise TimeoutError(f"The jobs of {commands[0]} do not finish")
            time.sleep(0.005)
        return count / (time.monotonic() - begin)

    workers = [subprocess.Popen([sys.executable, *command], cwd=PROGRAMS, stderr=subprocess.DEVNULL)
               for command in commands]
    try:
        rate_of(100)
        let_time_pass(1, "the other worker starts too")
        rate_of(jobs // 2)
        use_pages(256)
        delays = []
        for _ in range(samples):
            let_time_pass(0.015 + random.uniform(0, pause), "the workers become idle")
            delays.append(delay_of([True]))
        use_pages(256)
        return rate_of(jobs), 1000 * statistics.median(delays)
    finally:
        for worker in workers:
            worker.terminate()
        for worker in workers:
            worker.wait()


def main(stack):
    directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    directory.chmod(0o755)
    subprocess.run(["cc", "-shared", "-fPIC", "-O2", "-D_GNU_SOURCE", "-o", directory / "slow.so",
                    PROGRAMS.parents[1] / "preload/slow-sync.c"], check=True)
    os.environ.update(LD_PRELOAD=f"{directory}/slow.so", SLOW_SYNC=f"{directory}/ms")
    postgres = stack.enter_context(Postgres())
    os.mkfifo(fifo := f"{directory}/report")
    report = stack.enter_context(open(os.open(fifo, os.O_RDWR)))
    node = stack.enter_context(TemporaryNode("--set=log.segment_size=64M"))
    os.environ.update(postgres.environment, DRMQ_URL=node.url, REPORT=fifo)
    sys.path.insert(0, str(PROGRAMS))
    import outbox_drmq

    subprocess.run([sys.executable, "-m", "drmq", "outbox_drmq", "--outbox", "create"], cwd=PROGRAMS, check=True)
    peer = stack.enter_context(procrastinate.App(connector=procrastinate.SyncPsycopgConnector()).open())
    peer.schema_manager.apply_schema()
    connection = stack.enter_context(psycopg.connect())
    theirs = peer.configure_task("job", connection=connection)

    settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres"}})
    django.setup()

    @contextlib.contextmanager
    def in_django():
        with django.db.transaction.atomic():
            yield django.db.connection.cursor().execute

    @contextlib.contextmanager
    def in_psycopg():
        yield connection.execute
        connection.commit()

    def has_rows(table):
        found = connection.execute(f"SELECT FROM {table} LIMIT 1").rowcount > 0
        connection.commit()
        return found

    def has_lag():
        group = outbox_drmq.app.queue(outbox_drmq.job.queue).group
        with urllib.request.urlopen(f"{node.url}/consumer-groups/{group}") as response:
            return json.load(response)["lag"] > 0

    sides = {
        "DRMQ": ([["-m", "drmq", "outbox_drmq", "--processes", "2"]], in_django,
                 outbox_drmq.job.options(connection=django.db.connection).send_many, "drmq_outbox",
                 lambda: has_rows("drmq_outbox") or has_lag(), 5 * JOBS),
        "Procrastinate": ([["outbox_peer.py"]] * 2, in_psycopg,
                          lambda flags: theirs.batch_defer(*({"reports": flag} for flag in flags)),
                          "procrastinate_jobs", lambda: has_rows("procrastinate_jobs"), JOBS),
    }
    record_version("Procrastinate", procrastinate.__version__)
    record_version("PostgreSQL", postgres.psql("SHOW server_version").split()[0])
    for turn in range(TURNS):
        for side, arguments in sorted(sides.items(), reverse=turn % 2 == 1):
            postgres.psql("VACUUM")
            rate, delay = measure(*arguments, report)
            record_turn("outbox-rate", side, round(rate))
            record_turn("outbox-delay", side, round(delay, 2))
            print(f"{side:14} {rate:8.0f} jobs/s {delay:7.2f} ms", flush=True)
    if os.environ.get("ONLY_TURNS"):
        return

    (directory / "ms").write_text("2")
    ours, peers = (measure(*arguments[:-1], 10, report)[1] for arguments in sides.values())
    show("From a commit in Django to the job's start, against Procrastinate", ours / peers, "1.3", f"{ours:.1f} ms")
    commands, _, _, *rest, _ = sides["DRMQ"]
    unseen = outbox_drmq.job.options(connection=connection).send_many
    delay = measure(commands, in_psycopg, unseen, *rest, 10, report, max(1, SAMPLES // 2), 0.1)[1]
    show("Milliseconds from a commit that no library sees to the job's start", delay, "100", "median")
    measure_load(postgres, node, min(1, JOBS / 2000))


with contextlib.ExitStack() as cleanups:
    main(cleanups)
