#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""pauses.py SEED+EVENT... [BYSTANDER]...: runs the bystanders, and records their longest pauses."""
import subprocess
import sys
from pathlib import Path

from results import record_turn

TOP = Path(__file__).resolve().parents[2]

subprocess.run([TOP / "tests/bystanders/bystanders.py", *sys.argv[1:]], check=True)
longest: dict[str, float] = {}
for bystander, event, seconds in map(str.split, (TOP / f"build/bystanders/pauses-{sys.argv[1]}.tsv").open()):
    for row in f"pause-{event}", f"pause-{event}-{bystander}":
        longest[row] = max(longest.get(row, 0), float(seconds))
for row, pause in longest.items():
    record_turn(row, "DRMQ", pause)
