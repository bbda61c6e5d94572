#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""delay-proxy.py PORT MILLISECONDS: relays HTTP to that port on loopback, and delays each request.

It prints its own port, and then the method of each request.
"""
import contextlib
import fcntl
import os
import re
import socket
import sys
import threading
import time

CHUNK = 1 << 20
# Clients do not pipeline, so a request always begins a chunk.
REQUEST = re.compile(rb"(GET|PUT|HEAD|POST|DELETE) /\S* HTTP/1\.1\r\n")


def relay_requests(client: socket.socket, server: socket.socket, delay: float) -> None:
    with contextlib.suppress(OSError):
        while data := client.recv(CHUNK):
            if request := REQUEST.match(data):
                os.write(1, request[1] + b"\n")
                time.sleep(delay)
            server.sendall(data)
    with contextlib.suppress(OSError):
        server.shutdown(socket.SHUT_RDWR)


def serve(client: socket.socket, port: int, delay: float) -> None:
    out, into = os.pipe()
    with contextlib.suppress(OSError), client, socket.create_connection(("127.0.0.1", port)) as server:
        for end in client, server:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        fcntl.fcntl(into, fcntl.F_SETPIPE_SZ, CHUNK)
        threading.Thread(target=relay_requests, args=(client, server, delay), daemon=True).start()
        while n := os.splice(server.fileno(), into, CHUNK):
            while n:
                n -= os.splice(out, client.fileno(), n)
        client.shutdown(socket.SHUT_RDWR)
    os.close(out)
    os.close(into)


def main() -> None:
    port, delay = int(sys.argv[1]), int(sys.argv[2]) / 1000
    with socket.create_server(("127.0.0.1", 0)) as listener:
        print(listener.getsockname()[1], flush=True)
        while True:
            threading.Thread(target=serve, args=(listener.accept()[0], port, delay), daemon=True).start()


if __name__ == "__main__":
    main()
