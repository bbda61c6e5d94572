# SPDX-License-Identifier: Apache-2.0
"""Async Django tasks under --concurrency share an event loop, have their own connections, and can be cancelled."""
import asyncio
import threading
from pathlib import Path

from asgiref.sync import sync_to_async
from django.db import connection
from django.tasks import task

import drmq
from drmq.django import load
from waiting import until

backend_app = load("default")
loops, threads = [], set()


def query():
    connection.cursor().execute("SELECT 1")
    threads.add(threading.get_ident())


@task
async def meet():
    await sync_to_async(query)()
    loops.append(asyncio.get_running_loop())
    if len(loops) == 3:
        Path("met").write_text(f"{len(set(loops))} {len(threads)}")
    try:
        await asyncio.Future()
    finally:
        Path(f"stopped-{drmq.current_job().id}").touch()


def check():
    jobs = [backend_app.queue("default").send({"task": "sharing.meet", "args": []}) for _ in range(3)]
    assert until(lambda: Path("met").exists() and Path("met").read_text()) == "1 3"
    assert all(job.cancel() for job in jobs)
    until(lambda: all(Path(f"stopped-{job.id}").exists() for job in jobs))
