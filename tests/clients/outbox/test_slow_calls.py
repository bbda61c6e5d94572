# SPDX-License-Identifier: Apache-2.0
"""soft_timeout with real drivers and HTTP clients. The call ends, the handler cleans up, and the next job works."""
import http.server
import os
import subprocess
import sys
import threading
from pathlib import Path

import drmq
import psycopg
import pytest
from drmq.testing import TemporaryNode
from waiting import until

LOCK, ENDLESS = "UPDATE reports SET state = 'running'", "SELECT 1 FROM pg_sleep(3600)"
DRIVERS = ["psycopg", "sqlalchemy", "async_psycopg", "asyncpg", "sqlalchemy_on_psycopg", "sqlalchemy_on_asyncpg"]
DJANGO = ["django", "sync_to_async", "gather", "async_orm"]
WORKERS = {
    "serial": ["-m", "drmq", "slow_calls", "--processes=1"],
    "concurrent": ["-m", "drmq", "slow_calls", "--processes=1", "--concurrency=2"],
}
WITH_DJANGO = [f"{worker}-django" for worker in WORKERS]


@pytest.fixture(scope="module")
def sql(postgres):
    with psycopg.connect(autocommit=True) as connection:
        connection.execute("CREATE TABLE reports AS SELECT 'new' AS state")
        yield lambda text: connection.execute(text).fetchone()[0]


@pytest.fixture(scope="module")
def runners(sql, request):
    def runner(worker):
        if worker not in queues:
            request.addfinalizer((node := TemporaryNode()).close)
            variables = os.environ | {"DRMQ_URL": node.url, "DJANGO": "1" * ("django" in worker)}
            command = [sys.executable, *WORKERS[worker.split("-")[0]], "--stop-timeout=0s"]
            process = subprocess.Popen(command, env=variables, cwd=Path(__file__).parent)
            request.addfinalizer(lambda: process.terminate() or process.wait())
            queues[worker] = node.queue("tasks")
        return queues[worker]

    queues = {}
    return runner


@pytest.fixture
def run(runners, request):
    def run(task, *args, **kwargs):
        job = {"task": task, "args": args, "kwargs": kwargs}
        return runners(request.param).send(job, keep_result="1h").result(60)

    return run


def cases(workers, names):
    return [(worker, name) for worker in workers for name in names]


def has_ended(sql):
    return not sql("SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query ~ 'pg_sleep[(]'")


@pytest.mark.parametrize("run, name", cases(WORKERS, DRIVERS) + cases(WITH_DJANGO, DJANGO), indirect=["run"])
def test_a_query_is_cancelled(run, sql, name):
    run(f"with_{name}.patient", LOCK, "SELECT 1")  # the limit must not come while it connects
    assert run(f"with_{name}", LOCK, ENDLESS)
    assert sql("SELECT state FROM reports") == "too slow" and has_ended(sql)
    with pytest.raises(drmq.JobFailed, match="failed: drmq.SoftTimeout: The job exceeded"):
        run(f"with_{name}", LOCK, ENDLESS, clean_up=None)
    assert run(f"with_{name}.patient", LOCK, "SELECT 1") is None
    assert sql("SELECT state FROM reports") == "running" and has_ended(sql)


@pytest.mark.parametrize("run", WORKERS, indirect=True)
def test_a_task_group_and_code_outside_psycopg(run, sql):
    run("with_async_psycopg.patient", LOCK)
    run("guide.statistics")
    assert sql("SELECT state FROM reports") == "too slow" and has_ended(sql)
    assert run("without_query") is False


@pytest.mark.parametrize("run", WITH_DJANGO, indirect=True)
def test_a_shielded_query_is_left_alone(run, sql):
    assert run("with_shield", "UPDATE reports SET state = 'saved'", "SELECT pg_sleep(1.5)") == "saved"
    assert sql("SELECT state FROM reports") == "saved"


@pytest.mark.parametrize("run, name", [
    *cases(["serial", "serial-django"], ["httpx", "urllib3"]), *cases([*WORKERS, *WITH_DJANGO], ["async_httpx"]),
], indirect=["run"])
def test_a_request_is_abandoned(run, name, request):
    class Handler(http.server.BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"

        def do_GET(self):
            if self.path == "/slow":
                self.rfile.read()  # until the client closes the connection
            else:
                self.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")
            ended.append(self.path)

    ended, server = [], http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
    request.addfinalizer(server.shutdown)
    url = f"http://127.0.0.1:{server.server_port}"
    run(f"with_{name}.patient", f"{url}/first")
    assert run(f"with_{name}", f"{url}/slow", clean_up=f"{url}/clean-up")
    assert run(f"with_{name}.patient", f"{url}/next") is None
    until(lambda: sorted(ended) == ["/clean-up", "/first", "/next", "/slow"])
