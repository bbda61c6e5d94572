#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""bystanders.py SEED[+EVENT]... [BYSTANDER]...: see README.md."""
import fnmatch
import math
import os
import random
import re
import shutil
import signal
import sys
import tempfile
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import overload  # noqa: F401 (it registers its events)
from applications import BYSTANDERS
from cluster import TOP, Cluster, Failure, until
from disaster import Backup, backs_up_clusters
from events import EVENTS, events_of
from exemptions import EXEMPTIONS, exemptions_of
from observer import Observer
from waiting import show_logs

PYTHON = TOP / "build/bystanders/venv/bin/python"
LATECOMERS = 4
WAVE = 12  # bystanders that start together; more can keep the servers from responding on two cores
SLOW = 10  # seconds after which the state of a bystander that lags is saved with the logs
ALLOWED_BY_A_KILL = "error", "repeat", "attempt"
CRASH = re.compile(r".*(Sanitizer|runtime error: |Assertion .* failed).*")


class Run:
    """One seed. The events use its public methods."""

    def __init__(self, seed, rows, directory):
        self.random, self.rows, self.began = random.Random(seed), rows, time.monotonic()
        self.cluster = Cluster(directory)
        self.observer = Observer(self.cluster)
        self.history, self.problems, self.latecomers, self.n_started = [], [], [], 0
        self.anchor = None

    def note(self, text):
        print(f"# {time.monotonic() - self.began:5.1f} s: {text}", flush=True)

    def choose_machine(self, machines=None, keeps_address=True):
        """One of the first machines keeps its address, because running clients have no way to learn of new gateways."""
        machine = self.random.choice([m for m in machines or self.cluster.machines
                                      if keeps_address or m is not self.anchor])
        self.note(f"chose {machine}")
        return machine

    def topics(self, applications=None):
        return [name for a in (self.observer.active() if applications is None else applications) for name in a.topics]

    def start(self, rows, replicas=None):
        self.n_started += 1
        rows, started = list(rows), []
        for first in range(0, len(rows), WAVE):
            with ThreadPoolExecutor(3) as pool:
                started += pool.map(lambda row: self.observer.start(row, f"{row.name}-{self.n_started}", replicas),
                                    rows[first:first + WAVE])
            self.settle(started[first:])
        return started

    def start_more(self, replicas=None):
        """Starts the next few bystanders once more, on new topics."""
        if len(self.latecomers) < LATECOMERS:
            self.latecomers += self.random.sample(self.rows, len(self.rows))
        rows, self.latecomers = dict.fromkeys(self.latecomers[:LATECOMERS]), self.latecomers[LATECOMERS:]
        self.note(f"starting {', '.join(row.name for row in rows)}")
        return self.start(rows, replicas)

    def stop_exempt(self):
        """Lets them finish, and returns their rows."""
        exempt = [a for a in self.observer.active()
                  if any(not e.faults for e in exemptions_of(self.history[-1][0], a.row.name))]
        self.finish(exempt)
        return dict.fromkeys(a.row for a in exempt)

    def restart_exempt(self):
        self.start(self.stop_exempt())

    def give_up(self, applications, describe):
        statuses = [m.status().returncode for m in self.cluster.running()]
        for application in applications:
            application.fault("stuck", f"{describe(application)}, while status exits with {statuses}:\n"
                              + application.log())
        if not all(statuses):
            self.problems.append(f"status exits with 0, although {applications[0].name} is stuck")

    def settle(self, applications=None):
        """Waits until the bystanders have finished what they were given, and something new."""
        applications, mark = self.observer.active() if applications is None else applications, time.monotonic()
        try:
            until(lambda: not self.observer.behind(applications, mark) or time.monotonic() > mark + SLOW, "", 0.1)
            for a in self.observer.behind(applications, mark):
                self.note(f"{a.name} still waits for {sorted(a.waiting)}")
                group = self.cluster.ctl("groups", "describe", a.group, "--table", check=False)
                (a.directory / f"slow-{mark - self.began:.0f}").write_text(group.stdout + group.stderr)
            until(lambda: not self.observer.behind(applications, mark), "the bystanders", 0.1)
        except Failure:
            if stuck := self.observer.behind(applications, mark):
                self.give_up(stuck, lambda a: f"never got {sorted(a.waiting) or 'a new number'}")
        self.cluster.check_servers()

    def unacknowledged(self, applications):
        """The shared groups "sqs" and "workers" are told apart by their topics."""
        owners = {topic: a for a in applications if not a.has_failed for topic in a.topics}
        return {owners[row["topic"]]: row for group in self.cluster.json("groups", "list") if group["lag"]
                and group["group"] in {"sqs", "workers", *(a.group for a in owners.values())}
                for row in partitions_of(self.cluster.json("groups", "describe", group["group"]))
                if row["topic"] in owners and row["lag"]}

    def finish(self, applications):
        for application in applications:
            application.is_feeding = False
        self.settle(applications)
        for application in applications:
            application.gate.close()
        try:
            until(lambda: not self.unacknowledged(applications), "the acknowledgements", 0.5)
        except Failure:
            if stuck := self.unacknowledged(applications):
                self.give_up(list(stuck), lambda a: f"has not acknowledged all its jobs: {stuck[a]}")
        for application in applications:
            application.stop()
        for application in applications:
            application.await_exit()

    def play(self, events):
        self.history.append(("start", time.monotonic()))
        self.cluster.create()
        self.anchor = self.random.choice(self.cluster.machines)
        self.start(self.rows)
        for event in events:
            self.note(event)
            self.history.append((event, time.monotonic()))
            EVENTS[event].happen(self)
            self.note(f"{event} has ended; the shards' leaders are {self.cluster.leaders()}")
            for application in self.observer.active():
                application.is_feeding = True
            self.start_more()
            self.settle()
        backup = backs_up_clusters(self.cluster) and Backup(self.cluster, self.choose_machine())
        self.note("stopping")
        self.finish(self.observer.active())
        self.cluster.await_health()
        if backup:
            self.note(f"restoring {len(backup.messages)} messages")
            backup.restore()

    def close(self):
        for application in self.observer.applications:
            application.kill()
        self.cluster.close()

    def events_between(self, since, at):
        ends = [began for _, began in self.history[1:]] + [math.inf]
        return [name for (name, began), end in zip(self.history, ends) if began <= at and since < end]

    def is_excused(self, fault):
        return any((not EVENTS[name].is_planned and fault.kind in ALLOWED_BY_A_KILL)
                   or any(fault.kind in e.faults for e in exemptions_of(name, fault.application.row.name))
                   for name in self.events_between(fault.since, fault.at) if name in EVENTS)

    def faults_of(self, row):
        return [f"{f.at - self.began:.1f} s, {self.events_between(f.at, f.at)[0]}: {f.application.name}: {f.text}"
                for f in self.observer.faults if f.application.row is row and not self.is_excused(f)]

    def pauses(self):
        """The longest time that a number took. The first ones of a bystander include its start, and do not count."""
        longest, first = {}, {}
        for application, fed, arrived in self.observer.waits:
            if fed > first.setdefault(application, arrived):
                key = application.row.name, self.events_between(arrived, arrived)[0]
                longest[key] = max(longest.get(key, 0), arrived - fed - application.row.baseline)
        return {key: seconds for key, seconds in longest.items() if key[1] in EVENTS}


def partitions_of(description):
    for row in description:
        yield from [row] if "topic" in row else row.get("partitions") or row.get("positions") or []


def unnamed_exemptions():
    for e in EXEMPTIONS:
        guide = EVENTS[e.event].guide
        if not any(e in exemptions_of(e.event, name) for name in BYSTANDERS):
            yield f"no bystander matches {e.bystanders}"
        if e.in_guide not in " ".join((TOP / guide).read_text().split()):
            yield f'{guide} does not say "{e.in_guide}"'


def crashes(directory):
    for log in [*directory.glob("*/*.log"), *directory.glob("*/log")]:
        if found := CRASH.search(log.read_text(errors="replace")):
            yield f"{log}: {found[0]}"


def main(name, patterns):
    seed, *events = name.split("+")
    seed, _, parts = seed.partition("of")
    events = events or (list(EVENTS)[int(seed) - 1::int(parts)] if parts else events_of(int(seed)))
    rows = [row for row in BYSTANDERS.values() if row.name in patterns
            or (not row.is_optional and any(fnmatch.fnmatchcase(row.name, p) for p in patterns or "*"))]
    if not rows or set(events) - set(EVENTS):
        sys.exit(f"The events are {', '.join(EVENTS)}.\nThe bystanders are {', '.join(BYSTANDERS)}.")
    if any(EVENTS[event].drops_packets for event in events) and not os.environ.get("BYSTANDERS_ARE_APART"):
        unshare = ["unshare", "--net"] + ["--map-current-user", "--keep-caps"] * (os.geteuid() != 0)
        os.execvpe("unshare", [*unshare, "sh", "-c", 'ip link set lo up && exec "$@"', "sh", *sys.orig_argv],
                   os.environ | {"BYSTANDERS_ARE_APART": "1"})
    print(f"1..{len(rows) + 2}\n# seed {seed}: {', '.join(events)}", flush=True)

    directory = Path(tempfile.mkdtemp(prefix="drmq-by.", dir="/tmp"))  # the paths of the sockets must be short
    run = Run(int(seed), rows, directory)
    for step in lambda: run.play(events), run.close:
        try:
            step()
        except Failure as failure:
            run.problems.append(str(failure))
        except (Exception, KeyboardInterrupt):
            run.problems.append(traceback.format_exc())

    results = {row.name: run.faults_of(row) for row in rows}
    results["the cluster went through all events"] = run.problems + list(crashes(directory))
    results["the guides name the exemptions"] = list(unnamed_exemptions())
    for number, (case, faults) in enumerate(results.items(), 1):
        shown = faults[:5] + [f"and {len(faults) - 5} more"] * (len(faults) > 5)
        # The runner's summary shows only the name of a failed case.
        cause = ": " + " ".join(faults[0].replace("#", "").split())[:400] if faults else ""
        print(*(f"# {line}\n" for line in "\n".join(shown).splitlines()), "not " * bool(faults),
              f"ok {number} - seed {seed}: {case}{cause}", sep="")

    pauses = run.pauses()
    (TOP / f"build/bystanders/pauses-{name}.tsv").write_text(
        "".join(f"{row}\t{event}\t{seconds:.2f}\n" for (row, event), seconds in pauses.items()))
    for row, event in sorted(pauses, key=pauses.get, reverse=True)[:3]:
        print(f"# {row} paused for {pauses[row, event]:.1f} s in {event}")
    if any(results.values()):
        show_logs(directory)
    if any(results.values()) or os.environ.get("KEEP"):
        run.note(f"the logs are in {directory}")
    else:
        shutil.rmtree(directory)
    return int(any(results.values()))


if sys.executable != str(PYTHON):
    os.execv(PYTHON, [str(PYTHON), "-B", *sys.argv])
signal.signal(signal.SIGTERM, signal.default_int_handler)
sys.exit(main(sys.argv[1], sys.argv[2:]) if sys.argv[1:] else __doc__)
