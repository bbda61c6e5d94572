# SPDX-License-Identifier: Apache-2.0
from typing import Annotated

import drmq
import tasks
from database import Export, Session
from fastapi import FastAPI, HTTPException, Path, Query
from sqlalchemy.exc import IntegrityError

api = FastAPI()
Name = Annotated[str, Path(pattern="^[a-z0-9-]{1,50}$")]


@api.post("/exports/{name}", status_code=202)
async def create(name: Name, rows: Annotated[int, Query(ge=1, le=1_000_000)]) -> dict[str, str]:
    try:
        async with Session.begin() as session:
            await tasks.export.options(connection=session).send_async(name, rows)
            session.add(Export(name=name))
    except IntegrityError:  # the job has been rolled back too
        raise HTTPException(409, "That name is taken") from None
    return {"state": "pending"}


@api.get("/exports/{name}")
async def show(name: Name) -> dict[str, str | None]:
    async with Session() as session:
        if not (export := await session.get(Export, name)):
            raise HTTPException(404, "There is no such export")
        return {"state": export.state, "text": export.text}


@api.get("/queue")
async def queue() -> object:
    try:
        await drmq.call_async(tasks.app.ping)  # unlike other calls, it does not retry
        return await drmq.call_async(tasks.app.queue("exports").counts)
    except drmq.GatewayError:
        raise HTTPException(503, "The queue is unavailable") from None
