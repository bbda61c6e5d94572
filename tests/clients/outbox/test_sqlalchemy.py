# SPDX-License-Identifier: Apache-2.0
"""A job follows the transaction of each kind of session and connection."""
import asyncio
import inspect
import json
import subprocess
import sys
import threading

import asyncpg
import drmq
import psycopg
import pytest
import sqlalchemy
from echo import app, echo
from sqlalchemy import orm
from sqlalchemy.ext import asyncio as aio

TEXT = "100% :p0 $1 %s '\\\"\0 é"
SYNC = {
    "Session": orm.Session, "Connection": lambda engine: engine.connect(),
    "scoped_session": lambda engine: orm.scoped_session(orm.sessionmaker(engine)),
}
ASYNC = {
    "AsyncSession": aio.AsyncSession, "AsyncConnection": lambda engine: engine.connect(),
    "async_scoped_session": lambda bind: aio.async_scoped_session(aio.async_sessionmaker(bind), asyncio.current_task),
}
kinds = pytest.mark.parametrize(
    "kind, driver", [(kind, "psycopg") for kind in SYNC | ASYNC] + [(kind, "asyncpg") for kind in ASYNC]
)


@pytest.fixture(scope="module")
def table(postgres):
    subprocess.run([sys.executable, "-m", "drmq", "echo", "--outbox", "create"], cwd=__file__.rpartition("/")[0],
                   check=True)


@pytest.fixture
def rows(table):
    drmq._outbox.sending.warn_once_of_autocommit.cache_clear()
    with psycopg.connect(autocommit=True) as connection:
        connection.execute("DELETE FROM drmq_outbox")
        yield lambda: connection.execute("SELECT data, version FROM drmq_outbox ORDER BY seq").fetchall()


async def done(value):
    return await value if inspect.isawaitable(value) else value


async def connect(kind, driver, **options):
    create = sqlalchemy.create_engine if kind in SYNC else aio.create_async_engine
    return await done((SYNC | ASYNC)[kind](create(f"postgresql+{driver}://", poolclass=sqlalchemy.NullPool, **options)))


@kinds
def test_commit_and_rollback(rows, drmq_node, caplog, kind, driver):
    async def main():
        target = await connect(kind, driver)
        task, sent = echo.options(connection=target), []
        for send in task.send_async, task.send_many_async, task.batch_async, *[task.send] * (kind in SYNC):
            for is_first in True, False:
                for end in target.rollback, target.commit:
                    if not is_first:
                        await done(target.execute(sqlalchemy.select(1)))
                    job = await done(send([TEXT]))
                    assert len(rows()) == len(sent)
                    await done(end())
                sent.append(job)
        savepoint = await done(target.begin_nested())
        await task.send_many_async(range(1001))
        await done(savepoint.rollback())
        await task.options(id="a", replace=True).send_async(1)
        await done(target.commit())
        await done(target.close())
        return sent

    sent = asyncio.run(main())
    assert [version for _, version in rows()] == [1] * len(sent) + [2]
    assert not caplog.records
    with app.worker():
        assert sent[0].result(120) == [sent[2][0].result(120)] == list(sent[4].wait(120).results()) == [TEXT]


@pytest.mark.parametrize("open", [
    asyncpg.connect, lambda: psycopg.connect(autocommit=True), lambda: psycopg.AsyncConnection.connect(autocommit=True),
    lambda: connect("Session", "psycopg", isolation_level="AUTOCOMMIT"),
    lambda: connect("AsyncSession", "asyncpg", isolation_level="AUTOCOMMIT"),
])
def test_a_send_outside_a_transaction_works_with_one_warning(rows, caplog, open):
    async def main():
        connection = await done(open())
        for n in 1, 2:
            await echo.options(connection=connection).send_async(n)
        await done(connection.close())

    asyncio.run(main())
    assert [json.loads(data)["args"] for data, _ in rows()] == [[1], [2]]
    assert caplog.text.count("outside a transaction") == 1


def test_a_cancelled_send_inserts_nothing_after_the_rollback(rows):
    slow, has_begun, may_continue = drmq.App("tasks", outbox=""), threading.Event(), threading.Event()
    slow.before_send(lambda *_: has_begun.set() or may_continue.wait(120))

    async def main():
        with psycopg.connect(autocommit=True) as connection:
            send = asyncio.create_task(slow.task(lambda: None).options(connection=connection).send_async())
            await asyncio.to_thread(has_begun.wait, 120)
            send.cancel()
            await asyncio.sleep(0)
            assert not send.done()
            may_continue.set()
            await asyncio.wait([send])

    asyncio.run(main())
    assert rows() == []


def test_wrong_connections_are_rejected():
    engine = sqlalchemy.create_engine("sqlite://")
    for connection, text in (engine, "an engine"), (orm.Session(engine), "not sqlite"), (aio.AsyncSession(), "_async"):
        with pytest.raises((TypeError, ValueError), match=text):
            echo.options(connection=connection).send(1)
