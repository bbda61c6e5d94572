# SPDX-License-Identifier: Apache-2.0
"""Three nodes and a gateway on loopback, and a proxy that can lose a response."""
import contextlib
import http.client
import http.server
import json
import os
import re
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import waiting

LIMIT = 120  # seconds, for anything that must happen
STALL = 4  # seconds; a library with a short timeout gives up on a request after 5
NODES = "1", "2", "3"
USERS = "alice", "bob"
READER = "eve"
Reply = tuple[int, Any]


class Cluster:
    def __init__(self, build: Path, directory: Path) -> None:
        self.bin, self.directory = build / "bin", directory
        # No other test uses this address, so the ports stay free during a restart.
        self.host = "127.%d.%d.%d" % (64 + (os.getpid() >> 16), os.getpid() >> 8 & 255, os.getpid() & 255)
        self.gateway = f"{self.host}:19080"
        self.addresses = {node: f"{self.host}:1908{node}" for node in NODES}
        self.environment = os.environ | {
            "DRMQ_BROKERS": ",".join(self.addresses.values()), "XDG_RUNTIME_DIR": str(directory)}
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self.tokens: dict[str, str] = {}
        self.has_stalled = False
        self.connection = http.client.HTTPConnection(self.gateway, timeout=LIMIT)

    @contextlib.contextmanager
    def running(self) -> Iterator["Cluster"]:
        try:
            self.start(*NODES, "gateway")
            self.admin("shards", "add")
            for user in *USERS, READER:
                self.admin("users", "add", user, "--no-password")
                for kind in "--topic", "--group":
                    self.admin("acl", "allow", user, "read" if user == READER else "read,write,manage", kind, "*")
                self.tokens[user] = self.admin("tokens", "create", user).strip()
                (self.directory / user).write_text(self.tokens[user])
            self.await_metadata()
            yield self
        finally:
            self.stop(*self.processes, kill=True)

    def command(self, name: str) -> list[Any]:
        if name == "gateway":
            return [self.bin / "drmq-gateway", "--listen", self.gateway, "--timeout", "60s"]
        peers = ",".join(f"{node}:{address}" for node, address in self.addresses.items() if node != name)
        # No test cuts the power, and a busy machine must not cause elections.
        settings = ["log.sync=never", "log.segment_size=4M", "log.reserve=16M", "cluster.election_timeout=2s"]
        settings += ["groups.join_grace=off"]  # an example would end before its first job was deleted
        return [self.bin / "drmqd", "--node", f"model-{os.getpid()}-{name}", "--node-id", name, "--peers", peers,
                "--data-dir", self.directory / name, "--listen", self.addresses[name],
                "--listen", f"unix:{self.directory}/{name}.socket", *(f"--set={setting}" for setting in settings)]

    def start(self, *names: str) -> None:
        for name in names:
            with (self.directory / f"{name}.log").open("a") as log:
                self.processes[name] = subprocess.Popen(
                    self.command(name), env=self.environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        waiting.until(self.is_ready, LIMIT, self.logs)

    def is_ready(self) -> bool:
        self.check_processes()
        with contextlib.suppress(OSError):
            if self.tool(None, "drmqctl", "status", "--timeout=2s").returncode == 0:
                self.connection.close()
                self.connection.request("GET", "/health")
                with self.connection.getresponse() as response:
                    return bool(response.read()) and response.status == 200
        return False

    def check_processes(self) -> None:
        for name, process in self.processes.items():
            assert process.poll() is None, f"Process {name} has exited with {process.returncode}:\n{self.logs()}"

    def stop(self, *names: str, kill: bool) -> None:
        self.connection.close()
        for name in names:
            self.processes[name].send_signal(9 if kill else 15)
        for name in names:
            self.processes.pop(name).wait(LIMIT)

    def logs(self) -> str:
        return "\n".join(f"{path.name}: {line}" for path in sorted(self.directory.glob("*.log"))
                         for line in path.read_text().splitlines()[-10:])

    def keep(self, prefix: Path, operations: list[str]) -> None:
        """Saves the operations, and the logs and data of all processes, in a new directory."""
        prefix.parent.mkdir(parents=True, exist_ok=True)
        directory = Path(tempfile.mkdtemp(prefix=f"{prefix.name}.", dir=prefix.parent))
        (directory / "operations").write_text("\n".join([*operations, ""]))
        with contextlib.suppress(shutil.Error):  # for sockets, and files that the nodes remove meanwhile
            shutil.copytree(self.directory, directory, dirs_exist_ok=True)
        print(f"# The operations and logs are in {directory}", flush=True)

    @contextlib.contextmanager
    def timing(self) -> Iterator[None]:
        begin = time.monotonic()
        try:
            yield
        finally:
            self.has_stalled |= time.monotonic() > begin + STALL

    def arguments(self, user: str | None, program: str, *rest: object) -> list[str]:
        login = f"--token-file={self.directory / user}" if user else f"--brokers=unix:{self.directory}/1.socket"
        return [str(self.bin / program), login, *map(str, rest)]

    def tool(self, user: str | None, program: str, *rest: object) -> "subprocess.CompletedProcess[str]":
        """Without a user, it runs as an administrator."""
        with self.timing():
            return subprocess.run(self.arguments(user, program, *rest), env=self.environment, text=True,
                                  stdin=subprocess.DEVNULL, capture_output=True, timeout=LIMIT)

    def admin(self, *arguments: object) -> str:
        done = self.tool(None, "drmqctl", *arguments)
        assert done.returncode == 0, f"drmqctl {arguments}: {done.stderr}"
        return done.stdout

    def await_metadata(self) -> None:
        """Nodes learn of a change at different times. Each catches up before it lists the topics."""
        for node in NODES:
            self.admin("topics", "list", f"--brokers=unix:{self.directory}/{node}.socket")

    def request(self, method: str, path: str, body: object, headers: dict[str, str],
                connection: http.client.HTTPConnection | None = None) -> Reply:
        connection = connection or self.connection
        with self.timing():
            try:
                connection.request(method, path, None if body is None else json.dumps(body).encode(), headers)
                response = connection.getresponse()
                return response.status, json.loads(response.read() or "null")
            except BaseException:
                connection.close()
                raise


class Proxy(http.server.ThreadingHTTPServer):
    """It also shortens long polls and drops late ones, so that a stopped worker takes no later job."""

    def __init__(self, cluster: Cluster) -> None:
        super().__init__((cluster.host, 0), Forwarder)
        self.cluster, self.address = cluster, f"{cluster.host}:{self.server_port}"
        self.on_loss: Callable[[], object] | None = None
        self.error: BaseException | None = None
        self.active: set[object] = set()
        self.receives = 0
        self.worked_queue: str | None = None

    @contextlib.contextmanager
    def running(self) -> Iterator["Proxy"]:
        threading.Thread(target=self.serve_forever, daemon=True).start()
        with self:
            try:
                yield self
            finally:
                self.shutdown()

    @contextlib.contextmanager
    def losing(self, meanwhile: Callable[[], object]) -> Iterator[None]:
        """Loses the response to the next change, and calls the function before the client notices that."""
        self.on_loss, self.error = meanwhile, None
        try:
            yield
        finally:
            self.on_loss = None
        if self.error:
            raise self.error

    def handle_error(self, *_: object) -> None:
        """A worker that stops closes its connections. Any other client reports the error itself."""


class Forwarder(http.server.BaseHTTPRequestHandler):
    protocol_version, disable_nagle_algorithm, wbufsize = "HTTP/1.1", True, -1
    server: Proxy

    def forward(self) -> None:
        proxy, body = self.server, self.rfile.read(int(self.headers["Content-Length"] or 0))
        is_receive = self.path.endswith("/receive")
        headers = {name: value for name, value in self.headers.items() if name.lower() != "content-length"}
        proxy.active.add(self)
        try:
            if is_receive and not self.path.endswith(f"/{proxy.worked_queue}/receive"):
                raise ConnectionAbortedError
            with contextlib.closing(http.client.HTTPConnection(proxy.cluster.gateway, timeout=LIMIT)) as upstream:
                with proxy.cluster.timing():
                    body = re.sub(rb'"wait_ms": ?\d{3,}', b'"wait_ms":50', body) if is_receive else body
                    upstream.request(self.command, self.path, body or None, headers)
                    response = upstream.getresponse()
                    content = response.read()
        finally:
            proxy.active.remove(self)
        proxy.receives += is_receive
        if self.command == "POST" and not is_receive and (meanwhile := proxy.on_loss):
            proxy.on_loss, self.close_connection = None, True
            try:
                with proxy.cluster.timing():
                    meanwhile()
            except BaseException as error:
                proxy.error = error
            return
        self.send_response_only(response.status)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_GET = do_POST = do_PUT = do_PATCH = do_DELETE = forward
