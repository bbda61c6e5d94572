#!/usr/bin/env -S python3 -BS
# SPDX-License-Identifier: Apache-2.0
"""Prepares the machine for a turn, and reads what processes have used.

machine.py use-pages MIB    uses that much memory, and frees it
machine.py settle FOLDER    waits until synced writes there no longer stall
machine.py evict FOLDER     drops its files from the page cache
machine.py usage PID...     prints CPU time in microseconds, bytes from the disk, bytes to it, and bytes of all reads
"""

import mmap
import os
import sys
import tempfile
import time


def use_pages(mib: int) -> None:
    """A virtual machine may return free pages to its host, and then pays for their next use. The kernel hands out the
    most recently freed pages first, so the turn that follows gets these."""
    with mmap.mmap(-1, mib << 20, flags=mmap.MAP_PRIVATE) as memory:
        if os.path.isdir("/sys/kernel/mm/transparent_hugepage"):
            memory.madvise(mmap.MADV_HUGEPAGE)
        memory[::mmap.PAGESIZE] = bytes(len(memory) // mmap.PAGESIZE)


def settle(folder: str) -> None:
    """Every two seconds, the kernel returns the pages that have been freed, and the virtual disk may stop meanwhile."""
    with tempfile.TemporaryFile(dir=folder) as file:
        began = stalled = time.monotonic()
        while (now := time.monotonic()) < stalled + 2.2:
            if now > began + 15:
                print("machine.py: The disk still stalls after 15 seconds.", file=sys.stderr)
                return
            os.pwrite(file.fileno(), b"x", 0)
            os.fdatasync(file.fileno())
            if time.monotonic() > now + 0.03:
                stalled = time.monotonic()
            time.sleep(0.005)


def evict(folder: str) -> None:
    """The files must have been synced."""
    for parent, _, names in os.walk(folder):
        for path in filter(os.path.isfile, (os.path.join(parent, name) for name in names)):
            try:
                with open(path, "rb") as file:
                    os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            except FileNotFoundError:
                pass  # the server has just removed it


def cpu_nanoseconds(pid: int) -> int:
    """Leaves out the JIT compilers of a JVM. Each thread is read only once, because they may be running."""
    others, has_compilers = 0, False
    for thread in os.scandir(f"/proc/{pid}/task"):
        try:
            with open(f"{thread.path}/comm", "rb") as name, open(f"{thread.path}/schedstat", "rb") as times:
                if name.read().startswith((b"C1 Compiler", b"C2 Compiler")):
                    has_compilers = True
                else:
                    others += int(times.read().split()[0])
        except (FileNotFoundError, ProcessLookupError):
            pass  # the thread has just ended
    # This is the clock that clock_getcpuclockid(3) returns. It also counts the threads that have ended.
    return others if has_compilers else time.clock_gettime_ns(~pid << 3 | 2)


def usage(pid: int) -> list[int]:
    with open(f"/proc/{pid}/io", "rb") as file:
        io = dict(line.split() for line in file)
    return [cpu_nanoseconds(pid) // 1000, *(int(io[k]) for k in (b"read_bytes:", b"write_bytes:", b"rchar:"))]


if __name__ == "__main__":
    match sys.argv[1:]:
        case "use-pages", amount:
            use_pages(int(amount))
        case "settle", where:
            settle(where)
        case "evict", where:
            evict(where)
        case "usage", *pids:
            print(*map(sum, zip(*(usage(int(pid)) for pid in pids))))
        case _:
            sys.exit(__doc__)
