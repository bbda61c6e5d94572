# SPDX-License-Identifier: Apache-2.0
"""Finds, kills and reaps the programs that a child has started, also in other process groups and sessions."""

import contextlib
import os
import signal
import subprocess
import time
import weakref
from pathlib import Path
from typing import Any

KILL_ROUNDS = 20  # a program can start another just before it is killed

children: weakref.WeakValueDictionary[int, subprocess.Popen[bytes]] = weakref.WeakValueDictionary()
starting: set[object] = set()  # one item for each child that may exist, but is not listed yet


def spawn(command: list[str], **options: Any) -> subprocess.Popen[bytes]:
    """Starts a child in a new session. `reap_orphans` leaves its status to the returned object."""
    starting.add(mark := object())
    try:
        process = subprocess.Popen(command, start_new_session=True, **options)
        children[process.pid] = process
        return process
    finally:
        starting.discard(mark)


def reap_orphans() -> None:
    """Reaps orphaned programs if this is process 1, which inherits every process whose parent has ended.

    A child that `spawn` did not start is an orphan, because this process starts all of its own children that way.
    """
    while True:
        try:
            ended = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOWAIT)
            if not ended or starting:
                time.sleep(0.01)
            elif not (child := children.get(ended.si_pid)) or child.returncode is not None:
                os.waitpid(ended.si_pid, os.WNOHANG)
            elif child.poll() is None:  # another thread is waiting for it
                time.sleep(0.01)
        except ChildProcessError:
            time.sleep(0.1)


def members(sessions: set[int]) -> set[int]:
    """Adds the sessions that descend from `sessions`, and returns the live processes of all. It needs /proc."""
    table: dict[int, tuple[int, int]] = {}  # the parent and the session of each process
    with contextlib.suppress(OSError):
        is_ours = os.readlink("/proc/self") == str(os.getpid())  # it may belong to another PID namespace
        for name in filter(str.isdigit, os.listdir("/proc") if is_ours else ()):
            with contextlib.suppress(OSError, ValueError):
                state, parent, _, session, *_ = Path(f"/proc/{name}/stat").read_bytes().rpartition(b") ")[2].split()
                if state != b"Z":
                    table[int(name)] = int(parent), int(session)
    while True:
        found = {pid for pid, (_, session) in table.items() if session in sessions}
        if not (further := {session for parent, session in table.values() if parent in found} - sessions):
            return found
        sessions |= further


def has_programs(leader: int) -> bool:
    return bool(members({leader}) - {leader})


def kill_family(leader: int) -> None:
    """`leader` has started a session, and may be the caller."""
    sessions = {leader}
    killed = {os.getpid()}
    for _ in range(KILL_ROUNDS):
        if not (found := members(sessions) - killed):
            break
        for pid in sorted(found, key=lambda pid: pid != leader):  # the leader must not see its programs fail
            with contextlib.suppress(OSError):
                os.kill(pid, signal.SIGKILL)
        killed |= found
    with contextlib.suppress(OSError):
        os.killpg(leader, signal.SIGKILL)
