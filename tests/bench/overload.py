#!/usr/bin/env -S python3 -B
# SPDX-License-Identifier: Apache-2.0
"""Measures how much work completes under overload, against the rate at which it completes without.

node, gateway: TLS clients connect at once to a server that gets a part of a core, and retry after 1 to 5 seconds.
disk: HTTP sends arrive at ten times the capacity of a disk with slow syncs, while a worker drains another queue.
"""
import argparse
import asyncio
import base64
import contextlib
import json
import os
import random
import re
import resource
import signal
import ssl
import struct
import subprocess
import tempfile
import time
from pathlib import Path

from results import record_turn

TOP = Path(__file__).resolve().parents[2]
PASSWORD = b"the password"
CLIENT_TIMEOUT = 30
IN_FLIGHT_MAX = 2000
ERRORS = OSError, EOFError, asyncio.TimeoutError
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


class Server:
    def __init__(self, stack, pattern, *command, **environment):
        log = Path(command[0] + ".log")
        with log.open("w") as f:
            self.process = subprocess.Popen(command, stdout=f, stderr=f, env=os.environ | environment)
        stack.callback(self.process.wait)
        stack.callback(self.process.kill)
        for _ in range(600):
            if found := re.search(f"Listening on {pattern}127.0.0.1:(\\d+)", log.read_text()):
                self.port = int(found[1])
                return
            time.sleep(0.05)
        raise SystemExit(log.read_text())

    def cpu_seconds(self):
        fields = Path(f"/proc/{self.process.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    def throttle(self, share, seconds):
        """Runs in a thread, because the clients can keep the event loop busy for seconds."""
        began, used = time.monotonic(), self.cpu_seconds()
        while (passed := time.monotonic() - began) < seconds and self.process.poll() is None:
            self.process.send_signal(signal.SIGSTOP if self.cpu_seconds() - used > share * passed else signal.SIGCONT)
            time.sleep(0.01)
        self.process.send_signal(signal.SIGCONT)


def run(command, **options):
    subprocess.run(command.split(), check=True, capture_output=True, **options)


def start_node(stack, *options, **environment):
    return Server(stack, "tls://" * bool(options), "drmqd", "--data-dir", tempfile.mkdtemp(dir="."), "--listen",
                  os.environ["DRMQ_BROKERS"], "--listen", "127.0.0.1:0", *options, **environment)


async def http(streams, method, path, body=b"", headers=""):
    streams[1].write(f"{method} {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Length: {len(body)}\r\n{headers}\r\n"
                     .encode() + body)
    head = await streams[0].readuntil(b"\r\n\r\n")
    text = await streams[0].readexactly(int(re.search(rb"(?i)content-length: (\d+)", head)[1]))
    if head[9:10] != b"2":
        raise EOFError(text)
    return text


async def log_in_to_gateway(streams):
    login = base64.b64encode(b"app:" + PASSWORD).decode()
    await http(streams, "GET", "/session", headers=f"Authorization: Basic {login}\r\n")


async def log_in_to_node(streams):
    """Kafka's SaslHandshake and SaslAuthenticate."""
    secret = b"\0app\0" + PASSWORD
    for key, version, body in (17, 1, b"\0\5PLAIN"), (36, 0, struct.pack(">i", len(secret)) + secret):
        streams[1].write(struct.pack(">ihhih", len(body) + 10, key, version, 1, 0) + body)
        response = await streams[0].readexactly(int.from_bytes(await streams[0].readexactly(4), "big"))
        if any(response[4:6]):
            raise EOFError(response)


async def storm(server, log_in, arguments, at_once):
    """Returns the logins per second."""
    turn, times, began = asyncio.Semaphore(at_once), [], time.monotonic()

    async def attempt():
        streams = await asyncio.open_connection("127.0.0.1", server.port, ssl=TLS)
        try:
            await log_in(streams)
        finally:
            streams[1].transport.abort()

    async def client():
        while time.monotonic() < began + arguments.seconds:
            with contextlib.suppress(*ERRORS):
                async with turn:
                    await asyncio.wait_for(attempt(), CLIENT_TIMEOUT)
                return times.append(time.monotonic() - began)
            await asyncio.sleep(random.uniform(1, 5))

    clients = [asyncio.create_task(client()) for _ in range(arguments.clients)]
    await asyncio.to_thread(server.throttle, arguments.share, arguments.seconds)
    for task in clients:
        task.cancel()
    if server.process.returncode is not None:
        raise SystemExit(f"The server has ended with status {server.process.returncode}.")
    return len(times) / (times[-1] if len(times) == arguments.clients else arguments.seconds)


def measure_storm(arguments):
    run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -noenc -subj /CN=bench -addext "
        "subjectAltName=IP:127.0.0.1 -out node.pem -keyout node.key")
    TLS.load_verify_locations("node.pem")
    Path("password").write_bytes(PASSWORD)
    rates = []
    for at_once in 16, arguments.clients:
        with contextlib.ExitStack() as stack:
            server = start_node(stack, "--listen", "tls://127.0.0.1:0", "--set", "tls.certificate_file=node.pem",
                                "--set", "tls.key_file=node.key", "--set", "auth.anonymous=none")
            run("drmqctl users add app --password-file password")
            if arguments.part == "gateway":
                server = Server(stack, "https://", "drmq-gateway", "--listen", "127.0.0.1:0",
                                "--https-cert", "node.pem", "--https-key", "node.key")
            log_in = log_in_to_node if arguments.part == "node" else log_in_to_gateway
            rates.append(asyncio.run(storm(server, log_in, arguments, at_once)))
    record_turn(f"storm-{arguments.part}", "DRMQ", rates[1])
    record_turn(f"storm-{arguments.part}", "paced clients", rates[0])
    print(f"logins/s: {rates[0]:.1f} paced, {rates[1]:.1f} in a storm; ratio {rates[1] / rates[0]:.2f}")


async def flood(port, arguments):
    stored, drains, body = [], [], bytes(arguments.size)

    async def post(path, body, headers=""):
        streams = await asyncio.open_connection("127.0.0.1", port)
        try:
            return json.loads(await http(streams, "POST", path, body, headers))
        finally:
            streams[1].transport.abort()

    async def send():
        with contextlib.suppress(*ERRORS):
            await post("/topics/flood/produce", body, "Content-Type: application/octet-stream\r\n")
            stored.append(time.monotonic())

    async def keep_sending():
        while not is_overloaded:
            await send()

    async def drain(queue="/consumer-groups/g/topics/jobs/"):
        while True:
            began = time.monotonic()
            try:
                job = (await post(queue + "receive", b'{"wait_ms":1000}'))["messages"][0]
                await post(queue + "ack", json.dumps({"lease": job["lease"]}).encode())
                drains.append(time.monotonic() - began)
            except (*ERRORS, IndexError):
                drains.append(None)

    def rate(seconds):
        return sum(t > time.monotonic() - seconds for t in stored) / seconds

    is_overloaded = False
    tasks = {asyncio.create_task(keep_sending()) for _ in range(32)} | {asyncio.create_task(drain())}
    await asyncio.sleep(arguments.seconds / 2)
    peak, is_overloaded, began, n_sent = rate(arguments.seconds / 3), True, time.monotonic(), 0
    drains.clear()
    while (passed := time.monotonic() - began) < 1.5 * arguments.seconds:
        tasks = {task for task in tasks if not task.done()}
        while n_sent < 10 * peak * passed and len(tasks) < IN_FLIGHT_MAX:
            tasks.add(asyncio.create_task(send()))
            n_sent += 1
        await asyncio.sleep(0.01)
    done = rate(passed)
    record_turn("flood", "DRMQ", done)
    record_turn("flood", "the peak", peak)
    print(f"sends/s: {peak:.1f} at the peak, {done:.1f} of {n_sent / passed:.0f} offered; ratio {done / peak:.2f}")
    print(f"receive and ack: {len(drains)} jobs, {drains.count(None)} failed, the slowest took "
          f"{max(filter(None, drains), default=float('nan')):.1f} s")


def measure_disk(arguments):
    run(f"cc -shared -fPIC -O2 -D_GNU_SOURCE -o slow-sync.so {TOP}/tests/preload/slow-sync.c")
    with contextlib.ExitStack() as stack:
        start_node(stack, LD_PRELOAD=os.path.abspath("slow-sync.so"), SLOW_SYNC="slow")
        run("drmqctl topics create flood jobs")
        run("drmq-send jobs", input=b"job\n" * 10000)
        gateway = Server(stack, "http://", "drmq-gateway", "--listen", "127.0.0.1:0")
        Path("slow").write_text(str(arguments.sync_ms))
        asyncio.run(flood(gateway.port, arguments))


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("part", choices=["node", "gateway", "disk"])
    parser.add_argument("-b", "--bin", type=os.path.abspath, default=TOP / "build/bin", help="the programs to measure")
    for name, default, text in [("seconds", 25.0, "half of the run"), ("clients", 1000, "in a storm"),
                                ("share", 0.1, "of a core"), ("sync-ms", 100, "of the disk"),
                                ("size", 256 << 10, "of a send")]:
        parser.add_argument("--" + name, type=type(default), default=default, help=f"{text} (default {default})")
    arguments = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    os.umask(0o077)
    with tempfile.TemporaryDirectory() as work:
        os.chdir(work)
        os.environ.update(PATH=f"{arguments.bin}:{os.environ['PATH']}", DRMQ_BROKERS=f"unix:{work}/socket",
                          DRMQ_CONFIG_PATH=work, XDG_RUNTIME_DIR=work)
        (measure_disk if arguments.part == "disk" else measure_storm)(arguments)


main()
