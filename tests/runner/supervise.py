# SPDX-License-Identifier: Apache-2.0
"""Runs one test file in a known state and under a time limit, and ends every process that it leaves behind."""

import contextlib
import ctypes
import fcntl
import os
import signal
import termios
import time
import traceback
from pathlib import Path
from typing import NoReturn

import network
from reads import Recorder

STOP_SIGNALS = {signal.SIGHUP, signal.SIGINT, signal.SIGTERM}
TIMED_OUT = 124
TEARDOWN_SECONDS = 20
PR_SET_PDEATHSIG = 1
PR_SET_CHILD_SUBREAPER = 36


def descendants() -> list[int]:
    children: dict[int, list[int]] = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError, IndexError):
            parent = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b")")[2].split()[1]
            children.setdefault(int(parent), []).append(int(pid))
    found = [os.getpid()]
    for known in found:
        found += children.pop(known, [])
    return found[1:]


def wait_for(test: int | None, seconds: float) -> int | None:
    """Reaps children until the test, or else the last child, has ended. Returns None on a timeout or a stop signal."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            pid, status = os.waitpid(-1, os.WNOHANG)
        except ChildProcessError:
            return 0
        if pid == test:
            return 128 + os.WTERMSIG(status) if os.WIFSIGNALED(status) else os.WEXITSTATUS(status)
        if pid == 0:
            event = signal.sigtimedwait(STOP_SIGNALS | {signal.SIGCHLD}, max(deadline - time.monotonic(), 0))
            if not event or event.si_signo != signal.SIGCHLD:
                return None


def execute(command: list[str], environment: dict[str, str]) -> NoReturn:
    # A shell cannot undo an ignored signal that it inherits, for example from nohup.
    for number in signal.valid_signals() - {signal.SIGKILL, signal.SIGSTOP}:
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, [])
    os.setpgid(0, 0)
    os.execve(command[0], command, environment)


def report_survivors(directory: Path) -> None:
    """Names each process that still runs, and prints the end of the file that receives its errors."""
    seen = {directory / "stderr"}
    for pid in descendants():
        with contextlib.suppress(OSError):
            os.write(2, b"Still running: %.200s\n" % Path(f"/proc/{pid}/cmdline").read_bytes().replace(b"\0", b" "))
            if (log := Path(f"/proc/{pid}/fd/2").readlink()) not in seen and log.is_absolute() and log.is_file():
                seen.add(log)
                with log.open("rb") as file:
                    file.seek(max(log.stat().st_size - 8192, 0))
                    os.write(2, b"".join(b"    %.400s\n" % line for line in file.read(8192).splitlines()[-25:]))


def supervise(command: list[str], environment: dict[str, str], directory: Path, limit: float, records: bool,
              is_apart: bool) -> int:
    # Daemons that lose their parent become children of this process, which can then end them and count their CPU time.
    libc = ctypes.CDLL(None)
    libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    # Entering a user namespace would clear this signal, so that comes first.
    if is_apart:
        network.enter()
    libc.prctl(PR_SET_PDEATHSIG, signal.SIGTERM, 0, 0, 0)
    signal.pthread_sigmask(signal.SIG_BLOCK, STOP_SIGNALS)
    # setsid() would also drop the terminal, but nice has no effect between sessions.
    os.setpgid(0, 0)
    with contextlib.suppress(OSError):
        fcntl.ioctl(os.open("/dev/tty", os.O_RDWR), termios.TIOCNOTTY)
    for fd, path in enumerate((Path(os.devnull), directory / "stdout", directory / "stderr")):
        os.dup2(os.open(path, os.O_RDWR | os.O_APPEND), fd)
        os.set_inheritable(fd, True)
    os.umask(0o022)

    recorder = Recorder(directory) if records else None
    test = os.fork()
    if test == 0:
        execute(command, environment)
    if recorder:
        recorder.start()
    status = wait_for(test, limit)
    if status is None:
        report_survivors(directory)
        with contextlib.suppress(OSError):
            os.killpg(test, signal.SIGTERM)
        wait_for(None, min(TEARDOWN_SECONDS, limit))

    deadline = time.monotonic() + TEARDOWN_SECONDS
    while wait_for(None, 0.05) is None and time.monotonic() < deadline:
        for pid in descendants():
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
    if recorder:
        recorder.finish()
    return TIMED_OUT if status is None else status


def start(command: list[str], environment: dict[str, str], directory: Path, limit: float, records: bool,
          is_apart: bool) -> int:
    """Returns the pid of a process that exits with the command's status. The caller must have blocked SIGCHLD.

    The output is appended to the existing files "stdout" and "stderr" in the directory. If `records` is set, the file
    "reads" there gets the list of files that the command has opened in the current directory and below. If
    `is_apart` is set, the command has a network of its own.
    """
    pid = os.fork()
    if pid == 0:
        try:
            os._exit(supervise(command, environment, directory, limit, records, is_apart))
        finally:
            traceback.print_exc()
            os._exit(127)
    return pid
