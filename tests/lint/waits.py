#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""waits.py FILE...: prints the lines of these tests that wait for a fixed time without let_time_pass."""

import re
import sys
from collections.abc import Iterator
from pathlib import Path

CLOCK = r"(?:\b(?:EPOCH)?SECONDS\b|EPOCHREALTIME|\$\((?:date |now)|Date\.now\(|time\.(?:time|monotonic)\()"
SLEEP = re.compile(
    r"(?<![.\w])sleep +[\"$\d.]|\btime\.sleep\(|Event\(\)\.wait\(|waitForTimeout\(|await (?:pause|sleep)\("
    r"|\btimeout +\S+ +tail (?!.*--pid).*-f /dev/null|\bread .*-t .*<>|^\s*pause(?: +\d+)? *(?:#.*)?$"
    r"|select\(? ?undef, undef, undef, \d")
LOOP = re.compile(r"\b(?:while|until)\b|\bfor .*(?:[:{]|\)\); do)$|^pause\(\)|--exec\b")
POLL = r"(?:wait_until|cluster_until \S+|eventually|until)"
# A condition that looks only at the clock: written in place, or as a function of one line.
CLOCK_CONDITION = re.compile(
    rf"\b{POLL}(?: eval| test| \[|\(lambda: *(?=time\.)|\(\(\) => assert\.ok\()"
    rf".*{CLOCK}(?!.*; do (?!pause|sleep|:|read))"
    rf"|\bwhile [\[(][^&|]*{CLOCK}[^&|]*; do (?:pause|sleep|:|read)")
CLOCK_FUNCTION = re.compile(rf"(\w+)\(\) {{ (?:\[|\(\()[^&|;\n]*{CLOCK}[^&|;\n]*; }}")


def enclosing(lines: list[str], at: int) -> Iterator[str]:
    """Yields the line, and those that open the blocks around it, judging by their indentation."""
    depth = sys.maxsize
    for line in reversed(lines[:at + 1]):
        if line.strip() and (indentation := len(line) - len(line.lstrip())) < depth:
            depth = indentation
            yield line


def fixed_waits(source: str) -> Iterator[int]:
    lines = [re.sub(r"^\s*(#|//|@test ).*", "", line) for line in source.splitlines()]
    clocks = CLOCK_FUNCTION.findall(source)
    for at, line in enumerate(lines):
        is_sleep = SLEEP.search(line) and not any(map(LOOP.search, enclosing(lines, at)))
        polled = re.findall(rf"\b{POLL} (\w+)", line)
        if is_sleep or CLOCK_CONDITION.search(line) or any(name in clocks for name in polled):
            yield at + 1


def main() -> None:
    for path in map(Path, sys.argv[1:]):
        for number in fixed_waits(path.read_text(errors="replace")):
            print(f"{path}:{number}: wait for a state, or call let_time_pass with the reason")


if __name__ == "__main__":
    main()
