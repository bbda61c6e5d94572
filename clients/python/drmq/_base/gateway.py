# SPDX-License-Identifier: Apache-2.0
"""Requests to drmq-gateway, over connections that are kept open."""

import base64
import contextlib
import http.client
import json
import math
import os
import random
import re
import socket
import ssl
import time
import weakref
from collections.abc import Mapping
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .errors import GatewayError
from .threads import pause, this_thread

# The gateway gives up on the brokers after 10 s, and closes a connection that is idle for 75 s.
RESPONSE_SECONDS = 15.0
IDLE_SECONDS = 30.0
POLL_SECONDS = 20.0
CONNECT_SECONDS = 3.0  # if there is another gateway to try
SILENCE_SECONDS = 5  # likewise: how long its machine may leave packets unacknowledged
RENEWAL_SECONDS = 60.0  # how long a token file may be late with its next token
# Matches a token, so that an error can mask one that was passed by mistake as the name of the token file.
TOKEN = re.compile(r"drmq_[0-9a-f]{16}_\w+|eyJ[\w-]+\.[\w.-]+")
# A gateway that is too old for this library is recognized by these errors, because responses carry no version.
LACKS = ("There is no route for ", 'Unknown field "')

type Idle = list[tuple[http.client.HTTPConnection, int, float]]  # with the process id and the time of last use


def backoff(failures: int) -> float:
    return min(2.0, 0.025 * 2.0 ** min(failures, 10)) * random.uniform(0.5, 1)


def close_all(idle: Idle) -> None:
    for connection, _, _ in idle:
        connection.close()


def detect_vanishing(sock: socket.socket) -> None:
    """The gateway's kernel acknowledges keep-alive packets even during a long poll. Some systems lack an option."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    options = {"TCP_KEEPIDLE": 2, "TCP_KEEPINTVL": 1, "TCP_KEEPCNT": 3, "TCP_USER_TIMEOUT": SILENCE_SECONDS * 1000}
    for name, value in options.items():
        with contextlib.suppress(AttributeError, OSError):
            sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)


class Login:
    """A token, or the path of a file that is read for each request."""

    def __init__(self, source: str | Path | None) -> None:
        self._file = source if isinstance(source, Path) else None
        self._token = source.strip() if isinstance(source, str) else ""
        if isinstance(source, str) and source and not re.fullmatch("[!-~]+", self._token):
            raise ValueError("The token contains blanks or characters that are not ASCII")

    def token(self) -> str:
        """While the file is missing or empty, the last token stays in use."""
        if self._file:
            try:
                if not self._file.is_file():
                    raise ValueError("it is missing, or not a regular file")
                token = self._file.read_text("utf-8-sig").partition("\n")[0].strip()
                if not re.fullmatch("[!-~]+", token):
                    raise ValueError("its first line is not a token")
                self._token = token
            except (OSError, ValueError) as error:
                if not self._token:
                    unreadable = GatewayError(TOKEN.sub("***", f"Cannot read the token from {self._file}: {error}"))
                    unreadable.retriable = False
                    raise unreadable from None
        return self._token

    def may_be_renewed(self, rejected: str) -> bool:
        """Whether the file has another token, or the rejected one has only just expired."""
        if not self._file or self.token() != rejected:
            return bool(self._file)
        try:
            claims = json.loads(base64.urlsafe_b64decode(rejected.split(".")[1] + "=="))
            return bool(abs(time.time() - claims["exp"]) < RENEWAL_SECONDS)
        except LookupError, TypeError, ValueError:
            return False


class Trust:
    """The CAs of a file that is checked for each new connection, or those of the system."""

    def __init__(self, ca: str | None) -> None:
        self._file = ca and os.path.abspath(ca)
        try:
            self._loaded = self._read(), ssl.create_default_context(cafile=self._file)
        except OSError as error:
            raise ValueError(f"Cannot load the CA file {ca}: {error}") from None

    def _read(self) -> bytes:
        return Path(self._file).read_bytes() if self._file else b""

    def context(self) -> ssl.SSLContext:
        """While the file is missing or invalid, the last CAs stay in use."""
        with contextlib.suppress(OSError):
            if (content := self._read()) != self._loaded[0]:
                self._loaded = content, ssl.create_default_context(cafile=self._file)
        return self._loaded[1]


class Endpoint:
    """One gateway. It is safe to use in several threads, and after a fork."""

    def __init__(self, url: str, ca: str | None, connect_seconds: float, headers: Mapping[str, str]) -> None:
        self.connect_seconds, is_valid = connect_seconds, False
        with contextlib.suppress(ValueError):  # the error is not passed on, because it can quote a password
            self._parts = parts = urlsplit(url)
            is_valid = (parts.port or 0) >= 0 and parts.scheme in ("http", "https") and "@" not in parts.netloc
        if not is_valid or not parts.hostname:
            raise ValueError("The URL must look like http://127.0.0.1:8080; pass a login as a token")
        # Error messages show this form of the URL. It omits the query, which may contain a token. A URL with "@" is not
        # shown at all, because a password with a slash would be parsed as part of the path.
        self.url = "the gateway" if "@" in url else re.split("[?#]", url)[0]
        self._headers = {"Content-Type": "application/json", **headers}
        self._tls = Trust(ca) if self._parts.scheme == "https" else None
        self._idle: Idle = []
        self._active: set[socket.socket] = set()
        weakref.finalize(self, close_all, self._idle)

    def _connect(self, timeout: float) -> http.client.HTTPConnection:
        with contextlib.suppress(IndexError):
            while True:
                connection, pid, used = self._idle.pop()
                if connection.sock and pid == os.getpid() and time.monotonic() < used + IDLE_SECONDS:
                    connection.sock.settimeout(timeout)
                    return connection
                connection.close()
        limit = min(timeout, self.connect_seconds)
        if self._tls:
            connection = http.client.HTTPSConnection(self._parts.netloc, timeout=limit, context=self._tls.context())
        else:
            connection = http.client.HTTPConnection(self._parts.netloc, timeout=limit)
        connection.connect()
        if self.connect_seconds < math.inf:
            detect_vanishing(connection.sock)
        connection.sock.settimeout(timeout)
        return connection

    def _exchange(self, method: str, path: str, body: str, extra: dict[str, str], timeout: float) -> tuple[int, bytes]:
        connection = self._connect(timeout)
        sock = connection.sock
        self._active.add(sock)
        try:
            headers = self._headers | extra
            # The gateway may reject a request, and close the connection, before it has read the body.
            with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
                connection.request(method, self._parts.path.rstrip("/") + path, body.encode() or None, headers)
            response = connection.getresponse()
            content = response.read()
        except BaseException:
            connection.close()
            raise
        finally:
            self._active.discard(sock)
        self._idle.append((connection, os.getpid(), time.monotonic()))
        return response.status, content

    def request(self, method: str, path: str, body: str, extra: dict[str, str], timeout: float) -> dict[str, Any]:
        try:
            status, content = self._exchange(method, path, body, extra, timeout)
        except ssl.SSLCertVerificationError as error:
            untrusted = GatewayError(f"Cannot trust {self.url}: {error.verify_message}. Check the URL and DRMQ_CA")
            untrusted.retriable = False
            raise untrusted from error
        except (OSError, http.client.HTTPException) as error:
            raise GatewayError(f"No response from {self.url}: {error}") from error
        try:
            reply = json.loads(content or "{}")
        except ValueError:
            reply = None
        if not isinstance(reply, dict):
            raise GatewayError(f"The response from {self.url} has status {status} and is not a JSON object", status)
        if status >= 300 and str(reply.get("detail")).startswith(LACKS):
            text = f"This library needs DRMQ 0.10.0 or later at {self.url}. Upgrade the gateway, or check the URL"
            # The status becomes 501, because a caller would take a 404 to mean that the job does not exist.
            raise GatewayError(f"{text}. {reply['detail']}", 501, reply)
        if status >= 300:
            raise GatewayError(reply.get("detail", f"Status {status} from {self.url}"), status, reply)
        return reply

    def end_polls(self) -> None:
        """Closes only the sending side, also below TLS, so that a response that is on its way still arrives."""
        for sock in self._active.copy():
            with contextlib.suppress(OSError):
                socket.socket.shutdown(sock, socket.SHUT_WR)


class Gateway:
    """The gateways of a list of URLs. Requests go to one of them until it fails, and then to the next."""

    def __init__(
        self, url: str, token: str | Path | None, ca: str | None = None, headers: Mapping[str, str] | None = None
    ) -> None:
        self.url, self.token, self.ca = url, token, ca
        urls = re.split(r"\s*,\s*(?=https?://)", url)
        limit = CONNECT_SECONDS if len(urls) > 1 else math.inf
        self._endpoints = [Endpoint(one, ca, limit, headers or {}) for one in urls]
        self._current, self._login = 0, Login(token)
        self._outage: str | None = None  # why `retry` has given up, until a request succeeds

    def once(
        self,
        method: str,
        path: str,
        body: str = "",
        *,
        key: str | None = None,
        timeout: float = RESPONSE_SECONDS,
        headers: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        current, token = self._current, self._login.token()
        extra = {"Authorization": f"Bearer {token}"} if token else {}
        extra.update(headers or {})
        if key:
            extra["Idempotency-Key"] = key
        try:
            return self._endpoints[current].request(method, path, body, extra, timeout)
        except GatewayError as error:
            if error.status == 401:
                error.retriable = self._login.may_be_renewed(token)
            if (not error.status or error.status >= 500) and self._current == current:
                self._current = (current + 1) % len(self._endpoints)
            raise

    def retry(
        self,
        method: str,
        path: str,
        body: str = "",
        *,
        seconds: float,
        key: str | None = None,
        wait: float = 0,
        headers: Mapping[str, str] | None = None,
    ) -> dict[str, Any]:
        """Repeats an idempotent request for `seconds`, and on every gateway. A long poll may take `wait` seconds."""
        deadline, failures = time.monotonic() + seconds, 0
        if call := this_thread.call:
            if wait:
                # A cancelled call still makes its first attempt, unless that is a long poll: pause() raises here.
                pause(0)
            if outage := self._outage:  # the time in the pool's queue counts, or that queue would grow without limit
                deadline -= call.queued_seconds
                if call.queued_seconds > seconds + 1:
                    raise GatewayError(f"The request was not sent in time, because earlier ones have failed: {outage}")
        while True:
            try:
                timeout = min(wait + RESPONSE_SECONDS, max(0, deadline - time.monotonic()) + 5)
                reply = self.once(method, path, body, key=key, timeout=timeout, headers=headers)
                self._outage = None
                return reply
            except GatewayError as error:
                left = deadline - time.monotonic()
                if not error.retriable or (left <= 0 and failures + 1 >= len(self._endpoints)):
                    self._outage = str(error) if error.retriable else None
                    error._was_repeated = failures > 0
                    raise
            pause(max(0, min(left, backoff(failures))))
            failures += 1

    def is_local(self) -> bool:
        hosts = (endpoint._parts.hostname or "" for endpoint in self._endpoints)
        return all(re.fullmatch(r"localhost|::1|127[.0-9]+", host) for host in hosts)

    def end_polls(self) -> None:
        for endpoint in self._endpoints:
            endpoint.end_polls()
