# SPDX-License-Identifier: Apache-2.0
"""One table of cases for all workers. Each job is a shell script, which its handler runs as a program."""
import contextlib
import itertools
import os
import signal
import subprocess
import sys
import urllib.request
from pathlib import Path

import drmq
import pytest
from drmq.testing import TemporaryNode

from waiting import let_time_pass, until

HERE = Path(__file__).parent
OPTIONS = " --processes=1 --lease=$LEASE --stop-timeout=$STOP $MORE"
PYTHON = f"{sys.executable} -m drmq jobs" + OPTIONS
NODE = f"{HERE}/node_modules/.bin/drmq-tasks-node {HERE}/jobs.mjs" + OPTIONS
COMMANDS = {
    "shell": "drmq-recv $QUEUE -g workers --tries=$ATTEMPTS --backoff=1ms --lease=$LEASE --stop-timeout=$STOP"
             " ${LIMIT:+--time-limit=$LIMIT} --exec='sh -c \"$DRMQ_HEADER_SCRIPT\"; exit $?'",
    "python": PYTHON,
    "python_shared": PYTHON + " --concurrency=20",
    "python_plain": f"{sys.executable} {HERE}/jobs.py",
    "node": NODE,
    "node_shared": NODE + " --concurrency=20",
    "node_plain": f"node {HERE}/jobs.mjs",
}
ALL = list(COMMANDS)
SHARED = ["python_shared", "node_shared"]
TASKS = ["python", "node", *SHARED]
SUPERVISED = ["shell", *TASKS]
LIBRARIES = ALL[1:]
SERIAL = [name for name in LIBRARIES if name not in SHARED]

# Notes its start, and waits for the file "go".
WAIT = "echo $$ >>pids; until [ -e go ]; do sleep 0.1; done"
ENDLESS = "echo $$ >>pids; exec tail -f /dev/null"
# Starts programs in its own process group, in another group, and in another session.
FAMILY = f"for how in env 'timeout 300' setsid; do $how sh -c '{ENDLESS}' & done; wait"
NEIGHBOR = "echo >>neighbor; until [ -e go ]; do sleep 0.1; done"
numbers = itertools.count()


def case(workers):
    return pytest.mark.parametrize("w", workers, indirect=True)


def lines(name):
    return Path(name).read_text().splitlines() if Path(name).exists() else []


def stat(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()
    return ["Z", "0"]


def have_ended(pids):
    return all(stat(pid)[0] == "Z" for pid in pids)


def descendants(pid):
    parents = {int(name): int(stat(name)[1]) for name in os.listdir("/proc") if name.isdigit()}
    found = [pid]
    for parent in found:
        found += [child for child in parents if parents[child] == parent]
    return found[1:]


def kill(pids, number):
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(int(pid), number)


class Worker:
    def __init__(self, name, node):
        self.name, self.node, self.queue, self.process = name, node, node.queue(f"q{next(numbers)}"), None
        self.queue._create()

    def start(self, stdout=None, stderr=None, **settings):
        """A job has one attempt, so any loss makes it a dead letter."""
        defaults = {"QUEUE": self.queue.name, "ATTEMPTS": "1", "LEASE": "5min", "STOP": "5min",
                    "DRMQ_URL": self.node.url, "DRMQ_BROKERS": self.node.brokers,
                    "PYTHONPATH": f"{HERE}:{os.environ['PYTHONPATH']}"}
        self.process = subprocess.Popen(
            f"exec env --default-signal {COMMANDS[self.name]}", shell=True, env=os.environ | defaults | settings,
            stdin=subprocess.PIPE, stdout=stdout, stderr=stderr, start_new_session=True)

    def send(self, script, task=None, **options):
        task = task or ("polite" if self.name in SHARED else "stubborn")
        return self.queue.send({"task": task}, headers={"script": script}, keep_result="1h", **options)

    def run(self, script, programs=1, task=None, **settings):
        job = self.send(script, task)
        if not self.process:
            self.start(**settings)
        until(lambda: len(lines("pids")) >= programs)
        return job

    def status(self):
        return self.process.wait(60)

    def still_works(self):
        self.send("true").result(60)

    def request(self, method, route, body=""):
        return self.queue._request(method, f"/consumer-groups/workers{self.queue._path}/{route}", body)

    def warm_up(self, **settings):
        """Makes the worker fetch ahead."""
        if not self.process:
            self.start(ATTEMPTS="5", **settings)
        self.queue.send_many([drmq.NewJob({"task": "quick"}, keep_result="1h")] * 100)[-1].result(60)


def keeps_its_attempt(job):
    until(lambda: job.status().state != "running")
    return (job.status().state, job.status().attempt) == ("ready", 1)


@pytest.fixture(scope="module")
def server():
    with TemporaryNode() as node:
        yield node


@pytest.fixture
def w(request, server, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    yield (worker := Worker(request.param, server))
    for pid in filter(str.isdigit, os.listdir("/proc")):  # everything that this case has started
        with contextlib.suppress(OSError):
            if int(pid) != os.getpid() and os.path.samefile(f"/proc/{pid}/cwd", tmp_path):
                os.kill(int(pid), signal.SIGKILL)
    if worker.process:
        worker.process.__exit__(None, None, None)


@case(ALL)
def test_a_program_inherits_nothing_and_its_failure_counts(w):
    failing = w.send("exit 1")
    clean = w.send("cat >/dev/null; ls /proc/self/fd >fds; exec grep SigIgn /proc/self/status >ignored")
    w.start()
    if "plain" in w.name:  # the application decides about its standard input
        w.process.stdin.close()
    with pytest.raises(drmq.JobFailed):
        failing.result(60)
    clean.result(60)
    assert lines("fds") == ["0", "1", "2", "3"]
    assert not int(lines("ignored")[0].split()[1], 16) & (1 << signal.SIGTERM - 1 | 1 << signal.SIGPIPE - 1)


@case(ALL)
def test_a_signal_to_the_worker_lets_its_job_finish(w):
    job = w.run(WAIT)
    if w.name in SUPERVISED:  # as from a terminal that is closed
        os.killpg(w.process.pid, signal.SIGHUP)
    else:
        w.process.terminate()
    Path("go").touch()
    assert w.status() == 0
    job.result(60)


@case(LIBRARIES)
def test_a_signal_that_reaches_another_thread_stops_the_worker(w):
    w.start()
    w.still_works()
    # Linux prefers the thread whose id is given. It also chooses another thread if the main one has a pending signal.
    os.kill(int(os.listdir(f"/proc/{w.process.pid}/task")[1]), signal.SIGTERM)
    assert w.status() == 0


@case(ALL)
@pytest.mark.parametrize("is_worker_last", [False, True])
def test_sigterm_to_all_processes_costs_no_attempt(w, is_worker_last):
    job = w.run(ENDLESS)
    others = descendants(w.process.pid)
    if is_worker_last:
        kill(others, signal.SIGTERM)
        until(lambda: have_ended(lines("pids")))
    kill([w.process.pid, *others], signal.SIGTERM)
    assert w.status() == 0
    assert keeps_its_attempt(job)


@case(LIBRARIES)
@pytest.mark.parametrize("task, is_to_all", [(None, False), ("failing", False), ("failing", True)])
def test_a_handlers_own_error_during_a_stop_uses_its_attempt(w, task, is_to_all):
    job = w.run(f"{WAIT}; exit 1", 1, task)
    kill([w.process.pid, *descendants(w.process.pid) * is_to_all], signal.SIGTERM)
    Path("go").touch()
    assert w.status() == 0
    with pytest.raises(drmq.JobFailed):
        job.result(60)


@case(TASKS)
def test_a_program_that_handles_sigterm_to_all_processes_costs_no_attempt(w):
    job = w.run(f"trap 'exit 255' TERM; {WAIT}")
    kill([w.process.pid, *descendants(w.process.pid)], signal.SIGTERM)
    assert w.status() == 0 and keeps_its_attempt(job)


@case(LIBRARIES)
def test_a_handler_can_terminate_its_child(w):
    job = w.send("", "forking")
    w.start()
    job.result(60)
    w.still_works()


@case(["python_plain", "node_plain"])
def test_a_signal_stops_every_queue_of_the_process(w):
    second = Worker(w.name, w.node)
    running, waiting = second.send(WAIT.replace("-e go", "-e go2")), second.send("true")
    first = w.run(WAIT, 2, SECOND=second.queue.name)
    w.process.terminate()
    let_time_pass(1, "the worker would have handled the signal")
    Path("go").touch()
    first.result(60)
    Path("go2").touch()
    running.result(60)
    assert w.status() == 0 and keeps_its_attempt(waiting)


@case(["python_plain"])
def test_a_helper_serves_until_the_workers_that_may_need_it_have_ended(w):
    outer, inner = Worker(w.name, w.node), Worker(w.name, w.node)
    report = w.run(WAIT, HELPERS=f"{outer.queue.name} {inner.queue.name}")
    waiting = w.send("true")
    w.process.terminate()
    let_time_pass(1, "the worker would have handled the signal")
    page = inner.send(WAIT.replace("-e go", "-e go2"))
    until(lambda: len(lines("pids")) == 2)
    Path("go").touch()
    report.result(60)
    let_time_pass(1, "the outer helper would have stopped too")
    outer.still_works()
    Path("go2").touch()
    page.result(60)
    assert w.status() == 0 and keeps_its_attempt(waiting)


@case(ALL)
def test_the_stop_timeout_costs_no_attempt(w):
    job = w.run(FAMILY, 3, STOP="100ms")
    w.process.terminate()
    assert w.status() == (0 if w.name == "shell" else 3 if w.name in TASKS else 1)
    assert keeps_its_attempt(job)
    until(lambda: w.name not in SUPERVISED or have_ended(lines("pids")))


@case(SUPERVISED)
def test_a_second_signal_ends_the_programs_and_costs_no_attempt(w):
    job = w.run(FAMILY, 3)
    kill([w.process.pid], signal.SIGHUP)
    until(lambda: "ShdPnd:\t0000000000000000" in lines(f"/proc/{w.process.pid}/status"))
    kill([w.process.pid], signal.SIGTERM)
    assert w.status() == (0 if w.name == "shell" else 3)
    assert keeps_its_attempt(job)
    until(lambda: have_ended(lines("pids")))


@case(ALL)
def test_the_time_limit_fails_the_job_and_ends_its_programs(w):
    job = w.run(f"trap '' TERM; {FAMILY}", 3, f"limited-{'polite' if w.name in SHARED else 'stubborn'}", LIMIT="2s")
    with pytest.raises(drmq.JobFailed, match="time limit|longer than"):
        job.result(60)
    until(lambda: w.name not in SUPERVISED or have_ended(lines("pids")))
    w.still_works()


@pytest.mark.parametrize("w, task", [*((name, "soft") for name in TASKS), ("python", "soft-blocking")], indirect=["w"])
def test_a_soft_timeout_ends_the_programs_and_repeats_no_neighbor(w, task):
    neighbors = [w.send(NEIGHBOR)] if w.name in SHARED else []
    job = w.run(f"sh -c '{ENDLESS}' & wait", 1, task)
    with pytest.raises(drmq.JobFailed, match="SoftTimeout"):
        job.result(60)
    Path("go").touch()
    for neighbor in neighbors:
        neighbor.result(60)
    until(lambda: have_ended(lines("pids")))
    w.still_works()
    assert len(lines("neighbor")) == len(neighbors)


@case(SUPERVISED)
def test_a_crash_of_the_handler_fails_the_job_and_ends_its_programs(w):
    job = w.run(f"echo $PPID >handler; {FAMILY}", 3)
    kill(lines("handler"), signal.SIGKILL)
    with pytest.raises(drmq.JobFailed):
        job.result(60)
    until(lambda: have_ended(lines("pids")))
    w.still_works()


@case(ALL)
def test_after_kill_9_a_started_last_attempt_is_used_and_no_other(w):
    job = w.run(FAMILY, 3, LEASE="3s")
    others, waiting = descendants(w.process.pid), w.send("true")
    if w.name in SHARED:
        waiting.result(60)
    w.process.kill()
    w.process.communicate()
    until(lambda: w.name not in SUPERVISED or have_ended(others))
    w.start()
    with pytest.raises(drmq.JobFailed):
        job.result(60)
    waiting.result(60)
    assert len(lines("pids")) == 3


@case(ALL)
def test_a_worker_survives_a_lost_lease(w):
    job = w.run(WAIT, LEASE="2s", ATTEMPTS="20")
    w.process.send_signal(signal.SIGSTOP)
    until(lambda: job.status().attempt > 1 or job.status().state != "running")
    w.process.send_signal(signal.SIGCONT)
    Path("go").touch()
    job.result(60)
    w.still_works()


@case(SUPERVISED)
def test_output_without_a_reader_costs_no_attempt(w):
    job = w.run(WAIT, stdout=subprocess.PIPE)
    w.process.stdout.close()
    Path("go").touch()
    job.result(60)
    printing = w.send("echo x", "printing")
    if w.name == "shell":  # its output is its product, so it stops
        assert w.status() == 0 and keeps_its_attempt(printing)
    else:
        printing.result(60)


@case(SERIAL)
def test_a_worker_outlives_the_reader_of_its_log(w):
    w.start(stderr=subprocess.PIPE)
    w.still_works()
    w.process.stderr.close()
    for _ in range(3):
        with pytest.raises(drmq.JobFailed):
            w.send("false").result(60)
    w.still_works()


@case(ALL)
def test_a_worker_says_which_options_the_group_overrides(w, capfd):
    alter = f"drmqctl -b {w.node.brokers} groups alter workers".split()
    subprocess.run([*alter, "--tries=2", "--lease=7min"], check=True)
    try:
        log = []
        wanted = 2 if w.name == "shell" else 1  # an HTTP receive gets the lease that it asks for
        w.start(ATTEMPTS="3")
        until(lambda: log.append(capfd.readouterr().err) or "".join(log).count("groups alter has set it to") == wanted)
        assert "option lease" not in "".join(log)
    finally:
        w.queue._request("PATCH", "/consumer-groups/workers/settings", '{"max_attempts":null,"lease_ms":null}')


@case(SERIAL)
def test_a_worker_says_which_limits_differ_from_its_code(w, capfd):
    w.request("POST", "receive", '{"queue_rate":"5/s"}')
    w.request("PATCH", "settings", '{"concurrency":9}')
    w.start(QUEUE_LIMITS='{"concurrency":2}')
    log = []
    for text in "rate 5/s, which another or an earlier worker", "concurrency 9, because drmqctl":
        until(lambda: log.append(capfd.readouterr().err) or text in "".join(log))


@case(SERIAL)
def test_a_limit_for_the_whole_group_is_reported_by_workers(w, capfd, monkeypatch):
    monkeypatch.setenv("DRMQ_BROKERS", w.node.brokers)
    undo, log = "drmqctl groups alter workers --rate=default", []
    w.send("true")
    try:
        subprocess.run(undo.replace("default", "60/min").split(), check=True, timeout=60)
        w.start()
        text = f"--rate=60/min, which an administrator has set. To remove it, run: {undo}"
        until(lambda: log.append(capfd.readouterr().err) or text in "".join(log))
    finally:
        subprocess.run(undo.split(), check=True, timeout=60)
    assert w.queue._request("GET", "/consumer-groups/workers/settings")["rate"] is None


@case(SERIAL)
def test_a_worker_logs_a_snooze_that_the_retention_has_shortened(w, capfd):
    w.send("", "snoozing")
    w.queue._request("PATCH", f"/topics/{w.queue.name}/settings", '{"retention_ms":600000}')
    w.start()
    log = []
    until(lambda: log.append(capfd.readouterr().err) or "retention of 10min would delete it" in "".join(log))


@case(LIBRARIES)
def test_a_snooze_uses_no_attempt_and_chains_nothing(w):
    job = w.send("", "snoozing")
    w.start()
    until(lambda: job.status().snoozes == 2)
    assert job.status() == drmq.JobStatus("delayed", 1, snoozes=2) and job.info().snoozes == 2
    w.request("POST", "jobs/run", '{"jobs":["0:0"]}')
    job.result(60)
    assert w.send("true").id == "0:1"


@case(ALL)
def test_one_run_follows_a_running_job_that_is_replaced(w):
    first = w.send(f"{WAIT}; echo first >>runs", id="same")
    w.start()
    until(lambda: lines("pids"))
    later = [w.send(f"echo {name} >>runs", id="same", replace=True) for name in ("second", "last")]
    let_time_pass(3 * (w.name in SHARED), "an extension must not report the job as cancelled")
    Path("go").touch()
    for job in first, *later:
        job.result(60)
    assert lines("runs") == ["first", "last"]


@case(SERIAL)
def test_a_job_that_was_fetched_behind_a_slow_one_is_still_replaced(w):
    w.warm_up()
    w.run(WAIT)
    old, new = (w.send(f"echo {name} >>runs", id="same", replace=True) for name in ("old", "new"))
    until(lambda: old.info().job == new.id)
    Path("go").touch()
    old.result(60)
    assert lines("runs") == ["new"]


@case(SERIAL)
@pytest.mark.parametrize("is_operators", [False, True])
def test_a_busy_worker_leaves_a_queues_concurrency_to_others(w, is_operators):
    if is_operators:
        w.request("PATCH", "settings", '{"concurrency":9}')
    w.warm_up(QUEUE_LIMITS="{}" if is_operators else '{"concurrency":9}')
    w.run(WAIT)
    job = w.send("true")
    let_time_pass(0.25, "the worker would have fetched the job")
    assert job.status().state == "ready" and w.request("GET", "settings")["concurrency"] == 9


@case(SERIAL)
def test_a_busy_worker_does_not_collect_the_jobs_that_a_rate_has_spaced(w):
    def fetches_few():
        w.warm_up(QUEUE_LIMITS='{"rate":"1000/s"}')
        w.run(f"{WAIT}; rm go pids")
        for _ in range(4):
            last = w.send("true")
            let_time_pass(0.15, "the worker would have fetched the job")
        state = last.status().state
        Path("go").touch()
        last.result(60)
        return state == "ready"

    until(fetches_few)  # a worker that stalls gets them in one response
    assert w.request("GET", "settings")["rate"] == "1000/s"


@case(SERIAL)
def test_fetching_ahead_keeps_the_turns_of_keys(w):
    """Even over a slow network, a worker fetches at most half a second ahead."""
    w.request("PATCH", "settings", '{"fair":true}')
    backlog = drmq.NewJob({"task": "stubborn"}, key="large", headers={"script": "echo large >>runs"})
    w.queue.send_many([backlog] * 6000)
    w.start(ATTEMPTS="5")
    until(lambda: len(lines("runs")) > 50)
    job, before = w.send("echo small >>runs", key="small"), len(lines("runs"))
    job.result(60)
    assert lines("runs").index("small") < before + 1500


def is_cancelled(job):
    with pytest.raises(drmq.NoResult, match="it was cancelled"):
        job.result(60)
    return job.info().state == "cancelled"


@case(LIBRARIES)
def test_a_cancelled_handler_learns_of_it(w):
    job = w.run(FAMILY, 3, "polite")
    assert job.cancel() and is_cancelled(job) and Path("noticed").exists()
    assert job.info().attempts == 1
    until(lambda: w.name not in SUPERVISED or have_ended(lines("pids")))
    w.still_works()


@case(TASKS)
def test_a_cancelled_handler_that_continues_is_killed(w):
    job = w.run(FAMILY, 3, "stubborn")
    assert job.cancel() and is_cancelled(job) and job.info().attempts == 1
    until(lambda: have_ended(lines("pids")))
    w.still_works()


@case(["shell", "python_plain", "node_plain"])
def test_any_other_cancelled_handler_finishes_and_is_not_retried(w):
    job = w.run(f"{WAIT}; touch finished; exit 1", ATTEMPTS="2")
    assert job.cancel()
    let_time_pass(3, "a worker would have learned of the cancellation")
    Path("go").touch()
    assert is_cancelled(job) and Path("finished").exists()
    w.still_works()
    assert len(lines("pids")) == 1


@case(SHARED)
def test_twenty_jobs_share_a_process_until_it_is_replaced(w):
    jobs = [w.send(f"echo $PPID >>handlers; {WAIT}", task) for task in ["polite", "stubborn"] * 11]
    w.start(MORE="--max-jobs=21")
    until(lambda: len(lines("pids")) == 20)
    Path("go").touch()
    for job in jobs:
        job.result(60)
    assert [len(list(same)) for _, same in itertools.groupby(lines("handlers"))] == [21, 1]


@case(SHARED)
def test_a_shared_process_that_is_too_large_is_replaced(w):
    w.start(MORE="--max-memory=1M")
    for _ in range(2):
        w.send("echo $PPID >>handlers").result(60)
    assert len(set(lines("handlers"))) == 2


@case(SHARED)
@pytest.mark.parametrize("task, script, starts, neighbor_starts", [
    ("limited-polite", WAIT, 1, 1),
    ("limited-stubborn", WAIT, 1, 2),
    ("limited-blocking", WAIT, 2, 2),
    ("stubborn", "echo $$ >>pids; kill -9 $PPID", 2, 2),
], ids=["stops", "continues", "blocks", "crashes"])
def test_a_job_costs_its_neighbor_no_attempt(w, task, script, starts, neighbor_starts):
    neighbor = w.send(NEIGHBOR)
    w.start()
    until(lambda: lines("neighbor"))
    job = w.run(script.replace("-e go", "-e pids/never"), 1, task)
    until(lambda: job.status().state == "dead" or len(lines("neighbor")) == 2)
    Path("go").touch()
    neighbor.result(60)
    with pytest.raises(drmq.JobFailed):
        job.result(60)
    # On a slow machine, an event loop that runs can look blocked.
    assert len(lines("neighbor")) == neighbor_starts and starts <= len(lines("pids")) <= 2


@pytest.mark.parametrize("command", [
    [sys.executable, "-c", "import drmq.testing; node = drmq.testing.TemporaryNode(); print(flush=True); input()"],
    ["node", "-e", "require('drmq/testing').startNode().then(() => (console.log(), process.stdin.resume()))"],
], ids=["python", "node"])
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_a_temporary_server_ends_with_its_tests(command, number, tmp_path_factory):
    directory = tmp_path_factory.mktemp("t")
    with subprocess.Popen(command, cwd=HERE, env=os.environ | {"TMPDIR": str(directory)}, stdin=subprocess.PIPE,
                          stdout=subprocess.PIPE) as tests:
        tests.stdout.readline()
        programs = descendants(tests.pid)
        tests.send_signal(number)
        tests.wait(60)
    assert len(programs) >= 2
    until(lambda: have_ended(programs) and not any(directory.iterdir()))


@case(SERIAL)
@pytest.mark.parametrize("rejected", [(), range(2, 20, 3)])
def test_follow_ups_keep_their_order_with_some_results_and_with_repeated_acknowledgements(w, serve, rejected):
    def relay(request, body):
        if request.path.endswith("/ack"):
            let_time_pass(0.02, "further jobs end during a slow acknowledgement")
            if next(acks) in rejected:
                return 503, b"{}"
        headers = {name: value for name, value in request.headers.items() if name.startswith("Drmq")}
        with urllib.request.urlopen(urllib.request.Request(w.node.url + request.path, body, headers)) as response:
            return response.status, response.read()

    def received():
        command = ["drmq-recv", "-b", w.node.brokers, "-e", f"{w.queue.name}-next"]
        return list(map(int, subprocess.run(command, capture_output=True).stdout.split()))

    acks = itertools.count()
    sent = w.queue.send_many([drmq.NewJob({"task": "forwarding"}, keep_result=keep) for keep in [None, "1h"] * 100])
    w.start(ATTEMPTS="5", DRMQ_URL=f"http://{serve(relay)}")
    assert [job.result(60) for job in sent[1::2]] == [None] * 100
    until(lambda: len(received()) == 200)
    assert received() == list(range(200))
