#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Counts the instructions in user space for one small request, with valgrind's callgrind.

The counts depend little on the machine's load, unlike times. Each server first handles a tenth of the requests
uncounted. The row `kafka` needs kcat.
"""
import argparse
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable
from pathlib import Path

from survey.lab import TOP, Lab, free_ports

VALUE = "x" * 50
CALLGRIND = ["valgrind", "--tool=callgrind"]
# callgrind would count each byte of `rep stosb` and `rep movsb` as an instruction.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold=100000000" for name in ("stosb", "movsb"))


class Counter(Lab):
    """A lab whose servers run under callgrind."""

    def __init__(self, row: str, directory: Path) -> None:
        super().__init__(options.b.resolve(), directory)
        self.row = row
        self.pids: dict[str, int] = {}
        self.env["GLIBC_TUNABLES"] = TUNABLES

    def start_server(self, name: str, *command: str) -> int:
        """Returns its port."""
        port, = free_ports(1)
        self.serve(port, *CALLGRIND, "--instr-atstart=no", f"--callgrind-out-file={name}", *command, env={})
        self.pids[name] = int(re.findall(r"==(\d+)==", (self.directory / f"{port}.log").read_text())[0])
        return port

    def start_node(self, *topic_options: str) -> None:
        """The node has the topic `t`, with one partition."""
        self.env["DRMQ_BROKERS"] = f"127.0.0.1:{self.start_server('node', 'drmqd', '--data-dir=data')}"
        self.run("drmqctl", "topics", "create", "t", "--partitions=1", *topic_options)

    def control(self, option: str) -> None:
        for pid in self.pids.values():
            subprocess.run(["callgrind_control", option, str(pid)], check=True, capture_output=True, timeout=60)

    def count(self, work: Callable[[int], object], n: int) -> None:
        """Prints each server's instructions for one of the `n` requests that work(n) makes."""
        n = int(n * options.s)
        work(n // 10)
        self.control("--instr=on")
        self.control("--zero")
        work(n)
        self.control("--dump")
        for name in self.pids:
            self.report(name, f"{name}.1", self.total(f"{name}.1") // n)

    def total(self, profile: str) -> int:
        return int(re.findall(r"(?m)^(?:summary|totals): (\d+)", (self.directory / profile).read_text())[0])

    def report(self, name: str, profile: str, instructions: int) -> None:
        print(f"{self.row + '/' + name:20} {instructions:9,}", flush=True)
        if options.k:
            shutil.copy(self.directory / profile, options.k / f"{self.row}.{name}")


def send_command(producers: int, n: int) -> list[str]:
    return f"drmq-bench send t --producers {producers} --in-flight 1 --size {len(VALUE)} -n {n}".split()


def crowd(lab: Counter) -> None:
    """200 connections, each with one message in flight."""
    lab.start_node()
    lab.count(lambda n: lab.run(*send_command(200, n)), 20000)
    # The difference of two runs excludes the client's start.
    few, many = 1000, 1000 + int(5000 * options.s)
    for n in few, many:
        lab.run(*CALLGRIND, f"--callgrind-out-file=client{n}", *send_command(200, n))
    lab.report("client", f"client{many}", (lab.total(f"client{many}") - lab.total(f"client{few}")) // (many - few))


def single(lab: Counter) -> None:
    """One connection with one message in flight, so each has its own commit."""
    lab.start_node()
    lab.count(lambda n: lab.run(*send_command(1, n)), 3000)


def kafka(lab: Counter) -> None:
    """An idempotent Kafka producer that makes a request for each message."""
    lab.start_node()
    command = f"kcat -P -b {lab.env['DRMQ_BROKERS']} -t t -X batch.num.messages=1 -X enable.idempotence=true".split()
    lab.count(lambda n: lab.run(*command, lines=f"{VALUE}\n" * n), 5000)


def start_queue(lab: Counter) -> None:
    lab.start_node("--cleanup=acked", "--group=g")
    lab.http = lab.connect(lab.start_server("gateway", "drmq-gateway"))


def job(lab: Counter) -> None:
    """A send, a receive and an acknowledgement over HTTP, in turn. The timers of a busy machine add to the count."""
    def work(n: int) -> None:
        for _ in range(n):
            lab.call("POST", "/topics/t/produce", {"value": VALUE})
            message, = lab.call("POST", "/consumer-groups/g/topics/t/receive", {"wait_ms": 20000})["messages"]
            lab.call("POST", "/consumer-groups/g/topics/t/ack", {"lease": message["lease"]})

    start_queue(lab)
    lab.count(work, 1000)


def once(lab: Counter) -> None:
    """A send over HTTP with an idempotency key, as the job libraries make it."""
    def work(n: int) -> None:
        for _ in range(n):
            lab.call("POST", "/topics/t/produce", {"value": VALUE}, {"Idempotency-Key": lab.name()})

    start_queue(lab)
    lab.count(work, 1000)


ROWS = {row.__name__: row for row in (crowd, single, kafka, job, once)}

parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
parser.add_argument("-b", type=Path, default=TOP / "build/bin", metavar="FOLDER", help="the programs to measure")
parser.add_argument("-k", type=Path, metavar="FOLDER", help="keep the profiles there, for callgrind_annotate(1)")
parser.add_argument("-s", type=float, default=1, metavar="FACTOR", help="scale the number of requests")
parser.add_argument("rows", nargs="*", metavar="ROW", choices=ROWS, help=f"{', '.join(ROWS)}; the default is all")
options = parser.parse_args()

for row_name in options.rows or ROWS:
    with tempfile.TemporaryDirectory() as folder, Counter(row_name, Path(folder)) as counter:
        ROWS[row_name](counter)
