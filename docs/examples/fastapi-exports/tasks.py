# SPDX-License-Identifier: Apache-2.0
"""A job can run more than once, so each of these tasks is safe to repeat."""

import asyncio
from collections.abc import AsyncIterator
from contextvars import ContextVar
from datetime import timedelta

import drmq
from database import Export, Session, engine
from sqlalchemy import delete, func, update
from sqlalchemy.ext.asyncio import AsyncSession

app = drmq.App("exports", outbox="postgresql://")
app.on_process_stop(engine.dispose)
session: ContextVar[AsyncSession] = ContextVar("session")


@app.around_job
async def in_transaction(job: drmq.Job) -> AsyncIterator[None]:
    async with Session.begin() as own:
        session.set(own)
        yield


async def finish(name: str, state: str, text: str) -> None:
    unfinished = update(Export).where(Export.name == name, Export.state != "done")
    await session.get().execute(unfinished.values(state=state, text=text))


@app.task
async def mark_failed(dead: drmq.DeadJob) -> None:
    await finish(dead.args[0], "failed", dead.error.partition("\n")[0])


@app.task(attempts=2, backoff="1s", soft_timeout="2s", timeout="1min", on_dead=mark_failed)
async def export(name: str, rows: int) -> None:
    await asyncio.sleep(rows / 1000)  # this stands for a slow query
    await finish(name, "done", "".join(f"{n},{n * n}\n" for n in range(rows)))


@app.task(cron="0 3 * * *")
async def delete_old_exports() -> None:
    await session.get().execute(delete(Export).where(Export.created_at < func.now() - timedelta(days=30)))
