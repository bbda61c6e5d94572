# SPDX-License-Identifier: Apache-2.0
"""Records which files of the tree a test opens.

The test sees the tree through an overlay of its own. An overlay is a separate file system, so fanotify reports the
opens of exactly this test, including those of other users and of containers. The test's writes end with the overlay.
"""

import contextlib
import ctypes
import json
import os
import select
import struct
import threading
from pathlib import Path

# Tests write through to these directories, whose contents do not decide a result.
SHARED = "build/ccache", "build/fuzz/found", "build/model"
# Stands for a file whose name in the tree cannot be found.
UNKNOWN = "?"

CLONE_NEWNS, MS_BIND, MS_REC, MS_PRIVATE = 0x20000, 0x1000, 0x4000, 0x40000
FAN_CLOEXEC, FAN_UNLIMITED_QUEUE, FAN_UNLIMITED_MARKS = 0x1, 0x10, 0x20
FAN_MARK_ADD, FAN_MARK_IGNORED_MASK, FAN_MARK_FILESYSTEM = 0x1, 0x20, 0x100
FAN_OPEN, FAN_ONDIR = 0x20, 0x40000000
# The descriptor in a struct fanotify_event_metadata.
EVENT = struct.Struct("16xi4x")

libc = ctypes.CDLL(None, use_errno=True)


def call(function: str, *arguments: object) -> int:
    result: int = getattr(libc, function)(*(os.fsencode(a) if isinstance(a, (str, Path)) else a for a in arguments))
    if result < 0:
        raise OSError(f"Cannot record which files the test reads: {function}: {os.strerror(ctypes.get_errno())}")
    return result


def enter_overlay(top: Path, scratch: Path) -> None:
    call("unshare", CLONE_NEWNS)
    call("mount", None, "/", None, MS_REC | MS_PRIVATE, None)
    scratch.mkdir()
    call("mount", "tmpfs", scratch, "tmpfs", 0, None)
    for name in "upper", "work":
        (scratch / name).mkdir()
    # The overlay's root has the owner and the mode of the upper directory.
    os.chown(scratch / "upper", top.stat().st_uid, top.stat().st_gid)
    os.chmod(scratch / "upper", top.stat().st_mode)
    for name in SHARED:
        os.makedirs(name, exist_ok=True)
    call("mount", "overlay", top, "overlay", 0, f"lowerdir=.,upperdir={scratch}/upper,workdir={scratch}/work")
    # Relative paths still lead to the real tree.
    for name in SHARED:
        call("mount", name, top / name, None, MS_BIND, None)
    os.chdir(top)


class Recorder(threading.Thread):
    """Moves the calling process into the overlay. Start the thread after the test has been forked."""

    def __init__(self, directory: Path) -> None:
        super().__init__(daemon=True)
        self.top, self.output, self.is_ending = Path.cwd(), directory / "reads", False
        enter_overlay(self.top, directory / "overlay")
        self.events = call("fanotify_init", FAN_CLOEXEC | FAN_UNLIMITED_QUEUE | FAN_UNLIMITED_MARKS,
                           os.O_RDONLY | os.O_NONBLOCK)
        self.mark(FAN_MARK_FILESYSTEM, -1, self.top)

    def mark(self, flags: int, fd: int, path: Path | None) -> None:
        call("fanotify_mark", self.events, FAN_MARK_ADD | flags, ctypes.c_uint64(FAN_OPEN | FAN_ONDIR), fd, path)

    def name_of(self, fd: int) -> str:
        path = Path(os.readlink(f"/proc/self/fd/{fd}").removesuffix(" (deleted)"))
        if path.is_relative_to(self.top):
            return str(path.relative_to(self.top))
        # A container has mounted the tree elsewhere.
        for start in range(1, len(path.parts) + 1):
            with contextlib.suppress(OSError):
                if os.path.samestat(os.fstat(fd), os.stat(name := Path(*path.parts[start:]))):
                    return str(name)
        return UNKNOWN

    def run(self) -> None:
        """Writes no list after an error, so an incomplete list is never used."""
        names = set()
        while True:
            was_ending = self.is_ending
            if select.select([self.events], [], [], 0 if was_ending else 0.05)[0]:
                for fd, in EVENT.iter_unpack(os.read(self.events, 100 * EVENT.size)):
                    names.add(self.name_of(fd))
                    self.mark(FAN_MARK_IGNORED_MASK, fd, None)
                    os.close(fd)
            elif was_ending:
                break
        self.output.write_text(json.dumps(sorted(names)))

    def finish(self) -> None:
        self.is_ending = True
        self.join()
