# SPDX-License-Identifier: Apache-2.0
"""The app of test_slow_calls.py. Each task runs a statement while it has locked a row, and cleans up in that row."""
import asyncio
import functools
import os
import re
import time
from pathlib import Path

import asyncpg
import drmq
import httpx
import psycopg
import sqlalchemy
import urllib3
from sqlalchemy.ext.asyncio import create_async_engine

app = drmq.App("tasks")
CLEAN_UP = "UPDATE reports SET state = 'too slow'"
opened = {}


def once(name, open):
    """The next job gets the same connection."""
    if name not in opened:
        opened[name] = open()
    return opened[name]


def limited(work):
    """`work` runs statements in a transaction, or requests paths."""
    def plain(*steps, clean_up=CLEAN_UP):
        try:
            work(*steps)
        except drmq.SoftTimeout as error:
            if not clean_up:
                raise
            work(clean_up)
            return type(error).__name__

    async def coroutine(*steps, clean_up=CLEAN_UP):
        try:
            await work(*steps)
        except drmq.SoftTimeout as error:
            if not clean_up:
                raise
            await work(clean_up)
            return type(error).__name__

    handler = coroutine if asyncio.iscoroutinefunction(work) else plain
    for suffix, limit in ("", "500ms"), (".patient", "1min"):
        app.task(name=work.__name__ + suffix, soft_timeout=limit, attempts=1)(handler)
    return work


@limited
def with_psycopg(*statements):
    with (connection := once("psycopg", lambda: psycopg.connect(autocommit=True))).transaction():
        for statement in statements:
            connection.execute(statement)


@limited
def with_sqlalchemy(*statements):
    with once("engine", lambda: sqlalchemy.create_engine("postgresql+psycopg://")).begin() as connection:
        for statement in statements:
            connection.exec_driver_sql(statement)


async def on_async(name, open, statements):
    connection = opened[name] = opened.get(name) or await open()
    async with connection.transaction():
        for statement in statements:
            await connection.execute(statement)


@limited
async def with_async_psycopg(*statements):
    await on_async("async psycopg", functools.partial(psycopg.AsyncConnection.connect, autocommit=True), statements)


@limited
async def with_asyncpg(*statements):
    await on_async("asyncpg", asyncpg.connect, statements)


async def on_async_engine(driver, statements):
    async with once(driver + " engine", lambda: create_async_engine(f"postgresql+{driver}://")).begin() as connection:
        for statement in statements:
            await connection.exec_driver_sql(statement)


@limited
async def with_sqlalchemy_on_psycopg(*statements):
    await on_async_engine("psycopg", statements)


@limited
async def with_sqlalchemy_on_asyncpg(*statements):
    await on_async_engine("asyncpg", statements)


@limited
def with_httpx(url):
    once("httpx", lambda: httpx.Client(timeout=None, trust_env=False)).get(url).raise_for_status()


@limited
def with_urllib3(url):
    assert once("urllib3", urllib3.PoolManager).request("GET", url).status == 200


@limited
async def with_async_httpx(url):
    (await once("async httpx", lambda: httpx.AsyncClient(timeout=None, trust_env=False)).get(url)).raise_for_status()


GUIDE = (Path(__file__).parents[3] / "docs/jobs/asyncio.md").read_text()
exec(next(text for text in re.findall("(?s)```python\n(.*?)```", GUIDE) if "except*" in text).replace("50s", "500ms"), {
    "__name__": "guide", "app": app, "asyncio": asyncio, "drmq": drmq, "count_visits": asyncio.Future,
    "count_orders": lambda: with_async_psycopg("SELECT pg_sleep(3600)"),
    "mark_as_too_slow": lambda: with_async_psycopg(CLEAN_UP),
})


@app.task(name="without_query", soft_timeout="500ms", attempts=1)
def without_query():
    try:
        while True:
            time.sleep(0.01)
    except drmq.SoftTimeout as error:
        return isinstance(error, KeyboardInterrupt)


if os.environ.get("DJANGO"):
    import django.conf
    from asgiref.sync import sync_to_async
    from django.db import connection, models, transaction

    django.conf.settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.postgresql", "NAME": "postgres", "CONN_MAX_AGE": None}})
    django.setup()

    class Report(models.Model):
        state = models.TextField(primary_key=True)

        class Meta:
            app_label, db_table = "shop", "reports"

    @limited
    def with_django(*statements):
        with transaction.atomic(), connection.cursor() as cursor:
            for statement in statements:
                cursor.execute(statement)

    @limited
    async def with_sync_to_async(*statements):
        await sync_to_async(with_django)(*statements)

    @limited
    async def with_gather(*statements):
        await asyncio.gather(sync_to_async(with_django)(*statements))

    @limited
    async def with_async_orm(*statements):
        """`async for` hides the call in a generator."""
        query = f"WITH changed AS ({statements[0]} RETURNING state) SELECT state, ({statements[-1]}) FROM changed"
        if len(statements) == 1:
            await Report.objects.aupdate(state="too slow")
        else:
            assert [report async for report in Report.objects.raw(query)]

    @app.task(name="with_shield", soft_timeout="500ms", attempts=1)
    async def with_shield(*statements):
        saving = asyncio.ensure_future(sync_to_async(with_django)(*statements))
        try:
            await asyncio.shield(saving)
        except drmq.SoftTimeout:
            await saving
            return "saved"
