#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Measures each option beside the plain case, and prints its cost as a multiple of that.

A row is named FAMILY/OPTION. The exit status is 1 if one fails, or if it costs over three times the plain case and
README.md gives no reason for that.
"""
import argparse
import fnmatch
import importlib
import re
import statistics
import sys
import tempfile
from pathlib import Path

from lab import FAMILIES, PLAIN, Cost, Family, Lab

HERE = Path(__file__).resolve().parent
LIMIT = 3
# The number of nodes, whether their disk is slow, and the factor of the size.
VARIANTS = {"base": (1, False, 1), "tenfold": (1, False, 10), "three-nodes": (3, False, 1), "slow-disk": (1, True, 1)}


def matches(row: str, patterns: list[str]) -> bool:
    return any(fnmatch.fnmatchcase(row, pattern) for pattern in patterns)


def has_reason(row: str) -> bool:
    table = (HERE / "README.md").read_text().partition("## Reasons")[2]
    return matches(row, re.findall("`(.*?)`", " ".join(re.findall(r"(?m)^\|(.*?)\|", table))))


def measure(lab: Lab, family: Family, option: str, size: int) -> Cost:
    lab.cost = None
    family.case(lab, family.options[option], size)
    assert lab.cost, "The case has not called lab.measure()"
    return lab.cost


def median(costs: list[Cost]) -> Cost:
    return Cost(*map(statistics.median, zip(*costs)))


def divide(cost: Cost, plain: Cost) -> Cost:
    return Cost(*(a / (b or 1) for a, b in zip(cost, plain)))


def is_over(ratios: Cost) -> bool:
    return max(ratios.cpu, 0 if options.busy else ratios.time) > LIMIT


def survey(lab: Lab, family: Family, names: list[str], variant: str) -> bool:
    """Returns whether all rows are within the limit."""
    size, is_good = family.size * VARIANTS[variant][2], True
    measure(lab, family, PLAIN, size)  # warms up
    plain = median([measure(lab, family, PLAIN, size) for _ in range(options.r)])
    print(f"{family.name + '/' + PLAIN:44}{variant:12}{plain.cpu * 1e3:7.0f}ms{plain.time * 1e3:7.0f}ms"
          f"{plain.requests:9.0f}{plain.syncs:9.0f}  for {size}", flush=True)
    for name in names:
        row = f"{family.name}/{name}"
        try:
            ratios = divide(median([measure(lab, family, name, size) for _ in range(options.r)]), plain)
            if is_over(ratios) and not has_reason(row):  # the machine's speed may have changed since the plain case
                ratios = median([divide(measure(lab, family, name, size), measure(lab, family, PLAIN, size))
                                 for _ in range(3)])
        except Exception as error:
            print(f"{row:44}{variant:12}FAILED: {error}", flush=True)
            is_good = False
            continue
        note = "" if not is_over(ratios) else "  has a reason" if has_reason(row) else "  OVER THE LIMIT"
        is_good &= not is_over(ratios) or has_reason(row)
        print(f"{row:44}{variant:12}" + "".join(f"{ratio:9.1f}" for ratio in ratios) + note, flush=True)
    return is_good


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("rows", nargs="*", default=["*"], help="patterns, such as 'send-*' or '*/delay'")
parser.add_argument("-q", action="store_true", help="the quick mode: one round of the variant base")
parser.add_argument("-l", action="store_true", help="list the rows")
parser.add_argument("-v", action="append", choices=VARIANTS, help="run only this variant; may be repeated")
parser.add_argument("-r", type=int, help="rounds, of which the median counts (default 3)")
parser.add_argument("--busy", action="store_true", help="the machine is not idle, so the limit is only for CPU time")
parser.add_argument("-b", default="build/bin", help="the programs to measure")
parser.add_argument("-d", default="build/bench-data", help="a folder for the data")
options = parser.parse_args()
options.r = options.r or (1 if options.q else 3)

for path in sorted(HERE.glob("*_rows.py")):
    importlib.import_module(path.stem)
selected = [(f, names) for f in FAMILIES
            if (names := [n for n in f.options if n != PLAIN and matches(f"{f.name}/{n}", options.rows)])]
if not selected:
    parser.error("no row matches; -l lists them")
if options.l:
    print(*(f"{f.name}/{name}" for f, names in selected for name in names), sep="\n")
    sys.exit()

Path(options.d).mkdir(parents=True, exist_ok=True)
print(f"{'row':44}{'variant':12}" + "".join(f"{field:>9}" for field in Cost._fields))
results = []
for variant in options.v or (["base"] if options.q else VARIANTS):
    for chosen, names in selected:
        with tempfile.TemporaryDirectory(dir=options.d) as directory, \
                Lab(Path(options.b).resolve(), Path(directory).resolve()) as cluster:
            cluster.start(*VARIANTS[variant][:2])
            results.append(survey(cluster, chosen, names, variant))
sys.exit(not all(results))
