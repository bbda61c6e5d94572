#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Measures three nodes over links with a delay and on disks that sync in 1 ms, and prints each figure beside its
physical limit. Needs root.
"""
import argparse
import collections
import contextlib
import fnmatch
import functools
import os
import signal
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

sys.dont_write_bytecode = True
sys.path.append(str(Path(__file__).resolve().parents[1]))
from lab import CLIENT, ROOT, SYNC_MS, Lab, address, addresses, compile_helpers, wait_for  # noqa: E402
from results import record_turn  # noqa: E402

ERRORS = (RuntimeError, subprocess.SubprocessError)
failures: list[str] = []


class Row(NamedTuple):
    name: str
    round_trip_ms: int
    measure: Callable[[Lab], float]
    # The limit of a latency, as round trips and syncs. Without it, the row is a rate, and its limit one TCP stream.
    limit: tuple[int, int] | None = (2, 1)


def steady(verb: str, rate: int, *more: Any) -> Callable[[Lab], float]:
    return lambda lab: lab.bench(verb, lab.new_topic(), "--rate", f"{rate}/s", "--warmup", "300ms",
                                 "--duration", f"{options.t * 1000:.0f}ms", *more)["p50_usec"] / 1e6


def fill(lab: Lab, topic: str, *more: Any) -> float:
    return lab.bench("send", topic, "--size", "1K", "-n", options.n, *more)["bytes_per_second"]


def send(lab: Lab) -> float:
    return fill(lab, lab.new_topic())


@functools.cache
def backlog(lab: Lab) -> str:
    topic = lab.new_topic()
    fill(lab, topic, "--batch", "1M", "--in-flight", 20000)
    return topic


def read(lab: Lab) -> float:
    return lab.bench("recv", backlog(lab))["bytes_per_second"]


def mirror(lab: Lab, topic: str, source: str, target: str) -> float:
    return lab.copy_rate(options.n * 1024, lambda: lab.run(
        "drmq-mirror", "--from", f"drmq://{source}", "-b", target, "--topics", topic, "--groups", "!*", "--exit"))


def mirror_to_cluster(lab: Lab) -> float:
    source, topic = lab.start_single_node(), lab.new_name()
    fill(lab, topic, "-b", source)
    return mirror(lab, topic, source, lab.brokers)


def catch_up(lab: Lab) -> float:
    """Shard 1 loses a replica, and gets a new one."""
    def has_replicas(n: int) -> bool:
        return lab.run("drmqctl", "shards", "--json").count('"shard":1,') == n

    backlog(lab)
    lab.run("drmqctl", "shards", "alter", 1, "--replicas", 2)
    wait_for(lambda: has_replicas(2), "the removal of a replica")
    return lab.copy_rate(options.n * 1024, lambda: lab.spawn(CLIENT, "drmqctl", "shards", "alter", 1, "--replicas", 3))


@functools.cache
def gateway(lab: Lab) -> str:
    lab.spawn(CLIENT, "drmq-gateway", "--listen", "127.0.0.1:8080")
    wait_for(lambda: lab.succeeds("bash", "-c", ": </dev/tcp/127.0.0.1/8080"), "the gateway")
    return "127.0.0.1:8080"


def spread_topic(lab: Lab) -> str:
    """Creates a topic on three shards. These stay, so the rows that use it come last in their turn."""
    topic = lab.new_name()
    while lab.run("drmqctl", "shards", "--json").count('"shard":3,') == 0:
        lab.run("drmqctl", "shards", "add")
    wait_for(lambda: lab.succeeds("drmqctl", "status"), "the new shards")
    lab.run("drmqctl", "topics", "create", topic, "--partitions", 12)
    return topic


def jobs(function: str, topic: Callable[[Lab], str] = Lab.new_name) -> Callable[[Lab], float]:
    return lambda lab: lab.load(function, gateway(lab), topic(lab), options.t)


def job_backlog(topic: Callable[[Lab], str]) -> Callable[[Lab], float]:
    return lambda lab: lab.load("job_rate", gateway(lab), topic(lab), options.n // 2, 4 * options.t)


def login(lab: Lab) -> float:
    """A new process connects with TLS, logs in with a password, and gets one response."""
    password = lab.directory / "password"
    password.touch(0o600)
    password.write_text(os.urandom(12).hex())
    tls = ["-b", addresses(9093, "tls://"), "--ca", lab.certificate]
    lab.run("drmqctl", *tls, "users", "add", "bench", "--password-file", password)
    return lab.load("command", options.t, "drmqctl", *tls, "--user", "bench", "--password-file", password, "whoami")


def librdkafka(function: str, *more: str) -> Callable[[Lab], float]:
    return lambda lab: lab.load(function, lab.brokers, lab.new_name(), options.t, *more)


ROWS = [
    Row("ack-500", 1, steady("send", 500)),
    Row("ack-2000", 1, steady("send", 2000)),
    Row("reader", 1, steady("latency", 2000)),
    Row("worker", 1, steady("latency", 2000, "--consumers", 4)),
    Row("ack-2000-far", 5, steady("send", 2000)),
    Row("gateway-ack", 5, lambda lab: lab.load("http_latency", gateway(lab), lab.new_topic(), options.t)),
    Row("job-send", 5, jobs("job_send")),
    Row("job-receive", 5, jobs("job_receive")),
    Row("job-start", 5, jobs("job_start")),
    Row("kafka-ack", 5, librdkafka("kafka_latency", "ack")),
    Row("kafka-reader", 5, librdkafka("kafka_latency", "delivery")),
    # The client waits for three acknowledgements: of the partition, the message and the commit.
    Row("kafka-transaction", 5, librdkafka("kafka_transaction"), (6, 3)),
    Row("job-receive-shards", 5, jobs("job_receive", spread_topic)),
    Row("job-start-shards", 5, jobs("job_start", spread_topic)),
    Row("login", 30, login, (5, 0)),  # TCP, TLS, two steps of SCRAM, and the request
    Row("read", 30, read, None),
    Row("read-group", 30, lambda lab: lab.bench("queue", backlog(lab), "--consumers", 1, "--in-flight", 16384,
                                                "-n", options.n)["bytes_per_second"], None),
    Row("mirror-from", 30, lambda lab: mirror(lab, backlog(lab), lab.brokers, lab.start_single_node()), None),
    Row("catch-up", 30, catch_up, None),
    Row("send", 30, send, None),
    Row("gateway-send", 30, lambda lab: lab.load("http_rate", gateway(lab), lab.new_topic(), options.n * 1024), None),
    Row("job-backlog", 30, job_backlog(Lab.new_name), None),
    Row("mirror-to", 30, mirror_to_cluster, None),
    Row("job-backlog-shards", 30, job_backlog(spread_topic), None),
]


@contextlib.contextmanager
def noting_failure(what: str) -> Iterator[None]:
    """The other rows are still measured, and the run fails at its end."""
    try:
        yield
    except ERRORS as error:
        print(f"# {what} failed: {error}", file=sys.stderr)
        failures.append(what)


def take_turn(helpers: Path, side: str, rows: list[Row], results: dict[tuple[str, str], list]) -> None:
    """Starts a cluster, and appends each row's figure and limit to the results."""
    with Lab(helpers, options.d, Path(options.b if side == "Kafka" else side).resolve(), rows[0].round_trip_ms) as lab:
        lab.connect()
        if side == "Kafka":
            lab.start_kafka()
            lab.load("kafka_latency", lab.brokers, "warm-up", options.w / 2, "delivery")
        else:
            lab.start_drmq()
        tcp_rate = 0.0 if all(row.limit for row in rows) else lab.load("tcp_rate", address(0), options.n * 1024)
        for row in rows:
            limit = row.limit[0] * lab.round_trip + row.limit[1] * SYNC_MS / 1000 if row.limit else tcp_rate
            with noting_failure(f"{row.name} of {side}"):
                results[row.name, side].append((row.measure(lab), limit))
                if side == options.b:
                    for name, value in zip(("DRMQ", "limit"), results[row.name, side][-1]):
                        record_turn(f"network-{row.name}", name, value * 1000 if row.limit else value / 1e6)
                print(f"# {describe(row, side, results[row.name, side][-1:])}", file=sys.stderr)


def describe(row: Row, side: str, turns: list[tuple[float, float]]) -> str:
    figure, limit = (statistics.median(column) for column in zip(*turns))
    ratios = [a / b for a, b in turns]
    unit = (lambda x: f"{x * 1000:.2f} ms") if row.limit else (lambda x: f"{x / 1e6:.1f} MB/s")
    return (f"{row.name:18}{row.round_trip_ms:3} ms {unit(limit):>11} {unit(figure):>11}"
            f" {statistics.median(ratios):6.2f} ({min(ratios):.2f}-{max(ratios):.2f})  {side}")


def main() -> None:
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    rows = [row for row in ROWS if any(fnmatch.fnmatch(row.name, p) for p in options.rows or ["*"])]
    for pattern in options.rows:
        if not fnmatch.filter((row.name for row in ROWS), pattern):
            parser.error(f"no row matches {pattern}")
    if os.geteuid() != 0:
        parser.error("network namespaces need root")
    sides = [options.b] + [options.B] * bool(options.B) + ["Kafka"] * options.k
    results: dict[tuple[str, str], list] = collections.defaultdict(list)
    with tempfile.TemporaryDirectory() as helpers:
        compile_helpers(Path(helpers))
        for number in range(options.r):
            for ms in sorted({row.round_trip_ms for row in rows}):
                for side in sides[::-1] if number % 2 else sides:
                    chosen = [row for row in rows
                              if row.round_trip_ms == ms and (side != "Kafka" or row.name.startswith("kafka-"))]
                    if chosen:
                        with noting_failure(f"the turn of {side} at {ms} ms"):
                            take_turn(Path(helpers), side, chosen, results)
    print(f"{'row':14}{'round trip':10} {'limit':>11} {'measured':>11} {'ratio':>6}")
    for row in rows:
        for side in sides:
            if results[row.name, side]:
                print(describe(row, side, results[row.name, side]))
    if failures:
        sys.exit("Failed: " + ", ".join(failures))


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("rows", nargs="*", help="names or patterns; all by default: " + " ".join(row.name for row in ROWS))
parser.add_argument("-b", metavar="FOLDER", default=str(ROOT / "build/bin"), help="the programs to measure")
parser.add_argument("-B", metavar="FOLDER", help="another build, which takes turns with the first")
parser.add_argument("-k", action="store_true", help="Kafka also takes turns in the rows kafka-*")
parser.add_argument("-d", metavar="FOLDER", default="/dev/shm", help="for the data; needs 4 GB (default /dev/shm)")
parser.add_argument("-n", metavar="MESSAGES", type=int, default=200000, help="of 1 KiB in a transfer (default 200000)")
parser.add_argument("-r", metavar="ROUNDS", type=int, default=3, help="of which the median is shown (default 3)")
parser.add_argument("-t", metavar="SECONDS", type=float, default=1.5, help="the length of a latency row (default 1.5)")
parser.add_argument("-w", metavar="SECONDS", type=float, default=10, help="Kafka's warm-up (default 10)")
options = parser.parse_args()
main()
