#!/usr/bin/python3 -B
# SPDX-License-Identifier: Apache-2.0
"""differential.py [SCENARIO]...: see README.md."""
import contextlib
import importlib
import inspect
import os
import re
import sys
import traceback
from pathlib import Path

import mirror
import protocol
from accepted import ACCEPTED
from brokers import Drmq, Kafka
from session import Session, differences
from waiting import directory_with_logs, show_logs

HERE = Path(__file__).resolve().parent
JARS = Path(os.environ.get("KAFKA_JARS", HERE / "../../build/kafka"))
SEEDS = [int(seed) for seed in os.environ.get("SEEDS", "1 2").split()]


def scenarios():
    for path in sorted(HERE.glob("scenarios/*.py")):
        module = importlib.import_module(f"scenarios.{path.stem}")
        yield from ((name.removeprefix("compare_"), f) for name, f in inspect.getmembers(module, inspect.isfunction)
                    if name.startswith("compare_"))


class Comparison:
    def __init__(self, kafka, drmq):
        self.brokers, self.apis = (kafka, drmq), set()
        self.versions = {api: [v for v in versions if v in kafka.versions[api]]
                         for api, versions in drmq.versions.items()}
        self.unused = {pattern for patterns in ACCEPTED.values() for pattern in patterns}

    def transcript(self, broker, name, scenario, seed):
        with contextlib.closing(Session(broker, self.versions, name, seed)) as session:
            try:
                scenario(session)
            except Exception:
                session.transcript["failure"] = f"{broker.name}: {traceback.format_exc(limit=4)}"
        self.apis |= session.apis
        return session.transcript

    def problems(self, name, scenario):
        for seed in SEEDS:
            kafka, drmq = (self.transcript(broker, name, scenario, seed) for broker in self.brokers)
            failures = [t.pop("failure") for t in (kafka, drmq) if "failure" in t]
            for step in kafka | drmq:
                if failures and not (step in kafka and step in drmq):
                    continue
                for line in differences(kafka.get(step, ...), drmq.get(step, ...), step + " "):
                    matches = {p for patterns in ACCEPTED.values() for p in patterns if re.search(p, line)}
                    self.unused -= matches
                    if not matches:
                        yield f"seed {seed}: {line}"
            yield from (f"seed {seed}: {failure}" for failure in failures)


def documentation_problems():
    section = (HERE / "../../docs/kafka.md").read_text().split("\n## Differences from Kafka\n")[1].split("\n## ")[0]
    subjects = set(re.findall(r"(?m)^\| (.*?) \|", section)) - {"Subject", "---"}
    return [f"{subject} is not in both accepted.py and docs/kafka.md" for subject in subjects ^ ACCEPTED.keys()]


def main(names):
    results = []

    def report(name, problems):
        lines = "\n".join(problems).splitlines()
        results.append(not lines)
        print(*(f"# {line}\n" for line in lines), "not " * bool(lines), f"ok {len(results)} - {name}", sep="",
              flush=True)

    protocol.load_definitions(JARS)
    with directory_with_logs() as directory, contextlib.closing(Kafka(Path(directory), JARS)) as kafka, \
            contextlib.closing(Drmq(Path(directory))) as drmq:
        kafka.wait_until_ready()
        drmq.wait_until_ready()
        comparison = Comparison(kafka, drmq)
        for name, scenario in scenarios():
            if name in names or not names:
                report(name, comparison.problems(name, scenario))
        if "mirror" in names or not names:
            report("drmq-mirror copies from Kafka", mirror.problems(kafka, drmq, Path(directory)))
        if not all(results):
            show_logs(directory)
    if not names:
        report("every API that DRMQ serves was compared", sorted(drmq.versions.keys() - comparison.apis))
        report("every accepted difference was seen", sorted(comparison.unused))
        report("the manual lists the accepted differences", documentation_problems())
    print(f"1..{len(results)}")
    return int(not results or not all(results))


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
