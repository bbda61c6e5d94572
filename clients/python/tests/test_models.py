# SPDX-License-Identifier: Apache-2.0
"""Models as arguments, unit tests with a Capture, and the text of errors. Only the last test needs a server."""

from __future__ import annotations

import asyncio
import enum
import pkgutil
import random
import subprocess
import sys
from dataclasses import dataclass, field
from datetime import UTC, datetime
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Annotated, Any, Literal

import pydantic
import pytest

import drmq
from drmq._base.reason import describe
from drmq.testing import Capture, TemporaryNode
from support import WAIT, until

if TYPE_CHECKING:
    from fractions import Fraction

app = drmq.App("tasks")
NOON = datetime(2030, 1, 1, 12, tzinfo=UTC)


class Color(enum.Enum):
    RED = "red"


class Customer(pydantic.BaseModel, strict=True):
    name: str = pydantic.Field(alias="fullName", min_length=1)
    since: datetime
    password: pydantic.SecretStr | None = None


@dataclass(frozen=True)
class Item:
    count: int
    price: Decimal = Decimal(1)
    color: Color = Color.RED
    size: Literal["s", "m"] = "s"


@dataclass(frozen=True)
class Gift:
    count: int


@dataclass
class Order:
    items: tuple[Item | Gift, ...]
    customer: Customer | None = None
    parent: Order | None = None
    by_shelf: dict[int, list[Item]] = field(default_factory=dict)
    note: str = field(default="", init=False)


@app.task(keep_result="1h")
def ship(orders: list[Order], *more: Item, to: Annotated[Customer, ""] | None = None) -> list[Order]:
    drmq.current_job().progress(1, 2)
    label.chain(Item(len(more)))
    label.chain_batch([Item(7)], then=report.bind(Gift(1)))
    if not orders:
        raise ValueError("nothing to ship")
    return [*orders, Order(more, to)]


@app.task(queue="labels", keep_result="1h")
async def label(item: Item, scale: Fraction | None = None) -> Item:
    return item


@app.task(keep_result="1h")
def report(batch: drmq.Batch[Item], gift: Gift) -> int:
    return sum(item.count for item in batch.results()) + gift.count


@app.task(keep_result="1h")
def anything(value: Any) -> Any:
    return {1} if value == "set" else value


ANNA = Customer(fullName="Anna", since=NOON)
ORDER = Order((Item(1, Decimal("1.10")), Gift(2)), ANNA, Order(()), {3: [Item(4, size="m")]})
ORDER.note = "fragile"


def test_a_called_task_gets_copies_and_its_jobs_are_recorded(drmq_capture: Capture) -> None:
    result = ship([ORDER], Item(5), to=ANNA)
    assert result == [ORDER, Order((Item(5),), ANNA)] and result[0] is not ORDER
    with pytest.raises(ValueError, match="nothing to ship"):
        ship([])
    assert asyncio.run(label(Item(2))) == Item(2)  # type: ignore[arg-type]
    assert report(drmq_capture.batch([Item(2), Item(3)]), Gift(1)) == 6
    sent = label.options(start_at=NOON, expires="1s").send(Item(3))
    label.schedule("nightly", Item(4), every="1d")
    drmq.Queue("plain").send([1])
    assert [(job.how, job.queue, job.args or job.data) for job in drmq_capture.jobs] == [
        ("chain", "labels", [Item(1)]),
        ("batch", "labels", [Item(7)]),
        ("then", "tasks", [Gift(1)]),
        ("send", "labels", [Item(3)]),
        ("schedule", "labels", [Item(4)]),
        ("send", "plain", [1]),
    ]
    assert drmq_capture.jobs[3].options.items() >= {"deliver_at_ms": NOON.timestamp() * 1000, "ttl_ms": 1000}.items()
    assert drmq_capture.progress == [{"done": 1, "total": 2}] * 2
    assert label.batch([Item(n) for n in range(2500)]).total == 2500 and drmq_capture.jobs[-1].args == [Item(2499)]
    with pytest.raises(drmq.Error, match="runs no jobs"):
        sent.result()


def test_rows_for_the_outbox_are_recorded(drmq_capture: Capture) -> None:
    def pack(item: Item) -> None: ...

    sent = (
        drmq.App("tasks", outbox="dbname=unused", ids_per_task=False)
        .task(pack)
        .options(connection=object(), id="a")
        .send(Item(1))
    )
    with pytest.raises(drmq.JobNotFound, match="runs no jobs"):
        sent.result(0)
    assert [(job.how, job.args, job.options["dedup_id"]) for job in drmq_capture.jobs] == [("outbox", [Item(1)], "a")]


@dataclass
class Shelf:
    items: frozendict[str, Item]
    notes: frozendict  # type: ignore[type-arg]


def test_a_frozendict_is_accepted_like_a_dict(drmq_capture: Capture) -> None:
    def stock(items: dict[str, Item] | None, shelf: Shelf) -> Any:
        return items, shelf

    items, task = frozendict(a=Item(1)), drmq.App("tasks").task(stock)
    given, shelf = task(items, Shelf(items, frozendict(n=1)))  # type: ignore[arg-type]
    assert (given, shelf) == ({"a": Item(1)}, Shelf(items, frozendict(n=1)))
    assert [*map(type, (given, shelf.items, shelf.notes))] == [dict, frozendict, frozendict]
    assert anything(frozendict(at=NOON, inner=frozendict({1: 2}))) == {"at": NOON, "inner": {1: 2}}

    queue = drmq.Queue("plain")
    queue.send(frozendict(a=1), headers=frozendict(tenant="b"))
    assert (drmq_capture.jobs[-1].data, drmq_capture.jobs[-1].options["headers"]) == ({"a": 1}, {"tenant": "b"})
    for send_many in queue.send_many, anything.send_many:
        with pytest.raises(TypeError, match="a list"):
            send_many(frozendict(a=1))
    with pytest.raises(TypeError, match="cannot be the key"):
        anything.send({frozendict(a=1): 2})


def test_the_tasks_of_django_are_recorded(tmp_path: Path) -> None:
    (tmp_path / "mail.py").write_text("""if True:
        import django.tasks, drmq.django
        @django.tasks.task()
        def welcome(user): raise drmq.PermanentFailure
        @drmq.django.app().task
        def bury(job): ...
    """)
    script = """if True:
        import django.conf, drmq.testing
        options = frozendict(limits=frozendict(default=frozendict(rate="1/s")), on_dead=frozendict({"*": "mail.bury"}))
        django.conf.settings.configure(TASKS={"default": {"BACKEND": "drmq.django.Backend", "OPTIONS": options}})
        django.setup()
        import mail
        with drmq.testing.Capture() as capture:
            mail.welcome.enqueue(frozendict(id=42))
            capture.run(retry=True)
        assert [job.task for job in capture.jobs] == ["mail.welcome", "mail.bury"]
        assert capture.jobs[0].args == [{"id": 42}]
    """
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, check=True, timeout=WAIT)


def test_a_django_task_succeeds_without_a_result_that_cannot_be_stored(
    drmq_node: TemporaryNode, tmp_path: Path
) -> None:
    (tmp_path / "reports.py").write_text("""if True:
        from django.tasks import task
        @task
        def export(n): return [object(), "x" * 300_000][n]
    """)
    script = """if True:
        import django.conf, pytest
        django.conf.settings.configure(TASKS={"default": {"BACKEND": "drmq.django.Backend"}})
        django.setup()
        import drmq.django, reports, time
        with drmq.django.app().worker():
            for n, text in enumerate(["not JSON", "the limit is"]):
                result = reports.export.enqueue(n)
                while not (result := reports.export.get_result(result.id)).is_finished:
                    time.sleep(0.05)
                assert result.status == "SUCCESSFUL" and result.args == [n]
                with pytest.raises(drmq.NoResult, match=text):
                    result.return_value
    """
    subprocess.run([sys.executable, "-c", script], cwd=tmp_path, check=True, timeout=WAIT)


def test_what_would_fail_in_production_fails_at_once(drmq_capture: Capture) -> None:
    wrong: Any = "1"
    secret = Customer(fullName="Anna", since=NOON, password=pydantic.SecretStr("x"))
    errors = {
        "Annotate it with exactly this class": lambda: anything(Item(1)),
        "expected Item|type Gift is not JSON": lambda: label.send(Gift(1)),  # type: ignore[arg-type]
        "item.count: expected int, not '1'": lambda: label.send(Item(wrong)),
        "changes when it is sent": lambda: ship.send([], to=secret),
        "The result is not JSON": lambda: anything("set"),
        "start_at needs a time zone": lambda: anything.options(start_at=datetime(2030, 1, 1)).send(1),
        "expires needs a time zone": lambda: anything.options(expires=datetime(2030, 1, 1)).send(1),
        "later than start_at": lambda: anything.options(start_at=NOON, expires=NOON).send(1),
        "delay must be between": lambda: anything.options(delay=float("nan")).send(1),
        "expires must be between": lambda: anything.options(expires=float("inf")).send(1),
        "one of the units": lambda: anything.options(delay="").send(1),
        "Out of range float": lambda: anything.send([float("nan")]),
        "key 1 of a dict": lambda: drmq.Queue("q").send([{"a": {1: "b"}}]),
        "options of task .*: id, delay": lambda: anything.options(id=1, delay=1).schedule("s", 1, every="1h"),
        "either delay or start_at": lambda: anything.options(start_at=NOON, delay=1).send(1),
    }
    for text, call in errors.items():
        with pytest.raises((TypeError, ValueError, drmq.NoResult), match=text):
            call()  # type: ignore[no-untyped-call, unused-ignore]
    assert drmq_capture.jobs == []


def test_any_json_gives_a_model_or_fails() -> None:
    rng = random.Random(1)
    words = ["items", "count", "customer", "parent", "by_shelf", "color", "price", "value", "name", "fullName", "size"]

    def some(depth: int) -> Any:
        leaves: list[Any] = [None, 1, 0.5, True, "red", "Item", [], {}]
        if depth == 0 or rng.random() < 0.2:
            return rng.choice(leaves)
        fields = {rng.choice(words): some(depth - 1) for _ in range(rng.randrange(1, 3))}
        return rng.choice([[fields], fields, {"items": [fields]}, {"$type": "drmq.model", "value": fields}])

    for _ in range(1000):
        try:
            assert all(isinstance(order, Order) for order in ship._arguments({"args": [[some(3)]]})[0][0])
        except TypeError as error:
            assert str(error).startswith("Invalid argument orders[0]")


def fail(depth: int, error: BaseException) -> BaseException:
    def down(n: int) -> None:
        if n == 0:
            raise error
        (down if n % 2 else around)(n - 1)

    def around(n: int) -> None:
        down(n)

    with pytest.raises(BaseException) as caught:
        down(depth)
    return caught.value


def test_a_long_error_keeps_its_ends_and_its_root_cause() -> None:
    error = root = fail(200, OSError("the root"))
    for n in range(20):
        error, cause = fail(50, ValueError(f"begin {n} {'ü' * 2000} end")), error
        error.__cause__ = cause
    root.__context__ = error
    text = describe(error, 1024)
    assert len(text.encode()) <= 1024 and text.startswith("ValueError: begin 19 ü")
    assert "ü end\n  at down (" in text and "(15 more)\nCaused by: OSError: the root" in text
    assert describe(SyntaxError("bad", ("f", 1, 1, "x")), 1024) == "SyntaxError: bad"
    group = ExceptionGroup("both", [KeyError(1), OSError(2)])
    assert describe(group, 1024).splitlines()[1:] == ["Including: KeyError: 1", "Including: OSError: 2"]


@pytest.mark.parametrize(
    "path",
    [
        "_errors.Error",
        "_errors.GatewayError",
        "_errors.JobNotFound",
        "_errors.ResultTimeout",
        "_supervisor.WorkerDied",
        "_soft_timeout.SoftCancellation",
        "_soft_timeout.SoftInterrupt",
        "_models.InvalidValue",
        "_queue.NewJob",
        "_queue.JobInfo",
        "_queue.JobStatus",
        "_monitor.FailedJob",
        "_monitor.QueueCounts",
        "_dead.DeadJob",
    ],
)
def test_a_class_keeps_the_name_that_dead_letters_and_pickles_have(path: str) -> None:
    cls = pkgutil.resolve_name(f"drmq.{path}")
    assert f"{cls.__module__}.{cls.__qualname__}" == f"drmq.{path}"


def test_workers_rebuild_models_and_store_causes(drmq_node: TemporaryNode) -> None:
    @app.task(attempts=1)
    async def broken() -> None:
        try:
            int("x")
        except ValueError as error:
            raise drmq.PermanentFailure("no number") from error

    def plain(item: object) -> Any:
        return label.job(drmq.Queue("labels").send({"task": label.name, "args": [item]}, keep_result="1h").id)

    with app.worker():
        assert ship.send([ORDER], to=ANNA).result(WAIT) == [ORDER, Order((), ANNA)]
        assert list(label.batch([Item(2)]).results()) == [Item(2)]
        assert plain({"count": 1, "price": "2.5", "color": "red"}).result(WAIT) == Item(1, Decimal("2.5"))
        assert plain({"$type": "drmq.model", "name": "os.system", "value": {"count": 1}}).result(WAIT) == Item(1)
        for job, text in (plain({"count": 1, "gift": 1}), "Item has no field 'gift'"), (plain({}), "missing 1"):
            until(lambda: job.status().state == "retrying")  # noqa: B023
            assert text in str(job.status().error)
        frame = r"  at broken \(\S*test_models.py:\d+\)"
        text = rf"failed: drmq.PermanentFailure: no number\n{frame}\nCaused by: ValueError: .*'x'\n{frame}$"
        with pytest.raises(drmq.JobFailed, match=text):
            broken.send().result(WAIT)
