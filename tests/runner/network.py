# SPDX-License-Identifier: Apache-2.0
"""Gives a test a network namespace that has only loopback, so that it shares no port with another test."""

import ctypes
import fcntl
import functools
import os
import socket
import struct
from pathlib import Path

CLONE_NEWUSER, CLONE_NEWNET = 0x10000000, 0x40000000
SIOCSIFFLAGS, IFF_UP = 0x8914, 0x1


def enter() -> None:
    """A user other than root needs a user namespace too. The ids stay, and its privileges end at execve()."""
    user, group = os.geteuid(), os.getegid()
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | (CLONE_NEWUSER if user else 0)) < 0:
        raise OSError(ctypes.get_errno(), "Cannot create a network namespace")
    if user:
        for name, text in ("setgroups", "deny"), ("uid_map", f"{user} {user} 1"), ("gid_map", f"{group} {group} 1"):
            Path("/proc/self", name).write_text(text)
    with socket.socket() as control:
        fcntl.ioctl(control, SIOCSIFFLAGS, struct.pack("16sH22x", b"lo", IFF_UP))


@functools.cache
def is_available() -> bool:
    """Tries it in a child, because some systems create the namespace and then forbid its configuration."""
    if (pid := os.fork()) == 0:
        try:
            enter()
            os._exit(0)
        finally:
            os._exit(1)
    return os.waitpid(pid, 0)[1] == 0
