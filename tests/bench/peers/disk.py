#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""disk.py DIRECTORY SECONDS prints the disk's sync latency and bandwidth as JSON."""

import json
import mmap
import os
import sys
import time

MIB = 1 << 20
SYNCS = 200


def open_temporary(directory: str, flags: int) -> int:
    path = os.path.join(directory, "disk.tmp")
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | flags, 0o600)
    os.unlink(path)
    return fd


def sync_latencies(directory: str, data: bytes) -> list[int]:
    """The sorted times to overwrite 4 KiB and call fdatasync(), in microseconds."""
    fd = open_temporary(directory, 0)
    for i in range(SYNCS):
        os.pwrite(fd, data, i * len(data))
    os.fsync(fd)
    latencies = []
    for i in range(SYNCS):
        start = time.monotonic_ns()
        os.pwrite(fd, data, i * len(data))
        os.fdatasync(fd)
        latencies.append((time.monotonic_ns() - start) // 1000)
    os.close(fd)
    return sorted(latencies)


def bandwidth(directory: str, data: mmap.mmap, seconds: float) -> int:
    """The bytes per second that direct, synced writes append to a new file."""
    fd = open_temporary(directory, os.O_DIRECT | os.O_DSYNC)
    start, written = time.monotonic(), 0
    while (elapsed := time.monotonic() - start) < seconds:
        written += os.write(fd, data)
    os.close(fd)
    return round(written / elapsed)


def main() -> None:
    directory, seconds = sys.argv[1], float(sys.argv[2])
    data = mmap.mmap(-1, MIB)  # aligned for O_DIRECT
    data.write(os.urandom(MIB))
    latencies = sync_latencies(directory, data[:4096])
    print(json.dumps({"p50_usec": latencies[SYNCS // 2], "p99_usec": latencies[SYNCS * 99 // 100],
                      "bytes_per_second": bandwidth(directory, data, seconds)}))


if __name__ == "__main__":
    main()
