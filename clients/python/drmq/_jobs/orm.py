# SPDX-License-Identifier: Apache-2.0
"""If the application uses Django, a job gets working database connections, as a request does."""

import sys
import threading
from collections.abc import Iterator
from typing import Any

HANDLERS = {"django.core.cache": "caches", "django.tasks": "task_backends"}


class ThisThread(threading.local):
    def __init__(self) -> None:
        # Maps a module and an alias to the handler's storage (`_connections`) and the back end that was in it.
        self.backends: dict[tuple[str, str], tuple[Any, Any]] = {}


this_thread = ThisThread()


def handlers() -> Iterator[tuple[str, Any]]:
    """Yields Django's handlers of caches and of task back ends, if they are in use.

    They keep their back ends in a context variable, which may end with the job. `keep_backends` and `lend_backends`
    carry the back ends over to the thread's next job, so that their connections are reused.
    """
    for module, name in HANDLERS.items():
        if (handler := getattr(sys.modules.get(module), name, None)) is not None and "settings" in vars(handler):
            yield module, handler


def lend_backends() -> None:
    for module, handler in handlers():
        for alias in handler:
            storage, backend = this_thread.backends.get((module, alias), (None, None))
            # If a test has changed the settings, the handler has a new storage, and the kept back end is out of date.
            if storage is handler._connections and not hasattr(storage, alias):
                handler[alias] = backend


def keep_backends() -> None:
    for module, handler in handlers():
        for alias in handler:
            if (backend := getattr(handler._connections, alias, None)) is not None:
                this_thread.backends[module, alias] = handler._connections, backend


def open_connections() -> list[Any]:
    db = sys.modules.get("django.db")
    if not db or not hasattr(db, "connections") or not sys.modules["django.conf"].settings.configured:
        return []
    every = (db.connections[alias] for alias in db.connections)
    return [connection for connection in every if connection.connection is not None]


def close_broken() -> None:
    """Django would notice a restart of the database only through a failed query, which would cost an attempt."""
    for connection in open_connections():
        if not connection.in_atomic_block and not connection.is_usable():
            connection.close()


def close_old() -> None:
    for connection in open_connections():
        connection.close_if_unusable_or_obsolete()
        connection.queries_log.clear()
