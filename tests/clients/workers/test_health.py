# SPDX-License-Identifier: Apache-2.0
"""The probes, and a socket that stands for systemd. tests/systemd/tasks.bats has the real one."""
import contextlib
import http.client
import os
import re
import signal
import socket
import time
from pathlib import Path

import pytest
from drmq._worker.health import Health

from test_workers import HERE, TASKS, WAIT, case, lines
from waiting import until

PROGRAMS = ["python", "node"]
LIVE, READY = re.findall(r"Probe: .*path: (/\w+)", (HERE / "deploying.md").read_text())


def start_node(w):
    with contextlib.chdir(HERE):  # it must outlive the case
        w.node.start()


def start_probed(w, log, **settings):
    def probe(path):
        (connection := http.client.HTTPConnection("127.0.0.1", probe.port, timeout=60)).request("GET", path)
        with connection.getresponse() as response:
            return response.status, response.read().decode().strip()

    w.start(MORE="--health=127.0.0.1:0", **settings)
    probe.port = int(until(lambda: re.search(r"probes on port (\d+)\n", log()))[1])
    return probe


@case(PROGRAMS)
def test_a_worker_without_a_gateway_is_alive_but_not_ready(w, log):
    w.node.kill()
    probe = start_probed(w, log)
    for running in 0, 1:
        until(lambda: probe(READY) == (503, f"No gateway responds; {running} running, 0 succeeded, 0 failed"))
        assert probe(LIVE)[0] == 200
        start_node(w)
        until(lambda: probe(READY)[0] == 200)
        if not running:  # a busy worker makes no receive
            w.run(WAIT)
            w.node.kill()
    w.process.terminate()
    until(lambda: probe(READY)[1].startswith("Stopping"))
    assert (probe(LIVE)[0], probe(READY)[0]) == (200, 503)
    Path("go").touch()
    assert w.status() == 0


@case(PROGRAMS)
def test_a_worker_whose_gateway_has_no_broker_is_not_ready(w, log):
    w.node._processes[0].kill()
    try:
        probe = start_probed(w, log)
        until(lambda: probe(READY)[1].startswith("The gateway returns status 503"))
        assert probe(LIVE)[0] == 200
    finally:
        w.node.kill()
        start_node(w)


@case(PROGRAMS)
def test_odd_requests_disturb_neither_probes_nor_a_stop(w, log):
    probe = start_probed(w, log)
    for text in [b"", b"\xff\0\r\n\r\n", b"GET " + b"x" * 20000] * 12:
        with socket.create_connection(("127.0.0.1", probe.port)) as other:
            other.sendall(text)
        assert probe("/other")[0] == 404
    with socket.create_connection(("127.0.0.1", probe.port)):
        until(lambda: probe(READY + "?verbose")[0] == 200)
        w.process.terminate()
        assert w.status() == 0 and "Traceback" not in log()


@case(PROGRAMS)
def test_a_wrong_address_is_an_error(w, log):
    for address, status in ("65536", 2), ("::1:80", 2), ("", 2), (w.node.url.removeprefix("http://"), 1):
        w.start(MORE=f"--health={address}")
        assert w.status() == status
    assert re.search("Cannot listen for probes: .*in use", log())


@case(TASKS)
def test_systemd_hears_of_each_state_also_while_a_handler_blocks(w):
    def hears(*wanted):
        until(lambda: set(wanted) <= set(systemd.recv(4096).decode().splitlines()))

    name = "@" * ("shared" in w.name) + os.path.abspath("notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind(name.replace("@", "\0"))
        systemd.settimeout(60)
        w.start(NOTIFY_SOCKET=name, WATCHDOG_USEC="300000")
        assert systemd.recv(4096).startswith(b"WATCHDOG=1\nSTATUS=Loading")
        w.send("env >variables")
        w.send("false")
        hears("READY=1", "STATUS=Ready; 0 running, 1 succeeded, 1 failed")
        assert not any(line.startswith(("NOTIFY_", "WATCHDOG_")) for line in lines("variables"))
        w.send(WAIT, "blocking")
        for _ in range(3):
            hears("WATCHDOG=1", "STATUS=Ready; 1 running, 1 succeeded, 1 failed")
        until(lambda: lines("pids"))
        w.process.send_signal(signal.SIGHUP)
        hears("STOPPING=1")
    Path("go").touch()
    assert w.status() == 0


@case(PROGRAMS)
def test_a_worker_continues_if_systemd_is_missing(w, log):
    w.start(NOTIFY_SOCKET=os.path.abspath("missing"))
    w.still_works()
    assert until(lambda: log().count("Cannot notify systemd")) == 1


@pytest.mark.parametrize("age, status", [(-3600, "200"), (3600, "503")])
def test_pythons_probe_thread_notices_a_blocked_main_loop(age, status):
    (health := Health(None))._beat = time.monotonic() - age
    assert health._check(b"/live")[0].startswith(status)
