#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Fills one table at a time to its default limit, runs each report, and prints the longest turn of the event loop.

Turns are measured in CPU time, so the machine need not be idle. The exit status is 1 if one takes over 50 ms.
"""
import argparse
import contextlib
import http.client
import json
import mmap
import os
import resource
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

TARGET_MS = 50
QUEUE = "/consumer-groups/g/topics/t"
REPORTS = ("metrics", "status", "top -n 1 --interval 200ms", "topics list", "groups list", "shards", "dlq list",
           "schedules list", "transactions list", "dedup", "clean")
Steps = Iterator[str]  # a case yields the name of each step that it has completed


def wait_for(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 600
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.2)


def string(text: str) -> bytes:
    return struct.pack(">h", len(text)) + text.encode()


class Node(contextlib.ExitStack):
    """A node with the probe, and a gateway."""

    def start(self, probe: str) -> None:
        directory = self.enter_context(tempfile.TemporaryDirectory(dir=options.d))
        self.env = {"PATH": f"{options.b}:{os.defpath}", "DRMQ_CONFIG_PATH": directory,
                    "DRMQ_BROKERS": f"unix:{directory}/socket"}
        cell = self.enter_context(open(directory + "/turn", "w+b"))
        cell.truncate(8)
        self.cell = self.enter_context(mmap.mmap(cell.fileno(), 8))
        self.port = self.serve({"LD_PRELOAD": probe, "TURN_FILE": cell.name}, "drmqd", "--set", "log.sync=never",
                               "--data-dir", directory + "/data", "--listen", self.env["DRMQ_BROKERS"])
        self.http = http.client.HTTPConnection("127.0.0.1", self.serve({}, "drmq-gateway"), timeout=600)
        self.stream = self.connect()
        self.longest_ms()

    def serve(self, env: dict[str, str], *command: str) -> int:
        def listens() -> bool:
            assert process.poll() is None, f"{command[0]} has exited"
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", port)) == 0

        with socket.create_server(("127.0.0.1", 0)) as s:
            port: int = s.getsockname()[1]
        process = self.enter_context(subprocess.Popen([*command, "--listen", f"127.0.0.1:{port}"], env=self.env | env,
                                                      stderr=subprocess.DEVNULL))
        self.callback(process.kill)
        wait_for(listens)
        return port

    def connect(self) -> socket.socket:
        return self.enter_context(socket.create_connection(("127.0.0.1", self.port), timeout=600))

    def longest_ms(self) -> float:
        """Since the last call."""
        time.sleep(0.05)  # the last turn is counted when it has ended
        nanoseconds, self.cell[:] = int.from_bytes(self.cell[:], sys.byteorder), bytes(8)
        return nanoseconds / 1e6

    def run(self, command: str, lines: str = "") -> str:
        done = subprocess.run(command.split(), env=self.env, input=lines, text=True, capture_output=True)
        assert done.returncode == 0, f"{command[:80]}: {done.stderr}"
        return done.stdout

    def used(self, limit: str) -> int:
        return int(self.run("drmqctl metrics").split(f'drmq_limit_used{{limit="{limit}"}}')[1].split()[0])

    def post(self, path: str, body: Any) -> Any:
        self.http.close()  # the gateway ends a connection that was idle during the reports
        self.http.request("POST", path, json.dumps(body).encode())
        response = self.http.getresponse()
        text = response.read()
        assert response.status < 300, text
        return json.loads(text)

    def kafka(self, key: int, version: int, body: bytes, stream: socket.socket | None = None) -> bytes:
        stream = stream or self.stream
        stream.sendall(struct.pack(">ihhih", len(body) + 10, key, version, 0, 0) + body)
        return stream.recv(int.from_bytes(stream.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)[4:]

    def fill_topic(self, n_partitions: int) -> None:
        self.run(f"drmqctl topics create t --partitions {n_partitions}")
        self.run("drmq-send t --partitioner round-robin", "x\n" * 2 * n_partitions)

    def reports(self, *more: str) -> Steps:
        yield "filling"
        for report in REPORTS + more:
            done = subprocess.run(["drmqctl", *report.split()], env=self.env, stdout=subprocess.DEVNULL,
                                  stderr=subprocess.PIPE, text=True)
            if done.returncode and report != "status":
                print(f"{report} fails: {done.stderr.strip()}", flush=True)
            yield report


def expire(node: Node) -> Steps:
    node.run("drmqctl config set groups.expire_after 1s")
    wait_for(lambda: node.used("limits.positions") == 0)
    yield "expiry"


def offsets(node: Node, n: int) -> Steps:
    node.fill_topic(50)
    rows = struct.pack(">i", 1) + string("t") + struct.pack(">i", 50) + b"".join(
        struct.pack(">iqh", partition, 1, 0) for partition in range(50))
    for i in range(n // 50):  # OffsetCommit
        assert node.kafka(8, 2, string(f"group.{i:036}") + struct.pack(">ihq", -1, 0, -1) + rows)[-2:] == b"\0\0"
    yield from node.reports()
    yield from expire(node)


def groups(node: Node, n: int) -> Steps:
    node.fill_topic(500)
    for i in range(n // 500):
        node.run(f"drmq-recv t -g g{i} -n 1")
    yield from node.reports()
    node.run("drmqctl topics delete t --yes")
    wait_for(lambda: node.used("limits.positions") == 0)
    yield "topics delete"


def partitions(node: Node, n: int) -> Steps:
    for i in range(n // 1000):
        node.run(f"drmqctl topics create t{i} --partitions 1000")
    yield from node.reports()


def delayed(node: Node, n: int) -> Steps:
    node.run("drmqctl topics create t --cleanup acked")
    tomorrow_ms = int(time.time() + 86400) * 1000
    node.run(f"{options.b}/../bench/bench-delayed {node.env['DRMQ_BROKERS']} t {n} {tomorrow_ms} {n}")
    node.run("drmq-recv t -g g -e")
    yield from node.reports("jobs list g t --state delayed")
    node.run(f"drmqctl jobs cancel t 0 {n // 2}")
    wait_for(lambda: node.used("limits.delayed") < n)
    yield "jobs cancel"


def retries(node: Node, n: int) -> Steps:
    """All of them fall due together."""
    node.run("drmq-send t", "x\n" * n)
    leases: list[str] = []
    while len(leases) < n:
        response = node.post(QUEUE + "/receive", {"max_messages": 1000, "lease_ms": 3600000})
        leases += [m["lease"] for m in response["messages"]]
    due = time.monotonic() + 5 + n / 80000
    for i in range(0, n, 1000):
        delay_ms = max(int((due - time.monotonic()) * 1000), 1)
        node.post(QUEUE + "/nack", {"leases": leases[i:i + 1000], "delay_ms": delay_ms})
    yield from node.reports("jobs list g t --state retrying")
    wait_for(lambda: node.used("limits.delayed") == 0 and node.post(QUEUE + "/receive", {})["messages"])
    yield "falling due"


def marks(node: Node, n: int) -> Steps:
    node.run("drmq-send t", "x\n" * 2 * n)
    for i in range(0, 2 * n, 20000):
        node.run("drmqctl jobs cancel t " + " ".join(map(str, range(i, min(i + 20000, 2 * n), 2))))
    yield from node.reports()
    node.run("drmq-recv t -g g -e")
    yield "consuming"


def ranges(node: Node, n: int) -> Steps:
    """Finished jobs between delayed ones."""
    node.run("drmqctl topics create t --cleanup acked")
    node.run("drmq-send t --json", '{"value": "x", "delay_ms": 2592000000}\n{"value": "x"}\n' * n)
    node.run("drmq-recv t -g g -e")
    wait_for(lambda: json.loads(node.run("drmqctl topics describe t --json"))["messages"] == n)
    yield from node.reports("jobs list g t --state delayed")


def transactions(node: Node, n: int) -> Steps:
    node.run("drmqctl topics create t")
    for i in range(n):  # InitProducerId
        wait_for(lambda: node.kafka(22, 0, string(f"id.{i}") + struct.pack(">i", 60000))[4:6] == b"\0\0")
    yield from node.reports()


def schedules(node: Node, n: int) -> Steps:
    node.run("drmqctl topics create t")
    for i in range(n):
        node.post(f"/schedules/s{i}", {"topic": "t", "every": "24h"})
    yield from node.reports()


def connections(node: Node, n: int) -> Steps:
    for _ in range(n - 50):  # ApiVersions
        node.kafka(18, 0, b"", node.connect())
    yield from node.reports("connections")


CASES = {case.__name__: (case, n) for case, n in (
    (offsets, 1000000), (groups, 1000000), (partitions, 1000000), (delayed, 10000000), (retries, 2000000),
    (marks, 1000000), (ranges, 100000), (transactions, 100000), (schedules, 50000), (connections, 10000))}
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("cases", nargs="*", default=list(CASES), help=", ".join(CASES))
parser.add_argument("-p", type=float, default=100, help="the percentage of each limit to fill")
parser.add_argument("-v", action="store_true", help="print every step, not only the longest and those over the target")
parser.add_argument("-b", default="build/bin", help="the programs to measure")
parser.add_argument("-d", default="build/bench-data", help="a folder for the data")
options = parser.parse_args()
if not set(options.cases) <= set(CASES):
    parser.error("the cases are " + ", ".join(CASES))
Path(options.d).mkdir(parents=True, exist_ok=True)
resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
worst = 0.0
with tempfile.TemporaryDirectory(dir=options.d) as folder:
    library = os.path.abspath(folder + "/probe.so")
    source = Path(__file__).with_name("probe.c")
    subprocess.run(["cc", "-D_GNU_SOURCE", "-O2", "-shared", "-fPIC", "-o", library, source], check=True)
    for name in options.cases:
        case, n = CASES[name][0], int(CASES[name][1] * options.p / 100)
        with Node() as node:
            node.start(library)
            turns = {step: node.longest_ms() for step in case(node, n)}
        worst = max(worst, *turns.values())
        for step, ms in turns.items():
            if options.v or ms > TARGET_MS or ms == max(turns.values()):
                print(f"{name:13}{n:9}  {step:32}{ms:8.1f} ms" + "  over the target" * (ms > TARGET_MS), flush=True)
sys.exit(worst > TARGET_MS)
