# SPDX-License-Identifier: Apache-2.0
"""If the application uses Django, a job gets working database connections, as a request does."""

import sys
from typing import Any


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
