# SPDX-License-Identifier: Apache-2.0
"""Three nodes and a client, each in a network namespace, with the same delay between any two of them."""
import contextlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[2]
VENV = ROOT / "build/venv/network"
PYTHON = VENV / "bin/python"
NODES = range(3)
CLIENT = 3
SYNC_MS = 1


def address(host: int) -> str:
    return f"10.77.0.{host + 1}"


def addresses(port: int, scheme: str = "") -> str:
    return ",".join(f"{scheme}{address(i)}:{port}" for i in NODES)


def wait_for(condition: Callable[[], Any], what: str, pause: float = 0.1) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        if time.monotonic() > deadline:
            raise RuntimeError(f"timed out waiting for {what}")
        time.sleep(pause)


def compile_helpers(directory: Path) -> None:
    cc = ["cc", "-O2", "-D_GNU_SOURCE", "-o"]
    subprocess.run([*cc, directory / "delay-switch", HERE / "delay-switch.c"], check=True)
    subprocess.run([*cc, directory / "slow-sync.so", "-shared", "-fPIC", ROOT / "tests/preload/slow-sync.c"],
                   check=True)
    (directory / "sync-ms").write_text(str(SYNC_MS))


class Lab(contextlib.ExitStack):
    """Everything that it starts or writes is gone when it is closed."""

    def __init__(self, helpers: Path, data: str, programs: Path, round_trip_ms: int) -> None:
        super().__init__()
        self.helpers, self.data, self.programs, self.round_trip_ms = helpers, data, programs, round_trip_ms
        self.names = [f"drmq-bench-{os.getpid()}-{i}" for i in range(CLIENT + 1)]
        self.brokers = addresses(9092)
        self.n_names = 0

    def connect(self) -> None:
        subprocess.run([ROOT / "make/venv.sh", VENV, "confluent-kafka==2.17.0"], check=True)
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory(dir=self.data)))
        self.env = {"PATH": f"{self.programs}:{os.environ['PATH']}", "DRMQ_CONFIG_PATH": str(self.directory),
                    "XDG_RUNTIME_DIR": str(self.directory), "DRMQ_BROKERS": self.brokers}
        for name in self.names:
            subprocess.run(["ip", "netns", "add", name], check=True)
            self.callback(subprocess.run, ["ip", "netns", "delete", name])
        switch = self.spawn(CLIENT, "chrt", "--fifo", 1, self.helpers / "delay-switch", self.round_trip_ms * 500,
                            *self.names, stdout=subprocess.PIPE)
        if not switch.stdout or not switch.stdout.readline():
            raise RuntimeError("the switch did not start:\n" + self.log())
        for host in range(CLIENT + 1):
            self.run("sh", "-ec", f"ip link set lo up; ip address add {address(host)}/24 dev delayed;"
                     "ip link set delayed up mtu 65000 txqueuelen 10000", host=host)
        self.spawn(0, PYTHON, HERE / "loads.py", "serve")
        self.round_trip = self.load("round_trip", address(0))

    def command(self, host: int, *words: Any) -> list[str]:
        return ["ip", "netns", "exec", self.names[host], *map(str, words)]

    def spawn(self, host: int, *words: Any, **options: Any) -> subprocess.Popen:
        with open(self.directory / "log", "a") as log:
            process = subprocess.Popen(self.command(host, *words), env=self.env, stdin=subprocess.DEVNULL,
                                       **{"stdout": log, "stderr": log, **options})
        self.callback(process.wait)
        self.callback(process.kill)
        return process

    def spawn_broker(self, host: int, *words: Any) -> subprocess.Popen:
        return self.spawn(host, "env", f"LD_PRELOAD={self.helpers}/slow-sync.so",
                          f"SLOW_SYNC={self.helpers}/sync-ms", *words)

    def log(self) -> str:
        return (self.directory / "log").read_text()[-2000:]

    def run(self, *words: Any, host: int = CLIENT) -> str:
        result = subprocess.run(self.command(host, *words), env=self.env, stdin=subprocess.DEVNULL,
                                capture_output=True, text=True, timeout=120)
        if result.returncode != 0:
            raise RuntimeError(f"{' '.join(map(str, words))} failed: {result.stderr}")
        return result.stdout

    def succeeds(self, *words: Any, host: int = CLIENT) -> bool:
        with contextlib.suppress(RuntimeError):
            self.run(*words, host=host)
            return True
        return False

    def load(self, *words: Any) -> float:
        """Runs a function of loads.py on the client."""
        return float(self.run(PYTHON, HERE / "loads.py", *words))

    def bench(self, *words: Any) -> dict[str, Any]:
        return json.loads(self.run("drmq-bench", *words, "--json"))

    def new_name(self) -> str:
        self.n_names += 1
        return f"bench-{self.n_names}"

    def new_topic(self) -> str:
        topic = self.new_name()
        self.run("drmqctl", "topics", "create", topic, "--partitions", 1)
        return topic

    def start_drmq(self) -> None:
        secret, key, self.certificate = (self.directory / name for name in ("secret", "key.pem", "certificate.pem"))
        secret.touch(0o600)
        secret.write_text(os.urandom(24).hex())
        self.run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc",
                 "-subj", "/CN=bench", "-keyout", key, "-out", self.certificate,
                 "-addext", "subjectAltName=" + ",".join(f"IP:{address(i)}" for i in NODES))
        self.nodes = [self.spawn_broker(
            i, "drmqd", "--node-id", i + 1, "--data-dir", self.directory / f"node-{i}",
            "--listen", f"{address(i)}:9092", "--listen", f"tls://{address(i)}:9093",
            "--peers", ",".join(f"{k + 1}:{address(k)}:9092" for k in NODES if k != i),
            "--set", f"cluster.secret_file={secret}", "--set", "auth.anonymous=admin",
            "--set", f"tls.certificate_file={self.certificate}", "--set", f"tls.key_file={key}") for i in NODES]
        wait_for(lambda: self.succeeds("drmqctl", "status", "--timeout", "1s"), "the cluster")
        time.sleep(2)  # the nodes measure their round trips with the second ping

    def start_single_node(self) -> str:
        """Starts a cluster of one node beside the client, and returns its address."""
        name = self.new_name()
        where = f"127.0.0.1:{10000 + self.n_names}"
        self.spawn_broker(CLIENT, "drmqd", "--node", name, "--data-dir", self.directory / name, "--listen", where,
                          "--set", "auth.anonymous=admin")
        wait_for(lambda: self.succeeds("drmqctl", "-b", where, "status", "--timeout", "1s"), "a node")
        return where

    def start_kafka(self) -> None:
        jars = ROOT / "build/kafka"
        subprocess.run([ROOT / "tests/lib/fetch-jars.sh", ROOT / "tests/reference/kafka.pom.xml", jars],
                       stdout=sys.stderr, check=True)
        # The full compiler would take the cores for the whole of a short run.
        java = ["java", "-Xmx1g", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData", "-cp", f"{jars}/*",
                "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn"]
        voters = ",".join(f"{i + 1}@{address(i)}:9093" for i in NODES)
        files = [self.directory / f"kafka-{i}.properties" for i in NODES]
        for i in NODES:
            files[i].write_text(
                f"process.roles=broker,controller\nnode.id={i + 1}\ncontroller.quorum.voters={voters}\n"
                f"listeners=PLAINTEXT://{address(i)}:9092,CONTROLLER://{address(i)}:9093\n"
                f"controller.listener.names=CONTROLLER\nlog.dirs={self.directory}/kafka-{i}\nmin.insync.replicas=2\n"
                "transaction.state.log.num.partitions=1\noffsets.topic.num.partitions=1\n")
        formats = [self.spawn(i, *java, "kafka.tools.StorageTool", "format", "--config", files[i],
                              "--cluster-id", "A" * 21 + "w") for i in NODES]
        if any(process.wait() for process in formats):
            raise RuntimeError("cannot format Kafka's directories:\n" + self.log())
        nodes = [self.spawn_broker(i, *java, "kafka.Kafka", files[i]) for i in NODES]

        def is_up() -> bool:
            if any(node.poll() is not None for node in nodes):
                raise RuntimeError("Kafka has exited:\n" + self.log())
            return self.load("kafka_brokers", self.brokers) == len(NODES)

        wait_for(is_up, "Kafka")

    def copy_rate(self, n_bytes: int, start: Callable[[], Any]) -> float:
        """The rate at which the first host receives n_bytes. It leaves out the steps before and after the copy."""
        watch = self.spawn(CLIENT, PYTHON, HERE / "loads.py", "receive_rate", n_bytes,
                           *(node.pid for node in self.nodes), stdout=subprocess.PIPE)
        assert watch.stdout
        watch.stdout.readline()
        start()
        return float(watch.communicate(timeout=120)[0])
