# SPDX-License-Identifier: Apache-2.0
"""Compares the codec with its plain definition, which has no short cuts, on random values."""

import enum
import json
import random
from collections import OrderedDict, namedtuple
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from decimal import Decimal
from typing import Any
from uuid import UUID

import pytest

import drmq
from drmq._base.codec import Codec
from drmq._base.values import encode
from drmq._models import Typed
from drmq.testing import Capture


class Text(str):
    pass


class Items(list[Any]):
    pass


class Level(enum.IntEnum):
    LOW = 1
    HUGE = 2**60


Pair = namedtuple("Pair", "a b")
PLAIN = [None, True, 0, -7, 1.5, "", "é\ud800", "$type", 2**53 - 1, 1 - 2**53]
UNUSUAL = [2**53, -(2**53), float("nan"), Text("t"), *Level, Pair(1, 2**53), b"b", Decimal("1.0"), UUID(int=1), {1}]
UNUSUAL += [date(2020, 1, 2), datetime(2020, 1, 2, tzinfo=UTC), bytearray(), object()]
KEYS = ["$type", 1, None, True, 1.5, 2**53, Text("k"), (1,), frozendict(), date(2020, 1, 2)]


def some(rng: random.Random, depth: int = 0) -> Any:
    def mostly(usual: list[Any], others: list[Any]) -> Any:
        return rng.choice(others if rng.random() < 0.15 else usual)

    if rng.random() < depth / 4:
        return mostly(PLAIN, UNUSUAL)
    items = [some(rng, depth + 1) for _ in range(rng.randrange(4))]
    if rng.random() < 0.5:
        return mostly([list], [tuple, Items])(items)
    return mostly([dict], [frozendict, OrderedDict])({mostly([*"abc", "value"], KEYS): item for item in items})


def pack(codec: Codec, value: Any) -> Any:
    for cls in type(value).__mro__:
        if cls in codec._encoders:
            return {"$type": codec._encoders[cls][0], "value": pack(codec, codec._encoders[cls][1](value))}
    if isinstance(value, int) and abs(value) >= 2**53:
        return {"$type": "bigint", "value": str(int(value))}
    if value is None or isinstance(value, str | int | float):
        return value
    if isinstance(value, list | tuple):
        return [pack(codec, item) for item in value]
    if not isinstance(value, dict | frozendict) or any(isinstance(key, tuple | frozendict) for key in value):
        raise TypeError
    if "$type" in value or not all(isinstance(key, str) for key in value):
        return {"$type": "object", "value": pack(codec, list(value.items()))}
    return {key: pack(codec, item) for key, item in value.items()}


def unpack(codec: Codec, value: Any) -> Any:
    if isinstance(value, list):
        return [unpack(codec, item) for item in value]
    if isinstance(value, dict) and "$type" in value:
        return codec._decoders[value["$type"]](unpack(codec, value["value"]))
    return {key: unpack(codec, item) for key, item in value.items()} if isinstance(value, dict) else value


def outcome(function: Callable[..., Any], *arguments: Any) -> str:
    try:
        return repr(function(*arguments))
    except LookupError:
        return "unknown type"
    except TypeError:
        return "rejected"


def containers(value: Any) -> set[int]:
    if not isinstance(value, list | dict):
        return set()
    return {id(value)}.union(*map(containers, value.values() if isinstance(value, dict) else value))


@pytest.mark.parametrize("registered", [None, Text, Items, Level, Pair, set, float, bool, int])
def test_the_codec_agrees_with_its_definition(registered: type | None) -> None:
    codec, rng, outcomes = Codec(), random.Random(1), set()
    if registered:
        codec.register("own", registered, repr, str)
    for _ in range(1000):
        value = some(rng)
        expected = outcome(pack, codec, value)
        assert outcome(codec.pack, value) == expected
        outcomes.add("rejected" if expected == "rejected" else "$type" in expected)
        if expected != "rejected" and "nan" not in expected:
            packed = codec.pack(value)
            assert not containers(packed) & containers(value)  # the caller may change it later
            data = json.loads(encode(packed))
            for reader in codec, Codec():
                assert outcome(reader.unpack, data) == outcome(unpack, reader, data)
            assert not containers(codec.unpack(data)) & containers(data)
    assert outcomes == {"rejected", True, False}


@dataclass
class Model:
    number: int = 0
    ratio: float = 0
    texts: list[str] = field(default_factory=list)
    either: bool | str | Model | None = None
    counts: dict[str, int] = field(default_factory=dict)
    late: Any = field(default=None, init=False)


def test_a_model_is_converted_as_without_short_cuts(monkeypatch: pytest.MonkeyPatch) -> None:
    def model() -> Model:
        def mostly(usual: Any) -> Any:
            return some(rng, 3) if rng.random() < 0.15 else usual

        either = model() if rng.random() < 0.3 else rng.choice([True, "", None])
        one = Model(mostly(2**53 - rng.randrange(2)), mostly(0.5), [mostly("a")], mostly(either), {"a": mostly(1)})
        one.late = mostly(None)
        return one

    def trips() -> list[str]:
        typed = Typed(codec, Model)
        return [outcome(lambda one: (packed := typed.pack(one), typed.unpack(packed)), one) for one in models]

    codec, rng = Codec(), random.Random(1)
    models = [model() for _ in range(1000)]
    fast = trips()
    codec.converts_builtins = True
    monkeypatch.setattr("drmq._models.READ_AS_IS", frozenset())
    assert fast == trips() and 100 < fast.count("rejected") < 900


@pytest.mark.parametrize("item", [0, b"tagged"])
def test_a_task_can_change_its_large_argument_without_changing_its_job(drmq_capture: Capture, item: Any) -> None:
    @drmq.App("tasks").task(keep_result="1h")
    def clear(items: list[Any], last: Any) -> Any:
        first = items[0]
        items.clear()
        return [first, last, len(drmq.current_job().data["args"][0])]

    job = clear.send([item] * 1000, last=item)
    drmq_capture.run()
    assert job.result() == [item, item, 1000]


def test_a_value_that_contains_itself_is_rejected() -> None:
    value: list[Any] = []
    value.append({"a": value})
    with pytest.raises(RecursionError):
        Codec().pack(value)
