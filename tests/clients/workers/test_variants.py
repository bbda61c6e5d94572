# SPDX-License-Identifier: Apache-2.0
"""One table of cases for both languages, with plain and async code, with and without concurrency, and with Django.

The programs variants.py and variants.mjs provide the same things. Their environment has these variables:

- STYLE is "sync" or "async", the kind of all handlers and hooks, and in Python also of the program's own calls.
- DJANGO is "1" if Python must configure Django and import django.db, and is otherwise empty.
- OUTBOX, if it is set, is the URL of the app's outbox. Node makes a Pool of it.

The app has the name "shop" and the queue "shop", and no task names a queue. Each of its hooks (before, around and
after a job) sets a context variable to the job's header "before", "around" or "after", if there is one, and never
resets it. These are its tasks:

- tenant() returns the variable, or null.
- cleanup() and report() print "ran cleanup" and "ran report". Each has the schedule "0 3 1 1 *".
- fail(argument) raises an error. It has one attempt, and note as its on_dead.
- note(dead) appends a line of JSON to the file "dead", with dead's own_id and args, and its own job's headers.
- shell(script) runs the script with sh, and returns its exit status. limited(script) is the same, with one attempt
  and a timeout of 1 s.

As a program, it does what its argument says:

- "capture" prints a list of observations as JSON. See the function of that name in variants.mjs.
- "show" prints the repr of the app, of a task and of a Queue, and then calls ping() and does not catch its error.
"""
import contextlib
import http.client
import http.server
import json
import os
import re
import shlex
import shutil
import socket
import subprocess
import sys
import threading
import urllib.error
import urllib.request
from pathlib import Path

import drmq
import pytest
from drmq.testing import TemporaryNode

from postgres import Postgres
from test_workers import HERE, descendants, kill, lines, stat
from waiting import until

PROGRAMS = {"python": [sys.executable, HERE / "variants.py"], "node": ["node", HERE / "variants.mjs"]}
WORKERS = {"python": [sys.executable, "-m", "drmq", "variants"],
           "node": [HERE / "node_modules/.bin/drmq-tasks-node", HERE / "variants.mjs"]}
STYLES = ["python-sync", "python-async", "python-sync-django", "python-async-django", "node-sync", "node-async"]
VARIANTS = [name + more for name in STYLES for more in ("", "-concurrent")]
LANGUAGES = ["python-sync", "node-sync"]
UNSHARE = ["unshare", "--map-root-user", "--mount"]
SECRET = "5ec2e7ed" * 8
TOKEN = f"drmq_0123456789abcdef_{SECRET}"

needs_namespaces = pytest.mark.skipif(
    subprocess.run([*UNSHARE, "--pid", "--fork", "--mount-proc", "true"]).returncode, reason="It needs user namespaces")


def environment(variant, **more):
    inherited = {name: value for name, value in os.environ.items() if not name.startswith("DRMQ_")}
    return inherited | {"STYLE": variant.split("-")[1], "DJANGO": "1" * ("django" in variant), "PYTHONUNBUFFERED": "1",
                        "PYTHONPATH": f"{HERE}:{os.environ['PYTHONPATH']}"} | more


def run(variant, argument, **more):
    return subprocess.run([*PROGRAMS[variant.split("-")[0]], argument], env=environment(variant, **more), text=True,
                          capture_output=True, timeout=60)


class Shop:
    """A worker with a node of its own."""

    def __init__(self, variant, node, directory):
        self.variant, self.node, self.directory, self.queue = variant, node, directory, node.queue("shop")
        self.is_python = variant.startswith("python")

    @contextlib.contextmanager
    def working(self, *options, wrapper=(), **more):
        command = [*wrapper, *WORKERS[self.variant.split("-")[0]], *options]
        command += ["--concurrency=4"] * ("concurrent" in self.variant)
        with open(self.directory / "log", "w") as log, subprocess.Popen(
                command, env=environment(self.variant, **{"DRMQ_URL": self.node.url} | more), cwd=self.directory,
                stdin=subprocess.DEVNULL, stdout=log, stderr=log) as self.process:
            try:
                yield self
            finally:
                kill([self.process.pid, *descendants(self.process.pid)], 9)

    def logged(self, *words):
        return [line for line in lines(self.directory / "log") if all(word in line for word in words)]

    def until(self, condition):
        return until(condition, complaint=lambda: "the log has\n" + "\n".join(self.logged()))

    def send(self, task, *args, **options):
        return self.queue.send({"task": task, "args": args}, keep_result="1h", **options)

    def schedules(self):
        return {row["name"]: row["topic"] for row in self.queue._request("GET", "/schedules")["schedules"]}

    def probe(self, path):
        port = self.until(lambda: self.logged("probes on port"))[0].split()[-1]
        try:
            return str(urllib.request.urlopen(f"http://127.0.0.1:{port}{path}", timeout=60).status)
        except urllib.error.HTTPError as error:
            return f"{error.status} {error.read().decode()}"

    def control(self, *arguments):
        subprocess.run(["drmqctl", "-b", self.node.brokers, *arguments], check=True, timeout=60)


@pytest.fixture(scope="module", params=VARIANTS)
def shop(request, tmp_path_factory):
    """The cases of a variant share one worker."""
    with TemporaryNode() as node, Shop(request.param, node, tmp_path_factory.mktemp("shop")).working(
            "--processes=1") as shop:
        shop.until(lambda: len(shop.schedules()) == 2)
        yield shop


@pytest.fixture
def idle(variant, tmp_path):
    """For a case that starts its own worker."""
    with TemporaryNode() as node:
        yield Shop(variant, node, tmp_path)


@pytest.fixture
def closed_port():
    with socket.socket() as holder:
        holder.bind(("127.0.0.1", 0))
        yield holder.getsockname()[1]


@pytest.mark.parametrize("hook", ["before", "around", "after"])
def test_what_a_hook_sets_ends_with_its_job(shop, hook):
    tenants = ["anna", None, None, "ben", None] * 4
    jobs = shop.queue.send_many([
        drmq.NewJob({"task": "tenant"}, keep_result="1h", headers={hook: name} if name else {}) for name in tenants])
    assert [job.result(60) for job in jobs] == [None if hook == "after" else name for name in tenants]
    assert shop.send("tenant").result(60) is None


def test_the_queue_of_the_app_is_the_default(shop):
    assert shop.schedules() == {"shop.cleanup": "shop", "shop.report": "shop"}
    shop.control("schedules", "run", "shop.report")
    shop.until(lambda: shop.logged("ran report"))
    assert not shop.logged("queue=" if shop.is_python else "queue:")


def test_the_job_of_another_apps_schedule_is_left_to_its_workers(shop):
    def row():
        return shop.queue._request("GET", "/schedules/blog.cleanup")

    # A job that has only inherited the header does not come from a schedule.
    shop.send("tenant", headers={"x-drmq-app": "wiki"}).result(60)
    shop.queue.schedule("blog.cleanup", {"task": "cleanup"}, cron="0 3 1 1 *", headers={"x-drmq-app": "blog"})
    shop.control("schedules", "run", "blog.cleanup")
    shop.until(lambda: shop.logged("blog.cleanup belongs to another", "its own queue"))
    job = shop.queue.job(shop.until(lambda: (found := row())["last_state"] == "declined" and found)["unfinished_job"])
    shop.queue.unschedule("blog.cleanup")
    assert job.cancel() and not shop.logged("ran cleanup")


@pytest.mark.parametrize("case", ["nul", "binary", "many", "large_header", "large_argument"])
def test_on_dead_gets_what_its_own_job_cannot_carry(shop, case):
    headers = {"nul": {"count": "\0\0\0\7"}, "binary": {"count": {"base64": "/w=="}},
               "many": {f"x{n}": "" for n in range(999)}, "large_header": {"count": "7" * 4_100_000}}.get(case, {})
    argument = '"' * 1_100_000 if case == "large_argument" else "small"  # escaping doubles it again
    message = {"value": json.dumps({"task": "fail", "args": [argument]}), "dedup_id": case}
    shop.queue._request("POST", "/topics/shop/produce", json.dumps(message | {"headers": {"before": "anna"} | headers}))
    file = shop.directory / "dead"
    shop.until(lambda: any(f'"{case}"' in line for line in lines(file)) and file.read_text().endswith("\n"))
    [dead] = [line for line in lines(file) if f'"{case}"' in line]
    dead = json.loads(dead)
    expected = {"before": "anna"} | ({} if case == "binary" else headers)  # no handler sees a header that is not text
    assert {name: value for name, value in dead["headers"].items() if not name.startswith("drmq-")} == expected
    assert (dead["own_id"], dead["args"]) == (case, [argument])


def test_after_an_outage_each_missing_schedule_gets_a_warning(shop):
    """It empties the node, so it is the last case that uses the worker."""
    shop.queue.unschedule("shop.cleanup")
    for name in "shop.cleanup", "shop.report":
        shop.node.kill()
        assert not shop.logged("shop.report", "is missing")
        if name == "shop.report":
            shutil.rmtree(shop.node._directory / "data")
        shop.node.start()
        shop.until(lambda: shop.logged(name, "is missing"))
        shop.queue = shop.node.queue("shop")
        shop.send("tenant").result(60)
    assert len(shop.logged("shop.report", "is missing")) == 1


@pytest.mark.parametrize("variant", STYLES)
def test_a_capture_reports_and_cancels_jobs(variant, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    done = run(variant, "capture")
    assert done.returncode == 0, done.stderr
    assert json.loads(done.stdout) == [
        ["ready", "delayed", "ready", "ready"], [True, False, True], ["ready", "cancelled", "cancelled", "ready"],
        ["tenant", "fail", "note"], ["done", "cancelled", "cancelled", "dead"], [False, "NoResult", "JobNotFound"]]


@pytest.mark.parametrize("variant", LANGUAGES)
@pytest.mark.parametrize("name, value", [
    ("DRMQ_TOKEN", TOKEN), ("DRMQ_TOKEN", f"{TOKEN} é"), ("DRMQ_TOKEN_FILE", TOKEN), ("DRMQ_TOKEN_FILE", "token"),
    ("DRMQ_URL", f"http://anna:{SECRET}@HOST"), ("DRMQ_URL", f"http://HOST,http://anna:{SECRET}/1@HOST"),
    ("DRMQ_URL", f"http://HOST/?token={TOKEN}"), ("DRMQ_URL", f"anna:{SECRET}@HOST"),
    ("OUTBOX", f"postgresql+asyncpg://anna:{SECRET}@HOST/shop"), ("OUTBOX", f"mysql://anna:{SECRET}@HOST/shop"),
], ids=range(10))
def test_no_error_or_repr_has_a_secret(variant, name, value, closed_port, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("token").write_text(f"{TOKEN} é")
    settings = {"DRMQ_URL": "http://HOST", name: value}
    done = run(variant, "show", **{key: settings[key].replace("HOST", f"127.0.0.1:{closed_port}") for key in settings})
    assert re.search("(Gateway|Type|Value)Error", done.stderr) and SECRET[:8] not in done.stdout + done.stderr


@pytest.mark.parametrize("variant", LANGUAGES)
@pytest.mark.parametrize("url", [
    f"postgresql+asyncpg://anna:{SECRET}@HOST/shop", f"postgresql://anna@HOST/shop?password={SECRET}"], ids=range(2))
def test_a_worker_whose_forwarder_cannot_work_is_not_ready(idle, url, closed_port):
    with idle.working("--processes=1", "--health=127.0.0.1:0", OUTBOX=url.replace("HOST", f"127.0.0.1:{closed_port}")):
        idle.send("tenant").result(60)
        idle.until(lambda: idle.logged("outbox", "try again"))
        idle.until(lambda: re.match("503 .*(outbox|database)", idle.probe("/ready")))
        assert idle.probe("/live") == "200" and not idle.logged(SECRET[:8])


@pytest.mark.parametrize("variant", LANGUAGES)
def test_a_worker_is_ready_only_while_its_outbox_has_a_table(idle):
    with Postgres("fsync=off") as server:
        url = f"postgresql+asyncpg://shop:{SECRET}@/postgres?host={server.directory}"
        with idle.working("--processes=1", "--health=127.0.0.1:0", OUTBOX=url):
            idle.until(lambda: idle.logged("outbox", "try again"))
            assert idle.probe("/ready").startswith("503")
            subprocess.run([*WORKERS[idle.variant.split("-")[0]], "--outbox=create"], check=True, timeout=60,
                           env=environment(idle.variant, OUTBOX=url, DRMQ_URL=idle.node.url))
            idle.until(lambda: idle.probe("/ready") == "200")
            server.psql("DROP TABLE drmq_outbox")
            idle.until(lambda: re.match("503 .*(outbox|database)", idle.probe("/ready")))
            assert not idle.logged(SECRET[:8])


@pytest.mark.parametrize("variant", LANGUAGES)
def test_a_failed_report_of_its_forwarder_leaves_a_worker_ready(idle):
    """The next report can be a minute later, long after the worker has seen the gateway return."""
    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            body, status, reply = self.rfile.read(int(self.headers.get("Content-Length", 0))), 503, b"{}"
            with contextlib.suppress(OSError, http.client.HTTPException):
                if self.path == "/outbox/report":
                    reports.append(body)
                else:
                    with contextlib.closing(http.client.HTTPConnection(idle.node.url.removeprefix("http://"))) as inner:
                        inner.request(self.command, self.path, body, dict(self.headers))
                        status, reply = (response := inner.getresponse()).status, response.read()
                self.send_response_only(status)
                self.end_headers()
                self.wfile.write(reply)

        do_POST = do_PUT = do_GET

    reports = []
    with Postgres("fsync=off") as server, http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, args=(0.02,), daemon=True).start()
        settings = {"OUTBOX": f"postgresql://shop@/postgres?host={server.directory}",
                    "DRMQ_URL": f"http://127.0.0.1:{proxy.server_port}"}
        subprocess.run([*WORKERS[idle.variant.split("-")[0]], "--outbox=create"], check=True, timeout=60,
                       env=environment(idle.variant, **settings))
        with idle.working("--processes=1", "--health=127.0.0.1:0", **settings):
            idle.until(lambda: len(reports) >= 3)
            idle.until(lambda: idle.probe("/ready") == "200")
        proxy.shutdown()


@pytest.mark.parametrize("variant", LANGUAGES)
def test_the_guides_command_outlives_the_terminal(idle):
    shown = "drmq-tasks tasks" if idle.is_python else "node_modules/.bin/drmq-tasks-node tasks.mjs"
    [line] = re.findall(f"(?m)^    (.* {shown} >.*)", (HERE / "deploying.md").read_text())
    line = line.replace(shown, shlex.join(map(str, WORKERS[idle.variant.split("-")[0]])) + " --processes=1")
    terminal, other_end = os.openpty()
    shell = subprocess.Popen(
        ["setsid", "--ctty", "env", "--default-signal", "bash", "--norc", "-i"], stdin=other_end, stdout=other_end,
        stderr=other_end, cwd=idle.directory, env=environment(idle.variant, DRMQ_URL=idle.node.url, HISTFILE=""))
    os.close(other_end)
    try:
        os.write(terminal, f"{line}\n".encode())
        idle.send("shell", "echo $PPID >child").result(60)
    finally:
        os.close(terminal)
        shell.wait(60)
    worker = stat(lines(idle.directory / "child")[0])[1]
    try:
        idle.send("tenant").result(60)
        assert "Stopping" not in (idle.directory / "worker.log").read_text()
    finally:
        kill([worker], 15)
        until(lambda: stat(worker)[0] == "Z")


@pytest.mark.parametrize("variant", LANGUAGES)
def test_the_guides_container_waits_longer_than_the_worker(variant):
    usage = subprocess.check_output([*WORKERS[variant.split("-")[0]], "--help"], text=True, timeout=60)
    default = re.search(r"(?s)\n +--stop-timeout.*?(\d+) ?s\b", usage)[1]
    assert int(re.search(r"stop_grace_period: (\d+)s", (HERE / "deploying.md").read_text())[1]) >= int(default) + 10


@needs_namespaces
@pytest.mark.parametrize("variant", ["python-sync", "python-async-django-concurrent", "node-sync"])
def test_as_process_1_python_reaps_and_node_warns(idle):
    with idle.working("--processes=1", wrapper=[*UNSHARE, "--pid", "--fork", "--mount-proc"]):
        assert [idle.send("shell", f"true & exit {n}").result(60) for n in range(3)] == [0, 1, 2]
        assert len(idle.logged("--init")) == (not idle.is_python)
        if idle.is_python:
            with pytest.raises(drmq.JobFailed):
                idle.send("limited", "tail -f /dev/null & wait").result(60)
            assert idle.send("shell", "exit 7").result(60) == 7
            idle.until(lambda: all(stat(pid)[0] != "Z" for pid in descendants(idle.process.pid)))
        kill(descendants(idle.process.pid)[:1], 15)
        assert idle.process.wait(60) == 0


@needs_namespaces
@pytest.mark.skipif(len(os.sched_getaffinity(0)) < 2, reason="It needs two CPUs")
@pytest.mark.parametrize("variant", LANGUAGES)
@pytest.mark.parametrize("files, options, count", [
    ("echo 100000 100000 >cpu.max", [], 1),
    ("mkdir cpu; echo 50000 >cpu/cpu.cfs_quota_us; echo 100000 >cpu/cpu.cfs_period_us", [], 1),
    ("echo 100000 100000 >cpu.max", ["--processes=2"], 2),
    ("echo 200000 100000 >cpu.max", [], 2),
    ("echo max 100000 >cpu.max; mkdir cpu; echo -1 >cpu/cpu.cfs_quota_us; echo 100000 >cpu/cpu.cfs_period_us", [], 2),
], ids=["v2", "v1", "chosen", "enough", "unlimited"])
def test_the_default_of_processes_follows_the_cpu_quota(idle, files, options, count):
    """The worker has two CPUs. In its own namespace, a tmpfs takes the place of /sys/fs/cgroup."""
    if "cpu.max" not in files and not re.search("[:,]cpu[:,]", Path("/proc/self/cgroup").read_text()):
        pytest.skip("It needs version 1 of cgroups")
    script = f'mount -t tmpfs none /sys/fs/cgroup && (cd /sys/fs/cgroup && {files}) && exec "$@"'
    cpus = ",".join(map(str, sorted(os.sched_getaffinity(0))[:2]))
    with idle.working(*options, wrapper=["taskset", "-c", cpus, *UNSHARE, "sh", "-c", script, "sh"]):
        idle.send("tenant").result(60)
        assert not idle.logged("--processes") and not idle.logged("--init")
        assert idle.logged(f"processes: {count}" if idle.is_python else f"in {count} process")
