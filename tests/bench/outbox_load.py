# SPDX-License-Identifier: Apache-2.0
"""What the outbox costs its database. outbox.py calls this. The forwarders run in threads."""
import contextlib
import logging
import os
import re
import subprocess
import threading
import time
from pathlib import Path

import drmq
import psycopg
from drmq._outbox.forwarder import Forwarder
from waiting import let_time_pass, until

INSERT = "INSERT INTO {} (queue, data) VALUES ('load', '{{}}')"


def show(title, value, target, detail):
    print(f"{title:66} {value:7.2f}  (target {target}; {detail})", flush=True)


def cpu_seconds(postgres):
    """Of all its processes, also those that have ended."""
    pid = postgres.process.pid
    children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    total = sum(map(int, Path(f"/proc/{pid}/stat").read_text().split()[15:17])) / os.sysconf("SC_CLK_TCK")
    for one in pid, *children:
        with contextlib.suppress(OSError):
            total += int(Path(f"/proc/{one}/schedstat").read_text().split()[0]) / 1e9
    return total


@contextlib.contextmanager
def forwarders(count, **options):
    app, stop = drmq.App(queue="tasks", outbox="", **options), threading.Event()
    threads = [threading.Thread(target=Forwarder(app._outbox, app.queue).run, args=(stop,)) for _ in range(count)]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        stop.set()
        for thread in threads:
            thread.join()


def measure_load(postgres, node, scale):
    def commits(table):
        command = [postgres.programs / "pgbench", "-n", "-f-", "-c32", f"-T{max(1, round(2 * scale))}"]
        text = subprocess.check_output(command, input=INSERT.format(table), text=True)
        return float(re.search(r"^tps = ([\d.]+)", text, re.M)[1])

    def load(action=lambda: let_time_pass(8 * scale, "the load is measured")):
        """Returns the CPU time, and the percentage of a core."""
        let_time_pass(3 * scale, "the forwarders start")
        cpu, begin = cpu_seconds(postgres), time.monotonic()
        action()
        cpu = cpu_seconds(postgres) - cpu
        return cpu, 100 * cpu / (time.monotonic() - begin)

    def healthy_rows():
        for _ in range(round(250 * scale)):
            sql(INSERT.format("drmq_outbox"))
            let_time_pass(0.015, "the rows arrive one by one")
        until(lambda: not sql("SELECT FROM drmq_outbox WHERE queue = 'load' AND due_ms IS NOT NULL LIMIT 1").rowcount)

    def tool(*words):
        return subprocess.check_output(["drmqctl", "-b", node.brokers, *words], text=True).strip()

    logging.disable()
    with psycopg.connect(autocommit=True) as connection:
        sql = connection.execute
        sql("CREATE TABLE plain (LIKE drmq_outbox INCLUDING ALL EXCLUDING INDEXES, PRIMARY KEY (seq))")
        plain, outbox = map(sum, zip(*[(commits("plain"), commits("drmq_outbox")) for _ in range(2)]))
        show("Commits with a row in the outbox, against a plain table", outbox / plain, "0.9", f"{outbox / 2:.0f}/s")
        sql("TRUNCATE drmq_outbox, plain")

        idle = []
        for count in 1, 50:
            with forwarders(count):
                idle.append(load()[1])
        show("Idle load with 50 forwarders, against one", idle[1] / idle[0], "2", f"{idle[1]:.2f}% of a core")

        with psycopg.connect() as backup, forwarders(1):
            backup.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
            rows = round(200_000 * scale)
            sql(f"INSERT INTO drmq_outbox (queue, data) SELECT 'sent', n FROM generate_series(1, {rows}) n")
            [(last,)] = sql("SELECT lastval()")
            until(lambda: not sql(f"SELECT FROM drmq_outbox WHERE seq = {last}").rowcount, 300)
            share = load(lambda: let_time_pass(30 * scale, "the load is measured, with that of the reports"))[1]
        show("Percent of a core for an empty outbox while a snapshot is open", share, "3", f"after {rows} rows")
        sql("TRUNCATE drmq_outbox")

        tool("topics", "create", "load", "denied", "--partitions", "1")
        tool("users", "add", "app", "--no-password")
        tool("acl", "allow", "app", "write", "--topic", "load")
        token, cpu = tool("tokens", "create", "app"), []
        for blocked in 0, round(300_000 * scale):
            sql(f"INSERT INTO drmq_outbox (queue, data) SELECT 'denied', n FROM generate_series(1, {blocked}) n")
            sql("VACUUM ANALYZE drmq_outbox")
            with forwarders(1, token=token):
                cpu.append(load(healthy_rows)[0])
        show(f"CPU time for healthy rows beside {blocked} blocked ones, against none", cpu[1] / cpu[0], "2",
             f"{1000 * cpu[1] / round(250 * scale):.2f} ms for each")

        node.kill()
        with forwarders(50):
            show("Percent of a core with 50 forwarders during an outage", load()[1], "2", f"{blocked} rows wait")
