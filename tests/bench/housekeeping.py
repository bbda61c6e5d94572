#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Runs each administrative verb and background task on a small topic, beside one and ten units of other data.

The small topics receive a part of their messages after each part of a large stream, so that they have some in many
files. Each row has the bytes that the node read and wrote, and its CPU time, until the cleaner was idle again. They
should not depend on the units. The node has its defaults, except for a short log.clean_within.
"""
import argparse
import contextlib
import json
import os
import re
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

TOP = Path(__file__).resolve().parents[2]
STEPS, KEYS, WITHIN_SECONDS = 32, 6400, 2
QUEUE = "--cleanup acked --group workers"
SMALL_TOPICS = {"events": "", "purged": "", "deleted": "", "aging": "", "table": "--cleanup compact",
                "jobs": QUEUE, "failing": QUEUE, "tiered": "--local-retention 1d", "tiered2": "--local-retention 1d"}


class Node(contextlib.ExitStack):
    def start(self) -> "Node":
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=options.d))).resolve()
        (self.directory / "bucket").mkdir()
        with socket.create_server(("127.0.0.1", 0)) as s:
            address = f"127.0.0.1:{s.getsockname()[1]}"
        self.env = {"PATH": f"{Path(options.b).resolve()}:{os.environ['PATH']}", "DRMQ_BROKERS": address,
                    "KAFKA": address, "DRMQ_CONFIG_PATH": str(self.directory), "DRMQ_GROUPS_JOIN_GRACE": "off"}
        self.daemon = self.spawn("drmqd", "--data-dir", "data", "--listen", address,
                                 "--set", f"log.clean_within={WITHIN_SECONDS}s", "--set", "log.scrub_interval=off",
                                 "--set", f"log.segment_size={options.s}M",
                                 "--set", f"log.checkpoint_size={2 * options.s}M",
                                 "--set", f"cold.url=file://{self.directory}/bucket")
        self.run("drmqctl leader")
        return self

    def spawn(self, *command: str) -> subprocess.Popen:
        process = self.enter_context(subprocess.Popen(command, env=self.env, cwd=self.directory,
                                                      stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.callback(process.kill)
        return process

    def run(self, command: str, lines: str = "") -> str:
        result = subprocess.run(["sh", "-ec", command], env=self.env, cwd=self.directory, input=lines, text=True,
                                capture_output=True, timeout=900)
        assert result.returncode == 0, f"{command}: {result.stderr}"
        return result.stdout

    def metric(self, pattern: str) -> float:
        return sum(map(float, re.findall(rf"(?m)^drmq_(?:{pattern})(?:{{.*}})? (\S+)$", self.run("drmqctl metrics"))))

    def settle(self) -> None:
        """Waits until the cleaner and the uploader have done nothing for longer than log.clean_within."""
        work, since = -1.0, time.monotonic()
        while time.monotonic() - since < WITHIN_SECONDS * 1.25 or self.metric("sort_pending_bytes"):
            if work != (work := self.metric("cleaner_(?:read|written|freed)_bytes_total|cold_uploaded_bytes_total")):
                since = time.monotonic()
            time.sleep(0.5)

    def counters(self) -> list[float]:
        """Megabytes read from files and sockets, megabytes written to the disk, and milliseconds of CPU time."""
        io = dict(line.split(": ") for line in Path(f"/proc/{self.daemon.pid}/io").read_text().splitlines())
        cpu = time.clock_gettime(~self.daemon.pid << 3 | 2)  # the clock of clock_getcpuclockid(3)
        return [int(io["rchar"]) / 1e6, int(io["write_bytes"]) / 1e6, cpu * 1e3]

    def measure(self, action: "str | Callable[[Node], None]") -> list[float]:
        before = self.counters()
        self.run(action) if isinstance(action, str) else action(self)
        self.settle()
        return [b - a for a, b in zip(before, self.counters())]


def keyed(keys: range, n_bytes: int = 100) -> str:
    return "".join(f"k{key}:{'x' * n_bytes}\n" for key in keys)


def fill(node: Node, megabytes: int) -> None:
    node.run("drmqctl topics create stream --partitions 12 --retention 7d; "
             "drmqctl topics create archive --partitions 12 --local-retention 1d")
    for name, settings in SMALL_TOPICS.items():
        node.run(f"drmqctl topics create {name} {settings}")
    part = keyed(range(megabytes * 500 // STEPS), 990)
    for step in range(STEPS):
        for name in "stream", "archive":
            node.run(f"drmq-send {name} -K : --timeout 5min", part)
        for name in SMALL_TOPICS:
            node.run(f"drmq-send {name} -K :", keyed(range(step, KEYS if name != "failing" else 2 * STEPS, STEPS)))
    node.run("drmqctl groups alter workers --breaker off; "
             "drmq-recv failing -g workers -e --no-check --exec 'exit 100'; "
             "drmq-recv events -g reader -n 100; drmqctl cold flush --wait --timeout 15min")


def expire(node: Node) -> None:
    """Retention by age would wait for ten minutes after the start, so the limit is one of size."""
    node.run("drmqctl topics alter aging --retention-bytes 100K")
    while json.loads(node.run("drmqctl topics describe aging --json"))["live_messages"] == KEYS:
        time.sleep(0.2)


def streams(node: Node) -> None:
    """The application purges its repartition topic every 30 seconds, and has a compacted changelog."""
    node.run("drmqctl topics create numbers sums")
    application = node.spawn("java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-Djava.net.preferIPv4Stack=true",
                             "-cp", f"{TOP}/build/kafka/*", f"{TOP}/tests/interop/java/StreamsSums.java", "state")
    for _ in range(15):
        node.run("drmq-send numbers -K :", "".join(f"k{i}:k{i} 1\n" for i in range(100)))
        time.sleep(5)
    application.kill()
    assert node.run("drmq-recv sums -e").count("\n") > 0, "the application has not run; it needs: make kafka-jars"


ROWS: dict[str, str | Callable[[Node], None]] = {
    "nothing": ":",
    "topics list, describe": "drmqctl topics list; drmqctl topics describe events",
    "topics create, alter": "drmqctl topics create new; drmqctl topics alter events --partitions 2 --retention 9d",
    "offsets --at": "drmqctl offsets events --at -1h",
    "read the topic": "drmq-recv events -e",
    "groups list, describe, why": "drmqctl groups list; drmqctl groups describe reader; "
                                  "drmqctl groups why reader events 5 --partition 0",
    "groups check, alter, pause": "drmqctl groups check reader || true; drmqctl groups alter reader --tries 8; "
                                  "drmqctl groups pause reader; drmqctl groups resume reader",
    "groups reset, delete": "drmqctl groups reset reader events --to -1h --yes; drmqctl groups delete reader --yes",
    "jobs list, show, cancel": "drmqctl jobs list workers jobs; drmqctl jobs show jobs 5000; "
                               "drmqctl jobs cancel jobs 5000",
    "jobs history, tasks": "drmqctl jobs history failing; drmqctl tasks",
    "finishing jobs": f"drmq-recv jobs -g workers -n {KEYS // 3}",
    "dlq list, errors, show": "drmqctl dlq list; drmqctl dlq errors workers failing; drmqctl dlq show workers failing",
    "dlq retry, delete": "drmqctl dlq retry workers failing 3; drmqctl dlq delete workers failing 4 --yes",
    "dlq redrive": "drmqctl dlq redrive workers failing --all-groups",
    "dlq purge": "drmqctl dlq purge workers failing --yes",
    "schedules": "drmqctl schedules add s jobs --every 1h --value x; drmqctl schedules run s; "
                 "drmqctl schedules list; drmqctl schedules remove s",
    "compaction": f"seq {2 * KEYS} | awk '{{ print \"k\" $1 % 200 * 31 \":\" $0 $0 $0 $0 $0 }}' | "
                  "sed 's/:.*/&&&&/' | drmq-send table -K :; sleep 2",
    "retention": expire,
    "topics purge, a part": "drmqctl topics purge purged --before 1000 --yes",
    "topics purge": "drmqctl topics purge purged --yes",
    "topics delete": "drmqctl topics delete deleted --yes",
    "topics alter --cleanup": "drmqctl topics alter aging --cleanup compact",
    "clean": "drmqctl clean --wait",
    "cold flush": "drmq-send tiered x; drmqctl cold flush --wait; drmqctl cold status",
    "purging a tiered topic": "drmqctl topics purge tiered --yes; drmqctl cold flush --wait",
    "deleting a tiered topic": "drmqctl topics delete tiered2 --yes; drmqctl cold flush --wait",
    "status, export, shards": "drmqctl status || true; drmqctl export; drmqctl shards; drmqctl transactions list; "
                              "drmqctl dedup",
    "a local snapshot": "drmq-snapshot create --name s; drmq-snapshot delete s",
    "Kafka Streams for 75 s": streams,
}


def measure(megabytes: int) -> dict[str, list[float]]:
    with Node() as node:
        node.start()
        figures = {"writing and separating it all": node.measure(lambda n: fill(n, megabytes))}
        node.run("drmq-send last x; drmqctl topics delete last --yes; drmqctl clean --wait")
        node.settle()
        sorted_mb, cpu = node.metric("sort_written_bytes_total") / 1e6, node.metric("cleaner_cpu_seconds_total")
        print(f"{megabytes} MB: sorting wrote {sorted_mb:.0f} MB, and the cleaner took {cpu:.2f} s of CPU time")
        return figures | {name: node.measure(action) for name, action in ROWS.items()
                          if not options.words or any(word in name for word in options.words)}


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("words", nargs="*", help="run only the rows that contain one of these")
parser.add_argument("-u", type=int, default=200, help="the megabytes of a unit, half of which are tiered")
parser.add_argument("-s", type=int, default=64, help="the megabytes of a segment; fewer stand for more files")
parser.add_argument("-b", default="build/bin", help="the programs to measure")
parser.add_argument("-d", default="build/bench-data", help="a folder for the data")
options = parser.parse_args()
Path(options.d).mkdir(parents=True, exist_ok=True)
one, ten = measure(options.u), measure(10 * options.u)
print(f"{'':32}{'MB read':>18}{'MB written':>18}{'ms of CPU time':>18}\n{'units':32}" + f"{1:9}{10:9}" * 3)
for row in one:
    print(f"{row:32}" + "".join(f"{a:9.1f}{b:9.1f}" for a, b in zip(one[row], ten[row])))
