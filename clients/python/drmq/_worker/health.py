# SPDX-License-Identifier: Apache-2.0
"""Reports the state of drmq-tasks to systemd and to HTTP probes. health.ts does the same for Node.

A worker is alive while its main loop runs, however long its jobs take and wherever its broker is.
"""

import contextlib
import math
import os
import socket
import threading
import time

from .._base.log import log

LOADING, CONNECTING, STOPPING = "Loading the app", "Connecting to the gateway", "Stopping"
STATUS_SECONDS = 2.0
STALL_SECONDS = 30.0
REQUEST_SECONDS = 5.0
CONNECTIONS_MAX = 32


class Health:
    def __init__(self, probe: tuple[str, int] | None) -> None:
        # Tasks must not inherit these. WATCHDOG_PID is ignored, because it may name a wrapper such as `uv run`.
        self._path, usec, _ = (os.environ.pop(name, "") for name in ("NOTIFY_SOCKET", "WATCHDOG_USEC", "WATCHDOG_PID"))
        self._interval = min(STATUS_SECONDS, int(usec) / 3e6 if usec.isdecimal() and int(usec) else math.inf)
        self._problem: str | None = LOADING
        self._status = LOADING
        self._beat = time.monotonic()
        self._next = 0.0
        self._has_warned = False
        self.is_watched = bool(probe or self._path)
        self._port = 0
        if probe:
            is_dual = not probe[0] and socket.has_dualstack_ipv6()
            family = socket.AF_INET6 if is_dual or ":" in probe[0] else socket.AF_INET
            listener = socket.create_server(probe, family=family, dualstack_ipv6=is_dual)
            self._port = listener.getsockname()[1]
            self._connections = threading.Semaphore(CONNECTIONS_MAX)
            threading.Thread(target=self._accept, args=[listener], daemon=True).start()

    def log_port(self) -> None:
        if self._port:
            log.info("Answering probes on port %d", self._port)

    def beat(self, problem: str | None, counts: str) -> None:
        """`problem` says why the worker is not ready. It names no address or queue, because probes need no login."""
        is_news = problem != self._problem
        self._beat = time.monotonic()
        self._problem = problem
        self._status = f"{problem or 'Ready'}; {counts}"
        if self._path and (is_news or self._beat >= self._next):
            self._next = self._beat + self._interval
            # The unit has started once the app is loaded, so that an absent broker does not hold up a boot.
            phase = "" if problem == LOADING else "STOPPING=1\n" if problem == STOPPING else "READY=1\n"
            self._notify(f"{phase}WATCHDOG=1\nSTATUS={self._status}")

    def _notify(self, text: str) -> None:
        try:
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as sock:
                sock.setblocking(False)
                sock.sendto(text.encode(), "\0" + self._path[1:] if self._path[0] == "@" else self._path)
        except OSError as error:
            if not self._has_warned:
                log.warning("Cannot notify systemd: %s", error)
            self._has_warned = True

    def _accept(self, listener: socket.socket) -> None:
        while self._connections.acquire():
            try:
                threading.Thread(target=self._respond, args=[listener.accept()[0]], daemon=True).start()
            except OSError, RuntimeError:  # no descriptor or no thread is left
                self._connections.release()
                time.sleep(0.1)

    def _respond(self, connection: socket.socket) -> None:
        with connection, contextlib.suppress(OSError, ValueError):
            request = b""
            deadline = time.monotonic() + REQUEST_SECONDS
            while b"\r\n\r\n" not in request and len(request) < 16384:
                connection.settimeout(deadline - time.monotonic())
                if not (part := connection.recv(4096)):
                    break
                request += part
            method, target, _ = request.split(b" ", 2)
            status, text = self._check(target.partition(b"?")[0])
            head = f"HTTP/1.0 {status}\r\nContent-Type: text/plain\r\nContent-Length: {len(text) + 1}\r\n\r\n"
            connection.sendall((head if method == b"HEAD" else f"{head}{text}\n").encode())
        self._connections.release()

    def _check(self, path: bytes) -> tuple[str, str]:
        if path not in (b"/live", b"/ready"):
            return "404 Not Found", "Use /live or /ready"
        if time.monotonic() > self._beat + STALL_SECONDS:
            return "503 Service Unavailable", "The worker is blocked"
        return "503 Service Unavailable" if path == b"/ready" and self._problem else "200 OK", self._status
