#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""lose-response.py ADDRESS TEXT HOOK COMMAND...: runs COMMAND with DRMQ_BROKERS set to a proxy of a single node.

The proxy drops the response to the first request that contains TEXT. It runs the shell command HOOK, and then closes
the connection. The exit status is that of COMMAND, or 1 if no response was dropped."""

import contextlib
import os
import select
import socket
import subprocess
import sys
import threading

address, text, hook, *command = sys.argv[1:]
host, port = address.rsplit(":", 1)
listener = socket.create_server(("127.0.0.1", 0))
dropped = threading.Event()


def relay(client: socket.socket) -> None:
    with client, socket.create_connection((host, int(port))) as node, contextlib.suppress(OSError):
        drops = False
        while data := (source := select.select([client, node], [], [])[0][0]).recv(1 << 20):
            if source is node and drops:
                subprocess.run(hook, shell=True, check=True)
                dropped.set()
                return
            drops |= source is client and text.encode() in data and not dropped.is_set()
            (node if source is client else client).sendall(data)


def serve() -> None:
    while True:
        threading.Thread(target=relay, args=(listener.accept()[0],), daemon=True).start()


threading.Thread(target=serve, daemon=True).start()
status = subprocess.call(command, env=os.environ | {"DRMQ_BROKERS": f"127.0.0.1:{listener.getsockname()[1]}"})
sys.exit(status if dropped.is_set() else "No response was dropped")
