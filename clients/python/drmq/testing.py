# SPDX-License-Identifier: Apache-2.0
"""A real, temporary node with a gateway, for tests. drmqd and drmq-gateway must be on the PATH."""

import os
import re
import shutil
import subprocess
import tempfile
import time
import weakref
from pathlib import Path

from ._errors import Error
from ._gateway import Gateway
from ._queue import Queue

START_SECONDS = 30


def _kill(processes: list["subprocess.Popen[bytes]"]) -> None:
    while processes:
        with processes.pop() as process:
            process.kill()


def _remove(processes: list["subprocess.Popen[bytes]"], directory: Path, owner: int) -> None:
    if os.getpid() == owner:
        _kill(processes)
        shutil.rmtree(directory)


class TemporaryNode:
    """`url` is the gateway's address, and `brokers` the node's, for the tools. `options` are passed to drmqd."""

    def __init__(self, *options: str) -> None:
        self._options = options
        self._directory = Path(tempfile.mkdtemp(prefix="drmq-"))
        self._processes: list[subprocess.Popen[bytes]] = []
        self._finalizer = weakref.finalize(self, _remove, self._processes, self._directory, os.getpid())
        self.brokers = f"unix:{self._directory}/socket"
        self.url = "http://127.0.0.1:0"
        try:
            self.start()
        except BaseException:
            self.close()
            raise

    def queue(self, name: str) -> Queue:
        queue = Queue(name, url=self.url, token="")
        queue._is_exempt = True
        return queue

    def kill(self) -> None:
        """Simulates a crash of the node and the gateway."""
        _kill(self._processes)

    def start(self) -> None:
        """Starts them again after `kill`, with the same data and addresses."""
        address = self._spawn(
            "drmqd", "--config=/dev/null", f"--node={self._directory.name}", f"--data-dir={self._directory}/data",
            "--port=0", f"--listen={self.brokers}", "--set=log.segment_size=1M", *self._options,
        )
        self.url = "http://" + self._spawn("drmq-gateway", "-b", address, "--listen", self.url.removeprefix("http://"))
        Gateway(self.url, None).retry("GET", "/health", seconds=START_SECONDS)

    def close(self) -> None:
        """Stops them, and deletes the data."""
        self._finalizer()

    def __enter__(self) -> "TemporaryNode":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _spawn(self, program: str, *arguments: str) -> str:
        path, log = shutil.which(program), self._directory / f"{program}.log"
        if not path:
            raise Error(f"{program} is not on the PATH. Install DRMQ, or add its build/bin to the PATH")
        environment = {"XDG_RUNTIME_DIR": str(self._directory)}
        with log.open("w") as output:
            process = subprocess.Popen([path, *arguments], stdout=output, stderr=output, env=environment)
        self._processes.append(process)
        deadline = time.monotonic() + START_SECONDS
        while not (match := re.search(r"Listening on (?:http://)?(127\.0\.0\.1:\d+)\D", log.read_text())):
            if process.poll() is not None or time.monotonic() > deadline:
                raise Error(f"{program} did not start: {log.read_text()}")
            time.sleep(0.005)
        return match[1]
