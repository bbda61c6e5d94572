# SPDX-License-Identifier: Apache-2.0
"""The Python app of library_rows.py. Its function main carries out a verb for each line of its input."""
import asyncio
import dataclasses
import datetime
import json
import os
import sys
from collections.abc import Iterator
from typing import Any

import drmq

CASE, QUEUE = json.loads(os.environ["CASE"]), os.environ["QUEUE"]
FEATURE, HANDLER = CASE.get("feature"), CASE.get("handler", "empty")
ROWS = [{"id": i, "name": f"name {i}", "price": i * 1.5, "tags": ["a", "b"]} for i in range(1700)]  # 100 KB
ROWS_JSON = json.dumps(ROWS, separators=(",", ":"))
DATES = [row | {"tags": datetime.date(2020, 1, 2)} for row in ROWS[:1200]]
ORDER = {"id": 1, "customer": "Anna", "items": ROWS[:10]}

if HANDLER == "pydantic":
    from pydantic import BaseModel as Base
else:
    class Base:
        def __init_subclass__(cls) -> None:
            dataclasses.dataclass(cls)


class Item(Base):
    id: int
    name: str
    price: float
    tags: list[str]


class Order(Base):
    id: int
    customer: str
    items: list[Item]


def empty(_: Any) -> None:
    pass


async def coroutine(_: Any) -> None:
    pass


def model(_: Order) -> None:
    pass


def fail(text: str) -> None:
    if drmq.current_job().attempt == 1:
        raise ValueError(text)


def snooze(_: Any) -> None:
    if not drmq.current_job().snoozes:
        raise drmq.Snooze("1ms")


def around(_: drmq.Job) -> Iterator[None]:
    yield


HANDLERS = {
    "empty": empty, "async": coroutine, "dataclass": model, "pydantic": model, "snooze": snooze,
    "progress": lambda _: drmq.current_job().progress(1, 2),
    "chain": lambda n: None if n is None else task.chain(None),
    "fail": lambda _: fail("The order was not found"),
    "fail_with_own_text": lambda n: fail(f"Order {n} was not found"),
    "parse": lambda _: json.loads(ROWS_JSON),
}
MODEL = Order(**ORDER | {"items": [Item(**row) for row in ORDER["items"]]})
ARGUMENTS = {
    "number": lambda n: n, "rows": lambda _: ROWS, "dates": lambda _: DATES, "order": lambda _: ORDER,
    "text": lambda _: "x" * len(json.dumps(ROWS, separators=(",", ":"))),
    "dataclass": lambda _: MODEL, "pydantic": lambda _: MODEL,
}
FEATURES = {
    "unused_one_attempt": lambda: app.task(name="unused", attempts=1)(empty),
    "on_dead": lambda: app.on_dead(app.task(name="dead")(empty)),
    "before_send": lambda: app.before_send(lambda *_: None),
    "before_job": lambda: app.before_job(empty),
    "after_job": lambda: app.after_job(lambda *_: None),
    "around_job": lambda: app.around_job(around),
    "rate": lambda: app.queue(QUEUE, rate="10000000/s"),
    "queue_concurrency": lambda: app.queue(QUEUE, concurrency=100_000),
}
argument = ARGUMENTS[CASE.get("argument", "number")]

if CASE.get("django"):
    import django.conf
    options = {"group": QUEUE, "queue": QUEUE, "outbox": False}
    django.conf.settings.configure(
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": ":memory:"}},
        TASKS={"default": {"BACKEND": "drmq.django.Backend", "QUEUES": [QUEUE], "OPTIONS": options}})
    django.setup()
    import django.tasks
    import drmq.django
    app = drmq.django.app()
else:
    app = drmq.App(QUEUE, group=QUEUE)
task = app.task(name="task", **CASE.get("task", {}))(HANDLERS[HANDLER])
app.on_process_start(lambda: print("The child is ready", flush=True))
FEATURES.get(FEATURE, int)()

if is_django_task := CASE.get("django") and FEATURE != "app_task":
    empty, coroutine = (django.tasks.task(queue_name=QUEUE)(function) for function in (empty, coroutine))
    django_task = coroutine if HANDLER == "async" else empty


def task_for(n: int) -> Any:
    given = {name: str(n) if value == "#" else value for name, value in CASE.get("send", {}).items()}
    return task.options(**given) if given else task


async def each(numbers: range) -> list[Any]:
    if is_django_task:
        return await asyncio.gather(*map(django_task.aenqueue, numbers))
    return await asyncio.gather(*(task_for(n).send_async(argument(n)) for n in numbers))


async def wait(numbers: range) -> None:
    await asyncio.gather(*(job.result_async() for job in await each(numbers)))


def many(numbers: range) -> None:
    if is_django_task:
        asyncio.run(each(numbers))
    elif FEATURE == "batch":
        task.batch(numbers)
    else:
        task_for(0).send_many(map(argument, numbers))


def main() -> None:
    end = 0
    for verb, count in map(str.split, sys.stdin):
        numbers = range(end, end := end + int(count))
        many(numbers) if verb == "many" else asyncio.run(globals()[verb](numbers))
        print(flush=True)
