# SPDX-License-Identifier: Apache-2.0
"""The cases of the outbox. Each names the setups that it runs in: a library's forwarder, and a database.

outbox.bash sets $NODE_APP to the compiled echo.mts.
"""
import asyncio
import concurrent.futures
import contextlib
import contextvars
import functools
import http.client
import http.server
import json
import os
import random
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import time
from datetime import datetime, timedelta, timezone
from pathlib import Path

import asyncpg
import drmq
import psycopg
import pytest
import sqlalchemy.orm
import waiting
from drmq.testing import TemporaryNode
from echo import app, count, echo
from postgres import PgBouncer

ROOT = Path(__file__).parents[3]
RELEASED, GOLDEN = ((ROOT / f"tests/golden/outbox/v{n}.sql").read_text() for n in (1, 2))
NODE_APP = os.environ["NODE_APP"]
COMMANDS = {
    "python": [sys.executable, "-m", "drmq", "echo"],
    "node": [f"{Path(NODE_APP).parent}/node_modules/.bin/drmq-tasks-node", NODE_APP],
}
WAIT = 120


def connect():
    return psycopg.connect(port=5432, autocommit=True, client_encoding="UTF8", prepare_threshold=None)


connector = contextvars.ContextVar("connector", default=connect)


def until(*arguments):
    """The queries of one wait share a connection, because PostgreSQL starts a process for each."""
    with contextlib.ExitStack() as stack:
        with connector.set(functools.cache(lambda: contextlib.nullcontext(stack.enter_context(connect())))):
            return waiting.until(*arguments)


def on(*databases):
    setups = [f"{name}_{database}" for database in databases for name in COMMANDS]
    return pytest.mark.parametrize("place", [setup for setup in setups if setup != "node_sqlite"])


direct, pooled, anywhere = on("postgres"), on("postgres", "pgbouncer"), on("postgres", "pgbouncer", "sqlite")


@pytest.fixture
def place():
    return "python_postgres"


@pytest.fixture
def command(place):
    return [*COMMANDS["python"][:-1], "drmq.django:sqlite"] if "sqlite" in place else COMMANDS[place.split("_")[0]]


@pytest.fixture
def node(request, monkeypatch):
    with TemporaryNode(*getattr(request, "param", ())) as node:
        for name, value in ("DRMQ_URL", node.url), ("DRMQ_TEST_URL", node.url), ("DRMQ_BROKERS", node.brokers):
            monkeypatch.setenv(name, value)
        yield node


small_window = pytest.mark.parametrize("node", [["--set=limits.dedup_ids=10"]], indirect=True, ids=[""])


@pytest.fixture
def pooler(postgres, place, monkeypatch):
    with contextlib.ExitStack() as stack:
        if "pgbouncer" in place:
            monkeypatch.setenv("PGPORT", stack.enter_context(PgBouncer(postgres)).environment["PGPORT"])
        yield


@pytest.fixture
def sql(pooler, place, start, monkeypatch):
    """Creates the outbox. The queries of the test itself bypass PgBouncer."""
    def query(text, *values):
        if "sqlite" in place:
            with contextlib.closing(sqlite3.connect("db", timeout=WAIT, isolation_level=None)) as connection:
                return connection.execute(text.replace("%s", "?"), values).fetchall()
        with connector.get()() as connection:
            cursor = connection.execute(text, values or None)
            return cursor.fetchall() if cursor.description else None

    if "sqlite" in place:
        monkeypatch.setenv("DJANGO_SETTINGS_MODULE", "site_settings")
        monkeypatch.setenv("SQLITE_FILE", "db")
        run(sys.executable, "-m", "django", "migrate", check=True)
    else:
        query("ALTER ROLE shop RESET ALL; DROP SCHEMA public CASCADE; CREATE SCHEMA public;" + schema_of(GOLDEN))
    return query


@pytest.fixture
def forwarder(start, command, node, sql):
    return lambda url=node.url, **more: start(*command, "--outbox", "forward", DRMQ_URL=url, DRMQ_TEST_URL="", **more)


@pytest.fixture
def proxy(node):
    """`fault` says what happens to sends: a status, or "before", "after" or "late" to hang until `release`."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            fault = server.fault if "/produce" in self.path else None
            if fault == "late":
                server.is_hanging.set()
            if server.is_hanging.is_set():
                server.release.wait()
            status, reply = fault, b'{"detail":"made up"}'
            if fault in (None, "after", "late"):
                with contextlib.closing(http.client.HTTPConnection(node.url.removeprefix("http://"))) as inner:
                    inner.request(self.command, self.path, body, dict(self.headers))
                    status, reply = (response := inner.getresponse()).status, response.read()
                server.late_statuses += [status] * (fault == "late")
            if fault in ("before", "after"):
                server.is_hanging.set()
                server.release.wait()
            with contextlib.suppress(OSError):
                self.send_response_only(503 if status == "before" else status)
                self.end_headers()
                self.wfile.write(reply)

        do_POST = do_GET

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        server.fault, server.is_hanging, server.release = None, threading.Event(), threading.Event()
        server.url, server.late_statuses = f"http://127.0.0.1:{server.server_port}", []
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        yield server
        server.release.set()
        server.shutdown()


def schema_of(golden):
    return golden.partition("INSERT INTO")[0]


def run(*command, **options):
    return subprocess.run(command, capture_output=True, text=True, timeout=WAIT, **options)


def tool(line, **options):
    return run(*line.split(), check=True, **options).stdout


def insert(sql, queue, data, options="{}"):
    sql("INSERT INTO drmq_outbox (queue, data, options) VALUES (%s, %s, %s)", queue, data, options)


def insert_many(sql, queue, count):
    sql(f"WITH RECURSIVE s (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < {count}) "
        f"INSERT INTO drmq_outbox (queue, data) SELECT '{queue}', n FROM s")


def drained(sql, left=0):
    until(lambda: sql("SELECT count(*) FROM drmq_outbox") == [(left,)], WAIT,
          lambda: sql("SELECT seq, queue, error FROM drmq_outbox LIMIT 5"))


def stored(queue):
    return tool(f"drmq-recv {queue} -e").splitlines()


def logged(pattern):
    until(lambda: re.search(pattern, Path("log").read_text()), WAIT, lambda: f"the log lacks {pattern}")


@direct
def test_a_forwarder_reports_to_probes_and_systemd(start, command, node, sql):
    def probe(path):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=WAIT)) as connection:
            connection.request("GET", path)
            return connection.getresponse().status

    def reports(text, status):
        until(lambda: systemd.recv(4096).decode().startswith(f"READY=1\nWATCHDOG=1\nSTATUS={text}"))
        until(lambda: (probe("/live"), probe("/ready")) == (200, status))

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("")
        systemd.settimeout(WAIT)
        sql("ALTER TABLE drmq_outbox RENAME TO away")
        forward, name = [*command, "--outbox=forward", "--health"], "@" + systemd.getsockname()[1:].decode()
        process = start(*forward, "127.0.0.1:0", NOTIFY_SOCKET=name, WATCHDOG_USEC="1500000")
        port = int(until(lambda: re.search(r"probes on port (\d+)\n", Path("log").read_text()))[1])
        reports("Cannot use the database", 503)
        sql("ALTER TABLE away RENAME TO drmq_outbox")
        reports("Ready; forwarding", 200)
        node.kill()
        reports("No gateway responds", 503)
        node.start()
        reports("Ready; forwarding", 200)
    assert run(*forward, f"127.0.0.1:{port}").returncode == 1
    process.terminate()
    assert process.wait(WAIT) == 0


def listed(command):
    done = run(*command, "--outbox", "list")
    assert done.returncode == bool(done.stdout), done
    return [json.loads(line) for line in done.stdout.splitlines()]


def flood(queue):
    lines = (json.dumps({"dedup_id": f"other-{i}", "value": "other"}) for i in range(100))
    tool(f"drmq-send {queue} --json", input="\n".join(lines))


def kill(process, sql):
    process.kill()
    process.wait()
    sql("UPDATE drmq_outbox_leases SET until_ms = 0 WHERE holder IS NOT NULL")


def interrupt(forwarder, proxy, sql, when, **environment):
    """Kills a forwarder during a send, and lets its claim end."""
    proxy.fault = when
    process = forwarder(proxy.url, **environment)
    until(proxy.is_hanging.is_set, WAIT)
    kill(process, sql)
    sql("UPDATE drmq_outbox SET due_ms = 0")


def writer_of(*queues, user="app"):
    tool(f"drmqctl users add {user} --no-password")
    for queue in queues:
        tool(f"drmqctl acl allow {user} write --topic {queue}")
    return tool(f"drmqctl tokens create {user}").strip()


def login(token):
    """The environment for a tool, which takes a token only from a file."""
    Path("token").write_text(token)
    Path("token").chmod(0o600)
    return os.environ | {"DRMQ_TOKEN_FILE": "token"}


@pooled
def test_a_job_exists_exactly_if_its_transaction_commits(start, command, node, sql):
    worker = start(*command, "--processes", "1")
    with psycopg.connect() as early, psycopg.connect(prepare_threshold=None) as late:
        slow = echo.options(connection=early).send("first row, last commit")
        lost = echo.options(connection=late).send("rolled back")
        echo.options(connection=late).batch(["rolled back"])
        late.rollback()
        task = echo.options(connection=late)
        sent = task.send_many(["python", "\0\ud800'"])
        with late.transaction():
            task.send("savepoint")
            raise psycopg.Rollback
        start_at = datetime(2020, 1, 1, tzinfo=timezone.utc)
        expired = task.options(start_at=start_at, expires=start_at + timedelta(1)).send("expired")
        batch, again = (task.batch(range(3), id="b", then=count) for _ in "12")
        assert (batch.refresh().state, batch.id) == ("sending", "")
        late.commit()
        assert list(batch.wait(WAIT).results()) == [0, 1, 2] and again.wait(WAIT).id == batch.id
        assert [job.result(WAIT) for job in sent] == ["python", "\0\ud800'"]
        for job in slow, lost:
            with pytest.raises(drmq.ResultTimeout, match="still in the outbox"):
                job.result(0)
    assert slow.result(WAIT) == "first row, last commit"
    with pytest.raises(drmq.NoResult):
        expired.result(WAIT)
    assert start("node", NODE_APP, "send").wait(WAIT) == 0
    drained(sql)
    later = echo.job("later").info()
    assert later.state == "delayed" and timedelta(minutes=55) < later.due_at - later.sent_at <= timedelta(minutes=61)
    assert echo.options(delay="1h").send("direct").id == "0:15"
    worker.terminate()
    assert worker.wait(WAIT) == 0
    assert sql("SELECT holder FROM drmq_outbox_leases WHERE name = 'leader'") == [(None,)]


@pooled
def test_the_released_table_is_forwarded_and_migrated_to_the_golden_one(postgres, command, sql, forwarder, start):
    def schema():
        return re.sub(r"\\\w*restrict.*", "", tool(f"{postgres.programs}/pg_dump --schema-only -p 5432"))

    golden = schema()
    sql("DROP TABLE drmq_outbox, drmq_outbox_leases")
    assert run(*command, "--outbox", "create").returncode == 0 and schema() == golden
    sql("DROP TABLE drmq_outbox, drmq_outbox_leases")
    assert run(*command, "--outbox", "list").returncode == 1
    forwarder()
    logged("Cannot use the table drmq_outbox")
    postgres.psql(schema_of(RELEASED))
    logged("has an earlier schema")
    guide = (ROOT / "docs/outbox.md").read_text().partition("```sql\n")[2].partition("```")[0]
    postgres.psql(RELEASED.removeprefix(schema_of(RELEASED)) + guide)
    drained(sql)
    assert stored("golden") == [
        '{"task":"echo","args":["é",9007199254740993]}', '"options"', '"chosen id"', '"debounced"',
        '"its delay is over"',
    ]
    message = json.loads(tool("drmq-recv golden -e --json").splitlines()[1])
    assert (message["key"], message["priority"], message["headers"]["trace"]) == ("k", 2, "7")
    assert json.loads(stored("mail")[0]) == {"task": "shop.welcome", "args": [42]}

    # A long transaction delays the migration, but no inserts.
    with psycopg.connect() as long:
        long.execute("INSERT INTO drmq_outbox (queue, data) VALUES ('q', 'long')")
        migration = start(*command, "--outbox", "create")
        until(lambda: sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), WAIT)
        insert(sql, "q", "meanwhile")
    assert migration.wait(WAIT) == 0 and schema() == golden
    drained(sql)
    sql(RELEASED[RELEASED.index("CREATE FUNCTION"):RELEASED.index("INSERT INTO")])  # as the released command does
    done = run(*command, "--outbox", "list")
    assert done.returncode == 1 and "restored the outbox's trigger" in done.stderr
    sql("UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'drmq_outbox_due'::regclass")
    assert run(*command, "--outbox", "create").returncode == 0 and schema() == golden


@direct
def test_a_missing_index_is_reported_and_two_migrations_can_run_at_once(command, sql, start):
    sql("DROP INDEX drmq_outbox_due")
    done = run(*command, "--outbox", "list")
    assert done.returncode == 1 and "missing or invalid" in done.stderr
    with psycopg.connect() as long:
        long.execute("INSERT INTO drmq_outbox (queue, data) VALUES ('q', 'long')")
        first = start(*command, "--outbox", "create")
        until(lambda: sql("SELECT to_regclass('drmq_outbox_due')") != [(None,)], WAIT)
        second = start(*command, "--outbox", "create")
        until(lambda: sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), WAIT)
    assert first.wait(WAIT) == second.wait(WAIT) == 0 and listed(command) == []


@direct
def test_a_role_that_lacks_a_right_is_reported_and_does_not_keep_the_lead(forwarder, sql):
    sql("DROP ROLE IF EXISTS weak; CREATE ROLE weak LOGIN; GRANT USAGE ON SCHEMA public TO weak;"
        "GRANT ALL ON drmq_outbox TO weak")
    process = forwarder(PGUSER="weak")
    insert(sql, "q", "without leases")
    drained(sql)
    logged("may not read and write drmq_outbox_leases")
    kill(process, sql)
    sql("GRANT ALL ON drmq_outbox_leases TO weak; REVOKE DELETE ON drmq_outbox FROM weak")
    forwarder(PGUSER="weak")
    until(lambda: sql("SELECT 1 FROM drmq_outbox_leases WHERE name = 'leader' AND until_ms > 0"), WAIT)
    forwarder()
    until(lambda: sql("SELECT count(*) FROM drmq_outbox_leases WHERE name LIKE 'forwarder:%'") == [(2,)], WAIT)
    insert(sql, "q", "taken over")
    drained(sql)
    assert stored("q") == ["without leases", "taken over"]


@direct
def test_the_golden_leases_and_batch_are_accepted(postgres, command, node, sql, start):
    postgres.psql(GOLDEN.removeprefix(schema_of(GOLDEN)))
    start(*command, "--processes", "1")
    drained(sql)
    id = app.queue("tasks").job("batch").result(WAIT)
    assert list(drmq.Batch(app.queue("tasks"), {"batch": id, "state": "sending"}, int).wait(WAIT).results()) == [7]
    callback = {"jobs": [], "group": "workers", "then": {"topic": "foreign", "value": "x"}}
    with pytest.raises(drmq.JobFailed, match="has no task"):
        app.queue("tasks").send({"task": "drmq.batch", "args": ["k", json.dumps(callback)]}).result(WAIT)


@on("postgres", "sqlite")
@small_window
@pytest.mark.parametrize("when", ["before", "after"])
def test_a_killed_send_is_stored_once_after_its_id_is_evicted(forwarder, proxy, sql, when):
    """The user may only write, so it cannot read the job that it looks for."""
    tool("drmqctl topics create q --partitions 1 --cleanup acked")
    token = writer_of("q")
    insert(sql, "q", "mine")
    interrupt(forwarder, proxy, sql, when, DRMQ_TOKEN=token)
    tool("drmq-send q --json", input="\n".join(f'{{"dedup_id":"{i}","value":"other"}}' for i in range(100)),
         env=login(token))
    forwarder(DRMQ_TOKEN=token)
    drained(sql)
    assert stored("q").count("mine") == 1


@on("postgres")
def test_a_new_row_takes_the_id_of_a_cancelled_job(forwarder, sql):
    tool("drmqctl topics create q --partitions 1 --cleanup acked --group workers")
    forwarder()
    for data in "first", "second":
        insert(sql, "q", data, '{"dedup_id":"a"}')
        drained(sql)
        if data == "first":
            tool("drmqctl jobs cancel q a")
    assert stored("q")[-1:] == ["second"]


@on("postgres")
def test_a_new_queue_of_another_apps_tasks_gets_a_guess(forwarder, sql):
    insert(sql, "other", '{"args": [], "task": "t"}')
    insert(sql, "plain", '"task"')
    forwarder()
    drained(sql)
    described = (json.loads(tool(f"drmqctl topics describe {queue} --json")) for queue in ("other", "plain"))
    assert [topic["guessed_group"] for topic in described] == ["workers", None]


@on("postgres")
def test_a_deleted_queue_comes_back_with_its_policy(forwarder, sql):
    insert(sql, "q", "first")
    forwarder()
    drained(sql)
    tool("drmqctl topics delete q --yes")
    insert(sql, "q", "second")
    drained(sql)
    assert stored("q") == ["second"]
    assert "acked" in tool("drmqctl topics describe q")


@direct
def test_an_earlier_job_with_the_same_id_does_not_count_as_the_killed_send(forwarder, proxy, sql):
    for data, when in ("first", "after"), ("second", "before"):
        proxy.is_hanging.clear()
        insert(sql, "q", data, '{"dedup_id":"reindex","dedup_until":"finished"}')
        interrupt(forwarder, proxy, sql, when)
        ran = tool("drmq-recv q -g workers -e")
        process = forwarder()
        drained(sql)
        kill(process, sql)
        assert ran + tool("drmq-recv q -g workers -e") == f"{data}\n"


def insert_replacing(sql, data, due_ms=0):
    sql("INSERT INTO drmq_outbox (version, queue, data, options, due_ms) VALUES (2, 'q', %s, %s, %s)",
        data, '{"dedup_id":"reindex","replace":true}', due_ms)


@on("postgres", "sqlite")
def test_the_last_replacing_row_wins_if_a_killed_forwarder_has_sent_only_the_first(forwarder, proxy, sql):
    insert_replacing(sql, "first")
    insert(sql, "q", "plain")
    insert_replacing(sql, "last")
    interrupt(forwarder, proxy, sql, "after")
    forwarder()
    drained(sql)
    assert tool("drmq-recv q -g workers -e").split() == ["plain", "last"]


@on("postgres", "sqlite")
def test_a_replacing_row_waits_for_an_earlier_one_that_is_claimed(forwarder, sql):
    insert_replacing(sql, "claimed", 2**50)
    insert_replacing(sql, "last")
    insert(sql, "q", "plain")
    forwarder()
    drained(sql, 2)
    sql("UPDATE drmq_outbox SET due_ms = 0 WHERE data = 'claimed'")
    drained(sql)
    assert tool("drmq-recv q -g workers -e").split() == ["plain", "last"]


@direct
def test_the_golden_replacing_rows_are_forwarded(forwarder, postgres, sql):
    postgres.psql((ROOT / "tests/golden/outbox/replace.sql").read_text())
    forwarder()
    drained(sql)
    assert tool("drmq-recv golden -g workers -n 1") == '"last"\n'


def test_a_replacing_row_of_both_libraries_is_not_taken_for_the_earlier_job(start, node, sql):
    earlier = echo.options(id="same", delay="1h").send("earlier")
    assert start("node", NODE_APP, "replace").wait(WAIT) == 0
    with psycopg.connect(autocommit=True) as connection:
        last = echo.options(connection=connection, id="same", replace=True).send("last")
        echo.options(connection=connection).send("plain")
    with pytest.raises(drmq.JobNotFound, match="not been forwarded"):
        last.info()
    assert sql("SELECT version FROM drmq_outbox ORDER BY seq") == [(2,), (2,), (1,)]
    with app.worker():
        assert last.result(WAIT) == earlier.result(WAIT) == "last"


@on("pgbouncer", "sqlite")
@small_window
def test_a_killed_send_whose_job_may_be_forgotten_is_held(forwarder, proxy, node, sql, command):
    insert(sql, "q", "mine")
    interrupt(forwarder, proxy, sql, "after")
    flood("q")
    tool("drmq-recv q -g workers -e")
    tool("drmqctl topics purge q --yes")
    [(id,)] = sql("SELECT id FROM drmq_outbox")
    until(lambda: tool("drmq-send other x") or run("drmqctl", "jobs", "show", "q", id).returncode, WAIT)
    node.kill()
    node.start()
    insert(sql, "q", "next")
    forwarder()
    drained(sql, 1)
    logged("Row 1 of the outbox is held")
    assert stored("q") == ["next"]
    until(lambda: sql("SELECT due_ms FROM drmq_outbox") == [(None,)], WAIT)
    [row] = listed(command)
    assert (row["row"], row["state"]) == (1, "held") and "may have stored" in row["error"]
    assert run(*command, "--outbox", "retry", "1").returncode == 0
    drained(sql)
    assert stored("q") == ["next", "mine"]


@on("pgbouncer")
def test_a_forwarder_that_hangs_is_replaced_and_deletes_no_row_of_a_recreated_table(forwarder, proxy, sql):
    insert(sql, "q", "old")
    proxy.fault = "after"
    hung = forwarder(proxy.url)
    until(proxy.is_hanging.is_set, WAIT)
    hung.send_signal(signal.SIGSTOP)
    other = forwarder()
    drained(sql)
    kill(other, sql)
    sql("TRUNCATE drmq_outbox RESTART IDENTITY")
    insert(sql, "q", "new")
    proxy.fault = None
    proxy.release.set()
    hung.send_signal(signal.SIGCONT)
    drained(sql)
    assert stored("q") == ["old", "new"]


@anywhere
def test_rows_that_cannot_be_sent_block_no_others_and_are_reported(forwarder, sql, command):
    tool("drmqctl topics create q denied --partitions 1")
    token = writer_of("q")
    for options in "[]", '{"priority":9}', '{"delay":5}', '{"delay_ms":"soon"}', '{"dedup_id":"\\u0000"}':
        insert(sql, "q", "poison", options)
    insert(sql, "q", "x" * 20_000_000)
    insert(sql, "no such/name", "poison")
    sql("INSERT INTO drmq_outbox (queue, data, version, created_ms) VALUES ('q', 'future', 3, 0)")
    insert_many(sql, "denied", 1500)
    insert(sql, "q", "good")
    forwarder(DRMQ_TOKEN=token)
    drained(sql, 1508)
    assert stored("q") == ["good"]
    for pattern in "The outbox has 1509 rows", "Cannot forward the outbox to queue denied", "Row 6 .* is held":
        logged(pattern)
    until(lambda: sql("SELECT count(error) FROM drmq_outbox WHERE seq <= 9") == [(8,)], WAIT)
    rows = listed(command)
    assert [row["state"] for row in rows[:9]] == ["held"] * 6 + ["waiting"] * 3
    assert "newer format 3" in rows[7]["error"] and rows[8]["queue"] == "denied"
    assert run(*command, "--outbox", "drop").returncode == 2
    assert run(*command, "--outbox", "drop", *"123456789").returncode == 0
    assert run(*command, "--outbox", "retry", "1").returncode == 1
    tool("drmqctl acl allow app write --topic denied")
    drained(sql)
    assert sorted(map(int, stored("denied"))) == list(range(2, 1501))
    assert listed(command) == []


@pooled
def test_rows_wait_for_a_quota_a_full_disk_the_cluster_and_the_database(forwarder, proxy, postgres, node, sql):
    forwarder(proxy.url)
    for status in 429, 507, 503:
        proxy.fault = status
        insert(sql, "q", str(status))
        until(lambda: sql("SELECT error FROM drmq_outbox") == [("made up",)], WAIT)
        proxy.fault = None
        drained(sql)
    node.kill()
    insert(sql, "q", "away")
    until(lambda: sql("SELECT count(error) FROM drmq_outbox") == [(1,)], WAIT)
    postgres.crash()
    node.start()
    postgres.start()
    drained(sql)
    insert(sql, "q", "polled")
    drained(sql)
    assert stored("q") == ["429", "507", "503", "away", "polled"]


def test_forwarders_of_both_libraries_that_are_killed_at_random_store_each_job_once(start, node, sql):
    def spawn(i):
        return start(*list(COMMANDS.values())[i % 2], "--outbox", "forward")

    chance, processes, total = random.Random(1), [spawn(i) for i in range(3)], 0
    for _ in range(4):
        sql("INSERT INTO drmq_outbox (queue, data) SELECT 'q', n FROM generate_series(%s::int, %s) n",
            total, total + 2499)
        total += 2500
        until(lambda: not sql("SELECT 1 FROM drmq_outbox WHERE sent_ms IS NULL AND seq = %s", total - 2499), WAIT)
        processes[i := chance.randrange(3)].kill()
        processes[i] = spawn(i)
    drained(sql)
    assert sorted(map(int, stored("q"))) == list(range(total))


def test_sqlalchemy_asyncio_and_workers_in_the_same_process(start, node, sql):
    recipe = re.search(r"^welcome(.*session.*)$", (ROOT / "docs/outbox.md").read_text(), re.M)[1]
    engine = sqlalchemy.create_engine("postgresql+psycopg://", poolclass=sqlalchemy.NullPool)
    with sqlalchemy.orm.Session(engine) as session:
        eval(f"echo{recipe}")
        echo.options(connection=session.connection().connection).send("rolled back")
        session.rollback()
        sent = [eval(f"echo{recipe}")]
        session.commit()

    async def send():
        async with await psycopg.AsyncConnection.connect() as connection:
            task = echo.options(connection=connection)
            with pytest.raises(TypeError, match="send_async"):
                task.send(1)
            for wrong in lambda: task.batch([1]), lambda: task.schedule("s", 1, every="1h"):
                with pytest.raises(ValueError, match="take no connection"):
                    wrong()
            with pytest.raises(ValueError, match="No worker would forward"):
                await drmq.App("tasks").task(print).options(connection=connection).send_async()
            sent.append(await task.send_async(43))
        async with asyncpg.create_pool(min_size=1) as pool, pool.acquire() as connection:
            await connection.set_type_codec("json", schema="pg_catalog", encoder=json.dumps, decoder=json.loads)
            with contextlib.suppress(ZeroDivisionError):
                async with connection.transaction():
                    await echo.options(connection=connection).send_async("rolled back")
                    raise ZeroDivisionError
            sent.append(await echo.options(connection=connection).send_async(44))
            with pytest.raises(TypeError, match="send_async"):
                echo.options(connection=connection).send(1)
            with pytest.raises(TypeError, match="not a pool"):
                await echo.options(connection=pool).send_async(1)

    asyncio.run(send())
    assert sql("SELECT count(*) FROM drmq_outbox") == [(3,)]
    with app.worker():
        assert [job.result(WAIT) for job in sent] == [42, 43, 44]
    assert start("node", NODE_APP, "send", "work").wait(WAIT) == 0


def test_a_job_of_both_libraries_can_be_used_before_it_is_forwarded(start, node, sql):
    hasty = drmq.App("tasks", outbox="", timeout=0).task(name="echo")(echo.function)
    with psycopg.connect(autocommit=True) as connection, concurrent.futures.ThreadPoolExecutor() as pool:
        task = echo.options(connection=connection)
        for wrong in {"id": ""}, {"id": "é" * 128}, {"priority": 4}, {"id": "a", "until_finished": True, "expires": 1}:
            with pytest.raises(ValueError):
                task.options(**wrong).send("invalid")
        with pytest.raises(ValueError, match="the limit is"):
            task.send("x" * (8 << 20))
        with pytest.raises(ValueError, match="queue's name"):
            drmq.App("tasks", outbox="").task(queue="a b")(print).options(connection=connection).send()
        assert sql("SELECT count(*) FROM drmq_outbox") == [(0,)]
        reused = task.options(id="reused", until_finished=True)
        with app.worker():
            assert reused.send("first").result(WAIT) == "first"
            drained(sql)
        second, later = reused.send("second"), task.options(delay="1h").send("later")
        assert second.status().state == later.status().state == "pending"
        with pytest.raises(drmq.ResultTimeout, match="still in the outbox"):
            second.result(0)
        with pytest.raises(drmq.ResultTimeout, match="not cancelled"):
            hasty.options(connection=connection).send("runs").cancel()
        cancelling = pool.submit(later.cancel)
        with app.worker():
            assert second.result(WAIT) == "second"
            assert cancelling.result() and later.status().state == "cancelled"
    assert start("node", NODE_APP, "early").wait(WAIT) == 0


@direct
def test_a_worker_replaces_its_forwarder_which_ends_with_it(start, command, node, sql):
    def forwarders():
        children = " ".join(path.read_text() for path in Path(f"/proc/{worker.pid}/task").glob("*/children")).split()
        return [int(pid) for pid in children if b"forward" in Path(f"/proc/{pid}/cmdline").read_bytes()]

    worker = start(*command, "--processes", "1")
    logged("Forwarding the outbox")
    os.kill(forwarders()[0], signal.SIGKILL)
    insert(sql, "q", "after")
    drained(sql)
    logged("forwarder of the outbox has ended")
    worker.kill()
    until(lambda: sql("SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend'") == [(1,)], WAIT)


def test_senders_of_both_libraries_need_only_insert_and_notify_after_the_commit(start, node, sql, monkeypatch):
    sql("DROP ROLE IF EXISTS sender; CREATE ROLE sender LOGIN; GRANT USAGE ON SCHEMA public TO sender;"
        "GRANT INSERT (id, queue, data, options) ON drmq_outbox TO sender")
    monkeypatch.setattr(drmq._outbox.sending.Waker, "next_time", 0)
    with psycopg.connect(autocommit=True) as listener, psycopg.connect(user="sender", autocommit=True) as connection:
        listener.execute("LISTEN drmq_outbox")
        echo.options(connection=connection).send(1)
        assert [notice.payload for notice in listener.notifies(timeout=WAIT, stop_after=1)] == ["tasks"]
    with psycopg.connect(user="sender") as connection:
        connection.tpc_begin("two phases")
        echo.options(connection=connection).send(2)
        connection.tpc_prepare()
        connection.tpc_commit()
    assert start("node", NODE_APP, "wake", PGUSER="sender").wait(WAIT) == 0


def test_a_sender_that_cannot_read_the_outbox_takes_no_earlier_job_for_its_own(start, node, sql):
    """The case is in echo.mts. The Python library has its own, in test_tasks.py."""
    with app.worker():
        echo.options(id="done").send("first").result(WAIT)
        echo.options(id="waiting", delay="1h").send("first")
        assert echo.options(id="cancelled", delay="1h").send("first").cancel()
    sql("DROP ROLE IF EXISTS blind; CREATE ROLE blind LOGIN; GRANT USAGE ON SCHEMA public TO blind;"
        "GRANT INSERT ON drmq_outbox TO blind")
    assert start("node", NODE_APP, "unreadable", PGUSER="blind").wait(WAIT) == 0


@direct
def test_a_forwarder_acts_on_a_notification(forwarder, sql):
    """A poll of an empty table leads to no claim."""
    sql("""CREATE TABLE claims ();
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO claims SELECT; RETURN NULL; END';
        CREATE TRIGGER note AFTER UPDATE ON drmq_outbox EXECUTE FUNCTION note()""")
    forwarder()
    until(lambda: sql("NOTIFY drmq_outbox, 'q'") or sql("SELECT 1 FROM claims"), WAIT)


@on("pgbouncer")
def test_no_listener_stays_on_a_pooled_connection(forwarder, sql):
    forwarder()
    insert(sql, "q", "polled")
    drained(sql)
    with contextlib.ExitStack() as stack:
        for _ in range(4):  # the open transactions occupy different connections of the pool
            assert not stack.enter_context(psycopg.connect()).execute("SELECT pg_listening_channels()").fetchall()


@pooled
def test_a_forwarder_sets_what_it_relies_on(forwarder, sql):
    sql("""ALTER ROLE shop SET synchronous_commit = off;
        ALTER ROLE shop SET default_transaction_isolation = serializable;
        CREATE TABLE seen (sync text, isolation text);
        CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
            INSERT INTO seen VALUES (current_setting('synchronous_commit'), current_setting('transaction_isolation'));
            RETURN NULL;
        END $$;
        CREATE TRIGGER note AFTER UPDATE OR DELETE ON drmq_outbox EXECUTE FUNCTION note()""")
    insert(sql, "q", "job")
    forwarder()
    drained(sql)
    assert sql("SELECT DISTINCT * FROM seen") == [("on", "read committed")]
    with psycopg.connect() as connection:
        assert connection.execute("SHOW synchronous_commit").fetchall() == [("off",)]


@pooled
@pytest.mark.parametrize("encoding", ["SQL_ASCII", "LATIN1"])
def test_other_encodings(forwarder, command, sql, monkeypatch, place, encoding):
    sql(f"CREATE DATABASE {place}_{encoding} ENCODING {encoding} TEMPLATE template0")
    monkeypatch.setenv("PGDATABASE", f"{place}_{encoding}".lower())
    assert run(*command, "--outbox", "create").returncode == 0
    sql("INSERT INTO drmq_outbox (id, queue, data) VALUES ('é''', 'q', 'é'), ('b', 'q', convert_from('\\xff', %s))",
        encoding)
    forwarder()
    drained(sql, held := encoding == "SQL_ASCII")
    assert stored("q") == (["é"] if held else ["é", "ÿ"])
    until(lambda: [row["data"] for row in listed(command)] == ["\ufffd"] * held, WAIT)


@anywhere
def test_ids_are_not_rounded_and_that_of_another_task_is_reported(forwarder, sql):
    ids = [2**53, 2**53 + 1, f"{2**53 + 3}.0", 10**21, 0]
    for id in *ids, f'"{2**53 + 3}"', f'"{10**21}"', '"0"':
        insert(sql, "q", str(id), f'{{"headers":{{"a":"\\"{2**60}"}},"dedup_id":{id}}}')
    for task in "first", "second":
        insert(sql, "named", f'{{"task":"{task}"}}', '{"dedup_id":"order-1"}')
    forwarder()
    drained(sql)
    assert stored("q") == list(map(str, ids))
    logged("Task second was not sent, because task first has used the id .order-1")


@anywhere
def test_the_text_of_a_row_stays_text_and_a_huge_row_is_not_read(forwarder, sql, command, place):
    insert(sql, name := "a\nFORGED \x1b[2J\x9b'\\", "\x7f\x9b")
    insert(sql, "q", "x", '{"a\\nFORGED":1}')
    huge = "hex(zeroblob(5000000))" if "sqlite" in place else "repeat('x', 100000000)"  # SQLite is in the process
    sql(f"INSERT INTO drmq_outbox (queue, data) VALUES ('q', {huge})")
    process = forwarder()
    until(lambda: sql("SELECT count(error) FROM drmq_outbox") == [(3,)], WAIT)
    text = run(*command, "--outbox", "list").stdout
    assert name in [json.loads(line)["queue"] for line in text.splitlines()]
    assert not re.search("^FORGED|[\x1b\x7f\x9b]", text + Path("log").read_text(), re.M)
    assert int(re.search(r"VmHWM:\s*(\d+)", Path(f"/proc/{process.pid}/status").read_text())[1]) < 150_000


def rows_read(sql):
    sql("SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE pid <> pg_backend_pid() "
        "AND backend_type = 'client backend'")  # they publish their statistics when they end
    return sql("SELECT seq_tup_read + (SELECT sum(idx_tup_read) FROM pg_stat_user_indexes WHERE relid = t.relid) "
               "FROM pg_stat_user_tables t WHERE relname = 'drmq_outbox'")[0][0]


def forwarded(sql, data):
    [(seq,)] = sql("INSERT INTO drmq_outbox (queue, data) VALUES ('q', %s) RETURNING seq", str(data))
    until(lambda: not sql("SELECT 1 FROM drmq_outbox WHERE seq = %s", seq), WAIT)


@contextlib.contextmanager
def snapshot():
    with contextlib.closing(psycopg.connect(port=5432, application_name="backup")) as connection:
        connection.execute("SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SELECT 1")
        yield connection


def tracks(sql):
    until(lambda: sql("SELECT 1 FROM pg_stat_activity WHERE query ~ 'int8[m]ultirange'"), WAIT)


@direct
def test_deleted_rows_that_a_snapshot_keeps_are_not_polled_and_late_rows_keep_their_order(forwarder, sql):
    with snapshot(), contextlib.closing(psycopg.connect()) as late:
        insert_many(sql, "q", 40_000)
        sql("DELETE FROM drmq_outbox")
        process = forwarder()
        tracks(sql)
        late.execute("INSERT INTO drmq_outbox (queue, data) VALUES ('q', 'first')")
        for n in range(40):
            forwarded(sql, n)
        # There are more gaps than the tracker keeps.
        sql("INSERT INTO drmq_outbox (queue, data) SELECT 'gaps', nextval('drmq_outbox_seq_seq') "
            "FROM generate_series(1, 600)")
        forwarded(sql, 40)
        late.execute("INSERT INTO drmq_outbox (queue, data) VALUES ('q', 'second')")
        late.commit()
        forwarded(sql, "third")
        kill(process, sql)
        assert rows_read(sql) < 40 * 40_000  # the first two seconds have up to 26 ordinary polls
    assert stored("q") == [*map(str, range(41)), "first", "second", "third"] and len(stored("gaps")) == 600


@direct
def test_a_tracker_finds_retried_rows_and_restarted_numbers_without_a_right_on_the_sequence(forwarder, sql):
    sql("DROP ROLE IF EXISTS weak; CREATE ROLE weak; GRANT USAGE ON SCHEMA public TO weak;"
        "GRANT ALL ON drmq_outbox, drmq_outbox_leases TO weak")
    with snapshot():
        insert_many(sql, "q", 40_000)
        sql("DELETE FROM drmq_outbox WHERE seq > 1; UPDATE drmq_outbox SET due_ms = NULL")
        forwarder(PGOPTIONS="-c role=weak")
        tracks(sql)
        forwarded(sql, "new")
        sql("UPDATE drmq_outbox SET due_ms = 0")
        drained(sql)
        sql("TRUNCATE drmq_outbox RESTART IDENTITY")
        forwarded(sql, "restarted")
    assert stored("q") == ["new", "1", "restarted"] and "Cannot use" not in Path("log").read_text()


@pooled
def test_healthy_rows_pass_a_denied_queue_before_the_migration(forwarder, postgres, sql):
    sql("DROP TABLE drmq_outbox, drmq_outbox_leases")
    postgres.psql(schema_of(RELEASED))
    tool("drmqctl topics create q denied --partitions 1")
    insert_many(sql, "denied", 20_000)
    process = forwarder(DRMQ_TOKEN=writer_of("q"))
    for n in range(20):
        forwarded(sql, n)
    process.kill()
    assert rows_read(sql) < 15 * 20_000 and stored("q") == list(map(str, range(20)))


@direct
def test_a_migration_waits_for_a_snapshot_only_if_the_table_is_large_and_names_it(command, sql, start):
    sql("DROP TABLE drmq_outbox, drmq_outbox_leases")
    with snapshot() as backup:
        assert run(*command, "--outbox", "create").returncode == 0 and listed(command) == []
        sql("DROP INDEX drmq_outbox_due; INSERT INTO drmq_outbox (queue, data) SELECT 'q', repeat('x', 1500) "
            "FROM generate_series(1, 6000)")
        migration = start(*command, "--outbox", "create")
        logged(rf"Process {backup.info.backend_pid} \(backup\) has an open transaction since")
    assert migration.wait(WAIT) == 0


@direct
def test_an_interrupted_replacing_row_does_not_overwrite_a_newer_job(forwarder, proxy, sql, start, place):
    """The other library takes over, with another login and other requests."""
    tool("drmqctl shards add")
    tool("drmqctl topics create q --partitions 4 --cleanup acked --dedup-scope user")
    sql("INSERT INTO drmq_outbox (version, queue, data, options) SELECT 2, 'q', n, "
        "json_build_object('dedup_id', n / 2, 'replace', true) FROM generate_series(1, 299) n")
    interrupt(forwarder, proxy, sql, "after", DRMQ_TOKEN=writer_of("q", user="ann"))
    sql("DELETE FROM drmq_outbox WHERE seq = 1")
    drmq.Queue("q").send(1000, id="1", replace=True)
    start(*COMMANDS["node" if "python" in place else "python"], "--outbox", "forward", DRMQ_TEST_URL="",
          DRMQ_TOKEN=writer_of("q", user="bob"))
    drained(sql)
    assert sorted(map(int, tool("drmq-recv q -g workers -e").split())) == [1, *range(5, 300, 2), 1000]
    with pytest.raises(drmq.GatewayError, match="16 characters for each"):
        drmq.Queue("q")._gateway.once("POST", "/topics/q/produce", '{"value":"a","dedup_id":"a","replace":true}',
                                      headers={"Drmq-Row-Keys": "short"})


@direct
def test_the_last_replacing_row_wins_if_only_the_key_of_the_first_is_forgotten(forwarder, proxy, sql):
    insert_replacing(sql, "first")
    insert_replacing(sql, "last")
    interrupt(forwarder, proxy, sql, "after")
    sql("UPDATE drmq_outbox SET id = 'unknown' WHERE data = 'first'")
    forwarder()
    drained(sql)
    assert tool("drmq-recv q -g workers -e") == "last\n"


@pooled
def test_blocked_rows_are_read_only_for_the_reports(forwarder, sql):
    tool("drmqctl topics create q denied --partitions 1")
    insert_many(sql, "denied", 20_000)
    sql("ANALYZE drmq_outbox")
    before, begin = rows_read(sql), time.monotonic()
    process = forwarder(DRMQ_TOKEN=writer_of("q"))
    for n in range(20):
        insert(sql, "q", str(n))
        until(lambda: not sql("SELECT 1 FROM drmq_outbox WHERE seq = %s", 20_001 + n), WAIT)
    kill(process, sql)
    reports = 1 + (time.monotonic() - begin) // 5
    assert rows_read(sql) - before < 20_000 * (reports + 1)


@pooled
def test_one_forwarder_leads_and_another_takes_the_queue_that_it_is_denied(forwarder, sql):
    def holders():
        return dict(sql("SELECT name, holder FROM drmq_outbox_leases WHERE holder IS NOT NULL AND name <> 'secret'"))

    tool("drmqctl topics create a b --partitions 1")
    leader = forwarder(DRMQ_TOKEN=writer_of("a", user="ann"))
    first = until(holders, WAIT)["leader"]
    forwarder(DRMQ_TOKEN=writer_of("a", "b", user="bob"))
    for queue in "abab":
        insert(sql, queue, "job")
        drained(sql)
    assert holders() == {"leader": first, "queue:b": (second := holders()["queue:b"])} and first != second
    leader.terminate()
    until(lambda: holders() == {"leader": second}, WAIT, holders)


@anywhere
def test_a_signal_that_reaches_another_thread_stops_the_forwarder(forwarder, sql):
    process = forwarder()
    insert(sql, "a", "job")
    drained(sql)
    os.kill(int(os.listdir(f"/proc/{process.pid}/task")[1]), signal.SIGTERM)  # Linux prefers this thread
    assert process.wait(WAIT) == 0


@anywhere
def test_forwarders_with_different_logins_share_ids_but_other_users_do_not(forwarder, sql):
    tool("drmqctl topics create q --partitions 1 --cleanup acked --dedup-scope user")
    tokens = {user: writer_of("q", user=user) for user in ("ann", "bob", "eve")}
    tool("drmq-send q --id taken eve", env=login(tokens["eve"]))
    for user in "ann", "bob":
        process = forwarder(DRMQ_TOKEN=tokens[user])
        insert(sql, "q", f"{user} 1", '{"dedup_id":"taken"}')
        insert(sql, "q", f"{user} 2", '{"dedup_id":"open","dedup_until":"finished"}')
        insert(sql, "q", f"{user} 3", f'{{"dedup_id":"{user}"}}')
        drained(sql)
        kill(process, sql)
    for user in "eve", "ann":  # a forwarder's direct sends have its ids
        tool(f"drmq-send q --id ann {user}", env=login(tokens[user]))
    assert stored("q") == ["eve", "ann 1", "ann 2", "ann 3", "bob 3", "eve"]


@direct
def test_logins_share_the_random_id_of_a_late_request_and_of_a_restored_row(forwarder, proxy, sql):
    tool("drmqctl topics create q --partitions 1")
    proxy.fault, row = "late", "INSERT INTO drmq_outbox (id, queue, data) VALUES ('random', 'q', 'job')"
    frozen = forwarder(proxy.url, DRMQ_TOKEN=writer_of("q", user="ann"))
    until(lambda: sql("SELECT 1 FROM drmq_outbox_leases WHERE name = 'leader' AND holder IS NOT NULL"), WAIT)
    other = forwarder(DRMQ_TOKEN=writer_of("q", user="bob"))
    until(lambda: sql("SELECT count(*) FROM drmq_outbox_leases WHERE name LIKE 'sender:%'") == [(2,)], WAIT)
    sql(row)
    until(proxy.is_hanging.is_set, WAIT)
    kill(frozen, sql)
    sql("UPDATE drmq_outbox SET due_ms = 0")
    drained(sql)
    proxy.release.set()
    until(lambda: proxy.late_statuses == [200], WAIT)
    kill(other, sql)
    sql(row)
    forwarder(DRMQ_TOKEN=writer_of("q", user="cat"))
    drained(sql)
    assert stored("q") == ["job"]


@direct
def test_logins_share_ids_on_several_shards(forwarder, sql):
    tool("drmqctl shards add")
    tool("drmqctl topics create q --partitions 6 --cleanup acked --dedup-scope user")
    for user in "ann", "bob":
        process = forwarder(DRMQ_TOKEN=writer_of("q", user=user))
        for until_finished in "", '"dedup_until":"finished",':
            for n in range(10):
                insert(sql, "q", user, f'{{{until_finished}"key":"{user}{n}","dedup_id":"{n}{bool(until_finished)}"}}')
        drained(sql)
        kill(process, sql)
    assert stored("q") == ["ann"] * 20


@direct
@pytest.mark.parametrize("when", ["before", "after"])
def test_a_killed_send_is_looked_for_among_the_forwarders_jobs_only(forwarder, proxy, sql, when):
    tool("drmqctl topics create q --partitions 1")
    tokens = {user: writer_of("q", user=user) for user in ("ann", "bob", "eve")}
    tool("drmqctl acl allow bob read --topic q")
    insert(sql, "q", "mine", '{"dedup_id":"order"}')
    interrupt(forwarder, proxy, sql, when, DRMQ_TOKEN=tokens["ann"])
    tool("drmq-send q --id order eve", env=login(tokens["eve"]))
    forwarder(DRMQ_TOKEN=tokens["bob"])
    drained(sql)
    assert sorted(stored("q")) == ["eve", "mine"]


def test_the_ids_of_other_senders_are_only_read(node):
    def post(user, path, body, **headers):
        return drmq.Queue("q", token=tokens[user])._gateway.once("POST", path, json.dumps(body), headers=headers)

    def send(user, id, **headers):
        return post(user, "/topics/q/produce", {"value": user, "dedup_id": id}, **headers)

    tool("drmqctl topics create q --partitions 1")
    tokens = {user: writer_of("q", user=user) for user in ("ann", "eve")}
    as_ann = {"Drmq-Other-Senders": post("ann", "/outbox/report", {})["sender"]}
    send("ann", "first")
    assert send("eve", "first", **as_ann) == {"topic": "q", "partition": 0, "offset": 0, "duplicate": True}
    send("eve", "second", **as_ann)
    assert "duplicate" not in send("ann", "second")
    with pytest.raises(drmq.GatewayError, match="must list up to 16"):
        send("eve", "third", **{"Drmq-Other-Senders": "ann"})
    keys = {"Idempotency-Key": "drmq-outbox:random"}  # a batch's, which another worker may repeat
    batch = "/consumer-groups/workers/topics/q/batches", {"jobs": [{"value": "a"}]}
    for user in tokens:
        tool(f"drmqctl acl allow {user} all --topic q --group workers")
    assert post("ann", *batch, **keys) == post("eve", *batch, **keys)


@on("pgbouncer", "sqlite")
def test_the_cluster_shows_a_stuck_outbox_until_it_is_repaired(forwarder, sql, command):
    def problems():
        return [one["text"] for one in json.loads(run("drmqctl", "status", "--json").stdout)["problems"]
                if one["code"] == "outbox-stuck"]

    tool("drmqctl topics create q denied --partitions 1")
    sql("INSERT INTO drmq_outbox (queue, data, created_ms) VALUES ('denied', 'a', 0), ('denied', 'b', 0)")
    insert(sql, "q", "poison", "[]")
    process = forwarder(DRMQ_TOKEN=writer_of("q"))
    until(lambda: "2 waiting and 1 held rows" in str(problems()), WAIT, problems)
    metrics = tool("drmqctl metrics")
    assert re.findall(r'^drmq_outbox_rows.*state="(\w+)"} (\d+)', metrics, re.M) == [("waiting", "2"), ("held", "1")]
    kill(process, sql)
    assert run(*command, "--outbox", "drop", *"123").returncode == 0
    forwarder(DRMQ_TOKEN=writer_of("q", user="other"))
    until(lambda: not problems(), WAIT)


@on("sqlite")
def test_a_missing_table_is_not_reported_as_an_earlier_schema(command, node, sql):
    for table in "drmq_outbox", "drmq_outbox_leases":
        sql(f"DROP TABLE {table}")
    result = subprocess.run([*command, "--outbox", "list"], capture_output=True, text=True, timeout=WAIT)
    assert result.returncode == 1 and "no such table" in result.stderr and "earlier schema" not in result.stderr
