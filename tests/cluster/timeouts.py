# SPDX-License-Identifier: Apache-2.0
"""The cases of timeouts.bats: the example in the help of each verb, and the commands in OTHERS.

Each command gets its own port and Unix socket, and every address in it is replaced by one of them.
"""
from __future__ import annotations

import asyncio
import contextlib
import os
import re
import shlex
import subprocess
import sys
import tempfile
import time
from pathlib import Path

TIMEOUT = "1s"
LIMIT_SECONDS = 15  # the default timeout is 30 s
# These start a node or work on files, and have no address to be given.
LOCAL = re.compile(r"drmqctl (dev|log|node recover|cluster (init|restore|address)) "
                   r"|drmq-snapshot (inspect|verify|restore|restore-topic|drill) ")
BUCKET = "http://PORT/bucket/prefix"
NAMES = " ".join(f"name{i}" for i in range(20))
OTHERS = [
    "drmq-send t message",
    "drmq-send t --atomic message",
    "drmq-send t --id job --wait-result message",
    "drmq-recv t -e",
    "drmq-recv t --until now",
    "drmq-recv t -g g -e",
    "drmq-recv t -g g -e --ordered",
    "drmq-recv t -g g --peek",
    "drmq-mirror --from PORT --topics t --groups g -e",
    "drmq-mirror --from drmq://PORT --topics t --groups g --check",
    "drmqctl topics alter TWENTY --retention 1h",
    "drmqctl topics create TWENTY",
    "drmqctl topics delete TWENTY --yes",
    "drmqctl status -b tls://PORT",
    f"drmq-snapshot verify {BUCKET}/backup.tar",
    f"drmq-snapshot restore --from-bucket {BUCKET} --data-dir restored",
    f"drmq-snapshot drill {BUCKET}/backup.tar",
]
FILES = {"pw.txt": "a long enough password\n", "token": f"drmq_{'1' * 16}_{'2' * 64}.{'A' * 64}\n",
         "topics.conf": "[topic t]\n"}


def examples() -> list[str]:
    commands = []
    for tool in "drmqctl", "drmq-snapshot", "drmq-bench":
        pages = [page for page in subprocess.check_output([tool, "help", "all"], text=True).split("Usage: ")
                 if re.match(rf"{tool} [a-z]", page)]
        assert len(pages) >= 5
        for page in pages:
            command = page.split("\nExample:\n  ")[1].split("\n")[0]
            command = re.sub(r"\S*\.example\.\w+(:\d+)?", "PORT", re.sub(r" --timeout \S+", "", command))
            if command.startswith("drmqctl cluster "):
                command += " --dir ./node" if " join " in command else " -b unix:socket"
            commands.append(command + (" --yes" if "  --yes  " in page else ""))
    return [c for c in commands if not LOCAL.match(c)]


def beginning(request: bytes) -> bytes:
    """The start of a long response in the protocol of the request."""
    if request[:1] == b"\x16":
        return b"\x16\x03\x03\x3f\x00"
    if b" HTTP/" in request:
        return b"HTTP/1.1 200 OK\r\nName: "
    if request[:4] == b"DRMQ":
        return request[:5] + request[4:5] + b"\0\0" + (4096).to_bytes(4, "little")
    return (4096).to_bytes(4, "big")  # Kafka


async def check(command: str, trickles: bool) -> str | None:
    """Returns what is wrong."""
    handlers = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        handlers.append(asyncio.current_task())
        with contextlib.suppress(OSError, asyncio.CancelledError), contextlib.closing(writer):
            request = await reader.read(4096)
            writer.write(beginning(request) if trickles else b"")
            while True:
                await asyncio.sleep(0.2)
                writer.write(b"\1" if trickles else b"")
                await writer.drain()

    with tempfile.TemporaryDirectory(dir=".") as directory:
        for name, text in FILES.items():
            Path(directory, name).write_text(text)
        tcp = await asyncio.start_server(serve, "127.0.0.1", 0)
        unix = await asyncio.start_unix_server(serve, f"{os.path.basename(directory)}/socket")
        address = f"127.0.0.1:{tcp.sockets[0].getsockname()[1]}"
        environment = dict(PATH=os.environ["PATH"], HOME=directory, DRMQ_BROKERS=address,
                           TMPDIR=os.path.abspath(directory), AWS_ACCESS_KEY_ID="test", AWS_SECRET_ACCESS_KEY="test")
        started = time.monotonic()
        process = await asyncio.create_subprocess_exec(
            *shlex.split(command.replace("PORT", address).replace("TWENTY", NAMES)), "--timeout", TIMEOUT,
            cwd=directory, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        try:
            output, errors = await asyncio.wait_for(process.communicate(b"topics list\n"), LIMIT_SECONDS)
        except asyncio.TimeoutError:
            process.kill()
            await process.wait()
            return "it is still running"
        finally:
            print(f"{time.monotonic() - started:.1f} s: {command}")
            tcp.close()
            unix.close()
            for handler in handlers:
                assert handler
                handler.cancel()
    if not handlers:
        return f"it has not connected: {errors!r}"
    if command.startswith("drmqctl groups check "):  # it reports as a Nagios plugin does
        return None if process.returncode == 3 and b"UNKNOWN" in output else f"status {process.returncode}: {output!r}"
    return None if process.returncode in (1, 4, 5, 7) and errors else f"status {process.returncode}: {errors!r}"


async def main(trickles: bool) -> int:
    slots = asyncio.Semaphore(24)

    async def run(command: str) -> bool:
        async with slots:
            problem = await check(command, trickles)
            # On a loaded machine, the timeout can pass before the first connection.
            if problem and "not connected" in problem:
                problem = await check(command, trickles)
        if problem:
            print(f"FAILED: {command}: {problem}")
        return not problem

    return 0 if all(await asyncio.gather(*map(run, examples() + OTHERS))) else 1


if __name__ == "__main__":
    sys.exit(asyncio.run(main(sys.argv[1] == "trickle")))
