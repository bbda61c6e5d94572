# SPDX-License-Identifier: Apache-2.0
import enum
import functools
from dataclasses import dataclass
from typing import Any

import pytest

import drmq
from drmq.testing import Capture


@dataclass
class User:
    id: int


@dataclass
class Order:
    id: int


def leading(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: function(User(1), *args, **kwargs))


def by_name(function: Any) -> Any:
    return functools.wraps(function)(lambda *args, **kwargs: function(*args, user=User(1), **kwargs))


def explicit(function: Any) -> Any:
    return functools.wraps(function)(lambda order: function(User(1), order))


def first(user: User, order: Order) -> object:
    return user, order


def last(order: Order, user: User) -> object:
    return user, order


def optional(user: User, order: list[Order] | None = None) -> object:
    return user, order


def plain(user: User, order: int) -> object:
    return user, order


@pytest.mark.parametrize(
    ("function", "value"),
    [
        (leading(first), Order(2)),
        (by_name(last), Order(2)),
        (explicit(first), Order(2)),
        (leading(optional), [Order(2)]),
        (leading(plain), 2),
    ],
)
def test_a_decorator_supplies_an_argument(drmq_capture: Capture, function: Any, value: object) -> None:
    task = drmq.App("tasks").task(function)
    task.send(value)
    assert drmq_capture.jobs[0].args == [value]
    assert task(value) == task(order=value) == (User(1), value)
    with pytest.raises(TypeError, match="Wrong arguments"):
        task.send(value, colour=1)
    with pytest.raises(TypeError, match="Wrong arguments"):
        task.send(value, 2, 3)


@pytest.mark.parametrize(
    ("function", "args", "missing"),
    [
        (by_name(last), [Order(2)], ["'user'"]),
        (by_name(last), [], ["'order', 'user'"]),
        (leading(optional), [User(2)], []),
        (explicit(first), [Order(2)], []),
    ],
)
def test_an_argument_that_only_a_decorator_could_supply_gets_one_warning(
    drmq_capture: Capture, caplog: pytest.LogCaptureFixture, function: Any, args: list[Any], missing: list[str]
) -> None:
    task = drmq.App("tasks").task(name="ship")(function)
    for copy in task, task.options(priority=1):
        copy.send(*args)
    assert [text.split(". ")[0].removeprefix("Task ship gets no value for ") for text in caplog.messages] == missing


class Colour(enum.StrEnum):
    RED = "red"


class Size(enum.IntEnum):
    LARGE = 3


@pytest.mark.parametrize("convert_dicts", [None, False])
@pytest.mark.parametrize("is_registered", [False, True])
def test_an_annotated_enum_arrives_as_that_enum(
    drmq_capture: Capture, is_registered: bool, convert_dicts: bool | None
) -> None:
    def paint(colour: Colour, sizes: list[Size] | None = None) -> Colour:
        seen.append([type(one) for one in (colour, *(sizes or ()))])
        return colour

    app, seen = drmq.App("tasks", convert_dicts=convert_dicts), list[object]()
    if is_registered:
        app.register_type("colour", Colour, lambda colour: colour.value, Colour)
        app.register_type("size", Size, int, Size)
    task: Any = app.task(name="paint", keep_result="1h")(paint)
    assert task(Colour.RED, [Size.LARGE]) is task("red", [3]) is Colour.RED and task(None) is None
    assert seen == [[Colour, Size], [Colour, Size], [type(None)]]
    with pytest.raises(TypeError, match=r"colour: 'blue' is not a valid Colour$"):
        task.send("blue")
    with pytest.raises(TypeError, match="Invalid argument colour"):
        task._arguments({"args": ["blue"]})


def test_unquoted_annotations_may_name_later_or_missing_classes(drmq_capture: Capture) -> None:
    names: dict[str, Any] = {"app": drmq.App("tasks"), "dataclass": dataclass, "leading": leading, "__name__": __name__}
    exec(
        """if True:
        @app.task
        def ship(parcels: list[Parcel], note: Missing | None = None) -> missing.Result:
            return parcels

        @app.task
        @leading
        def wrap(user: Missing, parcels: list[Parcel]):
            return parcels

        @dataclass
        class Parcel:
            label: Missing
            inner: Parcel | None = None

        parcels = [Parcel("a", Parcel("b"))]
    """,
        names,
    )
    assert names["ship"](names["parcels"], "x") == names["wrap"](names["parcels"]) == names["parcels"]
