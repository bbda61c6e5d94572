# SPDX-License-Identifier: Apache-2.0
import functools
import sys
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


@pytest.mark.parametrize(("function", "value"), [
    (leading(first), Order(2)), (by_name(last), Order(2)), (explicit(first), Order(2)), (leading(optional), [Order(2)]),
    (leading(plain), 2),
])
def test_a_decorator_supplies_an_argument(drmq_capture: Capture, function: Any, value: object) -> None:
    task = drmq.App().task(function)
    task.send(value)
    assert drmq_capture.jobs[0].args == [value]
    assert task(value) == task(order=value) == (User(1), value)
    with pytest.raises(TypeError, match="Wrong arguments"):
        task.send(value, colour=1)
    with pytest.raises(TypeError, match="Wrong arguments"):
        task.send(value, 2, 3)


@pytest.mark.skipif(sys.version_info < (3, 14), reason="annotations are evaluated at once")
def test_unquoted_annotations_may_name_later_or_missing_classes(drmq_capture: Capture) -> None:
    names: dict[str, Any] = {"app": drmq.App(), "dataclass": dataclass, "leading": leading, "__name__": __name__}
    exec("""if True:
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
    """, names)
    assert names["ship"](names["parcels"], "x") == names["wrap"](names["parcels"]) == names["parcels"]
