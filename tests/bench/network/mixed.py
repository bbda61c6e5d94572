#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Sends messages that each have their own priority or delay, in turns with plain ones, to three nodes that are 1 ms
apart. Needs root.
"""
import argparse
import json
import random
import signal
import statistics
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import ROOT, Lab, compile_helpers  # noqa: E402
from results import record_turn  # noqa: E402

KINDS: dict[str, Callable[[], dict[str, int]]] = {
    "plain": dict,
    "priority": lambda: {"priority": random.randrange(4)},
    "delay": lambda: {"delay_ms": 3_600_000 + random.randrange(10**7)},
}


def rate(lab: Lab, kind: str) -> float:
    """Messages per second of one drmq-send, including its start."""
    lines, topic = lab.directory / "lines", lab.new_topic()
    lines.write_text("".join(json.dumps({"value": "x" * 50, **KINDS[kind]()}) + "\n" for _ in range(options.n)))
    seconds = lab.load("command", 0.001, "sh", "-c", 'exec drmq-send "$0" --json <"$1"', topic, lines)
    lab.run("drmqctl", "topics", "delete", topic, "--yes")
    return options.n / seconds


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    with tempfile.TemporaryDirectory() as helpers, Lab(Path(helpers), "/dev/shm", options.b.resolve(), 1) as lab:
        compile_helpers(Path(helpers))
        lab.connect()
        lab.start_drmq()
        turns = [{kind: rate(lab, kind) for kind in KINDS} for _ in range(options.r)]
    for kind in KINDS:
        ratios = [turn[kind] / turn["plain"] for turn in turns]
        print(f"{kind:10}{statistics.median(turn[kind] for turn in turns):9.0f}/s"
              f" {statistics.median(ratios):6.3f} ({min(ratios):.3f}-{max(ratios):.3f})")
        for turn in turns if kind != "plain" else []:
            record_turn(f"send-{kind}", "DRMQ", turn[kind])
            record_turn(f"send-{kind}", "plain", turn["plain"])


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("-b", metavar="FOLDER", type=Path, default=ROOT / "build/bin", help="the programs to measure")
parser.add_argument("-n", metavar="MESSAGES", type=int, default=10000, help="in each send (default 10000)")
parser.add_argument("-r", metavar="ROUNDS", type=int, default=9, help="of which the median is shown (default 9)")
options = parser.parse_args()
main()
