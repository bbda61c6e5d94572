#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Runs test files in parallel, and records the result and the times of each. See README.md."""

import argparse
import fcntl
import json
import os
import re
import signal
import sys
import tempfile
import time
from collections import Counter
from dataclasses import dataclass, replace
from pathlib import Path

import network
import supervise
from passes import Passes
from tiers import TIERS, Tiers, source_of
from verdict import Verdict, evaluate, has_ended_with_failure

COLUMNS = ("test", "wall_seconds", "cpu_seconds", "passed", "skipped", "failed", "repeated", "failures")
Row = dict[str, str]

# Python adds LC_CTYPE to os.environ, which would change the locale of the tests.
INHERITED = dict(entry.split("=", 1) for entry in os.fsdecode(Path("/proc/self/environ").read_bytes()).split("\0")
                 if "=" in entry)
CORES = os.sched_getaffinity(0)


@dataclass
class Test:
    path: str
    settings: dict[str, str]
    first_failures: str = ""
    is_apart: bool = True

    @property
    def name(self) -> str:
        return f"{self.path} {self.settings.get('DRMQ_TEST_VARIANT', '')}".strip()


def time_factor(environment: dict[str, str]) -> int:
    if not re.fullmatch(r"[1-9]\d{0,2}", factor := environment.get("DRMQ_TIME_FACTOR", "1")):
        sys.exit(f'DRMQ_TIME_FACTOR must be a whole number from 1 to 999, not "{factor}".')
    return int(factor)


class Attempt:
    def __init__(self, test: Test, passes: Passes | None, ports: str) -> None:
        self.test, self.passes = test, passes
        self.started, self.began = time.monotonic(), time.time()
        self.temporary = tempfile.TemporaryDirectory(prefix="drmq-runner-")
        directory = Path(self.temporary.name)
        self.files = [directory / name for name in ("stdout", "stderr", "crashes")]
        for file in self.files:
            file.touch(0o600)
        # Some tests run the tools as another user.
        directory.chmod(0o711)
        self.files[2].chmod(0o622)
        # The sanitizers write one file for each process; see crash-log.c.
        self.reports = directory / "crashes.d"
        self.reports.mkdir()
        self.reports.chmod(0o1733)
        self.environment = INHERITED | test.settings
        self.environment |= {"DRMQ_CRASH_LOG": str(self.files[2]), "DRMQ_PORT_COUNTER": ports}
        # Node would parse these certificates at every start, although no server that needs them is in reach.
        if test.is_apart:
            self.environment.pop("NODE_EXTRA_CA_CERTS", None)
        self.limit = float(self.environment.get("DRMQ_FILE_TIMEOUT", 900)) * time_factor(self.environment)
        self.is_stopped, self.output = False, ""
        self.pid = supervise.start([str(Path(__file__).with_name("start.sh")), test.path], self.environment, directory,
                                   self.limit, passes is not None, test.is_apart)

    def stop_if_lingering(self) -> None:
        """A failed case does not stop its background processes, and bats would wait for them until the time limit."""
        stdout = self.files[0]
        if self.is_stopped or time.time() - stdout.stat().st_mtime < self.limit / 30:
            return
        if has_ended_with_failure(stdout.read_text(errors="replace")):
            self.is_stopped = True
            os.kill(self.pid, signal.SIGTERM)

    def finish(self, status: int, cpu: float) -> tuple[Verdict, Row]:
        wall = time.monotonic() - self.started
        stdout, stderr, crashes = (file.read_text(errors="replace") for file in self.files)
        for report in (file.read_text(errors="replace") for file in self.reports.iterdir()):
            if headline := re.search(r"^SUMMARY: .*", report, re.M) or re.search(r".*Sanitizer.*", report):
                crashes += headline[0] + "\n"
                stderr += report
        read_list = self.reports.with_name("reads")
        reads = json.loads(read_list.read_text()) if read_list.exists() else None
        self.temporary.cleanup()
        verdict = evaluate(self.test.path, 1 if self.is_stopped else status, stdout, stderr, crashes, self.environment)
        print(f"{'FAIL' if verdict.failures else 'ok  '} {self.test.name} ({wall:.1f} s, CPU {cpu:.1f} s)")
        for line in stdout.splitlines() + stderr.splitlines():
            if not line.startswith(("ok ", "1..")):
                print("    ", line)
        self.output = stdout + stderr
        values = (self.test.name, f"{wall:.1f}", f"{cpu:.1f}", verdict.passed, verdict.skipped, len(verdict.failures),
                  self.test.first_failures, "; ".join(verdict.failures))
        row = {column: " ".join(str(value).split()) for column, value in zip(COLUMNS, values)}
        if self.passes:
            self.passes.store(self.test.name, INHERITED | self.test.settings, reads, self.began, row)
        return verdict, row


class Load:
    """Measures how busy the cores are. Work at a lowered priority counts as idle time."""

    def __init__(self) -> None:
        self.since, self.ticks = time.monotonic(), self.busy_ticks()

    @staticmethod
    def busy_ticks() -> int:
        names = {f"cpu{core}" for core in CORES}
        lines = (line.split() for line in Path("/proc/stat").read_text().splitlines())
        return sum(int(fields[i]) for fields in lines if fields[0] in names for i in (1, 3, 6, 7, 8))

    def has_room(self) -> bool:
        """Returns True at most every two seconds, so that the previous test has had its effect."""
        now = time.monotonic()
        if now - self.since < 2:
            return False
        ticks = self.busy_ticks()
        busy = (ticks - self.ticks) / os.sysconf("SC_CLK_TCK") / (now - self.since) / len(CORES)
        self.since, self.ticks = now, ticks
        return busy < 0.7


def update_results(path: Path, *new: Row) -> dict[str, Row]:
    """Replaces these rows of the results file, which several runners may share, and returns all rows."""
    path.parent.mkdir(parents=True, exist_ok=True)
    with path.open("a+") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        file.seek(0)
        old = [dict(zip(COLUMNS, line.split("\t"))) for line in file.read().splitlines()[1:]]
        rows = {row["test"]: row for row in (*old, *new) if len(row) == len(COLUMNS)}
        file.truncate(0)
        file.writelines("\t".join(fields) + "\n" for fields in (COLUMNS, *(row.values() for row in rows.values())))
    return rows


def excerpt(output: str) -> list[str]:
    """Returns the first lines that name a failed case, command or assertion, also of nested suites."""
    pattern = r"^[# ]*(?:not ok|FAILED|ERROR|E {3}|`|\(?in test file|tests/\S+:\d+:).{0,200}"
    return re.findall(pattern, output, re.M)[:8]


def run(tests: list[Test], jobs: int, extra_jobs: int, results: Path,
        passes: Passes | None = None) -> list[tuple[Test, Verdict, Row]]:
    stop_signals = {number for number in supervise.STOP_SIGNALS if signal.getsignal(number) != signal.SIG_IGN}
    signal.pthread_sigmask(signal.SIG_BLOCK, stop_signals | {signal.SIGCHLD})
    waiting, finished, load = list(tests), [], Load()
    running: dict[int, Attempt] = {}
    # See tests/lib/free-ports.pl.
    ports = tempfile.NamedTemporaryFile(prefix="drmq-ports-")

    while waiting or running:
        if waiting and (len(running) < jobs or (load.has_room() and len(running) < jobs + extra_jobs)):
            attempt = Attempt(waiting.pop(0), passes, ports.name)
            running[attempt.pid] = attempt
            continue
        for attempt in running.values():
            attempt.stop_if_lingering()
        pid, status, usage = os.wait4(-1, os.WNOHANG)
        if pid in running:
            attempt = running.pop(pid)
            verdict, row = attempt.finish(abs(os.waitstatus_to_exitcode(status)), usage.ru_utime + usage.ru_stime)
            update_results(results, row)
            if verdict.failures:
                with results.with_suffix(".failures").open("a") as file:
                    print(attempt.test.name, *excerpt(attempt.output), sep="\n    ", file=file)
            finished.append((attempt.test, verdict, row))
        elif (event := signal.sigtimedwait(stop_signals | {signal.SIGCHLD}, 0.5)) and event.si_signo in stop_signals:
            for pid in running:
                os.kill(pid, signal.SIGTERM)
            for pid in running:
                os.waitpid(pid, 0)
            sys.exit("Interrupted while running: " + ", ".join(attempt.test.name for attempt in running.values()))
    return finished


def print_suite_times(rows: list[Row]) -> None:
    seconds: dict[str, float] = {}
    n_files: Counter[str] = Counter()
    for row in rows:
        suite = source_of(row["test"]).removeprefix("tests/").split("/")[0]
        seconds[suite] = seconds.get(suite, 0) + float(row["cpu_seconds"])
        n_files[suite] += 1
    for suite in sorted(seconds, key=lambda suite: -seconds[suite]):
        print(f"{seconds[suite]:7.0f} s of CPU time in {n_files[suite]:3} files of {suite}")


def summarize(rows: list[Row], failed_steps: list[str], not_run: list[str]) -> int:
    passed, skipped, failed = (sum(int(row[column]) for row in rows) for column in ("passed", "skipped", "failed"))
    for label, column in (("Repeated after a failure", "repeated"), ("FAILED", "failures")):
        for row in rows:
            if row[column]:
                print(f"{label}: {row['test']}: {row[column]}")
    for step in failed_steps:
        print(f"FAILED step: {step}")
    for name in not_run:
        print(f"FAILED: {name}: has not run")
    if skipped:
        print(f"{skipped} skipped")
    # A step usually fails because a test did, which must not count twice.
    failed = failed + len(not_run) or len(failed_steps)
    print(f"{passed} passed, {failed} failed")
    return 1 if failed or not rows else 0


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("words", nargs="*", metavar="NAME=VALUE|TEST", help="the tests and their environment")
    parser.add_argument("--jobs", type=int, default=len(CORES), help="files to run at once")
    parser.add_argument("--extra-jobs", type=int, default=0, help="additional files to run while the cores are idle")
    parser.add_argument("--repeat", action="store_true", help="repeat a file once, alone, if it only missed deadlines")
    parser.add_argument("--up-to", choices=TIERS, help="leave out the files that tests/tiers gives a later tier")
    parser.add_argument("--require", choices=TIERS, help="fail if a file of this tier or an earlier one has not run")
    parser.add_argument("--passes", type=Path, metavar="DIRECTORY",
                        help="store passes there, and skip the files that have passed with the same inputs; needs root")
    parser.add_argument("--times", type=Path, metavar="FILE", help="append the time of the whole run to FILE")
    parser.add_argument("--results", type=Path, default=Path("build/test-results.tsv"))
    parser.add_argument("--enqueue", type=Path, metavar="FILE", help="add the tests to FILE instead of running them")
    parser.add_argument("--queue", type=Path, metavar="FILE", help="run the tests in FILE")
    parser.add_argument("--summary", nargs="*", metavar="FAILED_STEP", help="only summarize the recorded results")
    parser.add_argument("--suite-times", action="store_true", help="only print the recorded CPU time of each suite")
    options = parser.parse_args()
    sys.stdout = open(1, "w", buffering=1, errors="replace", closefd=False)

    tiers = Tiers()

    def conclude(rows: list[Row], failed_steps: list[str]) -> int:
        # The totals of the release check put the step before each name.
        names = (row["test"].rpartition(": ")[2] for row in rows)
        return summarize(rows, failed_steps, tiers.missing(names, options.require) if options.require else [])

    recorded = update_results(options.results)
    if options.suite_times:
        print_suite_times(list(recorded.values()))
        return 0
    if options.summary is not None:
        return conclude(list(recorded.values()), options.summary)
    settings = dict(word.split("=", 1) for word in options.words if "=" in word)
    tests = [Test(word, settings) for word in dict.fromkeys(options.words) if "=" not in word]
    if options.queue:
        tests += [Test(*json.loads(line)) for line in dict.fromkeys(options.queue.read_text().splitlines())]
    if not tests:
        parser.error("there are no tests to run")
    if options.jobs < 1:
        parser.error("--jobs must be at least 1")
    if options.passes and os.geteuid() != 0:
        parser.error("--passes needs root, to record which files the tests read")
    if options.up_to:
        tests = [test for test in tests if tiers.is_in(test.path, options.up_to)]
    if options.enqueue:
        with options.enqueue.open("a") as file:
            file.writelines(json.dumps([test.path, test.settings]) + "\n" for test in tests)
        return 0

    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    if not network.is_available():
        print("This user cannot create network namespaces, so the tests share the machine's loopback.")
    for test in tests:
        time_factor(INHERITED | test.settings)
        test.is_apart = network.is_available() and not tiers.is_online(test.path)

    began = time.monotonic()
    # The longest files start first, so that no core is idle at the end. Files without a time keep their order.
    tests.sort(key=lambda test: -float(recorded.get(test.name, {}).get("wall_seconds", "inf")))
    # Files that have failed come even earlier, so that a wrong fix shows at once.
    tests.sort(key=lambda test: recorded.get(test.name, {}).get("failed", "0") == "0")
    passes = Passes(options.passes) if options.passes else None
    reused = {test.name: row for test in tests if passes and (row := passes.find(test.name, INHERITED | test.settings))}
    if passes:
        # The results must not keep the failure of a file that has since been removed.
        options.results.unlink()
        known = recorded | reused
        update_results(options.results, *(known[test.name] for test in tests if test.name in known))
    tests, rows = [test for test in tests if test.name not in reused], []
    for test, verdict, row in run(tests, options.jobs, options.extra_jobs, options.results, passes):
        if options.repeat and verdict.may_repeat:
            print(f"Repeating {test.name} alone, because it only missed deadlines.")
            [(_, _, row)] = run([replace(test, first_failures=row["failures"])], 1, 0, options.results)
        rows.append(row)
    if options.times:
        cpu = sum(float(row["cpu_seconds"]) for row in rows)
        with options.times.open("a") as file:
            print(options.results.stem, round(time.monotonic() - began), round(cpu), len(rows), len(reused), sep="\t",
                  file=file)
    return conclude([*reused.values(), *rows], [])


if __name__ == "__main__":
    sys.exit(main())
