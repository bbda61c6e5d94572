# SPDX-License-Identifier: Apache-2.0
"""A real, temporary node with a gateway, for tests. Unit tests that need no server use Capture.

The programs come from the package drmq-server, or else from the PATH.
If DRMQ_TEST_SERVER has the URL of a running node, that node is emptied and used instead.
"""

import importlib.util
import os
import re
import shutil
import socket
import subprocess
import tempfile
import time
import weakref
from pathlib import Path
from urllib.parse import urlsplit

from . import _test_server
from ._base.errors import Error
from ._base.gateway import Gateway
from ._capture import Capture, CapturedJob
from ._queue import Queue

__all__ = ["Capture", "CapturedJob", "TemporaryNode"]

START_SECONDS = 30
# This shell cleans up when its input ends, so also if a signal ends the tests. Each line lists the running programs.
GUARD = 'trap "" HUP INT TERM; while read -r line; do pids=$line; done; kill -KILL $pids; command -p rm -rf "$0"'

type Processes = list[subprocess.Popen[bytes]]


def _kill(processes: Processes) -> None:
    while processes:
        with processes.pop() as process:
            process.kill()


def _remove(processes: Processes, guards: Processes, directory: Path, owner: int) -> None:
    if os.getpid() == owner:
        _kill(guards)
        _kill(processes)
        shutil.rmtree(directory)


def _locate(program: str) -> str:
    package = importlib.util.find_spec("drmq_server")
    if package and package.origin:
        return str(Path(package.origin).parent / "bin" / program)
    if path := shutil.which(program):
        return path
    raise Error(f"{program} is not on the PATH. Install drmq-server, add DRMQ to the PATH, or set DRMQ_TEST_SERVER")


class TemporaryNode:
    """A real node with a gateway and no data, for a test's `with` block. `options` are passed to drmqd.

    Attributes:
        url: The gateway's address.
        brokers: The node's address, for the tools.
    """

    def __init__(self, *options: str) -> None:
        self._options = options
        self._server = os.environ.get("DRMQ_TEST_SERVER")
        self._turn: socket.socket | None = None
        self._directory = Path(tempfile.mkdtemp(prefix="drmq-"))
        self._processes: list[subprocess.Popen[bytes]] = []
        self._guards: Processes = []
        self._finalizer = weakref.finalize(self, _remove, self._processes, self._guards, self._directory, os.getpid())
        self.brokers = f"unix:{self._directory}/socket"
        self.url = self._server or "http://127.0.0.1:0"
        try:
            if self._server:
                host = re.sub(r":\d+$", "", urlsplit(self.url).netloc)
                self.brokers = os.environ.get("DRMQ_TEST_BROKERS") or f"{host}:9092"
            self.start()
        except BaseException:
            self.close()
            raise

    def queue(self, name: str) -> Queue:
        """Returns a queue on this node."""
        queue = Queue(name, url=self.url, token="")
        queue._is_exempt = True
        return queue

    def kill(self) -> None:
        """Simulates a crash of the node and the gateway."""
        if self._server:
            raise Error("A test cannot kill DRMQ_TEST_SERVER")
        _kill(self._processes)
        self._tell_guard()

    def start(self) -> None:
        """Starts them again after `kill`, with the same data and addresses."""
        if self._server:
            if self._options:
                raise Error("A test cannot pass options to DRMQ_TEST_SERVER")
            self._turn = _test_server.take_turn()
            _test_server.empty(self.url)
            return
        address = self._spawn(
            "drmqd",
            "--config=/dev/null",
            f"--node={self._directory.name}",
            f"--data-dir={self._directory}/data",
            "--port=0",
            f"--listen={self.brokers}",
            "--set=log.segment_size=1M",
            *self._options,
        )
        self.url = "http://" + self._spawn("drmq-gateway", "-b", address, "--listen", self.url.removeprefix("http://"))
        Gateway(self.url, None).retry("GET", "/health", seconds=START_SECONDS)

    def close(self) -> None:
        """Stops them, and deletes the data."""
        if self._turn:
            self._turn.close()
        self._finalizer()

    def __enter__(self) -> TemporaryNode:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _tell_guard(self) -> None:
        if not self._guards:
            self._guards.append(
                subprocess.Popen(
                    ["/bin/sh", "-c", GUARD, self._directory],
                    bufsize=0,
                    stdin=subprocess.PIPE,
                    stdout=subprocess.DEVNULL,
                    stderr=subprocess.DEVNULL,
                    start_new_session=True,
                )
            )
        if pipe := self._guards[0].stdin:
            pipe.write(" ".join(str(process.pid) for process in self._processes).encode() + b"\n")

    def _spawn(self, program: str, *arguments: str) -> str:
        path, log = _locate(program), self._directory / f"{program}.log"
        environment = {"XDG_RUNTIME_DIR": str(self._directory)}
        with log.open("w") as output:
            process = subprocess.Popen([path, *arguments], stdout=output, stderr=output, env=environment)
        self._processes.append(process)
        self._tell_guard()
        deadline = time.monotonic() + START_SECONDS
        while not (match := re.search(r"Listening on (?:http://)?(127\.0\.0\.1:\d+)\D", log.read_text())):
            if process.poll() is not None or time.monotonic() > deadline:
                raise Error(f"{program} did not start: {log.read_text()}")
            time.sleep(0.005)
        return match[1]
