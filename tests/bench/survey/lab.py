# SPDX-License-Identifier: Apache-2.0
"""The cluster on which the survey runs, its measurements, and the register of its families. README.md has the terms."""
import contextlib
import http.client
import itertools
import json
import os
import re
import resource
import socket
import subprocess
import time
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

TOP = Path(__file__).resolve().parents[3]
PLAIN = "plain"
TIMEOUT_SECONDS = 300
SLOW_SYNC_MS = 10


class Cost(NamedTuple):
    cpu: float  # seconds, of the nodes, the gateway and all clients that the lab has started
    time: float
    requests: float  # that the nodes have received
    syncs: float


def wait_for(condition: Callable[[], Any], what: str, pause: float = 0.01) -> None:
    deadline = time.monotonic() + TIMEOUT_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            raise TimeoutError(f"Timed out waiting for {what}")
        time.sleep(pause)


def free_ports(n: int) -> list[int]:
    with contextlib.ExitStack() as stack:
        return [stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(n)]


def descendants_cpu(pid: int) -> float:
    """The CPU time of the living descendants of a process, and of those that they have waited for."""
    seconds = 0.0
    for task in Path(f"/proc/{pid}/task").glob("*/children"):
        with contextlib.suppress(OSError):  # a thread or a process has just ended
            for child in map(int, task.read_text().split()):
                fields = Path(f"/proc/{child}/stat").read_text().rpartition(")")[2].split()
                seconds += (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK") + descendants_cpu(child)
                seconds += time.clock_gettime(~child << 3 | 2)  # the clock of clock_getcpuclockid(3)
    return seconds


class Lab(contextlib.ExitStack):
    """The nodes and a gateway. A case that starts a process stops it too, for example with `with lab.running(...)`."""

    def __init__(self, programs: Path, directory: Path) -> None:
        super().__init__()
        self.directory = directory
        self.cost: Cost | None = None
        self.numbers = itertools.count()
        self.env = {name: value for name, value in os.environ.items() if not name.startswith("DRMQ_")} | {
            "PATH": f"{programs}:{os.environ['PATH']}", "DRMQ_CONFIG_PATH": str(directory),
            "XDG_RUNTIME_DIR": str(directory)}

    def start(self, n_nodes: int, has_slow_disk: bool) -> None:
        self.http_port, *self.ports = free_ports(n_nodes + 1)
        addresses = [f"127.0.0.1:{port}" for port in self.ports]
        self.env |= {"DRMQ_BROKERS": ",".join(addresses), "DRMQ_URL": f"http://127.0.0.1:{self.http_port}"}
        peers = "--peers=" + ",".join(f"{i}:{address}" for i, address in enumerate(addresses, 1))
        preload = self.slow_disk() if has_slow_disk else {}
        for i, port in enumerate(self.ports, 1):
            self.serve(port, "drmqd", f"--node-id={i}", f"--data-dir=data{i}", "--set=groups.join_grace=off",
                       *[peers] * (n_nodes > 1), env=preload)
        self.run("drmqctl", "topics", "create", "first")
        self.serve(self.http_port, "drmq-gateway", env={})
        self.http = self.connect(self.http_port)

    def slow_disk(self) -> dict[str, str]:
        library, control = self.directory / "slow-sync.so", self.directory / "sync-ms"
        self.run("cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", library, TOP / "tests/preload/slow-sync.c")
        control.write_text(str(SLOW_SYNC_MS))
        return {"LD_PRELOAD": str(library), "SLOW_SYNC": str(control)}

    def serve(self, port: int, *command: str, env: dict[str, str]) -> None:
        def listens() -> bool:
            if process.poll() is not None:
                raise RuntimeError(f"{command[0]} has exited: {log.read_text()}")
            with socket.socket() as s:
                return s.connect_ex(("127.0.0.1", port)) == 0

        log = self.directory / f"{port}.log"
        with log.open("w") as file:
            process = self.enter_context(self.running(*command, f"--listen=127.0.0.1:{port}", env=env, stderr=file))
        self.callback(process.kill)  # a node would first hand its shards over
        wait_for(listens, command[0])

    def connect(self, port: int) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
        self.callback(connection.close)
        return connection

    def name(self) -> str:
        """Returns a new name for a topic or a group. The cases of a family share the cluster."""
        return f"n{next(self.numbers)}"

    @contextlib.contextmanager
    def running(self, *command: str | Path, env: Mapping[str, str] = {}, **options: Any) -> Iterator[subprocess.Popen]:
        with subprocess.Popen(command, env=self.env | dict(env), cwd=self.directory, **options) as process:
            try:
                yield process
            finally:
                process.terminate()

    def run(self, *command: str | Path, lines: str = "") -> str:
        done = subprocess.run(command, env=self.env, cwd=self.directory, input=lines, text=True, capture_output=True,
                              errors="replace", timeout=TIMEOUT_SECONDS)
        if done.returncode != 0:
            raise RuntimeError(f"{' '.join(map(str, command))}: {done.stderr[-1000:]}")
        return done.stdout

    def call(self, method: str, path: str, body: Any = None, headers: dict[str, str] | None = None) -> Any:
        """Sends a request to the gateway."""
        self.http.request(method, path, None if body is None else json.dumps(body).encode(), headers or {})
        response = self.http.getresponse()
        text = response.read()
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: {text.decode()}")
        return json.loads(text or "null")

    def counts(self) -> list[float]:
        text = ""
        for port in self.ports:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)) as node:
                node.request("GET", "/metrics")
                text += node.getresponse().read().decode()
        return [sum(map(float, re.findall(rf"(?m)^drmq_{name}_total(?:{{.*}})? (\S+)$", text)))
                for name in ("requests", "(?:log|journal)_syncs")]

    def cpu(self) -> float:
        return sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) + descendants_cpu(os.getpid())

    @contextlib.contextmanager
    def measure(self) -> Iterator[None]:
        """Surrounds the part of a case that counts. If a case has several such parts, their costs are added."""
        self.http.close()  # the gateway ends a connection that has been idle for long
        counts, cpu, begun = self.counts(), self.cpu(), time.monotonic()
        yield
        seconds = time.monotonic() - begun
        cost = Cost(self.cpu() - cpu, seconds, *(b - a for a, b in zip(counts, self.counts())))
        self.cost = Cost(*map(sum, zip(cost, self.cost))) if self.cost else cost


Case = Callable[[Lab, Any, int], None]


@dataclass(frozen=True)
class Family:
    name: str
    size: int
    options: Mapping[str, Any]
    case: Case


FAMILIES: list[Family] = []


def family(name: str, size: int, options: Mapping[str, Any]) -> Callable[[Case], Case]:
    """Registers `case(lab, option, size)`, which is called with each value of `options`. One of them is `PLAIN`."""
    def register(case: Case) -> Case:
        assert PLAIN in options, f"The family {name} has no plain case"
        FAMILIES.append(Family(name, size, options, case))
        return case
    return register
