# SPDX-License-Identifier: Apache-2.0
"""One table of cases for on_dead in both libraries. The workers have only the rights of the production guide."""
import contextlib
import dataclasses
import json
import os
import re
import subprocess
import sys
from pathlib import Path

import drmq
import pytest
from drmq.testing import Capture, TemporaryNode

import exports
from waiting import let_time_pass, until

HERE = Path(__file__).parent
COMMANDS = {
    "python": [sys.executable, "-m", "drmq", "exports"],
    "django": [sys.executable, "-m", "drmq", "drmq.django"],
    "node": [HERE / "node_modules/.bin/drmq-tasks-node", HERE / "exports.mjs"],
}
LETTERS = "dlq.workers.jobs"
both = pytest.mark.parametrize("library", ["python", "node"])


class Site:
    def __init__(self, stack):
        self.stack, self.node = stack, stack.enter_context(TemporaryNode())
        self.ctl("users add shop --no-password")
        self.ctl("acl allow shop read,write --topic jobs")
        self.ctl("acl allow shop read --group workers")
        self.token = self.ctl("tokens create shop").strip()
        self.queue = drmq.Queue("jobs", url=self.node.url, token=self.token)

    def ctl(self, words):
        return subprocess.check_output(["drmqctl", "-b", self.node.brokers, *words.split()], text=True, timeout=60)

    def request(self, method, route, **body):
        return self.queue._request(method, f"/consumer-groups/workers{route}", json.dumps(body) if body else "")

    def start(self, library, *options, **settings):
        environment = os.environ | settings | {
            "DRMQ_URL": self.node.url, "DRMQ_TOKEN": self.token, "PYTHONPATH": f"{HERE}:{os.environ['PYTHONPATH']}"}
        with open("log", "a") as log:
            command = [*COMMANDS[library], "--processes=1", "--queues=jobs", *options]
            worker = self.stack.enter_context(subprocess.Popen(command, env=environment, stderr=log))
        self.stack.callback(worker.kill)
        return worker

    def send(self, task, *args, **options):
        return self.queue.send({"task": task, "args": args}, **options)

    def reject(self, task, *args):
        """Makes a dead letter without a worker."""
        job = self.send(task, *args)
        [message] = until(lambda: self.request("POST", "/topics/jobs/receive", wait_ms=1000)["messages"])
        self.request("POST", "/topics/jobs/nack", lease=message["lease"], reject=True)
        until(lambda: job.info().state == "dead")
        return job

    def watch(self):
        assert self.request("POST", "/topics/jobs/dead-letters/watch", existing=False) == {"topic": LETTERS}

    def letters(self):
        return self.request("GET", "/topics/jobs/dead-letters")["total"]

    def calls(self, count):
        """Returns all calls. A further letter follows the others, to show that no call is still on its way."""
        until(lambda: len(calls()) >= count)
        last = self.send("other", "last")
        until(lambda: any(call["id"] == last.id for call in calls()))
        return [call for call in calls() if call["args"] != ["last"]]


def calls():
    return [json.loads(line) for line in Path("calls").read_text().split("\n")[:-1]]


def log():
    return Path("log").read_text()


@pytest.fixture
def stack(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("calls").touch()
    Path("log").touch()
    with contextlib.ExitStack() as stack:
        yield stack
    print(log(), calls())


@pytest.fixture
def site(stack):
    site = Site(stack)
    site.ctl("topics create jobs --partitions 1 --cleanup acked")
    return site


@both
def test_each_final_failure_is_reported_and_no_other(stack, library):
    site = Site(stack)
    worker = site.start(library)
    until(log)  # the queue does not exist yet
    site.ctl("topics create jobs --partitions 1 --cleanup acked")
    first = site.send("export", "raise", {"$type": "bytes", "value": "/w=="}, id="r7", headers={"tenant": "anna"})
    site.send("export", "recover")
    site.queue.send("no task")
    expected = {first.id: ("mark", 2, "no paper")} | {site.send(*job).id: rest for job, rest in [
        (["export", "reject"], ("mark", 1, "no paper")),
        (["export", "crash"], ("mark", 2, "9")),
        (["export", {"$type": "unknown"}], ("mark", 2, "unknown")),
        (["limited", "hang"], ("mark", 1, "longer than" if library == "python" else "time limit")),
        (["export", "twice"], ("mark", 2, "no paper")),
        (["other", "twice"], ("fallback", 1, "no paper")),
    ]}
    until(lambda: calls() and site.letters() == len(expected) + 3)
    found = site.calls(len(expected))
    assert sorted(call["id"] for call in found) == sorted(expected)
    for call in found:
        callback, attempts, error = expected[call["id"]]
        assert (call["callback"], call["attempts"]) == (callback, attempts) and error in call["error"]
    facts = {"task": "export", "args": ["raise", "bytes ff"], "own_id": "r7", "queue": "jobs", "tenant": "anna"}
    assert any(call | facts == call for call in found)
    assert "limited" not in site.ctl(f"jobs history {LETTERS} --json")
    site.ctl("dlq retry workers jobs r7")
    until(lambda: sum(call.get("own_id") == "r7" for call in calls()) == 2)
    worker.terminate()
    assert worker.wait(60) == 0


@both
def test_the_first_letter_arrives_after_the_only_worker_is_lost(site, library):
    site.ctl("groups alter workers --tries 1")
    job, worker = site.send("export", "hang"), site.start(library, "--lease=2s")
    until(Path("running").exists)
    worker.kill()
    until(site.letters)
    site.node.kill()
    site.node.start()
    # Another worker is lost while it holds the letter.
    path, body = f"/consumer-groups/workers/topics/{LETTERS}/receive", '{"lease_ms":1000}'
    until(lambda: site.queue._request("POST", path, body, headers={"Drmq-Confirm-From": "1"})["messages"])
    site.start(library)
    assert [(call["id"], call["attempts"]) for call in site.calls(1)] == [(job.id, 1)]


@both
def test_earlier_retried_and_deleted_letters_get_no_callback(site, library):
    site.reject("export", "earlier")
    site.watch()
    left, retried, deleted = (site.reject("export", how) for how in ("left", "recover", "deleted"))
    site.ctl(f"dlq retry workers jobs {retried.id}")
    site.ctl(f"dlq delete workers jobs {deleted.id}")
    site.start(library)
    assert [call["id"] for call in site.calls(1)] == [left.id]
    assert "Cannot send" not in log()
    site.ctl(f"topics delete {LETTERS} --yes")
    site.calls(1)
    site.ctl("groups pause workers")
    until(lambda: f"{LETTERS} is paused" in log())


@pytest.mark.parametrize("command", ["dlq purge workers jobs --yes", f"topics delete {LETTERS} --yes", None])
def test_the_starting_point_outlasts_a_deletion_without_workers(site, command):
    site.watch()
    site.reject("export", "purged")
    if command:
        site.ctl(command)
    else:
        site.node.queue("jobs")._request("DELETE", f"/topics/{LETTERS}")
    assert site.letters() == 0
    job, worker = site.reject("export", "later"), site.start("python")
    assert [call["id"] for call in site.calls(1)] == [job.id]
    worker.terminate()
    worker.wait(60)
    site.ctl(f"topics delete {LETTERS} jobs --yes")
    assert LETTERS not in site.ctl("topics list").split()


def example(language, index=0):
    return re.findall(f"(?s)```{language}\n(.*?)```", (HERE / "failures.md").read_text())[index]


@pytest.mark.parametrize("library, language, file, task", [
    ("python", "python", "guide.py", "guide.export"), ("node", "js", "guide.mjs", "export")])
def test_the_example_of_the_guide(site, stack, library, language, file, task):
    Path(file).write_text(example(language))
    Path("node_modules").symlink_to(HERE / "node_modules")
    site.node.queue("shop").send({"task": task, "args": [7]})
    command = [*COMMANDS[library][:-1], file.removesuffix(".py"), "--processes=1"]
    environment = os.environ | {"DRMQ_URL": site.node.url, "DRMQ_TOKEN": site.token, "PYTHONUNBUFFERED": "1"}
    site.ctl("acl allow shop read,write --topic shop")
    with open("log", "a") as output:
        stack.callback(stack.enter_context(subprocess.Popen(command, env=environment, stdout=output)).kill)
    until(lambda: re.search("(?s)Report 7 failed( after 3 attempts)?: .*The printer is on fire", log()))


@both
def test_a_callback_waits_for_its_right_and_an_unknown_task_for_another_worker(site, library):
    site.ctl("topics create alerts --partitions 1")
    site.watch()
    site.reject("newer")
    site.send("export", "reject")
    site.start(library, MARK_QUEUE="alerts")
    until(lambda: "alerts" in log() and "no task" in log())
    assert site.calls(0) == []
    site.ctl("acl allow shop read,write --topic alerts")
    [message] = until(lambda: site.request("POST", "/topics/alerts/receive", wait_ms=1000)["messages"])
    assert json.loads(message["value"])["task"] == "mark"


def test_a_cleanup_policy_deletes_no_letter_that_is_left(site):
    site.watch()
    site.ctl(f"topics alter {LETTERS} --cleanup acked --yes")
    job = site.send("export", "reject")
    site.start("python")
    site.calls(1)

    def first_offset(topic):
        return site.queue._request("GET", f"/topics/{topic}/partitions/0")["first_offset"]

    until(lambda: first_offset("jobs") == 4)
    let_time_pass(1, "a wrong deletion would come in the same round of the cleanup, or the next")
    assert site.letters() == 2
    site.ctl(f"dlq delete workers jobs {job.id}")
    until(lambda: first_offset(LETTERS) == 1)


OWN_WORKERS = {
    "python": [sys.executable, "-c", f"import drmq; drmq.Queue('{LETTERS}').work(lambda job: None)"],
    "node": ["node", "--input-type=module", "-e",
             f"import {{ Queue }} from 'drmq'; await new Queue('{LETTERS}').work(() => {{}})"],
    "shell": ["drmq-recv", LETTERS, "-g", "workers", "--exec", "true"],
}


@pytest.mark.parametrize("library", OWN_WORKERS)
def test_an_ordinary_worker_consumes_its_letters(site, stack, library):
    site.reject("export", "first")
    site.ctl(f"topics alter {LETTERS} --cleanup acked --yes")
    environment = os.environ | {"DRMQ_URL": site.node.url, "DRMQ_TOKEN": site.token} if library != "shell" else (
        os.environ | {"DRMQ_BROKERS": site.node.brokers})
    stack.callback(stack.enter_context(subprocess.Popen(OWN_WORKERS[library], env=environment, cwd=HERE)).kill)
    until(lambda: json.loads(site.ctl(f"topics describe {LETTERS} --json"))["messages"] == 0)
    site.ctl(f"topics delete {LETTERS} --yes")
    assert LETTERS not in site.ctl("topics list").split()


@both
def test_a_group_with_on_dead_stays_a_watcher_beside_an_ordinary_worker(site, library):
    site.send("export", "reject")
    worker = site.start(library)
    site.calls(1)
    worker.terminate()
    worker.wait(60)
    site.queue._request("POST", f"/consumer-groups/workers/topics/{LETTERS}/receive", headers={"Drmq-Reader": "worker"})
    site.ctl(f"topics delete {LETTERS} --yes")
    assert LETTERS in site.ctl("topics list").split()


def test_only_a_worker_can_create_the_topic(site):
    site.ctl("topics create inbox")
    site.ctl("acl allow shop write --topic inbox")
    site.ctl("acl allow shop read --topic dlq.*")
    for path in "others/topics/jobs", "workers/topics/inbox":
        with pytest.raises(drmq.GatewayError) as error:
            site.queue._request("POST", f"/consumer-groups/{path}/dead-letters/watch", "{}")
        assert error.value.status == 403
    assert "dlq." not in site.ctl("topics list")


@both
def test_a_standby_sends_the_callbacks_that_were_due(site, stack, library):
    site.reject("export", "earlier")
    worker = site.start(library)
    site.calls(0)
    worker.terminate()
    worker.wait(60)
    job, standby = site.reject("export", "due"), Site(stack)
    mirror = ["drmq-mirror", "--from", f"drmq://{site.node.brokers}", "-b", standby.node.brokers]
    subprocess.run([*mirror, "--topics=*", "--groups=*", "-e"], check=True, timeout=120)
    site.node.kill()
    standby.ctl("mirrors promote * --force")
    standby.start(library)
    assert [call["id"] for call in standby.calls(1)] == [job.id] and len(calls()) == 3


def test_django(site):
    text = example("python", 1).removeprefix("OPTIONS =").replace("shop.tasks", "site_exports")
    options = json.loads(text.replace("mark_export_failed", "mark").replace("alert", "fallback"))
    tasks = {"default": {"BACKEND": "drmq.django.Backend", "QUEUES": ["jobs"], "OPTIONS": options}}
    Path("settings.py").write_text(f"TASKS = {tasks}")
    site.send("site_exports.export", "reject")
    site.send("site_exports.other", "reject")
    site.start("django", DJANGO_SETTINGS_MODULE="settings")
    until(lambda: len(calls()) == 2)
    assert {call["task"]: call["callback"] for call in calls()} == {
        "site_exports.export": "mark", "site_exports.other": "fallback"}


@pytest.mark.parametrize("task", ["hang", "hang_async"])
def test_a_soft_timeout_reaches_a_task_of_django(site, task):
    options = {"soft_timeout": "1s", "attempts": 1}
    tasks = {"default": {"BACKEND": "drmq.django.Backend", "QUEUES": ["jobs"], "OPTIONS": options}}
    Path("settings.py").write_text(f"TASKS = {tasks}")
    job = site.send(f"site_exports.{task}", keep_result="1h")
    site.start("django", DJANGO_SETTINGS_MODULE="settings")
    assert "caught" in str(job.result(60))


def test_a_callback_that_is_too_large_is_kept(site):
    site.ctl("topics alter jobs --max-message-bytes 30000")
    job = site.send("export", "reject", '"' * 10_000)
    site.start("python")
    until(lambda: "Cannot send" in log() or "stuck" in site.ctl("batches list"))
    site.ctl("topics alter jobs --max-message-bytes 60000")
    assert [call["id"] for call in site.calls(1)] == [job.id]


@both
def test_a_callback_reads_a_large_job_from_its_letter_or_fails(site, library):
    def fail():
        until(lambda: site.node.queue("alerts").counts() == drmq.QueueCounts())
        job = site.send("export", "reject", large)
        until(lambda: site.node.queue("alerts").counts().ready == 1)
        return job

    def run_callbacks():
        worker = site.start(library, "--queues=alerts", MARK_QUEUE="alerts")
        until(lambda: calls() or "has been deleted" in log())
        worker.terminate()
        worker.wait(60)

    large = '"' * 1_100_000  # escaping doubles it twice
    site.ctl("topics create alerts --partitions 1 --cleanup acked")
    site.ctl("acl allow shop read,write --topic alerts")
    site.start(library, MARK_QUEUE="alerts")
    job = fail()
    site.ctl(f"dlq delete workers jobs {job.id}")  # the topic still has the letter
    run_callbacks()
    assert [call["args"] for call in calls()] == [["reject", large]]

    Path("calls").write_text("")
    fail()
    site.ctl("dlq purge workers jobs --yes")
    run_callbacks()
    assert not calls()


def test_a_capture_records_and_runs_the_callback(stack):
    with Capture() as capture:
        for capture.attempt, expected in (1, []), (2, ["on_dead"]):
            with pytest.raises(ValueError):
                exports.export("called")
            assert [job.how for job in capture.jobs] == expected
        exports.export.send_many(["sent", "recover"])
        capture.run(retry=True)
        exports.mark(drmq.DeadJob("export", ["alone"], attempts=2))
    assert [(call["args"], call["attempts"]) for call in calls()] == [(["called"], 2), (["sent"], 2), (["alone"], 2)]


def test_a_capture_in_node(stack):
    subprocess.run(["node", HERE / "capture.mjs"], check=True, timeout=60)
    assert [(call["args"], call["attempts"]) for call in calls()] == [(["called"], 2), (["sent"], 2), (["alone"], 2)]


@dataclasses.dataclass
class Report:
    number: int


def test_a_callback_gets_models_and_must_be_a_task_without_an_id():
    app, seen = drmq.App("tasks"), []
    callback = app.task(name="callback")(lambda dead: seen.append(dead.kwargs))

    @app.task(on_dead=callback)
    def export(report: Report):
        raise drmq.PermanentFailure

    with Capture() as capture:
        export.send(report=Report(7))
        capture.run(retry=True)
    assert seen == [{"report": Report(7)}]
    for wrong, text in (print, "must be a task"), (callback.options(id="x"), "cannot have an id"):
        with pytest.raises((TypeError, ValueError), match=text):
            app.on_dead(wrong)
