# SPDX-License-Identifier: Apache-2.0
"""Feeds numbers to the running bystanders, and records what becomes of them."""
import contextlib
import fcntl
import os
import re
import selectors
import signal
import subprocess
import sys
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from cluster import BUILD, PATIENCE, TOP
from waiting import TIME_FACTOR

PROGRAMS = Path(__file__).resolve().parent / "programs"
RELEASE = subprocess.check_output(TOP / "tests/runner/latest-release.sh", cwd=TOP, text=True).strip()
PREVIOUS = TOP / "build/release" / RELEASE
TICK = 0.25
# The full traffic needs about one core. Sanitized servers, or a busy machine, would fall further and further behind.
SLOWDOWN = min(TIME_FACTOR, 4)


@dataclass
class Fault:
    """It happened at some time between `since` and `at`."""
    application: "Application"
    kind: str  # error, repeat, attempt, duplicate, order, exit or stuck
    text: str
    since: float
    at: float


class Application:
    """One running bystander, with its own topics. README.md describes the lines that its programs report."""

    def __init__(self, observer, row, name, replicas=None):
        self.observer, self.cluster, self.row, self.replicas = observer, observer.cluster, row, replicas
        self.name, self.directory = name, self.cluster.directory / name
        self.topics, self.group, self.processes, self.input = [], f"shop-{name}", [], None
        self.fed, self.waiting, self.seen, self.unsure = {}, set(), set(), []
        self.next_feed, self.newest, self.partial = 0, 0, b""
        self.is_feeding, self.is_stopping, self.has_failed = False, False, False
        self.on_line, self.thread = self.record, None
        self.is_previous = row.is_previous or BUILD == PREVIOUS / "build"

        self.directory.mkdir()
        os.mkfifo(self.directory / "report")
        self.report = os.open(self.directory / "report", os.O_RDWR)
        # A job that is to run through all events waits for this lock.
        self.gate = open(self.directory / "gate", "w")
        fcntl.flock(self.gate, fcntl.LOCK_EX)

    def topic(self, suffix="", partitions=3, beside=None):
        name = f"shop-{self.name}{suffix}"
        place = ["--with", beside] if beside else ["--replicas", self.replicas] if self.replicas else []
        self.cluster.ctl("topics", "create", name, "--partitions", partitions, *place)
        self.topics.append(name)
        return name

    def start(self, *command, settings="drmq.env", environment={}, is_fed=False, reports=True):
        environment = self.cluster.environment | (self.cluster.variables(settings) if settings else {}) | environment
        if self.is_previous:
            environment["PATH"] = f"{PREVIOUS}/build/bin:{environment['PATH']}"
        with open(self.directory / "log", "a") as log:
            process = subprocess.Popen([str(word) for word in command], env=environment, cwd=self.directory,
                                       stdin=subprocess.PIPE if is_fed else subprocess.DEVNULL,
                                       stdout=self.report if reports else log, stderr=log, process_group=0)
        self.processes.append(process)
        if is_fed:
            self.input = process.stdin

    def start_python(self, program, *arguments, **options):
        self.start(sys.executable, PROGRAMS / program, *arguments, is_fed=True, **options)

    def start_thread(self, function):
        """The function gets the numbers as a file, and a function that reports a line."""
        numbers, self.input = (open(fd, mode) for fd, mode in zip(os.pipe(), ("rb", "wb")))

        def report(line):
            os.write(self.report, str(line).replace("\n", " ")[:2000].encode() + b"\n")

        self.thread = threading.Thread(target=function, args=(numbers, report), daemon=True)
        self.thread.start()

    def fault(self, kind, text, number=None):
        now = time.monotonic()
        self.observer.faults.append(Fault(self, kind, text, self.fed.get(number, now), now))
        self.has_failed |= kind in ("exit", "stuck")

    def expect(self, number, since):
        self.fed[number] = since
        self.waiting.add(number)

    def feed(self, now):
        if self.input and self.is_feeding and now >= self.next_feed and len(self.waiting) < self.row.backlog:
            self.next_feed = now + self.row.period * SLOWDOWN - TICK / 2
            numbers = range(len(self.fed) + 1, len(self.fed) + 1 + self.row.burst)
            for number in numbers:
                self.expect(number, now)
            with contextlib.suppress(BrokenPipeError):
                os.write(self.input.fileno(), "".join(self.row.line(n) + "\n" for n in numbers).encode())

    def record(self, line):
        now = time.monotonic()
        if line.startswith("unsure "):
            self.unsure.append(numbers := {int(word) for word in line.split()[1:]})
            self.waiting -= numbers
        elif job := re.fullmatch(r"((\d+)(?:\.\w+)?)(?: (\d+))?", line):
            name, number, attempt = job[1], int(job[2]), int(job[3] or 1)
            if number not in self.fed:
                self.fault("duplicate", f"got {name}, which was never sent")
            elif name in self.seen:
                kind = "duplicate" if self.row.exactly_once and name.isdigit() else "repeat"
                self.fault(kind, f"got {name} again", number)
            elif self.row.in_order and str(number + 3) in self.seen:
                self.fault("order", f"got {name} after {number + 3}", number)
            elif attempt > 1:
                self.fault("attempt", f"got {name} first in attempt {attempt}", number)
            self.seen.add(name)
            if name.isdigit() and number in self.waiting:
                self.waiting.remove(number)
                self.newest = max(self.newest, self.fed[number])
                self.observer.waits.append((self, self.fed[number], now))
        else:
            about = re.match(r"error (\d+)\b", line)
            self.fault("error", line, int(about[1]) if about else None)

    def read(self):
        *lines, self.partial = (self.partial + os.read(self.report, 1 << 16)).split(b"\n")
        for line in lines:
            self.on_line(line.decode(errors="replace"))

    def log(self):
        path = self.directory / "log"
        return "".join(path.read_text(errors="replace").splitlines(True)[-5:]) if path.exists() else ""

    def check_processes(self):
        for process in self.processes:
            if not self.is_stopping and not self.has_failed and process.poll() is not None:
                self.fault("exit", f"{' '.join(process.args[:3])} exited with {process.returncode}:\n{self.log()}")

    def is_past(self, mark):
        """Whether all that was sent before the mark has arrived, and something that was sent after it."""
        return self.has_failed or (not any(self.fed[n] <= mark for n in self.waiting)
                                   and (self.newest > mark or not self.is_feeding))

    def stop(self):
        self.is_stopping = True
        if self.input:
            self.input.close()
        for process in self.processes:
            if not process.stdin:
                process.terminate()

    def await_exit(self):
        if self.thread:
            self.thread.join(PATIENCE)
        for process in self.processes:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(0 if self.has_failed else PATIENCE)
            if process.returncode != 0 and not self.has_failed:
                self.fault("exit", f"{' '.join(process.args[:3])} ended with {process.returncode}:\n{self.log()}")
        for numbers in self.unsure:
            if 0 < sum(str(n) in self.seen for n in numbers) < len(numbers):
                self.fault("duplicate", f"got only a part of the atomic send of {sorted(numbers)}")
        self.kill()

    def kill(self):
        self.is_stopping = True
        while self.processes:
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self.processes[-1].pid, signal.SIGKILL)
            self.processes.pop().wait()


class Observer:
    def __init__(self, cluster):
        self.cluster, self.applications, self.faults, self.waits = cluster, [], [], []
        self.selector, self.lock = selectors.EpollSelector(), threading.Lock()
        threading.Thread(target=self.watch, daemon=True).start()

    def start(self, row, name, replicas):
        application = Application(self, row, name, replicas)
        try:
            row.start(application)
        finally:
            with self.lock:
                application.is_feeding = not row.is_idle
                self.applications = sorted([*self.applications, application], key=lambda a: a.name)
                self.selector.register(application.report, selectors.EVENT_READ, application)
        return application

    def active(self):
        return [a for a in self.applications if not a.is_stopping]

    def watch(self):
        next_tick = 0
        while True:
            ready = self.selector.select(max(0, next_tick - time.monotonic()))
            with self.lock:
                for key, _ in ready:
                    key.data.read()
                if (now := time.monotonic()) >= next_tick:
                    next_tick = now + TICK
                    for application in self.active():
                        application.check_processes()
                        application.feed(now)

    def behind(self, applications, mark):
        with self.lock:
            return [a for a in applications if not a.is_past(mark)]
