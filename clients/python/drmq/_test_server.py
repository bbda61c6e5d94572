# SPDX-License-Identifier: Apache-2.0
"""Lends a running node, such as a container, to one test at a time. testing/server.ts does the same for Node."""

import errno
import socket
import time
import weakref
from typing import Any
from urllib.parse import quote

from ._base.errors import Error, GatewayError
from ._base.gateway import Gateway
from ._queue import fixture_gateway

# This topic marks a node whose data belongs to tests. Only an empty node gets it.
MARK = "drmq-test-server"
# Tests in all processes take turns by listening on this port, which is free again even after a crash.
LOCK_PORT = 23817
LOCK_SECONDS = 600
REQUEST_SECONDS = 30

_locks: weakref.WeakSet[socket.socket] = weakref.WeakSet()


def take_turn() -> socket.socket:
    if any(lock.fileno() >= 0 for lock in _locks):
        raise Error("DRMQ_TEST_SERVER is a single node, and this process is already using it")
    deadline = time.monotonic() + LOCK_SECONDS
    while True:
        try:
            _locks.add(lock := socket.create_server(("127.0.0.1", LOCK_PORT)))
            return lock
        except OSError as error:
            if error.errno != errno.EADDRINUSE or time.monotonic() > deadline:
                raise Error(f"Cannot take port {LOCK_PORT}, by which tests share DRMQ_TEST_SERVER: {error}") from error
        time.sleep(0.05)


def empty(url: str) -> None:
    gateway = Gateway(url, None)

    def names(path: str, field: str, key: str) -> set[str]:
        items: list[dict[str, Any]] = gateway.retry("GET", path, seconds=REQUEST_SECONDS)[field]
        return {item[key] for item in items}

    def delete(path: str, name: str) -> None:
        try:
            gateway.retry("DELETE", f"{path}/{quote(name, safe='')}", seconds=REQUEST_SECONDS)
        except GatewayError as error:
            if error.status != 404:
                raise

    topics = names("/topics", "topics", "name")
    if MARK not in topics:
        if topics:
            raise Error(f"Tests would delete the topics of DRMQ_TEST_SERVER, {url}. Start an empty node for them")
        gateway.once("POST", f"/topics/{MARK}", '{"num_partitions":1}')
    groups = names("/consumer-groups", "groups", "group")
    for name in names("/schedules", "schedules", "name"):
        delete("/schedules", name)
    # A group can be deleted only without members, and those go with its topics.
    # Steps go first, because deleting their queue would send them.
    for name in sorted(topics - {MARK}, key=lambda topic: not topic.startswith("drmq-steps.")):
        delete("/topics", name)
    for name in groups:
        delete("/consumer-groups", name)
    fixture_gateway.cache_clear()  # so that queues create their topics again
