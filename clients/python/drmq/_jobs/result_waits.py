# SPDX-License-Identifier: Apache-2.0
"""Lets coroutines wait for many jobs of a queue with few requests and threads.

A request returns when one of its jobs has ended, and is then repeated for the others. Further jobs get a request of
their own, or join one that is repeated.
"""

import asyncio
import contextlib
import math
import os
import threading
import time
import weakref
from collections import deque
from concurrent.futures import Future, InvalidStateError
from typing import Any, NamedTuple

from .._base.errors import GatewayError
from .._base.gateway import POLL_SECONDS, RESPONSE_SECONDS, Gateway
from .._base.values import encode

POLLS_MAX = 8  # for one queue
JOBS_MAX = 1000  # in a request
# If all pollers stay busy for this long, the smallest request is ended early, so that it can be repeated with the jobs
# that are in no request yet.
PATIENCE_SECONDS = 0.01
RECHECK_SECONDS = 60.0  # if a gateway lacks the route for several results, it is tried again after this time

type Report = dict[str, Any]


class Waiter(NamedTuple):
    position: str
    future: Future[Report | None]

    def end(self, report: Report | None) -> None:
        with contextlib.suppress(InvalidStateError):  # it has been cancelled
            self.future.set_result(report if report and "state" in report else None)


class Poller:
    """Makes one request at a time. It has its own connection, so that this request can be ended early."""

    def __init__(self) -> None:
        self.gateway: Gateway | None = None
        self.waiters: list[Waiter] = []
        self.was_interrupted = False  # whether `_find_poller` has ended its request, so that the next error is expected


class ResultWaits:
    def __init__(self, gateway: Gateway, path: str) -> None:
        self._address, self._path = (gateway.url, gateway.token, gateway.ca), path
        self._lock = threading.Lock()
        self._queued: deque[Waiter] = deque()
        self._idle = [Poller() for _ in range(POLLS_MAX)]
        self._busy: set[Poller] = set()
        self._is_starting = False  # a thread is about to find a poller for the queued jobs
        self._lacks_route_until = 0.0

    async def until(self, position: str, deadline: float) -> Report | None:
        """Waits for the job to end, and returns the gateway's report on it.

        It returns None at the deadline and after any error. The caller then sends a request for its job alone, so that
        any error that it raises concerns that job.
        """
        if time.monotonic() < self._lacks_route_until:
            return None
        waiter = Waiter(position, Future())
        with self._lock:
            self._queued.append(waiter)
            self._ensure_thread()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(None if deadline == math.inf else deadline - time.monotonic()):
                return await asyncio.wrap_future(waiter.future)
        return None

    def _ensure_thread(self) -> None:
        """Starts a thread for the queued jobs, unless one is starting already. The caller has the lock."""
        if self._queued and not self._is_starting:
            threading.Thread(target=self._serve, name="drmq-results", daemon=True).start()
            self._is_starting = True

    def _serve(self) -> None:
        if poller := self._find_poller():
            while self._take(poller):
                self._poll(poller)

    def _find_poller(self) -> Poller | None:
        """Waits for an idle poller and returns it. Returns None if busy pollers have taken the queued jobs."""
        has_waited = False
        while True:
            with self._lock:
                if not self._queued or self._idle:
                    self._is_starting = False
                    return self._idle.pop() if self._queued else None
                smallest = min(self._busy, key=lambda poller: len(poller.waiters), default=None)
                if has_waited and smallest and smallest.gateway and len(smallest.waiters) < JOBS_MAX:
                    smallest.was_interrupted = True
                    smallest.gateway.end_polls()
            time.sleep(PATIENCE_SECONDS)
            has_waited = True

    def _take(self, poller: Poller) -> bool:
        """Fills the poller's next request. If that has no job, the poller becomes idle."""
        with self._lock:
            waiters = [waiter for waiter in poller.waiters if not waiter.future.done()]
            while self._queued and len(waiters) < JOBS_MAX:
                if not (waiter := self._queued.popleft()).future.done():
                    waiters.append(waiter)
            poller.waiters = waiters
            if waiters:
                self._busy.add(poller)
            else:
                self._busy.discard(poller)
                self._idle.append(poller)
            self._ensure_thread()
            return bool(waiters)

    def _poll(self, poller: Poller) -> None:
        body = encode({"jobs": [waiter.position for waiter in poller.waiters], "wait_ms": int(POLL_SECONDS * 1000)})
        try:
            poller.gateway = poller.gateway or Gateway(*self._address)
            reply = poller.gateway.once("POST", self._path, body, timeout=POLL_SECONDS + RESPONSE_SECONDS)
            ended = {report["job"]: report for report in reply["results"]}
        except Exception as error:  # any error must end the waits, or they would hang
            if poller.was_interrupted:
                poller.was_interrupted = False
                return
            if isinstance(error, GatewayError) and error.status == 501:
                self._lacks_route_until = time.monotonic() + RECHECK_SECONDS
            ended = dict.fromkeys(waiter.position for waiter in poller.waiters)
        for waiter in poller.waiters:
            if waiter.position in ended:
                waiter.end(ended[waiter.position])
        if not ended:
            # The request timed out or found no ended job. Its jobs go to the end of the queue, so that the jobs that
            # are in no request yet get their turn.
            with self._lock:
                self._queued.extend(poller.waiters)
                poller.waiters = []


_by_gateway: weakref.WeakKeyDictionary[Gateway, dict[str, ResultWaits]] = weakref.WeakKeyDictionary()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_by_gateway.clear)


def waits_of(gateway: Gateway, queue_path: str) -> ResultWaits:
    waits = _by_gateway.setdefault(gateway, {})
    return waits.get(queue_path) or waits.setdefault(queue_path, ResultWaits(gateway, f"{queue_path}/results"))
