#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Runs each kind of object at n and at 10 n on a new node, and prints the node's CPU time and its idle load.

For most kinds the work is to create the objects, so the ratio should be about 10. For the readers it is 300
deliveries to random topics, so the ratio should be about 1.
"""
import argparse
import contextlib
import http.client
import json
import os
import random
import socket
import struct
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as s:
        return s.getsockname()[1]


def cpu_seconds(process: subprocess.Popen) -> float:
    return time.clock_gettime(~process.pid << 3 | 2)  # the clock of clock_getcpuclockid(3)


def wait_for(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.1)


class Node(contextlib.ExitStack):
    """A node with two data shards, and a gateway."""

    def start(self) -> "Node":
        directory = self.enter_context(tempfile.TemporaryDirectory(dir=options.d))
        self.port, http_port = free_port(), free_port()
        self.address = f"127.0.0.1:{self.port}"
        self.env = {"PATH": f"{options.b}:{os.defpath}", "DRMQ_CONFIG_PATH": directory, "DRMQ_BROKERS": self.address}
        self.daemon = self.serve(self.port, "drmqd", "--data-dir", directory + "/data")
        self.run("drmqctl", "topics", "create", "t", "--partitions", "1")
        self.run("drmqctl", "shards", "add")
        self.serve(http_port, "drmq-gateway")
        self.http = http.client.HTTPConnection("127.0.0.1", http_port, timeout=120)
        self.begin()
        return self

    def begin(self, client: subprocess.Popen | None = None) -> None:
        """Excludes the work so far from the measurement."""
        self.measured = [(p, cpu_seconds(p)) for p in (self.daemon, client) if p]

    def spawn(self, *command: str) -> subprocess.Popen:
        process = self.enter_context(
            subprocess.Popen(command, env=self.env, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        self.callback(process.kill)
        return process

    def serve(self, port: int, *command: str) -> subprocess.Popen:
        def listens() -> bool:
            assert process.poll() is None, f"{command[0]} has exited"
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", port)) == 0

        process = self.spawn(*command, "--listen", f"127.0.0.1:{port}")
        wait_for(listens)
        return process

    def run(self, *command: str, lines: str = "") -> None:
        result = subprocess.run(command, env=self.env, input=lines, text=True, capture_output=True, timeout=300)
        assert result.returncode == 0, result.stderr

    def call(self, path: str, body: Any, method: str = "POST", headers: dict[str, str] | None = None) -> Any:
        self.http.request(method, path, json.dumps(body).encode(), headers or {})
        response = self.http.getresponse()
        text = response.read()
        assert response.status < 300, text
        return json.loads(text or "null")


def topics(node: Node, n: int) -> None:
    for i in range(n):
        node.call(f"/topics/t{i}", {"num_partitions": 1})


def groups(node: Node, n: int) -> None:
    node.run("drmq-send", "t", "x")
    for i in range(n):
        node.call(f"/consumer-groups/g{i}/topics/t/receive", {"lease_ms": 3600000})


def limits(node: Node, n: int) -> None:
    groups(node, n)
    node.begin()
    for i in range(n):
        node.call(f"/consumer-groups/g{i}/settings", {"concurrency": 5}, "PATCH")


def queues(node: Node, n: int) -> None:
    for i in range(n):
        node.call("/", {"QueueName": f"q{i}"},
                  headers={"X-Amz-Target": "AmazonSQS.CreateQueue", "Content-Type": "application/x-amz-json-1.0"})


def schedules(node: Node, n: int) -> None:
    for i in range(n):
        node.call(f"/schedules/s{i}", {"topic": "t", "every": "24h"})


def ids(node: Node, n: int) -> None:
    for i in range(0, n, 50):
        node.call("/topics/t/produce", [{"value": "x", "dedup_id": k} for k in range(i, min(i + 50, n))])


def dead(node: Node, n: int) -> None:
    path = "/consumer-groups/g/topics/t"
    node.call("/consumer-groups/g/settings", {"breaker": False}, "PATCH")
    node.run("drmq-send", "t", lines="x\n" * n)
    leases: list[str] = []
    while len(leases) < n:
        leases += [m["lease"] for m in node.call(path + "/receive", {"max_messages": 1000})["messages"]]
    node.begin()
    for i in range(0, n, 1000):
        node.call(path + "/nack", {"leases": leases[i:i + 1000], "reject": True})
    wait_for(lambda: node.call(f"{path}/partitions/0/messages/{n - 1}", None, "GET")["state"] != "dying")


def transactions(node: Node, n: int) -> None:
    stream = node.enter_context(socket.create_connection(("127.0.0.1", node.port), timeout=60))

    def call(key: int, body: bytes) -> bytes:
        stream.sendall(struct.pack(">ihhih", len(body) + 10, key, 0, 0, 0) + body)
        return stream.recv(int.from_bytes(stream.recv(4, socket.MSG_WAITALL), "big"), socket.MSG_WAITALL)[8:]

    def opens(name: bytes) -> bool:
        producer = call(22, name + struct.pack(">i", 900000))  # InitProducerId, and then AddPartitionsToTxn
        partition = struct.pack(">ih1sii", 1, 1, b"t", 1, 0)
        return producer[:2] == b"\0\0" and call(24, name + producer[2:] + partition)[-2:] == b"\0\0"

    for i in range(n):
        wait_for(lambda: opens(b"\0\x08%08d" % i))


def wide_topics(node: Node, n: int) -> None:
    node.run("drmqctl", "topics", "create", "-", "--partitions", "1", lines="".join(f"w.{i}\n" for i in range(n)))


def deliver(node: Node, n: int, output: subprocess.Popen, client: subprocess.Popen | None = None) -> None:
    chosen = random.Random(1).choices(range(n), k=300)
    for _ in range(2):  # the first pass lets the reader and the gateway find the topics
        time.sleep(1)
        node.begin(client or output)
        for i in chosen:
            node.call(f"/topics/w.{i}/produce", {"value": "x"})
            assert output.stdout.readline() == b"x\n"


def reader(node: Node, n: int) -> None:
    wide_topics(node, n)
    deliver(node, n, node.spawn("drmq-recv", *(f"w.{i}" for i in range(n)), "--from", "beginning"))


def worker(node: Node, n: int) -> None:
    wide_topics(node, n)
    deliver(node, n, node.spawn("drmq-recv", "w.*", "-g", "g"))


def mirror(node: Node, n: int, scheme: str = "drmq") -> None:
    wide_topics(node, n)
    target = node.enter_context(Node()).start()
    command = "drmq-mirror", "--from", f"{scheme}://{node.address}", "--topics", "w.*", "--groups", "!*"
    target.run(*command, "-e")
    deliver(node, n, target.spawn("drmq-recv", *(f"w.{i}" for i in range(n)), "--from", "beginning"),
            target.spawn(*command))


def kafka(node: Node, n: int) -> None:
    mirror(node, n, "kafka")


def measure(kind: Callable[[Node, int], None], n: int) -> tuple[list[float], float]:
    """Returns the CPU time of the node and of a reader, and the share of a core that the node then uses."""
    with Node() as node:
        kind(node.start(), n)
        if kind in (limits, queues):
            time.sleep(min(0.5 + n / 700, 15))  # the shards' background rounds are part of the work
        used = [cpu_seconds(p) - before for p, before in node.measured]
        before = cpu_seconds(node.daemon)
        time.sleep(options.i)
        return used, (cpu_seconds(node.daemon) - before) / options.i


KINDS = {f.__name__: f for f in (topics, groups, limits, queues, schedules, ids, dead, transactions, reader, worker,
                                 mirror, kafka)}
parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("kinds", nargs="*", default=list(KINDS), help=", ".join(KINDS))
parser.add_argument("-n", type=int, default=500, help="the smaller number of objects")
parser.add_argument("-f", type=int, default=10, help="the factor of the larger one")
parser.add_argument("-i", type=float, default=10, help="seconds of idle time to measure")
parser.add_argument("-b", default="build/bin", help="the programs to measure")
parser.add_argument("-d", default="build/bench-data", help="a folder for the data")
options = parser.parse_args()
if not set(options.kinds) <= set(KINDS):
    parser.error("the kinds are " + ", ".join(KINDS))
Path(options.d).mkdir(parents=True, exist_ok=True)
print(f"{'CPU seconds':14}{options.n:8}{options.n * options.f:8}   ratio    idle  client's ratio")
for name in options.kinds:
    (few, _), (many, idle) = (measure(KINDS[name], n) for n in (options.n, options.n * options.f))
    print(f"{name:14}{few[0]:8.3f}{many[0]:8.3f}{many[0] / few[0]:8.1f}{idle:8.2%}"
          + (f"{many[1] / few[1]:8.1f}" if few[1:] else ""), flush=True)
