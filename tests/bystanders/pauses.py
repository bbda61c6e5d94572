#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Prints the longest pause of each bystander in each event, in seconds, over the seeds of the last run."""
import sys
from pathlib import Path

longest = {}
for path in (Path(__file__).resolve().parents[2] / "build/bystanders").glob("pauses-*.tsv"):
    for bystander, event, seconds in map(str.split, path.read_text().splitlines()):
        for key in (bystander, event), ("ALL", event):
            longest[key] = max(longest.get(key, 0), float(seconds))
if not longest:
    sys.exit("Run make check-bystanders first.")

bystanders, events = (sorted(set(names)) for names in zip(*longest))
print(" " * 24, *(f"{event:>6}" for event in events))
for bystander in bystanders:
    print(f"{bystander:24}", *(f"{longest.get((bystander, e), float('nan')):{max(6, len(e))}.1f}" for e in events))
