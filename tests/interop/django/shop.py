# SPDX-License-Identifier: Apache-2.0
"""The model and the tasks of a small Django application."""

import os
import time
from typing import Any

from django import tasks
from django.db import models


class Order(models.Model):
    amount = models.IntegerField()

    class Meta:
        app_label = "shop"


@tasks.task
def amount_of(order: int) -> int:
    return Order.objects.get(pk=order).amount


@tasks.task(queue_name="mail")
async def amount_of_async(order: int) -> int:
    return (await Order.objects.aget(pk=order)).amount


@tasks.task(takes_context=True)
def wait_for(context: Any, path: str) -> list[object]:
    while not os.path.exists(path):
        time.sleep(0.05)
    return [context.attempt, context.task_result.id]
