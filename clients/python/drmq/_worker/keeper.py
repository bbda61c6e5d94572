# SPDX-License-Identifier: Apache-2.0
"""A small process beside each worker, which looks after its leases when the worker cannot.

It extends them while a handler holds the GIL. When the worker dies, it kills the worker's children, returns the jobs
that were not running, and lets the leases of the others end soon.
"""

import contextlib
import mmap
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import Any

from .._base.errors import GatewayError
from .._base.gateway import Gateway
from .._base.log import log
from .._base.values import encode
from .family import kill_family, spawn

LEASES_MAX = 1000  # in one request
HEARTBEAT, EXTENDED_UNTIL = 0, 1  # the cells of a board, in milliseconds of the monotonic clock
# The cells of a slot: its process, three serial numbers of jobs, when the event loop of the process last ran, and the
# times of its job in nanoseconds.
PID, RUNNING, LOST, STOP, BEAT, BEGAN, ENDED = range(SLOT_CELLS := 7)

type Lease = tuple[str, str, bool]  # its path, its token, and whether the start of its job is confirmed


def now_ms() -> int:
    return int(time.monotonic() * 1000)


def tick_seconds(lease_ms: int) -> float:
    return min(0.5, lease_ms / 10_000)


def shared_file(cells: int) -> int:
    if hasattr(os, "memfd_create"):
        fd = os.memfd_create("drmq")
    else:
        fd, path = tempfile.mkstemp()
        os.unlink(path)
    os.ftruncate(fd, 8 * cells)
    return fd


class Board:
    """Numbers in shared memory, which outlive a crash and cost no system call. Each runner of jobs has a slot."""

    def __init__(self, fd: int) -> None:
        self.fd = fd
        self.cells = memoryview(mmap.mmap(fd, 0)).cast("q")
        self.slots = [self.cells[i:][:SLOT_CELLS] for i in range(2, len(self.cells), SLOT_CELLS)]

    @classmethod
    def create(cls, slots: int) -> Board:
        return cls(shared_file(2 + SLOT_CELLS * slots))


class Keeper:
    """The worker's end. If the process cannot run, the worker logs that and continues without it."""

    def __init__(self, gateway: Gateway, board: Board, lease_ms: int, stall_seconds: float) -> None:
        self._lock = threading.Lock()
        self._process: subprocess.Popen[bytes] | None = None
        program = f"import sys; del sys.path[0]; sys.path.append({str(Path(__file__).parents[2])!r})\n"
        program += "from drmq._worker.keeper import main; main()"
        try:
            if getattr(sys, "frozen", False) or not Path(sys.executable or "").name.lower().startswith("py"):
                raise OSError(f"{sys.executable!r} is not a Python interpreter")
            self._process = spawn(
                [sys.executable, "-S", "-c", program],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                pass_fds=[board.fd],
            )
        except OSError as error:
            self._give_up(error)
            return
        self.send((gateway.url, gateway.token, gateway.ca, board.fd, lease_ms, stall_seconds, os.getpid()))
        assert self._process.stdout
        self._process.stdout.read(1)

    def _give_up(self, error: OSError) -> None:
        log.warning("The lease keeper is not running, so a handler that holds the GIL can lose its lease: %s", error)

    def send(self, message: object) -> None:
        """A dict adds leases by serial number, a list removes them, and None ends the process."""
        with self._lock:
            if self._process and (pipe := self._process.stdin) and not pipe.closed:
                try:
                    pipe.write(pickle.dumps(message))
                    pipe.flush()
                except OSError as error:
                    self._give_up(error)
                    with contextlib.suppress(OSError):
                        pipe.close()

    def close(self) -> None:
        self.send(None)
        if self._process:
            with self._lock, contextlib.suppress(OSError), self._process:
                pass


def is_suspended(pid: int) -> bool:
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].startswith(b"T")
    return False


def post(gateway: Gateway, route: str, leases: list[Lease], **fields: int) -> bool:
    for path in {path for path, _, _ in leases}:
        tokens = [token for other, token, _ in leases if other == path]
        for i in range(0, len(tokens), LEASES_MAX):
            try:
                body = encode({"leases": tokens[i:][:LEASES_MAX], **fields})
                gateway.retry("POST", f"{path}/{route}", body, seconds=2)
            except GatewayError as error:
                if "stale" not in error.problem:
                    log.warning("drmq: Cannot %s the jobs of a blocked or dead worker: %s", route, error)
                    return False
    return True


def main() -> None:
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):  # a service manager signals all processes
        signal.signal(number, signal.SIG_IGN)
    url, token, ca, fd, lease_ms, stall_seconds, worker = pickle.load(sys.stdin.buffer)
    gateway = Gateway(url, token, ca)
    board = Board(fd)
    tick = tick_seconds(lease_ms)
    held: dict[int, Lease] = {}
    ended = threading.Event()

    def read() -> None:
        with contextlib.suppress(EOFError, pickle.UnpicklingError):
            while True:
                message: Any = pickle.load(sys.stdin.buffer)
                if message is None:
                    os._exit(0)
                if isinstance(message, dict):
                    held.update(message)
                else:
                    for serial in message:
                        held.pop(serial, None)
        ended.set()

    threading.Thread(target=read, daemon=True).start()
    with contextlib.suppress(OSError):
        os.write(1, b"\n")
    while not ended.wait(tick / 2) and os.getppid() == worker:  # a fork of the worker may keep the pipe open
        now = now_ms()
        stalled = (now - board.cells[HEARTBEAT]) / 1000
        if not held or stalled < 2 * tick or board.cells[EXTENDED_UNTIL] > now + lease_ms * 2 / 3:
            continue
        if stalled > stall_seconds:
            log.error("drmq: Worker %d has been blocked for %d s, so its leases will end", worker, stalled)
            ended.wait(lease_ms / 1000)
        elif not is_suspended(worker) and post(gateway, "extend", list(held.copy().values()), lease_ms=lease_ms):
            board.cells[EXTENDED_UNTIL] = now + lease_ms

    for slot in board.slots:
        if slot[PID]:
            kill_family(slot[PID])
    ended.wait(0.1)
    leases = held.copy()
    # The broker knows whether a confirmed job has started. If it has also finished, a release would run it again.
    running = {slot[RUNNING] for slot in board.slots} | {serial for serial, lease in leases.items() if lease[2]}
    post(gateway, "release", [lease for serial, lease in leases.items() if serial not in running])
    post(gateway, "extend", [lease for serial, lease in leases.items() if serial in running], lease_ms=1000)
    os._exit(0)
