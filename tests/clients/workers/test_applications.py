# SPDX-License-Identifier: Apache-2.0
"""Schedules in code, hooks, counts and reloading, with one set of cases for both libraries."""
import hashlib
import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import drmq
import pytest

from waiting import until

HERE = Path(__file__).parent


def ctl(arguments):
    return subprocess.check_output(["drmqctl", *arguments.split()], text=True, timeout=60)


def log():
    return Path("log").read_text()


class Shop:
    def __init__(self, request, node):
        self.request, self.node, self.is_python = request, node, request.param == "python"
        self.command = self.pick("drmq-tasks shop", "node_modules/.bin/drmq-tasks-node shop.mjs")
        self.env = dict(os.environ, PYTHONDONTWRITEBYTECODE="1", PYTHONUNBUFFERED="1", npm_config_offline="true",
                        npm_config_update_notifier="false", TSX_DISABLE_CACHE="1")
        del self.env["DRMQ_TEST_URL"]  # with it, the libraries ignore DRMQ_TOKEN

    def pick(self, python, node):
        return python if self.is_python else node

    def write(self, python, node):
        Path("shop.py").write_text('import drmq\napp = drmq.App("tasks", name="shop", queues=["bulk"])\n' + python)
        Path("shop.mjs").write_text(
            'import { App } from "drmq"; export const app = new App("tasks", { name: "shop", queues: ["bulk"] });\n'
            + node)

    def define(self, **tasks):
        text = json.dumps(tasks).replace("no_overlap", "noOverlap")
        self.write(f"for name, options in {tasks}.items(): app.task(name=name, **options)(lambda: print('ran'))",
                   f"for (const pair of Object.entries({text})) app.task(...pair, () => console.log('ran'));")

    def spawn(self, command):
        with open("log", "w") as file:
            process = subprocess.Popen(shlex.split(command), env=self.env, stdin=subprocess.DEVNULL, stdout=file,
                                       stderr=file, start_new_session=True)
        self.request.addfinalizer(lambda: stop(process))
        return process

    def start(self, options=""):
        return self.spawn(f"{self.command} --processes=1 {options}")

    def evaluate(self, python, node):
        """Returns the value of an expression, or else the error's output."""
        done = subprocess.run(self.pick(
            [sys.executable, "-c", "from shop import *; import json\n"
             f"print(json.dumps({python}, default=lambda x: getattr(x, '__dict__', str(x))))"],
            ["node", "-e", f"import('./shop.mjs').then(async ({{app, t}}) => console.log(JSON.stringify({node})))"],
        ), env=self.env, capture_output=True, text=True, timeout=60)
        return done.stderr if done.returncode else json.loads(done.stdout)

    def schedules(self):
        return {row["name"]: row for row in self.node.queue("tasks")._request("GET", "/schedules")["schedules"]}

    def log_in(self, user, *rules):
        ctl(f"users add {user} --no-password")
        for rule in rules:
            ctl(f"acl allow {user} {rule}")
        self.env["DRMQ_TOKEN"] = ctl(f"tokens create {user}").strip()


def stop(process):
    if process.poll() is None:
        os.killpg(process.pid, 15)
    return process.wait(60)


@pytest.fixture(params=["python", "node"])
def shop(request, drmq_node, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("node_modules").symlink_to(HERE / "node_modules")
    Path("log").touch()
    yield Shop(request, drmq_node)
    print(log())


def test_schedules(shop):
    yearly, odd = {"cron": "0 3 1 1 *"}, {"mail: größe": {"cron": "0 3 1 1 *"}}
    shop.node.queue("tasks").schedule("shop.manual", 1, **yearly)
    shop.node.queue("tasks").schedule("blog.old", 1, headers={"x-drmq-app": "blog"}, **yearly)
    shop.define(bad={"cron": "61 * * * *"}, manual=yearly, kept=yearly | {"zone": "Europe/Berlin", "no_overlap": True},
                moved=yearly, **odd, old={"every": "1s"})
    shop.node.kill()
    worker = shop.start()
    until(lambda: "Cannot declare the schedules yet" in log())
    shop.node.start()
    until(lambda: "ran\n" in log())
    assert stop(worker) == 0 and re.findall("Cannot declare schedule (.*?):", log()) == ["shop.bad", "shop.manual"]
    first = shop.schedules()
    assert (first["shop.kept"]["zone"], first["shop.kept"]["no_overlap"]) == ("Europe/Berlin", True)
    assert len(first) == 6 and first["shop.manual"]["value"] == "1"

    ctl("schedules pause shop.kept")
    ctl("schedules pause shop.moved")
    shop.define(renamed={"cron": "never"}, moved={"cron": "never", "queue": "slow"})
    assert shop.start("--prune-schedules").wait(60) == 1 and shop.schedules().keys() == first.keys()
    shop.define(kept={"cron": "0 4 1 1 *"}, moved=yearly | {"queue": "slow"}, **odd)
    worker = shop.start()
    until(lambda: "shop.old is no longer in the code" in log())
    assert stop(worker) == 0 and log().count("no longer") == 1 and "still uses queue tasks" in log()
    assert shop.schedules().keys() == first.keys()

    assert shop.start("--prune-schedules").wait(60) == 0
    last = shop.schedules()
    assert last.keys() == first.keys() - {"shop.old"}
    assert [last["shop.kept"][field] for field in ("cron", "no_overlap", "state")] == ["0 4 1 1 *", False, "paused"]
    assert last["shop.kept"]["zone"] in (None, "UTC") and last["shop.kept"]["created"] == first["shop.kept"]["created"]
    assert (last["shop.moved"]["topic"], last["shop.moved"]["state"]) == ("slow", "paused")

    # This is what a move leaves if it is interrupted after the removal.
    copy = "shop.moving-" + hashlib.sha256(b"shop.moved/slow").hexdigest()[:8]
    shop.node.queue("slow").schedule(copy, 1, headers={"x-drmq-app": "shop"}, **yearly)
    ctl(f"schedules pause {copy}")
    shop.node.queue("slow").unschedule("shop.moved")
    assert shop.start("--prune-schedules").wait(60) == 0
    assert shop.schedules().keys() == last.keys() and shop.schedules()["shop.moved"]["state"] == "paused"

    exported = ctl("export")
    assert re.findall(r"(?m)^\[schedule (.*)]", exported) == ["shop.manual"]
    Path("cluster.conf").write_text(exported.replace("shop.manual", "other"))
    ctl("apply cluster.conf --prune --yes")
    assert shop.schedules().keys() == last.keys() - {"shop.manual"} | {"other"}


def test_schedules_that_the_code_lacks(shop):
    def row():
        return shop.schedules()["shop.old"]

    def unfinished():
        counts = shop.node.queue("tasks").counts()
        return sum(getattr(counts, state) for state in ("ready", "running", "retrying"))

    def deploy(**tasks):
        shop.define(other={}, **tasks)
        return shop.start()

    def deploy_without(**tasks):
        worker = deploy(**tasks)
        until(lambda: row()["last_state"] == "declined")
        return worker

    shop.define(old={"every": "1s"})
    assert shop.start("--prune-schedules").wait(60) == 0
    until(lambda: row()["fired"] >= 2)
    worker = deploy_without(old={})
    skipped = row()["skipped"]
    until(lambda: row()["skipped"] > skipped)
    before = row()
    until(lambda: row()["skipped"] >= before["skipped"] + 2)
    assert row()["fired"] == before["fired"] and "has no schedule shop.old" in log()
    until(lambda: re.search("Schedule shop.old skips .* decline .* --prune-schedules", subprocess.run(
        ["drmqctl", "status"], capture_output=True, text=True, timeout=60).stderr))
    assert stop(worker) == 0 and "ran\n" not in log()

    # That may have been the old worker of a rolling deployment. A new one runs all jobs, and the schedule resumes.
    worker = deploy(old={"every": "1s"})
    until(lambda: row()["fired"] > before["fired"] and log().count("ran\n") > before["fired"])
    assert stop(worker) == 0
    until(lambda: unfinished() >= 2)

    assert stop(deploy_without()) == 0
    until(lambda: row()["last_state"] == "declined")
    job = shop.node.queue("tasks").job(row()["unfinished_job"])
    assert shop.start("--prune-schedules").wait(60) == 0 and not shop.schedules()
    assert job.info().state in ("cancelled", "gone") and unfinished() > 0
    worker = shop.start()
    until(lambda: unfinished() == 0)
    assert stop(worker) == 0 and "ran\n" not in log()
    assert "shop.old has been removed" in log() and "left to" not in log()
    assert shop.node.queue("tasks").counts().dead == 0


def described(topic):
    return json.loads(ctl(f"topics describe {topic} --json"))


def archive(topic):
    return subprocess.check_output(["drmq-recv", topic, "-g", "archive", "-e", "--exec", "echo read"], timeout=60)


def await_deletions(shop):
    """Returns once the node has deleted the job of a queue that is younger than all others."""
    shop.node.queue("probe").send(1)
    archive("probe")
    until(lambda: described("probe")["messages"] == 0)


GUESSES = """
t, first = app.task(name="t")(lambda *_: print("ran")), app.task(name="first", queue="first")
define = lambda queue: app.task(name=queue, queue=queue)(lambda *_: print("ran"))
chained, parts, done, timed = map(define, ("chained", "parts", "done", "timed"))
first = first(lambda: (chained.chain(), drmq.current_job().chain(drmq.Queue("plain"), {"task": "x"})) and None)
t.all = lambda: (t.send(), first.send(), parts.batch([1], then=done), timed.schedule("s", every="1d")) and 0
""", """
import { Queue, currentJob } from "drmq";
const define = (queue) => app.task(queue, { queue }, () => console.log("ran"));
export const t = app.task("t", () => console.log("ran"));
const [chained, parts, done, timed] = ["chained", "parts", "done", "timed"].map(define);
const first = app.task("first", { queue: "first" }, () => {
  chained.chain();
  currentJob().chain(new Queue("plain"), { task: "x" });
});
t.all = () =>
  Promise.all([t.send(), first.send(), parts.batch([[1]], { then: done }), timed.schedule("s", { every: "1d" })]);
"""


def test_guesses_keep_the_jobs_of_every_new_queue(shop):
    ctl("config set groups.join_grace off")
    shop.write(*GUESSES)
    shop.log_in("shop", "read,write --topic *", "read --group workers")
    assert shop.evaluate("t.all()", "await t.all() && 0") == 0
    worker = shop.start("--queues=first,parts")
    until(lambda: "plain" in ctl("topics list") and all(described(q)["messages"] for q in ("plain", "chained", "done")))
    assert stop(worker) == 0
    ctl("schedules run s")
    waiting = "tasks", "chained", "done", "timed"
    assert all(archive(topic) == b"read\n" for topic in (*waiting, "plain"))
    await_deletions(shop)
    assert {(row["guessed_group"], row["messages"]) for row in map(described, waiting)} == {("workers", 1)}
    assert described("plain")["guessed_group"] is None and "guess" not in ctl("export")
    assert "group workers" in described("tasks")["pinned"]

    ctl("config set groups.join_grace 1s")
    until(lambda: "Queue tasks keeps its jobs for group workers" in subprocess.run(
        ["drmqctl", "status"], capture_output=True, text=True, timeout=60).stderr)
    ctl("topics alter timed --group archive")
    shop.start("--queues=tasks,chained,done")
    until(lambda: log().count("ran\n") == 3 and not any(described(topic)["messages"] for topic in waiting))


def test_guesses_yield_to_the_workers_of_another_group(shop):
    def is_done(number):
        return json.loads(ctl(f"jobs show tasks 0:{number} --json"))["state"] == "done"

    ctl("config set groups.join_grace off")
    shop.define(t={})
    shop.log_in("sender", "read,write --topic tasks")
    ctl("acl add sender deny read --group *")
    queue, data = shop.node.queue("tasks"), {"task": "t", "args": []}
    assert shop.evaluate("app.tasks['t'].options(id=1).send().id",
                         "(await app.declare('t').options({ id: '1' }).send()).id") == "0:0"
    with drmq.Queue("tasks", group="billing").worker(print):
        until(lambda: is_done(0))
        await_deletions(shop)
        assert described("tasks")["messages"] == 1
        for number in 1, 2:  # the guess decides nothing, so a unique job is free again
            assert queue.send(data, id="a", until_finished=True).id == f"0:{number}"
            until(lambda: is_done(number))

    del shop.env["DRMQ_TOKEN"]
    for name, sign in ("shop.py", "="), ("shop.mjs", ":"):
        Path(name).write_text(Path(name).read_text().replace(f"name{sign}", f"group{sign}'billing', name{sign}", 1))
    shop.start()
    until(lambda: described("tasks")["messages"] == 0)
    assert described("tasks")["guessed_group"] == "billing"


def test_denied_schedules_stop_no_worker(shop):
    ctl("topics create tasks")
    shop.log_in("reader", "read --topic tasks", "read --group workers")
    shop.define(t={"every": "1h"}, elsewhere={"every": "1h", "queue": "slow"})
    worker = shop.start("--queues=tasks")
    until(lambda: "Cannot declare schedule shop.t" in log())
    shop.node.queue("tasks").send({"task": "t"}, keep_result="1h").result(60)
    assert stop(worker) == 0 and "elsewhere" not in log()


HOOKS = '''
import asyncio, contextvars, os
outer, inner, loops = contextvars.ContextVar("outer"), contextvars.ContextVar("inner"), set()
@app.on_process_start
async def start():
    assert not os.path.exists("broken"), "no database"
    loops.add(asyncio.get_running_loop())
    print("<start>")
@app.on_process_stop
async def end():
    assert asyncio.get_running_loop() in loops
    print("<stop>")
app.on_process_stop(lambda: 1 / 0)
@app.around_job
async def transaction(job):
    assert asyncio.get_running_loop() in loops
    token = outer.set(job.queue)
    try:
        yield
        print("<commit>")
    except ValueError:
        print("<rollback>")
    outer.reset(token)
@app.around_job
def context(job):
    token = inner.set(outer.get() + "!")
    yield
    inner.reset(token)
@app.task(name="t", attempts=1, keep_result="1h")
def t(fails):
    return int("wrong") if fails else inner.get()
@app.task(name="a", cron="0 3 1 1 *")
async def a():
    assert asyncio.get_running_loop() in loops
    return inner.get()
if __name__ == "__main__":
    app.worker().run()
''', '''
import { AsyncLocalStorage } from "node:async_hooks";
import { existsSync } from "node:fs";
import { setImmediate as turn } from "node:timers/promises";
const [store, say] = [new AsyncLocalStorage(), (text) => () => turn().then(() => console.log(text))];
app.onProcessStart(() => { if (existsSync("broken")) throw new Error("no database"); });
app.onProcessStart(say("<start>"));
app.onProcessStop(say("<stop>"));
app.onProcessStop(() => null.x);
app.aroundJob((job, run) => store.run(job.queue, run).then(say("<commit>"), say("<rollback>")));
app.aroundJob((job, run) => store.run(store.getStore() + "!", run));
export const t = app.task("t", { attempts: 1, keepResult: "1h" }, (fails) => fails ? wrong : store.getStore());
app.task("a", { cron: "0 3 1 1 *" }, () => turn().then(() => store.getStore()));
if (process.argv[1]?.endsWith("shop.mjs")) await app.work();
'''


@pytest.mark.parametrize("options", ["--max-jobs=2", "--max-jobs=2 --concurrency=3", None])
def test_hooks(shop, options):
    shop.write(*HOOKS)
    worker = shop.start(options) if options else shop.spawn(shop.pick("python shop.py", "node shop.mjs"))
    id = shop.evaluate("t.options(queue='bulk').send(0).id", "(await t.options({ queue: 'bulk' }).send(0)).id")
    assert shop.node.queue("bulk").job(id).result(60) == "bulk!"
    with pytest.raises(drmq.JobFailed, match="wrong"):
        shop.node.queue("tasks").send({"task": "t", "args": [1]}).result(60)
    assert shop.node.queue("tasks").send({"task": "a"}, keep_result="1h").result(60) == "tasks!"
    until(lambda: "shop.a" in shop.schedules())
    assert stop(worker) == 0 and "hook failed" in log()
    expected = f"start commit rollback {'stop start' if options else ''} commit stop"
    assert re.findall(r"(?m)^<(\w+)>", log()) == expected.split()


def test_failed_hooks_at_the_start_end_the_worker(shop):
    shop.write(*HOOKS)
    Path("broken").touch()
    assert shop.start().wait(60) == 1 and "no database" in log()


def test_counts(shop):
    def counts():
        return shop.evaluate("app.queue('tasks').counts()", "await app.counts('tasks')")

    def take(count, **nack):
        path = "/consumer-groups/workers/topics/tasks"
        for _ in range(count):
            [job] = queue._request("POST", f"{path}/receive", '{"max_messages":1,"lease_ms":600000}')["messages"]
            if nack:
                queue._request("POST", f"{path}/nack", json.dumps({"leases": [job["lease"]]} | nack))

    shop.write("", "")
    queue, data, ping = shop.node.queue("tasks"), {"task": "t", "args": ["x" * 999]}, ("app.ping()", "await app.ping()")
    shop.log_in("shop", "read,write --topic tasks", "read --group workers")
    assert set(counts().values()) == {0}
    queue.send_many(drmq.NewJob(data, id=f"job{n}") for n in range(14))
    assert counts()["ready"] == 14
    queue.send(data, delay="1h")
    take(3, reject=True, reason="broken")
    take(2, delay_ms=600_000)
    take(4)
    assert counts() == {"ready": 5, "delayed": 1, "running": 4, "retrying": 2, "dead": 3}
    _, job = shop.evaluate("app.queue('tasks').failed(limit=2)", "await app.failed('tasks', { limit: 2 })")
    assert job.pop(shop.pick("failed_at", "failedAt")) and job.pop(shop.pick("own_id", "ownId")) == "job1"
    assert job == {"id": "0:1", "task": "t", "data": data, "error": "broken", "attempts": 1}
    ctl("topics alter tasks --partitions 3")  # no worker joins the added ones
    for partition in "0", "1", "2", "2":
        subprocess.run(["drmq-send", "tasks", "--partition", partition, "job"], check=True, timeout=60)
    wanted = {"ready": 9, "delayed": 1, "running": 4, "retrying": 2, "dead": 3}
    assert counts() == wanted
    until(lambda: "warning" not in queue._request("GET", "/consumer-groups/workers"))  # the group's sums have them
    assert counts() == wanted
    assert shop.evaluate(*ping) is True
    shop.log_in("sender", "read,write --topic tasks")
    assert "GatewayError" in counts()
    shop.env["DRMQ_TOKEN"] = "wrong"
    assert "GatewayError" in shop.evaluate(*ping)
    shop.node.kill()
    assert "No response" in shop.evaluate(*ping)


def test_reload(shop):
    def blocks(language):
        return "".join(re.findall(f"(?s)```{language}\n(.*?)```", (HERE / "applications.md").read_text()))

    file = Path(shop.pick("shop.py", "shop.mts"))
    text = blocks(shop.pick("python", "js")) + shop.pick(
        "from waiting import until\napp.task(name='t', attempts=1)(lambda: print('begun') or until(lambda: False))",
        "app.task('t', { attempts: 1 }, () => new Promise<void>((r) => setTimeout(r, 600e3, console.log('begun'))));")
    file.write_text(text)
    shop.spawn(shop.pick(*blocks("sh").splitlines()))
    job = shop.node.queue("shop").send({"task": "t"}, keep_result="1h")
    until(lambda: "begun" in log())
    file.write_text(text + "\n(")
    until(lambda: "Cannot load" in log())
    file.write_text(text.replace("600", "0").replace("False", "True").replace("Cleaning up", "Reloaded"))
    job.result(60)
    until(shop.schedules)
    ctl("schedules run shop.cleanup")
    until(lambda: "Reloaded" in log())
    if shop.is_python:
        subprocess.run([sys.executable, "-m", "pytest", "-q", "shop.py"], check=True, timeout=60)


def test_python_rejects_a_file_name_in_place_of_a_module(tmp_path):
    (tmp_path / "tasks.py").touch()
    result = subprocess.run([sys.executable, "-m", "drmq", "tasks.py"], cwd=tmp_path, capture_output=True, text=True,
                            timeout=60)
    assert result.returncode == 1 and 'without ".py"' in result.stderr and "Traceback" not in result.stderr
