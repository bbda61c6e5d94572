#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Tests a cluster against the model of a job's life, and prints TAP. See README.md."""
import contextlib
import itertools
import os
import re
import subprocess
import sys
import tempfile
import time
import traceback
from collections.abc import Iterator
from pathlib import Path

import deciders
import gaps
import hypothesis
from cluster import Cluster, Proxy
from hypothesis import Phase
from hypothesis.configuration import set_hypothesis_home_dir
from hypothesis.internal.conjecture import engine
from hypothesis.stateful import run_state_machine_as_test
from interfaces import Http, Interface, Node, Python, Sqs, Tools
from machine import Machine

HERE = Path(__file__).resolve().parent
TREE = Path(os.environ.get("MODEL_TREE") or HERE.parent.parent).resolve()
BUILD = TREE / "build" if os.environ.get("MODEL_TREE") else Path(os.environ.get("DRMQ_BUILD", TREE / "build"))
FINDINGS = HERE.parent.parent / "build/model"
EXAMPLES = 20  # for each seed, which has a cluster of its own
DEFAULT_SEEDS = 1, 2
STEPS_MIN, STEPS_FOR_ALL = 300, 20_000
SETTINGS = hypothesis.settings(max_examples=EXAMPLES, stateful_step_count=60, database=None, deadline=None,
                               suppress_health_check=list(hypothesis.HealthCheck), report_multiple_bugs=False,
                               verbosity=hypothesis.Verbosity.quiet, phases=[Phase.generate, Phase.shrink])


def comment(text: str) -> None:
    print(*(f"# {line}" for line in text.splitlines()), sep="\n", flush=True)


@contextlib.contextmanager
def new_cluster() -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="model.")))
        sources = (TREE / "clients/node/src").rglob("*.ts")
        subprocess.run(["esbuild", *sources, "--format=cjs", "--platform=node", "--target=node26",
                        "--log-level=error", f"--outdir={directory}/node"], check=True)
        cluster = Machine.cluster = stack.enter_context(Cluster(BUILD, directory).running())
        proxy = Machine.proxy = stack.enter_context(Proxy(cluster).running())
        python = Python(cluster, proxy).running(sys.executable, "-B", HERE / "library.py", TREE / "clients/python")
        node = Node(cluster, proxy).running("node", HERE / "library.cjs", directory / "node/index.js")
        interfaces: list[Interface] = [kind(cluster, proxy) for kind in (Http, Sqs, Tools)]
        interfaces += [stack.enter_context(python), stack.enter_context(node)]
        Machine.interfaces, Machine.splits = {interface.name: interface for interface in interfaces}, 0
        yield cluster


def tune_hypothesis() -> None:
    """It expects cheap examples. Here they take seconds, so do without the near copies."""
    engine.ConjectureRunner.generate_mutations_from = lambda *_: None
    engine.MAX_SHRINKING_SECONDS = int(os.environ.get("MODEL_SHRINK", 120))
    set_hypothesis_home_dir(HERE.parent.parent / "build/hypothesis")


def run_seed(seed: int, deadline: float) -> bool:
    @hypothesis.seed(seed)
    def new_machine() -> Machine:
        is_enough = time.monotonic() > deadline and Machine.counts["states", "compared"] >= STEPS_MIN
        return Machine(is_idle=is_enough and not Machine.failures)

    Machine.findings, Machine.is_strict = FINDINGS / f"seed-{seed}", bool(os.environ.get("MODEL"))
    with new_cluster() as cluster:
        try:
            run_state_machine_as_test(new_machine, settings=SETTINGS)
            deciders.run(cluster, Machine.interfaces["http"], seed)
        except Exception:
            comment(cluster.logs())
            if not (failures := Machine.failures):
                comment(traceback.format_exc())
                cluster.keep(Machine.findings, [traceback.format_exc()])
            for title, history in zip(("first", "shortest"), (*failures[:1], *sorted(failures, key=len))):
                comment("\n  ".join([f"The {title} of {len(failures)} failures of seed {seed}:", *history]))
            if len(failures) == 1:
                comment("The difference did not recur, so it may be a race.")
            return False
    comment(f"Seed {seed} has passed, after {Machine.counts['states', 'compared']} steps in all")
    return True


def print_counts() -> None:
    counts = Machine.counts
    comment(f"{'':16}" + "".join(f"{name:>8}" for name in gaps.INTERFACES))
    for operation in gaps.OPERATIONS:
        cells = ("-" if (operation, name) in gaps.GAPS else counts[operation, name] for name in gaps.INTERFACES)
        comment(f"{operation:16}" + "".join(f"{cell:>8}" for cell in cells))
    comment(", ".join(f"{n} {what} {how}" for (what, how), n in sorted(counts.items()) if how not in gaps.INTERFACES))


def shortcomings() -> list[str]:
    """A run continues past its time until it has the minimum. A long run must have used every combination."""
    counts, steps = Machine.counts, Machine.counts["states", "compared"]
    found = [f"Only {steps} steps were checked"] * (steps < STEPS_MIN)
    found += [f"{name} was not used" for name in gaps.INTERFACES if not any(how == name for _, how in counts)]
    if counts["examples", "abandoned"] > 2 + counts["examples", "finished"] / 4:
        found.append("Too many examples were abandoned")
    if steps > STEPS_FOR_ALL:
        found += [f"{name} never did {operation}" for operation in gaps.OPERATIONS for name in gaps.having(operation)
                  if not counts[operation, name]]
    return found


def main() -> int:
    match = re.fullmatch(r"(\d+)(s|min|h|d)(?::(\d+))?", os.environ.get("MODEL") or "2min")
    if not match:
        sys.exit("MODEL must be DURATION[:SEED], such as 90s, 2min:1 or 1h:1000")
    deadline = time.monotonic() + int(match[1]) * {"s": 1, "min": 60, "h": 3600, "d": 86400}[match[2]]
    tune_hypothesis()

    print("1..2")
    first = int(match[3] or 1)
    candidates = itertools.count(first) if os.environ.get("MODEL") else DEFAULT_SEEDS
    seeds = itertools.takewhile(lambda seed: seed == first or time.monotonic() < deadline, candidates)
    agrees = all(run_seed(seed, deadline) for seed in seeds)
    print(f"{'' if agrees else 'not '}ok 1 - the cluster agrees with the model")
    print_counts()
    missing = shortcomings()
    comment("\n".join(missing))
    print(f"{'not ' if missing else ''}ok 2 - the run has checked enough")
    return int(not agrees or bool(missing))


if __name__ == "__main__":
    sys.exit(main())
