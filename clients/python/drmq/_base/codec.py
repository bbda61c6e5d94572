# SPDX-License-Identifier: Apache-2.0
"""The arguments and results of tasks as JSON. A value that JSON lacks becomes {"$type": NAME, "value": JSON}."""

import base64
from collections.abc import Callable, Iterable
from datetime import date, datetime
from decimal import Decimal
from types import NoneType
from typing import Any
from uuid import UUID

TAG = "$type"
MODEL = "drmq.model"  # see _models.py
EXACT_INT_MAX = 2**53 - 1  # in JavaScript
SCALARS = frozenset({str, float, bool, NoneType})  # values of these types never need a conversion


def has_no_tags(text: str) -> bool:
    """Whether this JSON certainly contains no TAG, so that `unpack` would only copy its value.

    Text with a Unicode escape does not qualify, because the escape could spell a character of the tag.
    """
    return TAG not in text and "\\u00" not in text


class Codec:
    def __init__(self, convert_dicts: bool | None = None) -> None:
        self.convert_dicts = convert_dicts  # see _models.py
        self._encoders: dict[type, tuple[str, Callable[[Any], object]]] = {}
        self.converts_builtins = False  # whether one of JSON's own types is registered
        self._decoders: dict[str, Callable[[Any], object]] = {"object": dict, "bigint": int, MODEL: lambda x: x}
        self.register("datetime", datetime, datetime.isoformat, datetime.fromisoformat)
        self.register("date", date, date.isoformat, date.fromisoformat)
        self.register("uuid", UUID, str, UUID)
        self.register("decimal", Decimal, str, Decimal)
        self.register("bytes", bytes, lambda value: base64.b64encode(value).decode(), base64.b64decode)

    def register(self, name: str, cls: type, encode: Callable[[Any], object], decode: Callable[[Any], object]) -> None:
        if name in ("object", "bigint", MODEL):
            raise ValueError(f"The type name {name!r} is reserved")
        self._encoders[cls], self._decoders[name] = (name, encode), decode
        self.converts_builtins |= cls in (*SCALARS, int, list, tuple, dict, object)

    def knows(self, cls: type) -> bool:
        return not self._encoders.keys().isdisjoint(cls.__mro__)

    def pack(self, value: Any) -> object:
        """Returns a copy that consists only of JSON's types. Most values need no conversion, and are copied in C."""
        if self.converts_builtins:
            return self._convert(value)
        if (cls := type(value)) is dict and TAG not in value:
            for key in value:
                if type(key) is not str:
                    return self._convert(value)
            copy, items = value.copy(), value.items()
        elif cls is list or cls is tuple:
            copy = list(value)
            for item in copy:
                if type(item) is not str:
                    break
            else:
                return copy
            items = enumerate(copy)
        else:
            return value if cls in SCALARS else self._convert(value)
        for key, item in items:
            if (cls := type(item)) is int and -EXACT_INT_MAX <= item <= EXACT_INT_MAX:
                continue
            if cls not in SCALARS:
                copy[key] = self.pack(item)
        return copy

    def _convert(self, value: object) -> object:
        for cls in type(value).__mro__:
            if cls in self._encoders:
                name, encode = self._encoders[cls]
                return {TAG: name, "value": self.pack(encode(value))}
        if isinstance(value, int) and abs(value) > EXACT_INT_MAX:
            return {TAG: "bigint", "value": str(int(value))}
        if value is None or isinstance(value, str | int | float):
            return value
        if isinstance(value, list | tuple):
            return [self.pack(item) for item in value]
        if not isinstance(value, dict | frozendict):
            is_model = hasattr(value, "__dataclass_fields__") or hasattr(value, "model_dump")
            fix = "Annotate it with exactly this class, or add" if is_model else "Add"
            raise TypeError(f"A value of type {type(value).__name__} is not JSON. {fix} it with App.register_type")
        if any(isinstance(key, tuple) for key in value):
            raise TypeError("A tuple arrives as a list, so it cannot be the key of a dict")
        if any(isinstance(key, frozendict) for key in value):
            raise TypeError("A frozendict arrives as a dict, so it cannot be the key of a dict")
        if TAG in value or not all(isinstance(key, str) for key in value):
            return {TAG: "object", "value": self.pack(list(value.items()))}
        return {key: self.pack(item) for key, item in value.items()}

    def unpack(self, value: Any) -> Any:
        """Takes what json.loads returns. The result shares no list or dict with it."""
        items: Iterable[tuple[Any, Any]]
        if isinstance(value, list):
            items = enumerate(value)
        elif not isinstance(value, dict):
            return value
        elif TAG not in value:
            items = value.items()
        elif value[TAG] in self._decoders:
            return self._decoders[value[TAG]](self.unpack(value["value"]))
        else:
            raise LookupError(f"The type {value[TAG]!r} is unknown. Add it with App.register_type")
        copy = value.copy()
        for key, item in items:
            if (cls := type(item)) is dict or cls is list:
                copy[key] = self.unpack(item)
        return copy
