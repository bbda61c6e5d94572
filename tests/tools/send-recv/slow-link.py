#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""slow-link.py SOCKET TARGET RATE: forwards one Unix socket to another, with at most RATE bytes a second."""
import contextlib
import signal
import socket
import sys
import threading
import time


def copy(source: socket.socket, target: socket.socket) -> None:
    with contextlib.suppress(OSError):
        while data := source.recv(16384):
            time.sleep(len(data) / int(sys.argv[3]))
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)


signal.alarm(300)
listener = socket.create_server(sys.argv[1], family=socket.AF_UNIX)
while True:
    client, node = listener.accept()[0], socket.socket(socket.AF_UNIX)
    node.connect(sys.argv[2])
    for ends in (client, node), (node, client):
        threading.Thread(target=copy, args=ends).start()
