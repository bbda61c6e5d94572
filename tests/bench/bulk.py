#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Bulk writes and reads with default settings, in turns with a bare server (bench-bare.c)."""

import argparse
import contextlib
import json
import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from statistics import median

from machine import use_pages
from results import record_turn

BUILD = Path(__file__).resolve().parents[2] / "build"
BARE = BUILD / "bench/bench-bare"
WINDOW_BYTES = 16 << 20
# Each part's number of nodes, and its rows with the figures of the bare server that they are compared with.
PARTS = {
    "one": (1, {"write": "write", "cpu": "cpu", "fresh": "fresh", "read": "read", "after-read": "write",
                "followed": "write"}),
    "sizes": (1, {"100": "write", "65536": "write"}),
    "three": (3, {"three": "three"}),
}
Figures = dict[str, float]


def start(stack: contextlib.ExitStack, *command: object, stdout: int = subprocess.PIPE,
          stderr: int | None = None) -> subprocess.Popen[bytes]:
    process = stack.enter_context(subprocess.Popen(list(map(str, command)), stdout=stdout, stderr=stderr))
    stack.callback(process.kill)
    return process


def finish(process: subprocess.Popen[bytes]) -> bytes:
    output = process.communicate(timeout=300)[0]
    if process.returncode:
        raise SystemExit(f"bulk.py: This command has failed: {process.args!r}")
    return output


@contextlib.contextmanager
def turn(options: argparse.Namespace) -> Iterator[tuple[contextlib.ExitStack, str]]:
    with tempfile.TemporaryDirectory(dir=options.folder) as folder, contextlib.ExitStack() as stack:
        use_pages(2 * options.mib)
        yield stack, folder
    os.sync()  # so that the next turn does not pay for the deletion


def free_addresses(n: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(n)]
        return [f"127.0.0.1:{server.getsockname()[1]}" for server in servers]


def cpu_seconds(pid: int) -> float:
    return sum(int(path.read_text().split()[0]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")) / 1e9


def measure_drmq(options: argparse.Namespace, part: str) -> Figures:
    addresses = free_addresses(PARTS[part][0])
    n_bytes = (options.mib << 20) // len(addresses)
    with turn(options) as (stack, folder):
        for i, address in enumerate(addresses, 1):
            peers = ",".join(f"{k}:{other}" for k, other in enumerate(addresses, 1) if k != i)
            node = start(stack, options.programs / "drmqd", "--data-dir", f"{folder}/{i}", "--node-id", i,
                         "--listen", address, "--listen", f"unix:{folder}/{i}.sock", *["--peers", peers] * bool(peers),
                         *(f"--set={setting}" for setting in options.set), stderr=subprocess.DEVNULL)

        def rate(verb: str, topic: str, size: int = 1024, n: int = n_bytes) -> float:
            sending = [] if verb == "recv" else ["--size", size, "--in-flight", WINDOW_BYTES // size, "--linger=5ms"]
            bench = start(stack, options.programs / "drmq-bench", "-b", ",".join(addresses), "--json", "--no-progress",
                          verb, topic, "-n", n // size, *sending)
            return float(json.loads(finish(bench))["bytes_per_second"]) / 1e6

        rate("send", "warm-up", n=n_bytes // 4)
        if part != "one":
            return {row: rate("send", row, int(row) if row.isdigit() else 1024) for row in PARTS[part][1]}
        before = cpu_seconds(node.pid)
        figures = {"write": rate("send", "bulk"), "cpu": (cpu_seconds(node.pid) - before) / n_bytes * 1e9,
                   "fresh": rate("recv", "bulk"), "read": rate("recv", "bulk"), "after-read": rate("send", "bulk")}

        # The time runs until the reader has the last message.
        rate("send", "followed", n=1024)
        reader = start(stack, options.programs / "drmq-recv", "-b", address, "followed", "--from", "beginning",
                       "-n", n_bytes // 1024 + 1, stdout=subprocess.DEVNULL)
        seconds = n_bytes / 1e6 / rate("send", "followed")
        sent = time.monotonic()
        finish(reader)
        return figures | {"followed": n_bytes / 1e6 / (seconds + time.monotonic() - sent)}


def measure_bare(options: argparse.Namespace, part: str) -> Figures:
    figures = {}
    for mode in ("fresh", "read", "write") if part == "one" else ("write",):
        with turn(options) as (stack, folder):
            rate, seconds = map(float, finish(start(stack, BARE, mode, folder, options.mib)).split())
        figures[mode] = rate / 1e6
    # Three nodes write each byte three times to the same disk.
    return figures | {"cpu": seconds / (options.mib << 20) * 1e9, "three": figures["write"] / 3}


def measure_other(options: argparse.Namespace, part: str) -> Figures:
    return measure_drmq(argparse.Namespace(**vars(options) | {"programs": options.other}), part)


def compare(options: argparse.Namespace, part: str) -> None:
    sides = [measure_drmq, measure_other if options.other else measure_bare]
    pairs = [{side: side(options, part) for side in sides[::(-1) ** i]} for i in range(options.rounds)]
    for row, reference in PARTS[part][1].items():
        own = [pair[measure_drmq][row] for pair in pairs]
        bare = [pair[sides[1]][row if options.other else reference] for pair in pairs]
        for side, values in ("DRMQ", own), ("bare server / 3" if part == "three" else "bare server", bare):
            for value in values:
                record_turn(f"bulk-{row}", side, value)
        ratios = [a / b for a, b in zip(own, bare)]
        print(f"{row:12} {median(own):8.2f} {'s/GB' if row == 'cpu' else 'MB/s'}   "
              f"{'other' if options.other else 'bare'} {median(bare):8.2f}   "
              f"ratio {median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("parts", nargs="*", default=list(PARTS), help="what to measure")
    parser.add_argument("-b", dest="programs", type=Path, default=BUILD / "bin", help="the programs to measure")
    parser.add_argument("-B", dest="other", type=Path, help="other programs, to use instead of the bare server")
    parser.add_argument("-d", dest="folder", type=Path, default=BUILD / "bench-data", help="a folder on the disk")
    parser.add_argument("-r", dest="rounds", type=int, default=9, help="the number of pairs of turns")
    parser.add_argument("-m", dest="mib", type=int, default=600, help="the MiB of a transfer")
    parser.add_argument("--set", action="append", default=[], metavar="KEY=VALUE", help="a setting of the nodes")
    options = parser.parse_args()
    if not set(options.parts) <= set(PARTS):
        parser.error(f"The parts are: {', '.join(PARTS)}")
    if not options.other and not BARE.exists():
        subprocess.run(["make", "-s", "-C", BUILD.parent, BARE.relative_to(BUILD.parent)], check=True)
    options.folder.mkdir(parents=True, exist_ok=True)
    for part in options.parts:
        compare(options, part)


if __name__ == "__main__":
    main()
