# SPDX-License-Identifier: Apache-2.0
"""Inserts rows of the outbox through SQLAlchemy, which begins a transaction only at a statement that it runs itself."""

import functools
import sys
from collections.abc import Sequence
from typing import Any


def is_a(value: object, module: str, *names: str) -> bool:
    loaded = sys.modules.get(f"sqlalchemy.{module}")
    return loaded is not None and any(isinstance(value, getattr(loaded, name, ())) for name in names)


def is_sync(connection: object) -> bool:
    return is_a(connection, "orm", "Session", "scoped_session") or is_a(connection, "engine", "Connection")


def is_async(connection: object) -> bool:
    return is_a(connection, "ext.asyncio", "AsyncSession", "async_scoped_session", "AsyncConnection")


def unscoped(connection: Any) -> Any:
    """A scoped session stands for a different session in each thread or task."""
    is_scoped = is_a(connection, "orm", "scoped_session") or is_a(connection, "ext.asyncio", "async_scoped_session")
    return connection() if is_scoped else connection


@functools.cache
def statement_for(columns: tuple[str, ...]) -> Any:
    """It is no plain text, because sessions that choose a server or track writes must recognize an insert."""
    sql = sys.modules["sqlalchemy"]
    values = {name: sql.bindparam(f"p{i}") for i, name in enumerate(columns)}
    values["options"] = sql.cast(sql.cast(values["options"], sql.Text), sql.JSON)  # it is already encoded
    return sql.table("drmq_outbox", *map(sql.column, columns)).insert().values(values)


def insert(target: Any, columns: tuple[str, ...], rows: Sequence[Sequence[object]]) -> Any:
    """Returns the driver's connection."""
    statement, is_session = statement_for(columns), not is_a(target, "engine", "Connection")
    connection = target.connection(bind_arguments={"clause": statement}) if is_session else target
    if connection.dialect.name != "postgresql":
        raise ValueError(f"With SQLAlchemy, the outbox needs PostgreSQL, not {connection.dialect.name}")
    target.execute(statement, [{f"p{i}": row[i] for i in range(len(columns))} for row in rows])
    return connection.connection.driver_connection
