# SPDX-License-Identifier: Apache-2.0
"""The cluster of docs/production.md on loopback addresses, and its operator."""
import contextlib
import fcntl
import json
import os
import re
import shlex
import signal
import socket
import subprocess
import threading
import time
from pathlib import Path

from waiting import TIME_FACTOR

TOP = Path(__file__).resolve().parents[2]
BUILD = Path(os.environ.get("DRMQ_BUILD", TOP / "build")).resolve()
PATIENCE = 90 * TIME_FACTOR
SERVERS = "drmq-gateway", "drmqd"
# Producers and consumers have a load balancer each, so that they use different gateways.
BALANCERS = {"producer": "127.0.70.201", "consumer": "127.0.70.202"}


class Failure(Exception):
    pass


def until(condition, what, interval=0.3):
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        if time.monotonic() > deadline:
            raise Failure(f"timed out: waited {PATIENCE} s for {what}")
        time.sleep(interval)
    return result


class Machine:
    def __init__(self, cluster, host):
        self.cluster, self.host, self.id = cluster, host, None
        self.directory = cluster.directory / host.rpartition(".")[2]
        self.socket = f"unix:{self.directory}/node1.sock"
        self.stopped = {}  # the command line of each server that the operator has stopped
        self.in_use = threading.Lock()  # by a backup, or by the operator who stops the node

    def __str__(self):
        return f"node {self.id}"

    def set_up(self, *arguments):
        return self.cluster.run("drmqctl", "cluster", *arguments, "--dir", self.directory, "--timeout", f"{PATIENCE}s")

    def ctl(self, *arguments, **options):
        return self.cluster.run("drmqctl", "-b", self.socket, "--timeout", f"{PATIENCE}s", *arguments, **options)

    def status(self):
        return self.cluster.run("drmqctl", "-b", self.socket, "status", check=False)

    def pid(self, server):
        """A server holds a lock on its PID file for as long as it runs."""
        with contextlib.suppress(FileNotFoundError), open(self.directory / f"{server}.pid") as f:
            try:
                fcntl.lockf(f, fcntl.LOCK_SH | fcntl.LOCK_NB)
            except OSError:
                return int(f.read() or 0)

    def stop(self, server, how=signal.SIGTERM):
        if not (pid := self.pid(server)):
            raise Failure(f"{server} of {self} has exited by itself")
        self.stopped[server] = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1]
        os.kill(pid, how)
        until(lambda: not self.pid(server), f"{server} of {self} to exit", 0.02)

    def start(self, server, environment={}):
        """Starts it as "drmqctl cluster" does, which can then stop it again."""
        command = self.stopped.pop(server)

        def lock():
            fd = os.open(self.directory / f"{server}.pid", os.O_WRONLY | os.O_TRUNC)
            os.set_inheritable(fd, True)
            os.write(fd, b"%d\n" % os.getpid())
            fcntl.lockf(fd, fcntl.LOCK_EX)

        with open(self.directory / f"{server}.log", "a") as log:
            subprocess.Popen(command, env=self.cluster.environment | environment, stdin=subprocess.DEVNULL,
                             stdout=log, stderr=log, preexec_fn=lock, close_fds=False, start_new_session=True)

    def restart_with_slow_disk(self):
        """Returns a file. The node's syncs take as many milliseconds longer as it says."""
        library, control = self.directory / "slow-sync.so", self.directory / "sync-ms"
        self.cluster.run("cc", "-shared", "-fPIC", "-D_GNU_SOURCE", "-o", library, TOP / "tests/preload/slow-sync.c")
        self.ctl("node", "ok-to-stop", "--wait")
        self.stop("drmqd")
        self.start("drmqd", {"LD_PRELOAD": str(library), "SLOW_SYNC": str(control)})
        self.cluster.await_health(self)
        return control

    def has_gateway(self):
        with socket.socket() as s:
            return s.connect_ex((self.host, self.cluster.https_port)) == 0


class Cluster:
    def __init__(self, directory):
        self.directory, self.settings = directory, directory / "shop"
        self.machines, self.retired, self.balancer, self.n_hosts = [], [], None, 0
        self.first_pids = set()
        self.environment = {k: v for k, v in os.environ.items() if k == "DRMQ_CRASH_LOG" or not (
            k.startswith(("DRMQ_", "AWS_")) or k.lower().endswith("_proxy") or k == "PYTHONDONTWRITEBYTECODE")}
        self.environment |= {"PATH": f"{BUILD}/bin:{os.environ['PATH']}:/usr/sbin", "XDG_RUNTIME_DIR": str(directory),
                             "DRMQ_CONFIG_PATH": str(directory), "PYTHONPYCACHEPREFIX": f"{TOP}/build/bystanders/cache"}
        # All machines use the same ports. Holding them on another address keeps other runs away from them.
        self.reserved = [socket.socket() for _ in range(3)]
        for s in self.reserved:
            s.bind(("127.0.0.1", 0))
        self.port, self.tls_port, self.https_port = (s.getsockname()[1] for s in self.reserved)

    def run(self, *command, check=True, environment={}, input=""):
        command = [str(word) for word in command]
        try:
            done = subprocess.run(command, env=self.environment | environment, input=input, capture_output=True,
                                  text=True, timeout=PATIENCE + 10)
        except subprocess.TimeoutExpired:
            raise Failure(f"timed out: {shlex.join(command)}") from None
        if check and done.returncode:
            raise Failure(f"{shlex.join(command)} exits with {done.returncode}: {(done.stdout + done.stderr)[-1500:]}")
        return done

    def running(self):
        return [m for m in self.machines if "drmqd" not in m.stopped]

    def ctl(self, *arguments, **options):
        return self.running()[0].ctl(*arguments, **options)

    def json(self, *arguments):
        return [json.loads(line) for line in self.ctl(*arguments, "--json").stdout.splitlines()]

    def clean(self):
        """A node that has started after the topics were created may refuse to judge their age; see drmqctl(1)."""
        done = self.ctl("clean", "--wait", check=False)
        has_newer_node = any(machine.pid("drmqd") not in self.first_pids for machine in self.running())
        refusals = ["after the leader has started" in line for line in done.stderr.splitlines()]
        if done.returncode and not (has_newer_node and refusals and all(refusals)):
            raise Failure(f"drmqctl clean --wait exits with {done.returncode}: {done.stderr[-1500:]}")

    def leaders(self):
        return {r["shard"]: r["node"] for r in self.json("shards") if r["role"] == "leader"}

    def await_health(self, machine=None):
        machine = machine or self.machines[0]
        try:
            until(lambda: machine.status().returncode == 0, f"a healthy status of {machine}")
        except Failure as failure:
            raise Failure(f"{failure}:\n{machine.status().stdout}") from None

    def new_host(self):
        self.n_hosts += 1
        return f"127.0.70.{self.n_hosts}"

    def addresses(self, machine):
        return ["--advertise", f"{machine.host}:{self.port}", "--bind", machine.host, "--tls-port", self.tls_port,
                "--https-port", self.https_port, *(f"--add-name={name}" for name in BALANCERS.values())]

    def add_machine(self):
        machine, command = Machine(self, self.new_host()), ["init"]
        if self.machines:
            token = json.loads(self.machines[0].set_up("token", "--json").stdout)["token"]
            command = ["join", f"{self.machines[0].host}:{self.tls_port}", token]
        self.retired.append(machine)  # so that it is stopped after a failure
        machine.set_up(*command, *self.addresses(machine))
        machine.id = json.loads(machine.ctl("status", "--json", check=False).stdout)["node_id"]
        self.retired.remove(machine)
        self.machines = self.machines + [machine]
        return machine

    def create(self):
        for _ in range(3):
            self.first_pids.add(self.add_machine().pid("drmqd"))
        self.ctl("users", "add", "shop", "--no-password")
        self.ctl("acl", "allow", "shop", "read,write,manage", "--topic", "shop-*")
        self.ctl("acl", "allow", "shop", "read", "--group", "shop-*", "--group", "sqs", "--group", "workers")
        # docs/transactions.md asks for this for Kafka's producers. It does not match the ids of DRMQ's tools.
        self.ctl("acl", "allow", "shop", "write", "--transactional-id", "shop-*")
        self.write_settings()
        self.update_balancers()
        self.await_health()

    def write_settings(self):
        for kind in "drmq", "librdkafka", "java", "kafkajs", "jobs":
            self.machines[0].set_up("client", "shop", self.settings, "--format", kind)
        self.machines[0].set_up("client", "shop", self.settings, "--format", "aws", "--gateway", self.url("producer"))

    def variables(self, name):
        return dict(word.split("=", 1) for word in shlex.split((self.settings / name).read_text()))

    def url(self, role):
        return f"https://{BALANCERS[role]}:{self.https_port}"

    def gateways(self, role):
        """The machines, in the order in which this role tries them."""
        return self.machines if role == "producer" else self.machines[::-1]

    def update_balancers(self):
        """Uses the guide's settings, but tries the machines in a fixed order."""
        guide = (TOP / "docs/production.md").read_text()
        settings, options = re.search(r"bind :8443\n((?:.*\n)*?) +server a \S+(.*)", guide).groups()
        text = ""
        for role, host in BALANCERS.items():
            text += f"listen {role}\nbind {host}:{self.https_port}\n{settings}balance first\nlog stderr daemon\n"
            text += "".join(f"server {m.host} {m.host}:{self.https_port}{options}\n" for m in self.gateways(role))
        config = self.directory / "haproxy.cfg"
        config.with_suffix(".new").write_text(text)
        config.with_suffix(".new").replace(config)
        log = config.with_suffix(".log")
        log.touch()
        loads = log.read_text().count("Loading success")
        if self.balancer:
            self.balancer.send_signal(signal.SIGUSR2)
        else:
            with log.open("a") as f:
                self.balancer = subprocess.Popen(["haproxy", "-W", "-db", "-n", "400", "-f", config],
                                                 env=self.environment, stdin=subprocess.DEVNULL, stdout=f, stderr=f)
        until(lambda: log.read_text().count("Loading success") > loads, "HAProxy to load its settings", 0.05)

    def check_servers(self):
        for machine in self.machines:
            for server in SERVERS:
                if server not in machine.stopped and not machine.pid(server):
                    raise Failure(f"{server} of {machine} has exited by itself")

    def close(self):
        """Stops the servers in order, so that a sanitizer can report leaks."""
        if self.balancer:
            self.balancer.terminate()
            self.balancer.wait()
        machines = self.machines + self.retired
        try:
            for server in SERVERS:
                for pid in filter(None, (m.pid(server) for m in machines)):
                    os.kill(pid, signal.SIGTERM)
                until(lambda: not any(m.pid(server) for m in machines), f"every {server} to exit", 0.05)
        finally:
            for pid in filter(None, (m.pid(server) for m in machines for server in SERVERS)):
                os.kill(pid, signal.SIGKILL)
