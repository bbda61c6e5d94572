#!/usr/bin/env -S python3 -IS
# SPDX-License-Identifier: Apache-2.0
"""cpu.py 'PID...' 'OTHER_PID...' prints four CPU times in microseconds: that of the first processes without a JVM's
compilers, that of those compilers, that of a JVM's garbage collector, and that of the other processes."""

import os
import sys
import time


def process_nsec(pids: list[str]) -> int:
    """Includes threads that have ended. The clock is the one that clock_getcpuclockid(3) returns on Linux."""
    return sum(time.clock_gettime_ns(~int(pid) << 3 | 2) for pid in pids)


def main() -> None:
    pids, other_pids = map(str.split, sys.argv[1:])
    total, others = process_nsec(pids), process_nsec(other_pids)
    compilers = collector = 0
    for task in (entry.path for pid in pids for entry in os.scandir(f"/proc/{pid}/task")):
        try:
            with open(f"{task}/comm", "rb") as comm, open(f"{task}/schedstat", "rb") as schedstat:
                name, nsec = comm.read(), int(schedstat.read().split()[0])
        except (FileNotFoundError, ProcessLookupError):
            continue  # The thread has just ended. Those counted below last as long as their JVM; see kafka_spawn.
        if name.startswith((b"C1 Compiler", b"C2 Compiler")):
            compilers += nsec
        elif name.startswith((b"GC Thread", b"G1 ")):
            collector += nsec
    print(*(nsec // 1000 for nsec in (total - compilers, compilers, collector, others)))


if __name__ == "__main__":
    main()
