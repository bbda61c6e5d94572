# SPDX-License-Identifier: Apache-2.0
"""Django's tasks, for the options on_dead and soft_timeout."""
import asyncio
import queue

import django.tasks
import drmq.django

import exports

task = django.tasks.task(queue_name="jobs")
mark = drmq.django.app().task(name="mark", queue="jobs")(exports.mark.function)
fallback = drmq.django.app().task(name="fallback", queue="jobs")(exports.fallback.function)


@task
def export(how):
    exports.fail(how)


@task
def other(how):
    exports.fail(how)


@task
def hang():
    try:
        queue.SimpleQueue().get()
    except drmq.SoftTimeout:
        return "caught"


@task
async def hang_async():
    try:
        await asyncio.Future()
    except drmq.SoftTimeout:
        return "caught"
