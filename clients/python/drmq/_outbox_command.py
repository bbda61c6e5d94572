# SPDX-License-Identifier: Apache-2.0
"""`drmq-tasks --outbox VERB`, and the process in which a worker forwards the outbox."""

import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable

from ._app import App
from ._base.errors import Error
from ._base.log import log, log_to_stderr
from ._base.signals import join
from ._base.values import encode
from ._child import load
from ._outbox.forwarder import CLAIM_MS, LATE_MS, Forwarder, Summary
from ._outbox.table import VERSION, Connector, Database, lenient
from ._outbox.waits import reporting_waits
from ._worker.family import spawn
from ._worker.health import LOADING, STOPPING, Health

LISTED_ROWS = 100
EXIT_SECONDS = CLAIM_MS / 1000


def parse(words: list[str]) -> tuple[str, list[int]]:
    verb, *rows = words
    is_valid = {"create": not rows, "list": not rows, "forward": not rows, "retry": True, "drop": bool(rows)}
    if not is_valid.get(verb) or not all(row.isdecimal() for row in rows):
        raise ValueError("--outbox takes create, list, forward, retry [ROW...] or drop ROW...")
    return verb, [int(row) for row in rows]


def list_rows(database: Database) -> int:
    if flaw := database.inspect():
        print(flaw, file=sys.stderr)
    if not (text := Summary.read(database).describe()):
        return int(bool(flaw) and database.is_current)
    texts = (f"substr(CAST({name} AS text), 1, {n})" for name, n in (("queue", 300), ("error", 1000), ("data", 100)))
    for seq, version, age_ms, is_held, queue, error, data in database.query(
        f"SELECT seq, version, {database.now} - created_ms, due_ms IS NULL, {', '.join(map(database.bytes_of, texts))} "
        f"FROM drmq_outbox WHERE error IS NOT NULL OR created_ms <= {database.now} - {LATE_MS} "
        f"ORDER BY due_ms IS NULL DESC, seq LIMIT {LISTED_ROWS}"
    ):
        reason = error and lenient(error) if 1 <= version <= VERSION else f"The row has the newer format {version}"
        row = {"row": seq, "queue": lenient(queue), "state": "held" if is_held else "waiting", "age_ms": age_ms}
        line = encode(row | {"error": reason or None, "data": lenient(data)})
        print(re.sub("[\x7f-\x9f\u2028-\u202e\u2066-\u2069]", lambda match: f"\\u{ord(match[0]):04x}", line))
    print(text, file=sys.stderr)
    return 1


def change_rows(database: Database, verb: str, rows: list[int]) -> int:
    action = "UPDATE drmq_outbox SET due_ms = 0, sent_ms = NULL, error = NULL WHERE due_ms IS NULL"
    action = action if verb == "retry" else "DELETE FROM drmq_outbox WHERE TRUE"
    changed = database.query(f"{action} {f'AND seq {database.among(rows)}' if rows else ''} RETURNING seq")
    print(f"Rows changed: {len(changed)}")
    if missing := set(rows) - {seq for (seq,) in changed}:
        raise Error(f"The outbox has no {'held ' * (verb == 'retry')}row {min(missing)}")
    return 0


class ParentHealth:
    """Takes the place of Health if the forwarder is a worker's child.

    It reports each new problem to the worker through standard input, which is a socket.
    """

    is_watched = True
    _problem: str | None = LOADING

    def beat(self, problem: str | None, counts: str) -> None:
        if problem != self._problem:
            self._problem = problem
            with contextlib.suppress(OSError):
                os.write(0, f"{problem or ''}\n".encode())


class Pulse:
    """Reports a forwarder's state from a thread, so that an app which loads slowly does not look blocked."""

    def __init__(self, health: Health | ParentHealth | None) -> None:
        self.state: Callable[[], tuple[str | None, str]] = lambda: (LOADING, "not forwarding")
        if health and health.is_watched:
            threading.Thread(target=self._run, args=[health], daemon=True).start()

    def _run(self, health: Health | ParentHealth) -> None:
        while True:
            health.beat(*self.state())
            time.sleep(0.1)


def forward(app: App, connect: Connector, is_child: bool, pulse: Pulse) -> int:
    def watch_parent() -> None:
        with contextlib.suppress(ConnectionError):
            os.read(0, 1)
        stop.set()
        thread.join(EXIT_SECONDS)
        os._exit(0)

    def state() -> tuple[str | None, str]:
        if stop.is_set():
            return STOPPING, "not forwarding"
        # A worker's child reports only problems with the database. The worker checks the gateway itself, and the
        # forwarder's information about the gateway can be a minute old.
        return (forwarder.database_problem(), "") if is_child else forwarder.health()

    stop, forwarder = threading.Event(), Forwarder(connect, app.queue)
    thread = threading.Thread(target=forwarder.run, args=(stop,))
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: stop.set())
    thread.start()
    pulse.state = state
    log.info("Forwarding the outbox")
    if is_child:
        threading.Thread(target=watch_parent, daemon=True).start()
    join(thread)
    return int(not stop.is_set())


def run(target: str, verb: str, rows: list[int], is_child: bool = False, health: Health | None = None) -> int:
    """Returns the exit status."""
    sys.path.insert(0, os.getcwd())
    pulse = Pulse(ParentHealth() if is_child else health)
    app = load(target)
    log_to_stderr()
    if health:
        health.log_port()
    try:
        if not app._outbox:
            raise Error(f"{target} has no option outbox")
        if app._dsn:
            app._dsn.check()
        if verb == "forward":
            return forward(app, app._outbox, is_child, pulse)
        with contextlib.closing(Database(app._outbox)) as database:
            if verb == "create":
                with reporting_waits(app._outbox):
                    database.create()
                return 0
            return list_rows(database) if verb == "list" else change_rows(database, verb, rows)
    except Exception as error:  # each driver has its own classes
        log.error("Cannot %s the outbox: %s", "use" if verb in ("retry", "drop") else verb, error)
        return 1


def supervise_forwarder(target: str, stopping: threading.Event, report: Callable[[str], None]) -> None:
    """Keeps a forwarder running. It has its own process, so that no handler can block it or kill it.

    `report` gets the reason why the forwarder is not ready, or an empty string.
    """
    program = f"import sys; sys.path[:] = {sys.path!r}\n"
    program += f"from drmq._outbox_command import run; sys.exit(run({target!r}, 'forward', [], True))"
    while not stopping.is_set():
        (ours, theirs), unread = socket.socketpair(), b""
        with ours, theirs, spawn([sys.executable, "-c", program], stdin=theirs) as child:
            while child.poll() is None and not stopping.wait(0.2):
                with contextlib.suppress(BlockingIOError):
                    *lines, unread = (unread + ours.recv(4096, socket.MSG_DONTWAIT)).split(b"\n")
                    if lines:
                        report(lenient(lines[-1]))
            report("Its process has ended")
            ours.shutdown(socket.SHUT_WR)
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(EXIT_SECONDS)
            child.kill()
        if not stopping.wait(1):
            log.error("The forwarder of the outbox has ended with status %d, and is replaced", child.returncode)
