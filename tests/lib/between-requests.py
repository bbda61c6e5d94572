#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""between-requests.py SOCKET N HOOK COMMAND...: runs COMMAND with DRMQ_BROKERS set to a proxy of a single node.

The proxy runs the shell command HOOK before it passes on the Nth write of COMMAND, which is usually one request.
The exit status is that of COMMAND, or 99 if COMMAND has ended before that write."""

import contextlib
import itertools
import os
import select
import socket
import subprocess
import sys
import threading

path, n, hook, *command = sys.argv[1:]
listener = socket.socket(socket.AF_UNIX)
listener.bind(f"{path}.{os.getpid()}")
listener.listen()
writes = itertools.count(1)
has_run = threading.Event()


def relay(client: socket.socket) -> None:
    with client, socket.socket(socket.AF_UNIX) as node, contextlib.suppress(OSError):
        node.connect(path)
        while data := (source := select.select([client, node], [], [])[0][0]).recv(1 << 20):
            if source is client and next(writes) == int(n):
                subprocess.run(hook, shell=True, check=True, stdout=sys.stderr)
                has_run.set()
            (node if source is client else client).sendall(data)


def serve() -> None:
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()


threading.Thread(target=serve, daemon=True).start()
status = subprocess.call(command, env=os.environ | {"DRMQ_BROKERS": f"unix:{listener.getsockname()}"})
os.unlink(listener.getsockname())
sys.exit(status if has_run.is_set() else 99)
