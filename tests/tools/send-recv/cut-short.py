#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""cut-short.py SEED runs every mode of drmq-send and drmq-recv against every fault, on a node in the current directory.

All modes run at once. Each proceeds to a random byte of its input or output and meets the fault there. Afterwards it is
resumed as a user would. Status 0 must mean that all was done, and no message may be lost.
"""
import collections
import concurrent.futures
import json
import os
import random
import re
import signal
import socket
import struct
import subprocess
import sys
import threading
from subprocess import DEVNULL, PIPE

from waiting import MISSED_DEADLINE, let_time_pass, until

OUTAGES = ("restart", "crash", "hang")  # the node returns at once; after the tools have ended; likewise
FAULTS = ("signal", "closed pipe") + OUTAGES
PATIENCE = 60
VALUES = [b"%0100d" % i for i in range(2000)]  # more than a pipe holds


def each(template):
    return lambda values: b"".join(template.replace(b"@", v) for v in values)


def as_array(values):
    return json.dumps([{"value": v.decode()} for v in values], indent=1).encode()


# name: options, and the function that encodes the input. Without one, the input is on the command line.
SENDERS = {
    "lines": ("", each(b"@\n")),
    "keys": ("-K : --batch 1K", each(b"@:@\n")),
    "null": ("-0 -z zstd --linger 0", each(b"@\0")),
    "framed": ("--framed --acks leader --delay 1ms", each(struct.pack(">I", 100) + b"@")),
    "unconfirmed": ("--acks none", each(b"@\n")),
    "json": ("--json", each(b'{"value": "@"}\n')),
    "pretty": ("--json", each(b'{\n"value": "@"\n}\n\n')),
    "array": ("--json", as_array),
    "ids": ("--json", each(b'{"value": "@", "dedup_id": "@"}\n')),
    "request": ("--atomic", each(b"@\n")),
    "transaction": ("--atomic --json", lambda vs: b'{"value": "%s", "priority": 1}\n' % vs[0] +
                    each(b'{"value": "@"}\n')(vs[1:])),
    "results": ("--wait-result --timeout 1s", each(b"@\n")),
    "arguments": ("--rate 500", None),
    "files": ("--rate 500 --file", None),
}

COMMAND = "--exec=cat; echo"
RECEIVERS = {
    "end": ["-e"],
    "count": ["-n", "2000"],
    "idle": ["--idle", "200ms"],
    "forever": [],
    "directory": ["-e", "--dir", "data"],
    "single": ["--single", "-e"],
    "single-often": ["--single", "--idle", "200ms", "--commit-interval", "1ms"],
    "single-socket": ["--single", "-e"],
    "shared": ["-e"],
    "shared-count": ["-n", "2000"],
    "shared-forever": [],
    "shared-socket": ["--idle", "200ms"],
    "ordered": ["--ordered", "-e"],
    "ordered-forever": ["--ordered", "--commit-interval", "1ms"],
    "shared-exec": ["-e", "-P2", "--ack-after=read", COMMAND],
    "ordered-exec": ["--ordered", "-e", "--ack-after=read", COMMAND],
    "shared-to": ["-e", COMMAND],
    "ordered-to": ["--ordered", "-e", COMMAND],
}


def tool(*arguments, **options):
    return subprocess.run(arguments, stdout=PIPE, check=True, timeout=PATIENCE, **options).stdout


def wait_until(condition, what):
    until(condition, PATIENCE, lambda: what)


def contents(topic):
    return collections.Counter(tool("drmq-recv", topic, "-e", stderr=DEVNULL).split())


class Node:
    def start(self):
        with open("node.log", "a") as log:
            self.process = subprocess.Popen(
                ["drmqd", "--node", f"cut-short-{os.getpid()}", "--data-dir", "data", "--port", "0", "--listen",
                 os.environ["DRMQ_BROKERS"]], stdin=DEVNULL, stdout=log, stderr=log)
        wait_until(lambda: subprocess.call(["drmqctl", "leader"], stdout=DEVNULL, stderr=DEVNULL) == 0, "no node")

    def kill(self):
        self.process.kill()
        self.process.wait()


class Round:
    """One fault. An outage begins when all runs have reached their moments, and ends when all have exited."""

    def __init__(self, node, fault, n_runs):
        self.node, self.fault = node, fault
        self.begun = threading.Barrier(n_runs, self.begin, PATIENCE)
        self.ended = threading.Barrier(n_runs, self.end, PATIENCE)

    def begin(self):
        if self.fault == "hang":
            self.node.process.send_signal(signal.SIGSTOP)
        else:
            self.node.kill()
        if self.fault == "restart":
            self.node.start()

    def end(self):
        if self.fault == "hang":
            self.node.process.send_signal(signal.SIGCONT)
        elif self.fault == "crash":
            self.node.start()


class Run:
    def __init__(self, round_, name, seed):
        self.round, self.fault, self.name = round_, round_.fault, name
        self.id = f"{self.fault.split()[0]}-{name}"
        self.random = random.Random(f"{seed} {self.id}")
        self.signal = self.random.choice((signal.SIGINT, signal.SIGTERM))
        self.process, self.status, self.errors = None, None, ""

    def start(self, arguments, **options):
        if self.fault in ("crash", "hang") and "--dir" not in arguments:
            arguments = arguments + ["--timeout", "1s"]
        with open(self.id + ".err", "w") as errors:
            self.process = subprocess.Popen(arguments, stderr=errors, **options)
        wait_until(lambda: self.process.poll() is not None or self.handles_signals(), "no signal handler")

    def handles_signals(self):
        with open(f"/proc/{self.process.pid}/status") as f:
            return int(re.search(r"SigCgt:\s*(\w+)", f.read())[1], 16) >> (signal.SIGTERM - 1) & 1

    def meet_fault(self, output):
        let_time_pass(self.random.choice((0, 0.001, 0.01, 0.1)), "the fault comes at a random moment")
        if self.fault == "signal":
            self.process.send_signal(self.signal)
        elif self.fault == "closed pipe":
            output.close()
        else:
            self.round.begun.wait()

    def finish(self):
        self.status = self.process.wait(PATIENCE)
        with open(self.id + ".err") as f:
            self.errors = f.read()
        if self.fault in OUTAGES:
            self.round.ended.wait()

    def write(self, data):
        try:
            self.process.stdin.write(data)
        except BrokenPipeError:
            pass

    def send(self):
        options, encode = SENDERS[self.name]
        values = VALUES if encode else VALUES[:40]
        data = encode(values) if encode else b""
        command = ["drmq-send", self.id] + options.split() + ([] if encode else [v.decode() for v in values])
        extra = ["--offsets"] if self.fault == "closed pipe" and self.name != "unconfirmed" else []
        if self.name == "transaction" and self.fault in OUTAGES:
            extra += ["--transaction-timeout", "3s"]
        cut = self.random.randint(0, len(data))

        self.start(command + extra, stdin=PIPE, stdout=PIPE, bufsize=0)
        self.write(data[:cut])
        self.meet_fault(self.process.stdout)
        if self.fault != "signal":  # Ctrl-C ends the writer of the pipe too
            self.write(data[cut:])
        self.process.stdin.close()
        self.finish()

        if self.fault == "signal":
            assert self.status == -self.signal or (self.status == 0 and not encode), "not ended by the signal"
        if self.status == 0 and self.name == "unconfirmed" and self.fault in OUTAGES:
            return
        n_repeats = 0
        if self.status != 0 and "All of the input is stored" not in self.errors:
            n_repeats = self.resume([x for x in command if x != "--wait-result"], data)
        wait_until(lambda: set(contents(self.id)) >= set(values), "messages are lost")
        n_extra = sum(contents(self.id).values()) - len(values)
        assert n_extra <= (0 if self.name == "ids" else n_repeats), f"{n_extra} messages too many"

    def resume(self, command, data):
        """Does what the error message says, and returns the number of repeats that it has announced."""
        found = re.search(r"Resume at (\w+) (\d+), for example with (--skip=\d+)(?:\. Up to (\d+))?", self.errors)
        assert found, "no place to resume at"
        assert self.fault in OUTAGES or self.name == "unconfirmed" or not found[4], "the place is not exact"
        if found[1] == "line" and self.random.random() < 0.7:
            data = b"".join(data.splitlines(keepends=True)[int(found[2]) - 1:])
        else:
            command = command + [found[3]]
        tool(*command, "--timeout", "60s", input=data)
        return int(found[4] or 0)

    def receive(self):
        options = RECEIVERS[self.name]
        has_group = self.name.startswith(("single", "shared", "ordered"))
        has_end = "forever" not in self.name
        values = VALUES[:30] if COMMAND in options else VALUES
        command = ["drmq-recv", "jobs" if COMMAND in options else "source"] + (["-g", self.id] if has_group else [])
        command += [x for x in options if x in ("--single", "--ordered", COMMAND)]
        if self.fault in OUTAGES and self.name.startswith(("shared", "ordered")):
            command += ["--lease", "2s"] + (["--backoff", "1ms"] if "shared" in self.name else [])
        has_target = self.name.endswith("-to")
        command += ["--to", self.id] if has_target else []
        size = 0 if has_target else 101 * len(values)
        # Without a group, the tool does not wait for the reader, so more than a pipeful must be left.
        cut = self.random.choice((size, self.random.randint(0, size), self.random.randint(0, size // 50)))
        cut = cut if has_group else min(cut, size // 2)

        ours, theirs = [s.detach() for s in socket.socketpair()] if "socket" in self.name else os.pipe()
        self.start(command + [x for x in options if x not in command], stdin=DEVNULL, stdout=theirs)
        os.close(theirs)
        with open(ours, "rb", buffering=0) as output:
            text = b""
            while len(text) < cut and (more := output.read(cut - len(text))):
                text += more
            self.meet_fault(output)
            while not output.closed:
                if not has_end and self.fault in OUTAGES and set(text.split()) >= set(values):
                    self.process.terminate()
                    text += output.read()
                    break
                more = output.read(1 << 16)
                text += more
                if not more:
                    break
        self.finish()

        got = list(contents(self.id).elements()) if has_target and self.status == 0 else text.split(b"\n")[:-1]
        if self.status == 0 and has_end:
            assert len(got) == len(values) if "-n" in options else set(got) == set(values), "status 0 is wrong"
        elif not has_end and self.fault not in OUTAGES:
            assert self.status == 0, "a reader without an end must stop with 0"
        elif self.fault == "signal":
            assert self.status == -self.signal, "not ended by the signal"
            assert has_target or f"Interrupted after {len(got)} message" in self.errors, "the count is wrong"
        elif self.fault == "closed pipe":
            assert self.status == -signal.SIGPIPE and not self.errors, "not ended quietly by SIGPIPE"
        if has_group:
            self.receive_rest(command, got, values)

    def receive_rest(self, command, got, values):
        def has_all():
            got.extend(tool(*command, "-e", stderr=DEVNULL).split())
            if "--to" in command:
                got[:] = contents(self.id).elements()
            return set(got) == set(values)

        wait_until(has_all, "messages are lost")
        may_repeat = self.fault in OUTAGES or (self.fault == "closed pipe" and "socket" in self.name)
        assert len(got) == len(values) or (may_repeat and "--to" not in command), "messages are repeated"

    def check(self):
        """Returns the description of a failure, or None."""
        try:
            if self.name in SENDERS:
                self.send()
            else:
                self.receive()
        except Exception as e:
            self.round.begun.abort()
            self.round.ended.abort()
            return f"{self.id}: {e!r}; status {self.status}\n{self.errors}"


def run_round(node, fault, seed):
    names = list(SENDERS) + list(RECEIVERS)
    round_ = Round(node, fault, len(names))
    runs = [Run(round_, name, seed) for name in names]
    tool("drmqctl", "topics", "create", "--partitions", "3", *(r.id for r in runs if r.name in SENDERS))
    with concurrent.futures.ThreadPoolExecutor(len(runs)) as pool:
        futures = [pool.submit(r.check) for r in runs]
        concurrent.futures.wait(futures, 2 * PATIENCE)
        for r in runs:
            if r.process and r.process.poll() is None:
                print(f"{r.id} hangs", file=sys.stderr)
                r.process.kill()
    return [f.result() for f in futures if f.result()]


def main(seed):
    os.environ.update(DRMQ_BROKERS=f"unix:{os.getcwd()}/socket", XDG_RUNTIME_DIR=os.getcwd())
    for value in VALUES[:40]:
        with open(value, "wb") as f:
            f.write(value)
    node = Node()
    try:
        node.start()
        tool("drmqctl", "topics", "create", "--partitions", "3", "source", "jobs")
        tool("drmq-send", "source", "--batch", "4K", input=each(b"@\n")(VALUES))
        tool("drmq-send", "jobs", "--batch", "1K", input=each(b"@\n")(VALUES[:30]))
        wait_until(lambda: len(tool("drmq-recv", "source", "-e", "--dir", "data").split()) == len(VALUES), "--dir")
        for fault in FAULTS:
            failures = run_round(node, fault, seed)
            if failures:
                print(f"Seed {seed}:", *failures, sep="\n", file=sys.stderr)
                # A run that fails breaks the barriers of the others.
                are_timeouts = all(re.match(r".*?: (Timeout\w+|BrokenBarrierError)\(", f) for f in failures)
                sys.exit(MISSED_DEADLINE if are_timeouts else 1)
    finally:
        node.kill()


if __name__ == "__main__":
    main(sys.argv[1])
