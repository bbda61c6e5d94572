#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Measures the published figures into results.json, and generates the tables and the chart from it."""

import argparse
import contextlib
import datetime
import json
import os
import platform
import re
import subprocess
import sys
import tempfile
import time
import tomllib
from collections.abc import Callable, Iterator
from pathlib import Path

from figures import chart, tables
from figures.rows import Json, PublishError, Row, check_plan, figure_ids, read_rows, run_names

TOP = Path(__file__).resolve().parents[2]
RESULTS = TOP / "tests/bench/results.json"
PAGES = "README.md", "docs/performance.md", "tests/bench/details.md"
CHART = "docs/peers.svg"
REGION = re.compile(r"(<!-- figures: ([\w-]+) -->\n).*?(<!-- end of figures -->)", re.DOTALL)
# The paths that cannot change what is measured.
NOT_PRODUCT = ":!tests", ":!docs", ":!man", ":!*.md", ":!.ci", ":!.github"


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=TOP, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def parse(path: Path, loads: Callable[[str], Json]) -> Json:
    try:
        return loads(path.read_text())
    except ValueError as error:
        raise PublishError(f"{path.relative_to(TOP)}: {error}") from None


def read_plan() -> Json:
    plan: Json = {}
    for path in sorted((TOP / "tests/bench/figures").glob("*.toml")):
        for key, items in parse(path, tomllib.loads).items():
            plan.setdefault(key, []).extend(items)
    check_plan(plan)
    return plan


def describe_machine(data: Path) -> Json:
    model = re.search(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.MULTILINE)
    return {"processor": model[1] if model else platform.machine(), "cores": len(os.sched_getaffinity(0)),
            "memory_gib": round(os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") / 2**30),
            "kernel": platform.release(), "file_system": output("df", "--output=fstype", data).split()[-1]}


def records_of(command: str, programs: Path) -> Iterator[list[str]]:
    """Runs the command, and yields each line as it is recorded. If the command succeeds, the last is ["done", ""]."""
    with tempfile.NamedTemporaryFile("r", encoding="utf-8") as records:
        environment = os.environ | {"BENCH_TURNS": records.name, "BIN": str(programs),
                                    "DRMQ_BUILD": str(programs.parent)}
        with subprocess.Popen(["bash", "-ec", command], cwd=TOP, env=environment, stdin=subprocess.DEVNULL) as process:
            rest = ""
            while process.returncode is None:
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(timeout=1)
                *lines, rest = (rest + records.read()).split("\n")
                yield from (line.split("\t") for line in lines)
    if process.returncode == 0:
        yield ["done", ""]


def measure(command: str, parts: set[str], programs: Path, row_ids: set[str]) -> Iterator[tuple[str, Json]]:
    """Yields each part of the command that succeeds, with the turns of these rows that it has recorded."""
    commit = output("git", "log", "-1", "--format=%H", "--", ".", *NOT_PRODUCT)
    versions: Json = {}
    turns: Json = {}
    began = time.monotonic()
    for record in records_of(command, programs):
        match record:
            case "turn", row, side, value:
                if row in row_ids:
                    turns.setdefault(row, {}).setdefault(side, []).append(float(f"{float(value):.6g}"))
            case "version", name, version:
                versions[name] = version
            case "done" | "failed" as outcome, part:
                if part not in parts:
                    continue
                if outcome == "done":
                    yield part, {"commit": commit, "date": str(datetime.date.today()),
                                 "seconds": round(time.monotonic() - began), "versions": dict(versions), "turns": turns}
                turns, began = {}, time.monotonic()
            case _:
                raise PublishError(f"{command} has recorded a malformed line: {record!r}")


def save(results: Json) -> None:
    """Writes each list of turns on one line."""
    text = re.sub(r"\[[-+\d\s.,e]+\]", lambda found: json.dumps(json.loads(found[0])), json.dumps(results, indent=1))
    RESULTS.write_text(text + "\n")


def run_benchmarks(plan: Json, programs: Path, words: list[str], no_profile: bool, other_machine: bool) -> None:
    labels = {name: f'{name} {command.get("tag", "")}'
              for command in plan["command"] for name in run_names(command).values()}
    for word in words:
        if not any(word in label for label in labels.values()):
            raise PublishError(f'No command contains "{word}". The commands are:\n' + "\n".join(labels))
    if output("git", "status", "--porcelain", "--", ".", *NOT_PRODUCT):
        raise PublishError("The product has uncommitted changes, so the results could not name their commit.")

    (data := TOP / "build/bench-data").mkdir(parents=True, exist_ok=True)
    version = output(programs / "drmqd", "--version").split()[1]
    machine = describe_machine(data)
    earlier = parse(RESULTS, json.loads) if words and RESULTS.exists() else {"machine": machine, "runs": []}
    results = {"machine": earlier["machine"]}
    if not other_machine and any(run["version"] == version and (results | run)["machine"] != machine
                                 for run in earlier["runs"]):
        raise PublishError("The other results of this version are of another machine. Measure all of them, "
                           "or use --other-machine.")
    conditions: Json = {"version": version} | ({} if machine == results["machine"] else {"machine": machine})
    conditions |= {"no_profile": True} if no_profile else {}

    runs, failed = {run["command"]: run for run in earlier["runs"]}, []

    def save_runs() -> None:
        save(results | {"runs": [runs[name] for name in labels if name in runs]})

    for command in plan["command"]:
        chosen = {part: name for part, name in run_names(command).items()
                  if not words or any(word in labels[name] for word in words)}
        if not chosen:
            continue
        line = " ".join([command["run"], *chosen]).rstrip()
        print(f"==== {line}", flush=True)
        for part, run in measure(line, set(chosen), programs, figure_ids(plan)):
            name = chosen.pop(part)
            runs[name] = conditions | {"command": name} | run
            save_runs()
        for name in chosen.values():
            runs.pop(name, None)
            failed.append(name)
        save_runs()
    if failed:
        raise PublishError("These commands have failed:\n" + "\n".join(failed))


def generate(plan: Json) -> dict[str, str]:
    """Returns the text that each generated file must have."""
    results = parse(RESULTS, json.loads)
    rows: list[Row] = read_rows(plan, results)
    regions = tables.regions(plan, results, rows)
    unused = set(regions)

    def fill(region: re.Match[str]) -> str:
        if region[2] not in regions:
            raise PublishError(f'There are no figures named "{region[2]}".')
        unused.discard(region[2])
        return f"{region[1]}\n{regions[region[2]]}\n\n{region[3]}"

    files = {page: REGION.sub(fill, (TOP / page).read_text()) for page in PAGES}
    if unused:
        raise PublishError("No page shows these figures: " + ", ".join(sorted(unused)))
    return files | {CHART: chart.draw([row for row in rows if row.has_peer])}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    verbs = parser.add_subparsers(dest="verb", required=True)
    run = verbs.add_parser("run", help="measure, replace the results, and generate")
    run.add_argument("programs", type=Path, help="the folder of the programs to measure")
    run.add_argument("words", nargs="*", help="repeat only the commands that contain one of these, or have this tag")
    run.add_argument("--no-profile", action="store_true", help="state that the daemon was built without PGO=yes")
    run.add_argument("--other-machine", action="store_true", help="keep the results of another machine, and name both")
    verbs.add_parser("generate", help="write the tables and the chart")
    verbs.add_parser("check", help="fail if they differ from the results")
    arguments = parser.parse_args()

    plan = read_plan()
    if arguments.verb == "run":
        run_benchmarks(plan, arguments.programs.resolve(), arguments.words, arguments.no_profile,
                       arguments.other_machine)
    outdated = {name: text for name, text in generate(plan).items()
                if not (TOP / name).exists() or (TOP / name).read_text() != text}
    if outdated and arguments.verb == "check":
        raise PublishError(f"The figures in {', '.join(outdated)} differ from tests/bench/results.json. "
                           "Run: tests/bench/publish.py generate")
    for name, text in outdated.items():
        (TOP / name).write_text(text)


if __name__ == "__main__":
    try:
        main()
    except (PublishError, OSError) as error:
        sys.exit(f"publish.py: {error}")
    except KeyboardInterrupt:
        print("publish.py: Interrupted. The finished commands are saved, and `publish.py check` lists those without "
              "results. To undo the run: git checkout tests/bench/results.json", file=sys.stderr)
        sys.exit(130)
