# SPDX-License-Identifier: Apache-2.0
"""The signals that stop a worker, as they concern the processes that its handlers start.

A service manager or a terminal can send the signal to all processes at once. A job that fails because it lost a program
in this way keeps its attempt. Any other failure during a stop is the handler's own.
"""

import importlib
import math
import os
import signal
import threading
import time
from concurrent.futures import BrokenExecutor
from typing import Any

from .reason import related

STOP_SIGNALS = [getattr(signal, name) for name in ("SIGTERM", "SIGINT", "SIGHUP") if hasattr(signal, name)]
STOP_STATUSES = [status for number in STOP_SIGNALS for status in (-number, 128 + number)]  # the latter from a shell
BLAME_SECONDS = 5.0  # for a program to end after the signal, and for its handler to fail

replaced: dict[int, tuple[Any, Any]] = {}  # our handler of each signal, and the one before it
forking = threading.local()


def reaped() -> int:
    """Returns a number that rises whenever this process has waited for a program."""
    resource = importlib.import_module("resource")  # senders also run on systems that lack it
    return int(resource.getrusage(resource.RUSAGE_CHILDREN).ru_minflt)


class Programs:
    """Those of a child of drmq-tasks. It gets a stop signal only if they get it too."""

    signalled = received = -math.inf  # the time of the last signal that found a program, and of any
    _reaped: int | None = None

    @classmethod
    def sample(cls) -> None:
        """Call it regularly if another thread can reap a program before the main thread handles the signal."""
        cls._reaped = reaped()

    @classmethod
    def on_signal(cls, *_: object) -> None:
        cls.received = time.monotonic()
        try:
            os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
            cls.signalled = time.monotonic()
        except ChildProcessError:
            if cls._reaped not in (None, reaped()):
                cls.signalled = time.monotonic()


def is_from_stop(error: BaseException) -> bool:
    """Whether the error seems to come from a program that a stop signal has ended."""
    since = time.monotonic() - BLAME_SECONDS
    return Programs.signalled > since or any(
        isinstance(one, BrokenExecutor)
        or vars(one).get("returncode") in STOP_STATUSES
        # A wait can reap its program just before the signal's handler looks for one.
        or (Programs.received > since and vars(one).get("returncode"))
        for _, one in related(error, "", set())
    )


def handle(number: int, handler: Any) -> None:
    """Installs a handler that forked processes do not inherit."""
    ours, usual = replaced.get(number, (None, None))
    previous = signal.getsignal(number) or signal.SIG_DFL
    replaced[number] = handler, usual if previous is ours else previous
    signal.signal(number, handler)


def join(thread: threading.Thread) -> None:
    """Waits for a thread in short steps.

    Python runs handlers only in the main thread, and does not wake it when the kernel gives a signal to another one.
    """
    while thread.is_alive():
        thread.join(0.1)


def block() -> None:
    forking.mask = signal.pthread_sigmask(signal.SIG_BLOCK, tuple(replaced))


def unblock() -> None:
    signal.pthread_sigmask(signal.SIG_SETMASK, forking.mask)


def restore_in_child() -> None:
    for number, (ours, usual) in replaced.items():
        if signal.getsignal(number) is ours:
            signal.signal(number, usual)
    replaced.clear()
    unblock()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=block, after_in_parent=unblock, after_in_child=restore_in_child)
